//! An idempotent producer that writes to a mirror topic before, during and after its cutover.

use chronik_records::BatchOptions;

use super::connection::{Destination, SimulatedClient, message};
use super::producer::{PendingBatch, new_producer_id};
use crate::history::RecordId;
use crate::host::time::sleep_ms;
use crate::host::trace::{OrFail, ensure};
use crate::host::{chance, within};
use crate::plan::PartitionId;
use crate::world::World;

/// Returns once it has written to the promoted topic. The history has the acknowledged offsets.
pub async fn run(world: &'static World, partition: PartitionId) {
    let (mut client, mut overtaking) = (SimulatedClient::new(world), SimulatedClient::new(world));
    let (producer_id, mut records) = (new_producer_id(&mut client).await, Vec::<RecordId>::new());
    let mut next_batch = || {
        let options =
            message!(BatchOptions { producer_id, producer_epoch: 0, base_sequence: records.len() as i32 });
        let batch = PendingBatch::new(world, partition, options, None);
        records.extend(batch.records.clone());
        batch
    };
    // Nothing may overtake the first batch, because a new producer can start at any sequence.
    deliver(&mut client, &next_batch()).await;
    let mut is_promoted = false;
    while !is_promoted {
        is_promoted = world.linked_topic(partition.topic).state.is_promoted();
        let (first, second) = (next_batch(), next_batch());
        tokio::join!(deliver(&mut client, &first), async {
            if chance(50) {
                let _ = second.send_once(&mut overtaking, Destination::Leader(partition)).await;
            }
        });
        deliver(&mut client, &second).await;
        sleep_ms(within(0..400)).await;
    }
    let offsets = Vec::from_iter(records.into_iter().map(|id| world.history.borrow().records[id].offset));
    ensure!(
        !offsets.contains(&None) && offsets.is_sorted(),
        "{partition}: the forwarded records are acknowledged at {offsets:?}"
    );
}

async fn deliver(client: &mut SimulatedClient, batch: &PendingBatch) {
    batch.deliver(client, 12).await.or_fail("a mirror topic rejects an idempotent batch");
}
