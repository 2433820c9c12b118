//! What an operator does with the bucket: restores, read replicas, copies of the cluster, and mistakes.

use chronik_base::NodeId;
use chronik_meta::RemoteLogKind;
use chronik_remote::RecoveryPoint;
use chronik_simulated_disk::Crash;
use chronik_status::{
    RecoveryPointStatus, RestoreRequest, RestoreResponse, RestoredRecords, TopicRestoreRequest,
    TopicRestoreResponse,
};

use super::operator::delete_some_records;
use super::storm;
use crate::checks::backups::{CommittedState, check_restore, read_copy};
use crate::checks::contents::read_replica;
use crate::checks::health::wait_until_healthy;
use crate::clients::admin::{TOPIC_RESOURCE, delete_topic, elect, reassign, set_config};
use crate::clients::connection::SimulatedClient;
use crate::clients::consumer::{EARLIEST, list_offset};
use crate::host::time::{now_us, sleep_ms};
use crate::host::trace::{OrFail, ensure, note};
use crate::host::{chance, pick, within};
use crate::plan::{PartitionId, STORE_URL, Topic};
use crate::world::{World, eventually};

async fn latest_point(world: &World) -> RecoveryPointStatus {
    world
        .with_storage(|storage| async move {
            storage.status(None).await?.recovery_point.ok_or("there is no recovery point".to_owned())
        })
        .await
}

/// Returns a scheduled recovery point, and a state that precedes it.
pub(super) async fn next_point(world: &World) -> (RecoveryPointStatus, CommittedState) {
    let (mut state, known) = (CommittedState::now(world), latest_point(world).await.number);
    let point = eventually(90_000, async || {
        Some(latest_point(world).await)
            .filter(|point| point.number > known + 1)
            .ok_or("no recovery point is written".to_owned())
    })
    .await;
    state.allow_deletions(world);
    (point, state)
}

/// Moves a partition, and waits until the first of `replicas` leads.
async fn move_to(world: &'static World, partition: PartitionId, replicas: &[NodeId]) {
    let client = &mut SimulatedClient::new(world);
    eventually(60_000, async || {
        let _ = elect(client, (partition.topic.name(), partition.index), replicas.to_vec()).await;
        let state = world.state_of(partition);
        let is_done =
            *state.replicas == *replicas && state.leader == replicas[0] && state.isr.len() == replicas.len();
        if is_done { Ok(()) } else { Err(format!("{partition} does not move: {state:?}")) }
    })
    .await;
}

/// Returns a point that was written while one partition was offline.
async fn point_without_partition(world: &'static World) -> (RecoveryPointStatus, CommittedState) {
    let partition = pick(&[Topic::Events, Topic::Ledger]).partitions()[0];
    let replicas = world.state_of(partition).replicas.to_vec();
    move_to(world, partition, &replicas[..1]).await;
    sleep_ms(within(0..1_000)).await;
    world.machine(replicas[0]).stop().await;
    let found = next_point(world).await;
    wait_until_healthy(world).await;
    move_to(world, partition, &replicas).await;
    found
}

/// Restores a topic, or the cluster in a drill, after the source has deleted records.
pub async fn restore(world: &'static World) {
    let is_offline = chance(30);
    let deletions = async {
        for _ in 0..within(0..6) {
            sleep_ms(within(0..1_000)).await;
            delete_some_records(world).await;
        }
    };
    let (point, mut expected) = match is_offline {
        true => point_without_partition(world).await,
        false => tokio::join!(next_point(world), deletions, storm(world, within(0..4))).0,
    };
    delete_some_records(world).await;
    sleep_ms(within(0..5_000)).await;
    wait_until_healthy(world).await;
    let at_ms = (is_offline || chance(50)).then_some(point.time_ms).filter(|_| !world.has_clock_jumped.get());
    if at_ms.is_none() {
        expected.allow_deletions(world);
    }
    note(format_args!("restoring the state at {at_ms:?}; {point:?}"));
    if chance(30) {
        let topic = pick(&world.plan.topics);
        let request = TopicRestoreRequest {
            topic: topic.name().to_owned(),
            new_name: Some("restored".to_owned()),
            at_ms,
            ..Default::default()
        };
        let response = restore_topic(world, request).await;
        check_restore(
            world,
            world,
            topic.partitions().into_iter().zip(&response.partitions).collect(),
            &expected,
        )
        .await;
        return delete_topic(&mut SimulatedClient::new(world), "restored")
            .await
            .or_fail("DeleteTopics fails");
    }
    let ((drill, response), source) = (start_drill(world, at_ms).await, world.image().cluster_id());
    let report = |one: PartitionId| {
        Some((
            one,
            response
                .partitions
                .iter()
                .find(|report| (&*report.topic, report.partition) == (one.topic.name(), one.index))?,
        ))
    };
    let reports = Vec::from_iter(world.plan.partitions().into_iter().filter_map(report));
    let partial = reports
        .iter()
        .filter(|(one, report)| one.topic <= Topic::Ledger && report.records != RestoredRecords::Complete);
    ensure!(
        partial.count() as u64 <= response.recovery_point.incomplete_partitions,
        "the restore lacks records: {response:?}"
    );
    if chance(50) {
        drill
            .with_storage(|storage| async move {
                (storage.detach().await?.dependent_partitions == 0)
                    .then_some(())
                    .ok_or("the copy does not end".to_owned())
            })
            .await;
        drill.machine(1).stop().await;
        let without_source = world.bucket.duplicate();
        without_source.state.lock().objects.retain(|key, _| !key.contains(&source.to_hex()));
        drill.machine(1).bucket.replace(without_source);
        wait_until_healthy(drill).await;
    }
    check_restore(world, drill, reports, &expected).await;
    end_drill(world, drill);
}

