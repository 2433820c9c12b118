//! A queue is restored while some of its jobs are complete, some held and some waiting. No job may be skipped.

use std::collections::BTreeSet;

use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_status::{RestoredRecords, TopicRestoreRequest, TopicRestoreResponse};

use super::backups::{end_drill, next_point, start_drill};
use super::storm;
use crate::checks::health::wait_until_healthy;
use crate::clients::admin::{GROUP_RESOURCE, create_topic, delete_topic, set_config};
use crate::clients::connection::{Destination, SimulatedClient, check, message};
use crate::clients::queue_progress::PartitionWorker;
use crate::host::time::{now_ms, wall_ms};
use crate::host::trace::{OrFail, ensure, note};
use crate::host::{chance, reach, within};
use crate::world::{World, eventually};

const RESET: &str = "share.auto.offset.reset";

/// Restores the deleted topic, or the cluster in a drill.
pub async fn run(world: &'static World) {
    // The name of the topic and of the group.
    let (client, name) = (&mut SimulatedClient::new(world), &*format!("saved-jobs-{}", now_ms()));
    let tiered = vec![("remote.storage.enable", "true".to_owned())];
    create_topic(client, name, 1, tiered).await.or_fail("CreateTopics fails");
    set_config(client, (GROUP_RESOURCE, name), (RESET, "earliest"))
        .await
        .or_fail("a group config is rejected");
    wait_until_healthy(world).await;
    let mut jobs = QueueJobs::default();
    jobs.produce(world, name).await;
    jobs.complete_some(world, name).await;
    // A group that has lost its state now skips all jobs.
    set_config(client, (GROUP_RESOURCE, name), (RESET, "latest")).await.or_fail("a group config is rejected");
    storm(world, within(0..5)).await;
    wait_until_healthy(world).await;
    if chance(50) {
        next_point(world).await;
    }
    if chance(50) {
        jobs.produce(world, name).await;
    }
    jobs.complete_some(world, name).await;
    note(format_args!("{name} has {jobs:?}"));
    if chance(30) {
        next_point(world).await;
        let (drill, response) = start_drill(world, None).await;
        wait_until_healthy(drill).await;
        jobs.check(drill, name, response.recovery_point.incomplete_partitions == 0).await;
        end_drill(world, drill);
    } else {
        delete(world, name).await;
        if let Some(response) = restore(world, name).await {
            let has_records = response.partitions.iter().all(|one| one.records == RestoredRecords::Complete);
            jobs.check(world, name, has_records && response.warnings.is_empty()).await;
        }
    }
    delete(world, name).await;
}

/// Returns `None` if the restore reports that a fault of the store has kept the topic out of every recovery point.
async fn restore(world: &World, name: &str) -> Option<TopicRestoreResponse> {
    let restored = world.with_storage(|storage| {
        let request = message!(TopicRestoreRequest { topic: name.to_owned() });
        async move {
            match storage.restore_topic(request).await.map_err(Into::<String>::into) {
                Ok(response) if response.done => Ok(Some(response)),
                Ok(_) => Err("the restore does not end".to_owned()),
                Err(error) if error.contains("while no recovery point could be written") => Ok(None),
                Err(error) => Err(error),
            }
        }
    });
    restored.await
}

/// A deletion is rejected while an open transaction keeps too many offsets from being uploaded.
pub async fn delete(world: &'static World, name: &str) {
    eventually(60_000, async || {
        let result = delete_topic(&mut SimulatedClient::new(world), name).await;
        world.image().topic(name).map_or(Ok(()), |_| Err(format!("{name} is not deleted: {result:?}")))
    })
    .await;
}

/// The offsets of a queue's jobs. One whose acknowledgement has failed is in neither set.
#[derive(Debug, Default)]
pub struct QueueJobs {
    pub waiting: BTreeSet<i64>,
    accepted: BTreeSet<i64>,
}

impl QueueJobs {
    pub async fn produce(&mut self, world: &'static World, name: &str) {
        let (mut batch, count) = (BatchBuilder::new(BatchOptions::default()), within(10..30) as i64);
        (0..count).for_each(|_| batch.append(wall_ms(), None, Some(b"job"), &[]).or_fail("no batch"));
        let partition_data = vec![PartitionProduceData { index: 0, records: batch.finish().ok() }];
        let topic_data = vec![message!(TopicProduceData { name: name.into(), partition_data })];
        let request = message!(ProduceRequest { acks: -1, timeout_ms: 2_000, topic_data });
        let first = eventually(30_000, async || {
            let leader = world.image().partition(name, 0).map_or(1, |state| state.leader.max(1));
            let mut client = SimulatedClient::new(world);
            let sent = client.send(Destination::Node(leader), (9, &request), |got| {
                let result = &got.responses[0].partition_responses[0];
                check(result.error_code).map(|()| result.base_offset)
            });
            sent.await.map_err(|error| format!("jobs cannot be produced: {error:?}"))
        })
        .await;
        self.waiting.extend(first..first + count);
    }

    /// The worker then vanishes with the jobs that it holds.
    async fn complete_some(&mut self, world: &'static World, name: &str) {
        let mut worker = PartitionWorker::new(world, name, (name, 0));
        let mut held = eventually(30_000, async || match worker.poll(&[], within(1..6) as i32).await {
            Ok(held) if !held.is_empty() => Ok(held),
            other => Err(format!("{name} delivers no job: {other:?}")),
        })
        .await;
        held.retain(|_| chance(70));
        self.waiting.retain(|offset| !held.contains(offset));
        if worker.poll(&held, 1).await.is_ok() {
            self.accepted.extend(held);
        }
    }

    /// A restore that reports no gap delivers the waiting jobs, and none of the accepted ones.
    async fn check(&self, cluster: &'static World, name: &str, is_complete: bool) {
        if is_complete {
            reach("a queue is restored whole");
            let delivered = PartitionWorker::new(cluster, name, (name, 0)).drain(&self.waiting).await;
            ensure!(
                delivered.is_disjoint(&self.accepted),
                "the restored {name} delivers {delivered:?}: {self:?}"
            );
        }
    }
}
