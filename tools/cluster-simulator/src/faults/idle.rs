//! Faults and config changes that no write follows.

use chronik_records::BatchOptions;

use crate::checks::health::wait_until_healthy;
use crate::checks::replicas::check_all_committed;
use crate::clients::admin::{TOPIC_RESOURCE, elect, set_config};
use crate::clients::connection::{Destination, SimulatedClient};
use crate::clients::consumer::{LATEST, list_offset};
use crate::clients::producer::PendingBatch;
use crate::host::time::{after_ms, sleep_ms};
use crate::host::trace::note;
use crate::host::{pick, within};
use crate::plan::{PartitionId, Topic};
use crate::world::{World, eventually};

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
    write_to_leader(&mut client, partition).await;
    sleep_ms(within(0..2_000)).await;
    set_min_isr(&mut client, "2").await;
    check_all_committed(world, partition).await;
    world.is_idle.set(false);
}

/// The new leader's log ends before its epoch began, and the other replicas have the rejected records.
pub async fn fill_after_election(world: &'static World) {
    let (partition, mut client) = (pick(&Topic::Events.partitions()), SimulatedClient::new(world));
    world.is_idle.set(true);
    sleep_ms(1_000).await;
    let state = world.state_of(partition);
    let mut replicas = state.replicas.to_vec();
    replicas.sort_by_key(|node| *node == state.leader);
    let (held_ms, full_ms) = (within(100..900), pick(&[1, 20, 300, 3_000]));
    note(format_args!(
        "FAULT the journal of node {} waits {held_ms} ms, and is full for {full_ms}",
        replicas[0]
    ));
    for volume in &world.machine(replicas[0]).volumes {
        volume.state.lock().journal_full_us = after_ms(held_ms)..after_ms(held_ms + full_ms);
    }
    write_to_leader(&mut client, partition).await;
    sleep_ms(20).await;
    let _ = elect(&mut client, (partition.topic.name(), partition.index), replicas).await;
    sleep_ms(held_ms + full_ms).await;
    wait_until_healthy(world).await;
    check_all_committed(world, partition).await;
    eventually(5_000, async || {
        let latest = list_offset(&mut SimulatedClient::new(world), partition, LATEST).await;
        latest.map_err(|code| format!("{partition} has no latest offset: {code:?}"))
    })
    .await;
    world.is_idle.set(false);
}

/// Sends one batch with `acks=1`.
async fn write_to_leader(client: &mut SimulatedClient, partition: PartitionId) {
    let mut batch = PendingBatch::new(client.world, partition, BatchOptions::default(), None);
    batch.request.acks = 1;
    let _ = batch.send_once(client, Destination::Leader(partition)).await;
}
