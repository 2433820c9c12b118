//! Deleting everything frees everything: in memory, on disk and in the object store.

use std::sync::{Arc, Weak};

use chronik_log::LogDir;
use chronik_log::PartitionLog;

use crate::clients::admin::{create_topic, delete_topic};
use crate::clients::connection::SimulatedClient;
use crate::host::system::node_memory;
use crate::host::time::sleep_ms;
use crate::host::trace::{OrFail, ensure, note};
use crate::world::{World, eventually};

/// Deletes all topics except the internal ones, and waits until nothing is left of them.
pub async fn check(world: &'static World) {
    let (mut client, mut logs) = (SimulatedClient::new(world), Vec::new());
    let image = world.image();
    let internal = Vec::from_iter(
        image.topics().filter(|topic| topic.name.starts_with('_')).map(|topic| topic.id.to_hex()),
    );
    let is_deleted = |name: &str| !internal.iter().any(|id| name.contains(id));
    for machine in &world.machines {
        machine.inspect(|broker| {
            let all = broker
                .replicas()
                .storage()
                .log_dirs()
                .iter()
                .filter_map(LogDir::manager)
                .flat_map(|dir| dir.partitions());
            logs.extend(
                all.filter(|log| is_deleted(&log.key().topic_id.to_hex()))
                    .map(|log| (machine.id, log.key(), Arc::downgrade(&log))),
            );
        });
    }
    eventually(60_000, async || {
        for topic in world.image().topics().filter(|topic| !topic.name.starts_with('_')) {
            delete_topic(&mut client, &topic.name)
                .await
                .map_err(|error| format!("DeleteTopics fails: {error:?}"))?;
        }
        if let Some((node, key, _)) =
            logs.iter().find(|(.., log)| Weak::<PartitionLog>::strong_count(log) > 0)
        {
            return Err(format!("node {node} keeps the deleted log {key} in memory"));
        }
        for machine in &world.machines {
            let files = machine.volumes.iter().flat_map(|volume| volume.contents().files());
            let mut names = files.map(|(path, _)| path.display().to_string());
            let holds_records = |name: &str| {
                ["/partitions/", "/truncated/", "/remote-cache/"].iter().any(|dir| name.contains(dir))
            };
            if let Some(name) = names.find(|name| holds_records(name) && is_deleted(name)) {
                return Err(format!("node {} keeps {name} of a deleted topic", machine.id));
            }
        }
        if world.plan.deletion_delay_ms > 60_000 {
            world.with_storage(|storage| async move { storage.purge().await }).await;
        }
        let bucket = world.bucket.state.lock();
        let left = bucket
            .objects
            .keys()
            .find(|key| key.ends_with(".bundle") || (key.split('/').count() > 3 && is_deleted(key)));
        left.map_or(Ok(()), |key| Err(format!("the bucket keeps {key} of a deleted topic")))
    })
    .await;
}

/// Creates and deletes partitions in rounds. Bounded tables and buffers stop growing, but a leak does not.
pub async fn check_churn(world: &'static World) {
    const PARTITIONS: usize = 100;
    /// The size of a partition's key, which any leaked entry has.
    const KEY_BYTES: usize = 20;
    /// The Raft log grows until each snapshot, so single rounds say nothing.
    const WINDOW: usize = 16;
    let (mut client, mut memory) = (SimulatedClient::new(world), vec![node_memory()]);
    let leaks = |window: &[usize]| window[WINDOW] >= window[0] + WINDOW * 3 * PARTITIONS * KEY_BYTES;
    while memory.windows(WINDOW + 1).all(leaks) {
        ensure!(memory.len() < 5 * WINDOW, "each deleted topic leaves memory behind: {memory:?}");
        create_topic(&mut client, "churn", PARTITIONS, Vec::new()).await.or_fail("CreateTopics fails");
        sleep_ms(500).await;
        check(world).await;
        memory.push(node_memory());
    }
    note(format_args!("the nodes' memory after each round: {memory:?}"));
}