pub(super) async fn restore_topic(world: &World, request: TopicRestoreRequest) -> TopicRestoreResponse {
    world
        .with_storage(|storage| {
            let request = request.clone();
            async move {
                Some(storage.restore_topic(request).await?)
                    .filter(|response| response.done)
                    .ok_or("the restore does not end".to_owned())
            }
        })
        .await
}

/// Restores the cluster into a new one.
pub(super) async fn start_drill(
    world: &'static World,
    at_ms: Option<i64>,
) -> (&'static World, RestoreResponse) {
    let (drill, source) = (world.other_cluster(1, world.protected_bucket(), &[]), world.image().cluster_id());
    wait_until_healthy(drill).await;
    let request = || RestoreRequest {
        from: STORE_URL.to_owned(),
        cluster_id: Some(source.to_string()),
        at_ms,
        ..Default::default()
    };
    let response = drill
        .with_storage(|storage| {
            let request = request();
            async move { storage.restore(request, Default::default()).await }
        })
        .await;
    (drill, response)
}

pub(super) fn end_drill(world: &World, drill: &World) {
    let directory = drill.image().cluster_id().to_hex();
    drill.machine(1).kill(Crash::Kill);
    world.bucket.state.lock().objects.retain(|key, _| !key.contains(&directory));
}

/// A read replica serves each partition up to the last stable offset of a recovery point.
pub async fn follow(world: &'static World) {
    let source = world.image().cluster_id();
    let replica =
        world.other_cluster(1, world.protected_bucket(), &[("remote.storage.follow", &source.to_string())]);
    latest_point(world).await;
    wait_until_healthy(replica).await;
    for _ in 0..3 {
        let (_, mut expected) = next_point(world).await;
        let first = replica.with_storage(|storage| async move { storage.sync().await }).await.number;
        let (image, last) = (replica.image(), latest_point(replica).await.number);
        let load = async |number| {
            eventually(30_000, async || {
                RecoveryPoint::load(&world.bucket, source, number).await.map_err(|error| error.to_string())
            })
            .await
        };
        let points = [load(first).await, load(last).await];
        for partition in [Topic::Events, Topic::Ledger].into_iter().flat_map(Topic::partitions) {
            let topic = world.key_of(partition).topic_id;
            let followed = image.remote_log(topic, partition.index).or_fail("a followed log is missing");
            let [least, most] =
                points.each_ref().map(|point| point.cuts[&topic][partition.index as usize].stable());
            ensure!(
                followed.end <= most,
                "the followed log of {partition} passes the last stable offset {most}: {followed:?}"
            );
            expected.ends.entry(partition).and_modify(|end| *end = least.min(*end));
            expected.check_offsets(
                partition,
                &read_copy(world, replica, partition.topic.name(), partition, followed.start..followed.end)
                    .await,
            );
        }
    }
    replica.machine(1).kill(Crash::Kill);
}

/// Few seeds have this episode, so each runs most of its cases.
pub async fn ownership(world: &'static World) {
    Box::pin(recover(world)).await;
    Box::pin(copy_cluster(world)).await;
    if chance(50) {
        wait_until_healthy(world).await;
        Box::pin(wrong_store(world)).await;
    }
}

/// Runs a copy of the files while the original is down, or a clone of the volumes beside it.
async fn copy_cluster(world: &'static World) {
    next_point(world).await;
    let (copy, is_file_copy) =
        (world.other_cluster(world.plan.voters, world.protected_bucket(), &[]), chance(50));
    note(format_args!("FAULT a copy of the cluster runs; of its files: {is_file_copy}"));
    world.machines.iter().filter(|_| is_file_copy).for_each(|machine| machine.kill(Crash::Kill));
    for machine in &copy.machines {
        machine.clone_disks(world.machine(machine.id));
        machine.volumes[0].state.lock().created_ns += if is_file_copy { now_us().into() } else { 0 };
    }
    for machine in &copy.machines {
        machine.start().await;
    }
    eventually(60_000, async || {
        let _ = delete_topic(&mut SimulatedClient::new(copy), Topic::Events.name()).await;
        let problem = copy.machine(1).inspect(|broker| broker.remote_storage().problem()).flatten();
        problem
            .filter(|problem| problem.contains("new-id"))
            .ok_or("the copy does not report itself".to_owned())
    })
    .await;
    sleep_ms(2_000).await;
    copy.machines.iter().for_each(|machine| machine.kill(Crash::Kill));
}

