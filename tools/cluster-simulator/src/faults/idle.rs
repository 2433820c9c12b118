//! Faults and config changes that no write follows.

use chronik_records::BatchOptions;

use crate::checks::health::wait_until_healthy;
use crate::checks::replicas::check_all_committed;
use crate::clients::admin::{TOPIC_RESOURCE, set_config};
use crate::clients::connection::{Destination, SimulatedClient};
use crate::clients::producer::PendingBatch;
use crate::host::time::sleep_ms;
use crate::host::trace::note;
use crate::host::{pick, within};
use crate::plan::Topic;
use crate::world::World;

pub async fn pause_during(world: &'static World, faults: impl Future<Output = ()>) {
    tokio::join!(faults, async {
        sleep_ms(within(0..3_000)).await;
        note("the producers pause");
        world.is_idle.set(true);
    });
    wait_until_healthy(world).await;
    for partition in Topic::Events.partitions() {
        check_all_committed(world, partition).await;
    }
    world.is_idle.set(false);
}

/// A write with `acks=1` stays uncommitted while the ISR is too small, until the operator accepts that ISR.
pub async fn lower_min_isr(world: &'static World) {
    let (partition, mut client) = (pick(&Topic::Events.partitions()), SimulatedClient::new(world));
    let set_min_isr = async |client: &mut SimulatedClient, value| {
        let topic = (TOPIC_RESOURCE, partition.topic.name());
        while set_config(client, topic, ("min.insync.replicas", value)).await.is_err() {}
        sleep_ms(500).await;
    };
    world.is_idle.set(true);
    world.machine(pick(&world.state_of(partition).replicas)).stop().await;
    sleep_ms(2_000).await;
    set_min_isr(&mut client, "3").await;
    let mut batch = PendingBatch::new(world, partition, BatchOptions::default(), None);
    batch.request.acks = 1;
    let _ = batch.send_once(&mut client, Destination::Leader(partition)).await;
    sleep_ms(within(0..2_000)).await;
    set_min_isr(&mut client, "2").await;
    check_all_committed(world, partition).await;
    world.is_idle.set(false);
}
