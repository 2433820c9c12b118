//! Once faults end, every replica serves all committed records.

use chronik_base::{ErrorCode, NodeId};
use chronik_status::VerifyRequest;

use crate::clients::connection::{Reply, SimulatedClient};
use crate::clients::consumer::{EARLIEST, LATEST, fetch, list_offset};
use crate::history::LogEntry;
use crate::host::trace::ensure;
use crate::plan::{PartitionId, Topic};
use crate::world::{World, eventually};

/// Reads a replica with `read_committed`, up to the leader's high watermark. Reading also makes it find any damage.
pub async fn read_replica(
    world: &'static World,
    partition: PartitionId,
    node: NodeId,
) -> Vec<(i64, LogEntry)> {
    let (mut client, mut entries, mut offset, mut end) = (SimulatedClient::new(world), Vec::new(), 0, None);
    let committed = world.history.borrow_mut().partition(partition).end();
    eventually(90_000, async || {
        if partition.topic == Topic::Table {
            // A read that takes longer than `delete.retention.ms` may miss tombstones.
            (offset, entries) = (0, Vec::new());
        }
        let result: Reply = async {
            let end = *end.get_or_insert(list_offset(&mut client, partition, LATEST).await?);
            ensure!(end >= committed, "{partition} ends at {end}, but {committed} records were committed");
            let deleted_to = world.history.borrow_mut().partition(partition).deleted_to;
            offset = offset.max(deleted_to).max(list_offset(&mut client, partition, EARLIEST).await?);
            while offset < end {
                let fetched = fetch(&mut client, node, partition, offset, true).await?;
                if fetched.offsets.is_empty() {
                    return Err(ErrorCode::OffsetNotAvailable);
                }
                offset = fetched.offsets.end;
                entries.extend(fetched.entries.into_iter().map(|(offset, entry, _)| (offset, entry)));
            }
            Ok(())
        }
        .await;
        result.map_err(|error| {
            format!("{partition} is unreadable at {offset} of {end:?} on node {node}: {error:?}")
        })
    })
    .await;
    entries
}

/// The clients must have stopped.
pub async fn check(world: &'static World) {
    let mut logs = Vec::new();
    for partition in world.plan.partitions() {
        for node in world.state_of(partition).replicas.iter().copied() {
            logs.push((partition, node, read_replica(world, partition, node).await));
        }
    }
    for (partition, node, entries) in &logs {
        let mut history = world.history.borrow_mut();
        if partition.topic == Topic::Table {
            let committed = Vec::from_iter(history.partition(*partition).committed.values().copied());
            let expected = history.table_of(committed.into_iter());
            let found = history.table_of(entries.iter().map(|(_, entry)| *entry));
            let wrong = expected.keys().chain(found.keys()).find(|key| found.get(key) != expected.get(key));
            let wrong = wrong
                .map(|key| [&found, &expected].map(|table| table.get(key).map(|id| &history.records[*id])));
            ensure!(
                wrong.is_none(),
                "{partition}: node {node} has a wrong value (found, expected): {wrong:?}"
            );
        } else if partition.topic == Topic::Lossy {
            let is_same = logs.iter().all(|other| other.0 != *partition || other.2 == *entries);
            ensure!(is_same, "{partition}: the replicas differ");
        }
    }
    // The last markers may follow what was read of a partition.
    for partition in world.plan.partitions().into_iter().filter(|partition| partition.topic == Topic::Ledger)
    {
        read_replica(world, partition, world.state_of(partition).replicas[0]).await;
    }
    world.history.borrow().check_transactions();
    if world.plan.is_tiered {
        world.with_storage(check_bucket).await;
    }
}

/// The bucket gets a complete recovery point, and all listed objects are intact.
async fn check_bucket(storage: std::sync::Arc<chronik_broker::RemoteStorage>) -> Result<(), String> {
    storage.sync().await?;
    let damaged = storage.verify(VerifyRequest { read_records: true, ..Default::default() }).await?.damaged;
    if damaged.is_empty() { Ok(()) } else { Err(format!("the bucket is damaged: {damaged:?}")) }
}