/// Recovers the quorum from a node that has missed uploads, in a branch of the history with its own bucket.
async fn recover(world: &'static World) {
    let branch = world.other_cluster(1, Default::default(), &[]);
    let survivor = branch.machine(1);
    survivor.clone_disks(world.machine(1));
    sleep_ms(within(1_000..6_000)).await;
    let (last, expected) = next_point(world).await;
    note("recovering a branch from an earlier state of node 1");
    survivor.bucket.replace(world.bucket.duplicate());
    survivor.recovers.set(true);
    survivor.start().await;
    eventually(60_000, async || {
        (latest_point(branch).await.number > last.number)
            .then_some(())
            .ok_or("the recovered cluster writes no recovery point".to_owned())
    })
    .await;
    for partition in Topic::Events.partitions().into_iter().filter(|one| branch.state_of(*one).leader == 1) {
        let offsets = world.history.borrow_mut().partition(partition).deleted_to..expected.ends[&partition];
        expected.check_offsets(
            partition,
            &read_copy(world, branch, partition.topic.name(), partition, offsets).await,
        );
    }
    survivor.kill(Crash::Kill);
}

/// One node starts with an empty store, or with a copy of the bucket.
async fn wrong_store(world: &'static World) {
    let (machine, partition) = (world.machine(world.any_node()), Topic::Events.partitions()[0]);
    next_point(world).await;
    machine.stop().await;
    note(format_args!("FAULT node {} has another store", machine.id));
    let mut wrong = if chance(70) { world.bucket.duplicate() } else { Default::default() };
    wrong.protected = world.protected_bucket().protected;
    machine.bucket.replace(wrong);
    machine.start().await;
    eventually(30_000, async || {
        let problem = machine.inspect(|broker| broker.remote_storage().problem()).flatten();
        problem
            .filter(|problem| problem.contains("same remote.storage.url"))
            .ok_or("the wrong store is not reported".to_owned())
    })
    .await;
    let mut replicas = world.state_of(partition).replicas.to_vec();
    replicas.sort_by_key(|node| *node != machine.id);
    move_to(world, partition, &replicas).await;
    sleep_ms(4_000).await;
    machine.stop().await;
    machine.bucket.replace(world.bucket.clone());
}

/// A new replica leads, and tiering is turned off and on. Records within the local retention must stay.
pub async fn turn_off(world: &'static World) {
    let (partition, client) = (Topic::Events.partitions()[0], &mut SimulatedClient::new(world));
    let set = async |name, value| {
        let client = &mut SimulatedClient::new(world);
        eventually(30_000, async || {
            set_config(client, (TOPIC_RESOURCE, Topic::Events.name()), (name, value))
                .await
                .map_err(|error| format!("{error:?}"))
        })
        .await;
    };
    set("local.retention.ms", "-2").await;
    next_point(world).await;
    for one in Topic::Events.partitions() {
        let starts = world
            .nodes()
            .into_iter()
            .filter_map(|node| world.inspect_log(node, world.key_of(one), |log| log.log_start_offset()));
        let deleted_to = world.history.borrow_mut().partition(one).deleted_to;
        world.history.borrow_mut().partition(one).deleted_to = starts.fold(deleted_to, i64::max);
    }
    let replicas = world.state_of(partition).replicas.to_vec();
    move_to(world, partition, &replicas[1..]).await;
    sleep_ms(500).await;
    move_to(world, partition, &replicas).await;
    // The new replica serves the older records from the bucket, which also fills its read cache.
    tokio::join!(read_replica(world, partition, replicas[0]), sleep_ms(1_000));
    set("remote.log.delete.on.disable", "true").await;
    set("remote.storage.enable", "false").await;
    sleep_ms(2_000).await;
    let _ = list_offset(client, partition, EARLIEST).await;
    if chance(50) {
        // The documented remedy.
        move_to(world, partition, &replicas[1..]).await;
        let _ = reassign(client, (partition.topic.name(), partition.index), Some(replicas)).await;
        eventually(30_000, async || {
            let log = world
                .image()
                .remote_log(world.key_of(partition).topic_id, partition.index)
                .unwrap_or_default();
            let hold_same = |node: &NodeId| {
                world.inspect_log(*node, world.key_of(partition), |local| {
                    local.log_start_offset() <= log.start
                }) == Some(true)
            };
            let is_needless = log.kind == RemoteLogKind::Tier
                && log.start < log.end
                && world.state_of(partition).replicas.iter().all(hold_same);
            if is_needless { Err(format!("the remote log of {partition} stays: {log:?}")) } else { Ok(()) }
        })
        .await;
    }
    set("remote.storage.enable", "true").await;
    set("local.retention.ms", "2000").await;
}
