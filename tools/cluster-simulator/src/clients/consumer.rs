//! Reads partitions from all of their replicas.

use chronik_base::{ErrorCode, NodeId};
use chronik_protocol::messages::fetch::*;
use chronik_protocol::messages::list_offsets::*;
use chronik_records::{AbortedTransactions, Batch, Batches, EndTransaction};

use super::connection::{Destination, Reply, SimulatedClient, check, concat, message};
use crate::history::{FetchedEntries, LogEntry, RecordId};
use crate::host::time::{sleep_ms, wall_ms};
use crate::host::trace::{OrFail, ensure};
use crate::host::{chance, pick, within};
use crate::plan::{PartitionId, Topic};
use crate::world::World;

pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

/// Verifies a batch, and returns its entries with their offsets.
pub fn entries_of(batch: &Batch<'_>) -> Vec<(i64, LogEntry)> {
    batch.verify_crc().or_fail("a consumer got a corrupt batch");
    let header = batch.header();
    if header.attributes.is_control() {
        let (producer_id, epoch) = (header.producer_id, header.producer_epoch);
        let marker = EndTransaction::read(batch).map(|end| LogEntry::Marker {
            producer_id,
            epoch,
            commits: end.commit,
        });
        return Vec::from_iter(marker.map(|marker| (header.base_offset, marker)));
    }
    let records = batch.records(usize::MAX).or_fail("unreadable records");
    let entries = records.iter().map(|record| {
        let mut record = record.or_fail("unreadable record");
        let id =
            record.headers.next().and_then(|header| header.key.try_into().ok()).or_fail("a record has no id");
        (record.offset, LogEntry::Record(RecordId::from_be_bytes(id)))
    });
    entries.collect()
}

/// Fetches once, and checks the result against the history.
pub async fn fetch(
    client: &mut SimulatedClient,
    node: NodeId,
    partition: PartitionId,
    offset: i64,
    is_committed: bool,
) -> Reply<FetchedEntries> {
    let fetched =
        fetch_unchecked(client, node, (partition.topic.name(), partition.index), offset, is_committed)
            .await?;
    client.world.history.borrow_mut().on_fetch(partition, &fetched);
    Ok(fetched)
}

pub async fn fetch_unchecked(
    client: &mut SimulatedClient,
    node: NodeId,
    (topic, partition): (&str, i32),
    offset: i64,
    is_committed: bool,
) -> Reply<FetchedEntries> {
    let partition_max_bytes = pick(&[500, 5_000, 50_000]);
    let wanted = message!(FetchPartition { partition, fetch_offset: offset, partition_max_bytes });
    let topics = vec![message!(FetchTopic { topic: topic.into(), partitions: vec![wanted] })];
    let request = message!(FetchRequest {
        max_wait_ms: 300,
        min_bytes: 1,
        isolation_level: is_committed.into(),
        topics
    });
    let read = |mut response: FetchResponse| {
        check(response.error_code)?;
        let data = response.responses.remove(0).partitions.remove(0);
        check(data.error_code).map(|()| data)
    };
    let data = client.send(Destination::Node(node), (12, &request), read).await?;
    Ok(entries_in(data, node, offset, is_committed))
}

/// Returns the entries from `offset` on.
pub fn entries_in(data: PartitionData, node: NodeId, offset: i64, is_committed: bool) -> FetchedEntries {
    let PartitionData { high_watermark, last_stable_offset, .. } = data;
    let mut fetched =
        message!(FetchedEntries { node, offsets: offset..offset, high_watermark, last_stable_offset });
    let aborted = data.aborted_transactions.iter().flatten();
    let mut aborted = AbortedTransactions::new(aborted.map(|one| (one.producer_id, one.first_offset)));
    for batch in Batches::new(&concat(&data.records.unwrap_or_default())) {
        let batch = batch.or_fail("a consumer got a malformed batch");
        let is_visible = is_committed.then(|| !aborted.leaves_out(&batch));
        let entries = entries_of(&batch).into_iter().filter(|(at, _)| *at >= offset);
        fetched.entries.extend(entries.map(|(at, entry)| (at, entry, is_visible)));
        fetched.epochs.resize(fetched.entries.len(), batch.header().partition_leader_epoch);
        fetched.offsets.end = batch.header().next_offset();
    }
    fetched
}

