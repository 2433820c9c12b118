//! Producers that write to a mirror topic.

use chronik_records::BatchOptions;

use super::connection::{Destination, SimulatedClient, is_retriable, message};
use super::producer::{PendingBatch, new_producer_id, offsets};
use crate::history::RecordId;
use crate::host::time::{after_ms, now_us, sleep_ms};
use crate::host::trace::{OrFail, ensure};
use crate::host::{chance, within};
use crate::plan::PartitionId;
use crate::world::World;

/// Writes with idempotence before, during and after the cutover. Returns once it has written to the promoted topic. The history has the acknowledged offsets.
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

/// Writes without idempotence until `end_us`, and retries after every error, as librdkafka does. Returns its records.
pub async fn run_plain(world: &'static World, partition: PartitionId, end_us: u64) -> Vec<RecordId> {
    let (mut client, mut records) = (SimulatedClient::new(world), Vec::new());
    client.timeout_ms = 12_000;
    while now_us() < end_us {
        let mut batch = PendingBatch::new(world, partition, BatchOptions::default(), None);
        batch.request.timeout_ms = 6_000;
        batch.deliver(&mut client, 12).await.or_fail("a mirror topic rejects a batch");
        records.extend(batch.records);
        sleep_ms(within(0..100)).await;
    }
    records
}

/// Writes until `end_us`, with five idempotent batches in flight that soon time out. Returns its records.
pub async fn run_pipelined(world: &'static World, partition: PartitionId, end_us: u64) -> Vec<RecordId> {
    let (mut client, mut records, mut pending) = (SimulatedClient::new(world), Vec::new(), Vec::new());
    let (producer_id, deadline_us) = (new_producer_id(&mut client).await, after_ms(100_000));
    while now_us() < end_us || !pending.is_empty() {
        ensure!(now_us() < deadline_us, "{partition}: forwarded batches keep failing");
        while now_us() < end_us && pending.len() < 5 {
            let options = message!(BatchOptions {
                producer_id,
                producer_epoch: 0,
                base_sequence: records.len() as i32
            });
            let mut batch = PendingBatch::new(world, partition, options, None);
            batch.request.timeout_ms = 500;
            records.extend(batch.records.clone());
            pending.push(batch);
        }
        let requests = Vec::from_iter(pending.iter().map(|batch| batch.request.clone()));
        let responses = client.pipeline(world.state_of(partition).leader.max(1), 12, &requests).await;
        for response in responses.unwrap_or_default() {
            match offsets(response) {
                Ok(ack) => pending.remove(0).on_acknowledged(&client, ack),
                Err(error) => {
                    ensure!(is_retriable(error), "{partition}: a forwarded batch gets the fatal {error:?}");
                    break;
                }
            }
        }
        sleep_ms(within(1..100)).await;
    }
    records
}
