//! A majority of the voters goes back in time. The other checks rely on one history, so this has its own cluster.

use std::ops::ControlFlow;

use chronik_log::QuarantineReason;
use chronik_records::BatchOptions;
use chronik_simulated_disk::Crash;
use chronik_status::{Advice, Severity};

use crate::checks::health::wait_until_healthy;
use crate::checks::quarantine::entries;
use crate::clients::admin::create_topic;
use crate::clients::connection::SimulatedClient;
use crate::clients::producer::PendingBatch;
use crate::host::time::sleep_ms;
use crate::host::trace::{OrFail, ensure, note};
use crate::host::{pick, within};
use crate::plan::Topic;
use crate::world::{World, eventually};

/// The only node that still has a topic must quarantine every acknowledged record, and report that.
pub async fn run(world: &'static World) {
    let cluster = world.other_cluster(3, Default::default(), &[("min.insync.replicas", "3")]);
    cluster.form().await;
    wait_until_healthy(cluster).await;
    let intact = cluster.machine(cluster.any_node());
    let restored = Vec::from_iter(cluster.machines.iter().filter(|machine| machine.id != intact.id));
    let volumes = Vec::from_iter(restored.iter().flat_map(|machine| &machine.volumes));
    let snapshots = Vec::from_iter(volumes.iter().map(|volume| volume.contents().copy(Crash::Kill)));

    let (client, partitions) = (&mut SimulatedClient::new(cluster), Topic::Events.partitions());
    create_topic(client, Topic::Events.name(), partitions.len(), Vec::new())
        .await
        .or_fail("CreateTopics fails");
    wait_until_healthy(cluster).await;
    for _ in 0..within(1..60) {
        let batch = PendingBatch::new(cluster, pick(&partitions), BatchOptions::default(), None);
        batch.deliver(client, 12).await.or_fail("Produce fails");
    }
    let ends = partitions
        .iter()
        .map(|one| (cluster.key_of(*one), cluster.history.borrow_mut().partition(*one).end()));
    let ends = Vec::from_iter(ends.filter(|(_, end)| *end > 0));
    sleep_ms(pick(&[0, 2_000])).await;

    note(format_args!("FAULT all nodes but {} are restored", intact.host));
    let crashes: &[Crash] =
        if world.plan.fsyncs { &[Crash::KillUnflushed, Crash::PowerLoss] } else { &[Crash::KillUnflushed] };
    cluster.machines.iter().for_each(|machine| machine.kill(pick(crashes)));
    volumes.iter().zip(snapshots).for_each(|(volume, snapshot)| volume.state.lock().contents = snapshot);
    cluster.forget_image();
    for machine in &restored {
        machine.start().await;
    }
    sleep_ms(8_000).await;
    for _ in 0..within(0..4) {
        intact.start().await;
        sleep_ms(within(0..1_500)).await;
        intact.kill(pick(crashes));
    }
    eventually(60_000, async || {
        intact.start().await;
        let problems = intact.inspect(|broker| broker.cluster_status().find_problems()).unwrap_or_default();
        let is_reported = problems
            .iter()
            .any(|one| (one.advice, one.severity) == (Advice::RecoverOrDiscard, Severity::Failing));
        let found = entries(intact, QuarantineReason::Stray);
        let has_all = ends.iter().all(|(key, _)| found.iter().any(|(_, entry)| entry.key == *key));
        (is_reported && has_all)
            .then_some(())
            .ok_or(format!("the lost topic is not quarantined: {problems:?}"))
    })
    .await;
    intact.kill(pick(crashes));
    for (disk, entry) in entries(intact, QuarantineReason::Stray) {
        let mut next = 0;
        let _ = entry.walk::<()>(&disk, &mut |batch| {
            let header = *batch.or_fail("a quarantined log is unreadable").header();
            ensure!(header.base_offset == next, "{entry:?} lacks offset {next}");
            next = header.next_offset();
            ControlFlow::Continue(())
        });
        ensure!(
            ends.iter().all(|(key, end)| *key != entry.key || *end <= next),
            "{entry:?} ends early: {ends:?}"
        );
    }
    cluster.machines.iter().for_each(|machine| machine.kill(Crash::Kill));
}