pub async fn list_offset(client: &mut SimulatedClient, partition: PartitionId, timestamp: i64) -> Reply<i64> {
    list_isolated_offset(client, partition, timestamp, false).await
}

async fn list_isolated_offset(
    client: &mut SimulatedClient,
    partition: PartitionId,
    timestamp: i64,
    is_committed: bool,
) -> Reply<i64> {
    let partitions = vec![message!(ListOffsetsPartition { partition_index: partition.index, timestamp })];
    let topics = vec![message!(ListOffsetsTopic { name: partition.topic.name().into(), partitions })];
    let read = |response: ListOffsetsResponse| {
        let found = &response.topics[0].partitions[0];
        check(found.error_code).map(|()| found.offset)
    };
    let request =
        message!(ListOffsetsRequest { replica_id: -1, isolation_level: is_committed.into(), topics });
    let offset = client.send(Destination::Leader(partition), (7, &request), read).await?;
    if timestamp == EARLIEST {
        client.world.history.borrow_mut().on_log_start(partition, offset, client.node);
    }
    Ok(offset)
}

/// Follows the end of a partition, and sometimes reads old records.
pub async fn run(world: &'static World, partition: PartitionId) {
    let (mut client, mut position) = (SimulatedClient::new(world), 0);
    while !world.is_ending.get() {
        let node = pick(&world.state_of(partition).replicas);
        let offset = if chance(20) { within(0..position as u64) as i64 } else { position };
        match fetch(&mut client, node, partition, offset, chance(60)).await {
            Ok(fetched) => position = position.max(fetched.offsets.end),
            Err(ErrorCode::OffsetOutOfRange) => {
                position = position.max(list_offset(&mut client, partition, EARLIEST).await.unwrap_or(0));
            }
            Err(_) => {}
        }
        if partition.topic == Topic::Events && chance(10) {
            check_time_lookup(&mut client, partition, offset).await;
        }
        if partition.topic == Topic::Ledger && chance(30) {
            check_stable_lookup(&mut client, partition).await;
        }
        sleep_ms(within(0..250)).await;
    }
}

/// With `read_committed`, neither the latest offset nor a lookup by time may lead past an open transaction.
async fn check_stable_lookup(client: &mut SimulatedClient, partition: PartitionId) {
    let (world, timestamp) = (client.world, pick(&[LATEST, wall_ms() - within(0..100) as i64]));
    let Ok(found @ 0..) = list_isolated_offset(client, partition, timestamp, true).await else { return };
    // The response has no high watermark. The log ends are at least as high, unless the leader has crashed.
    let end_of =
        |node| world.inspect_log(node, world.key_of(partition), chronik_log::PartitionLog::log_end_offset);
    if end_of(client.node).is_some() {
        let end = world.nodes().into_iter().filter_map(end_of).max().unwrap_or(0);
        world
            .history
            .borrow_mut()
            .partition(partition)
            .on_stable(found + i64::from(timestamp != LATEST), end);
    }
}

/// A lookup of a record's timestamp must not lead past the record.
async fn check_time_lookup(client: &mut SimulatedClient, partition: PartitionId, offset: i64) {
    let history = &client.world.history;
    let Some(&LogEntry::Record(id)) = history.borrow_mut().partition(partition).committed.get(&offset) else {
        return;
    };
    let timestamp = history.borrow().records[id].timestamp;
    if let Ok(found) = list_offset(client, partition, timestamp).await {
        let is_deleted = offset < history.borrow_mut().partition(partition).deleted_to;
        ensure!(
            found <= offset || is_deleted,
            "{partition}: the timestamp of offset {offset} leads to {found}"
        );
    }
}
