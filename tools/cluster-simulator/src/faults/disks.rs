//! Disks that neither work nor fail for good.

use crate::clients::admin::elect;
use crate::clients::connection::SimulatedClient;
use crate::host::time::{after_ms, now_us, sleep_ms};
use crate::host::trace::{ensure, note};
use crate::host::{pick, reach, within};
use crate::plan::{IO_TIMEOUT_MS, Topic};
use crate::world::{World, eventually};

/// The status names a disk whose pauses are too short for a failover.
pub async fn pause_repeatedly(world: &'static World) {
    let node = pick(&world.state_of(pick(&Topic::Events.partitions())).replicas);
    let (machine, pause_ms) = (world.machine(node), IO_TIMEOUT_MS - 200);
    note(format_args!("FAULT the disks of node {node} pause again and again"));
    eventually(40_000, async || {
        machine.volumes.iter().for_each(|volume| volume.state.lock().hung_until_us = after_ms(pause_ms));
        sleep_ms(pause_ms + within(100..500)).await;
        let problems = machine.inspect(|broker| broker.cluster_status().find_problems()).unwrap_or_default();
        let is_named =
            problems.iter().any(|one| one.what.contains("the disk of /d") && one.what.contains("has paused"));
        is_named
            .then_some(())
            .ok_or(format!("the status of node {node} does not name its pausing disk: {problems:?}"))
    })
    .await;
    // Otherwise the report would last for a minute.
    machine.stop().await;
}

/// A replica that has yielded its leadership is not elected again while its reads fail.
pub async fn fail_preferred_leader(world: &'static World) {
    let partition = pick(&Topic::Events.partitions());
    let (state, key) = (world.state_of(partition), world.key_of(partition));
    let (node, client) = (state.replicas[0], &mut SimulatedClient::new(world));
    let (machine, end_us) = (world.machine(node), after_ms(16_000));
    note(format_args!("FAULT node {node} cannot read its logs"));
    machine.volumes.iter().for_each(|volume| volume.state.lock().unreadable_until_us = end_us);
    let mut relieved_us = None;
    while now_us() < end_us {
        sleep_ms(300).await;
        let is_failing = world.inspect_log(node, key, |log| log.read_failure().is_some()) == Some(true);
        let is_relieved = is_failing && world.state_of(partition).leader != node;
        // The node needs a moment to list the replica.
        let is_listed = relieved_us.is_some_and(|since_us| now_us() > since_us + 1_000_000);
        ensure!(
            is_relieved || !is_listed,
            "{partition}: node {node} is elected again, although it cannot read its log"
        );
        relieved_us = is_relieved.then(|| relieved_us.unwrap_or(now_us()));
        if is_listed {
            reach("an unreadable replica is passed over");
            let _ = elect(client, (partition.topic.name(), partition.index), state.replicas.to_vec()).await;
        }
    }
    // Otherwise the failure would be reported for another 30 s.
    machine.stop().await;
}
