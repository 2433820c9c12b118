//! Jobs that wait for a retry are only in the bucket, which fails to return them. New jobs must be delivered meanwhile,
//! and the others afterwards.

use std::collections::BTreeSet;

use super::queue_restore::{QueueJobs, delete};
use crate::checks::health::wait_until_healthy;
use crate::clients::admin::{GROUP_RESOURCE, TOPIC_RESOURCE, create_topic, set_config};
use crate::clients::connection::SimulatedClient;
use crate::clients::queue_progress::PartitionWorker;
use crate::host::time::{now_ms, sleep_ms};
use crate::host::trace::OrFail;
use crate::host::{pick, reach};
use crate::world::{World, eventually};

const LOCAL_RETENTION: &str = "local.retention.ms";

pub async fn run(world: &'static World) {
    // The name of the topic and of the group.
    let (client, name) = (&mut SimulatedClient::new(world), &*format!("remote-jobs-{}", now_ms()));
    let tiered = vec![("remote.storage.enable", "true".to_owned()), (LOCAL_RETENTION, "1".to_owned())];
    create_topic(client, name, 1, tiered).await.or_fail("CreateTopics fails");
    for config in [("share.auto.offset.reset", "earliest"), ("share.delivery.count.limit", "25")] {
        set_config(client, (GROUP_RESOURCE, name), config).await.or_fail("a group config is rejected");
    }
    wait_until_healthy(world).await;
    let (mut old, mut new) = (QueueJobs::default(), QueueJobs::default());
    old.produce(world, name).await;
    let mut worker = PartitionWorker::new(world, name, (name, 0));
    eventually(30_000, async || match worker.poll(&[], 500).await {
        Ok(held) if old.waiting.iter().all(|offset| held.contains(offset)) => Ok(()),
        other => Err(format!("{name} does not deliver its jobs: {other:?}")),
    })
    .await;
    drop(worker);
    // The records leave the disks, at the latest after the longest checkpoint interval.
    sleep_ms(36_000).await;
    set_config(client, (TOPIC_RESOURCE, name), (LOCAL_RETENTION, "-2")).await.or_fail("a config is rejected");
    wait_until_healthy(world).await;

    let id = world.image().topic(name).or_fail("no queue").id.to_hex();
    world.bucket.state.lock().unreadable = Some((id, pick(&[5, 700, 20_000])));
    new.produce(world, name).await;
    let mut worker = PartitionWorker::new(world, name, (name, 0));
    let delivered = worker.drain(&new.waiting).await;
    let left: BTreeSet<i64> = &old.waiting - &delivered;
    if !left.is_empty() {
        reach("a queue passes over unreadable jobs");
    }
    world.bucket.state.lock().unreadable = None;
    worker.drain(&left).await;
    delete(world, name).await;
}
