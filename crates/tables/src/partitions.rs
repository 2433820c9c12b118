//! Reads a topic's partitions from their leaders, which may be other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{Capacity, NodeId, TopicId, Uuid};
use chronik_meta::{TableProgress, Topic};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::host::TableHost;

const READ_BYTES: Capacity = Capacity::new(1 << 20, 200);
/// A read may wait for the bucket.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// A position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(i64, i32)", into = "(i64, i32)")]
pub(crate) struct Cursor {
    pub(crate) offset: i64,
    /// The leader epoch of the record before it; -1 if unknown.
    pub(crate) epoch: i32,
}

impl From<(i64, i32)> for Cursor {
    fn from((offset, epoch): (i64, i32)) -> Self {
        Self { offset, epoch }
    }
}

impl From<Cursor> for (i64, i32) {
    fn from(cursor: Cursor) -> Self {
        (cursor.offset, cursor.epoch)
    }
}

/// A call between nodes. The response is a line of JSON, which for a read is followed by the batches.
#[derive(Serialize, Deserialize)]
pub(crate) enum TableCall {
    /// Returns [`LedOffsets`]. With `awaits_fsync`, they include every acknowledged record.
    Offsets { topic: [u8; 16], awaits_fsync: bool },
    /// Returns a [`ReadOutcome`].
    Read { topic: [u8; 16], partition: i32, from: Cursor, end: i64 },
    /// Returns a report on each of these topics' tables.
    Report { topics: Vec<[u8; 16]> },
    /// Commits a table now.
    Sync { topic: [u8; 16] },
}

/// The committed records of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReadableOffsets {
    pub(crate) start: i64,
    pub(crate) end: Cursor,
    /// See [`LedPartition::compacted_end`](crate::LedPartition::compacted_end).
    pub(crate) compacted_end: i64,
}

impl ReadableOffsets {
    /// Returns whether a table at this position has nothing to read. Any other may lack records: a log that has lost
    /// some reuses their offsets, which only a read shows.
    pub(crate) fn ends_at(self, cursor: Cursor) -> bool {
        cursor.offset == self.end.offset
            && (cursor.epoch == self.end.epoch || cursor.epoch.min(self.end.epoch) < 0)
    }
}

/// The readable offsets of the partitions that a node leads.
pub(crate) type LedOffsets = Vec<(i32, ReadableOffsets)>;

/// The readable offsets of each partition, or why they are unknown.
pub(crate) type TopicOffsets = Vec<Result<ReadableOffsets, String>>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ReadOutcome {
    /// The batches end at `next`. Compaction may have removed records below `compacted_end`.
    Batches { next: Cursor, compacted_end: i64 },
    /// The records before this offset are deleted.
    Deleted(i64),
    /// The log has lost its records from this offset on, as after an unclean election, and reuses their offsets.
    Diverged(i64),
}

pub(crate) fn encode(value: &impl Serialize, rest: &[u8]) -> Result<Bytes, String> {
    let line = serde_json::to_vec(value).map_err(|error| error.to_string())?;
    Ok([&line[..], b"\n", rest].concat().into())
}

pub(crate) fn decode<T: DeserializeOwned>(payload: &Bytes) -> Result<(T, Bytes), String> {
    let end = payload.iter().position(|byte| *byte == b'\n').ok_or("malformed call payload")?;
    let value = serde_json::from_slice(&payload.slice(..end));
    Ok((value.map_err(|error| format!("malformed call payload: {error}"))?, payload.slice(end + 1..)))
}

impl TableCall {
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        host: &dyn TableHost,
        node: NodeId,
        timeout: Duration,
    ) -> Result<(T, Bytes), String> {
        decode(&host.call(node, encode(self, &[])?, timeout).await?)
    }
}

pub(crate) fn leader_of(topic: &Topic, partition: i32) -> Option<NodeId> {
    topic.partitions.get(partition).map(|partition| partition.leader).filter(|leader| *leader >= 0)
}

/// Returns the node that commits a topic's table: the leader of its first partition that has one.
pub(crate) fn committer_of(topic: &Topic) -> Option<NodeId> {
    topic.partitions.iter().find_map(|(index, _)| leader_of(topic, index))
}

pub(crate) fn led_offsets(host: &dyn TableHost, topic: TopicId) -> LedOffsets {
    let image = host.image();
    let partitions = image.topic_by_id(&topic).into_iter().flat_map(|topic| topic.partitions.iter());
    let of_partition = |(index, _)| {
        let led = host.led(topic, index)?;
        let offsets = led.offsets();
        let end = Cursor { offset: offsets.end, epoch: led.epoch_at(offsets.end - 1).unwrap_or(-1) };
        Some((index, ReadableOffsets { start: offsets.start, end, compacted_end: led.compacted_end() }))
    };
    partitions.filter_map(of_partition).collect()
}

pub(crate) async fn offsets_here(
    host: &dyn TableHost,
    topic: TopicId,
    awaits_fsync: bool,
) -> Result<LedOffsets, String> {
    if awaits_fsync && !host.make_readable(topic).await {
        return Err(format!("node {} has records that its followers have not confirmed", host.node_id()));
    }
    Ok(led_offsets(host, topic))
}

/// Assembles a topic's offsets from the responses of its leaders.
pub(crate) fn combine(
    topic: &Topic,
    responses: &BTreeMap<NodeId, Result<LedOffsets, String>>,
) -> TopicOffsets {
    let of = |index: i32| {
        let leader = leader_of(topic, index).ok_or("it has no leader; see `chronik cluster status`")?;
        let led =
            responses.get(&leader).ok_or("its leader did not respond")?.as_ref().map_err(Clone::clone)?;
        let found = led.binary_search_by_key(&index, |(index, _)| *index).ok().and_then(|at| led.get(at));
        found.map(|(_, offsets)| *offsets).ok_or_else(|| format!("node {leader} does not lead it yet"))
    };
    topic.partitions.iter().map(|(index, _)| of(index)).collect()
}

/// Returns how many offsets the topic has deleted before its table had them, with those that its next commit counts.
pub(crate) fn skipped_offsets(progress: &TableProgress, offsets: &TopicOffsets) -> u64 {
    // A partition that was added after the table's start begins at 0.
    let added = std::iter::repeat(if progress.next_offsets.is_empty() { -1 } else { 0 });
    let deleted = offsets.iter().zip(progress.next_offsets.iter().copied().chain(added)).filter_map(
        |(offsets, next)| u64::try_from(offsets.as_ref().ok()?.start - next).ok().filter(|_| next >= 0),
    );
    progress.skipped_offsets + deleted.sum::<u64>()
}

pub(crate) fn leaders(topic: &Topic) -> BTreeSet<NodeId> {
    topic.partitions.iter().filter_map(|(index, _)| leader_of(topic, index)).collect()
}

pub(crate) async fn offsets(host: &Arc<dyn TableHost>, topic: &Topic, awaits_fsync: bool) -> TopicOffsets {
    let (mut calls, id) = (JoinSet::new(), topic.id);
    for node in leaders(topic) {
        let host = host.clone();
        calls.spawn(async move {
            if node == host.node_id() {
                return (node, offsets_here(&*host, id, awaits_fsync).await);
            }
            let call = TableCall::Offsets { topic: id.0, awaits_fsync };
            (node, call.send(&*host, node, CALL_TIMEOUT).await.map(|(offsets, _)| offsets))
        });
    }
    let mut responses = BTreeMap::new();
    while let Some(done) = calls.join_next().await {
        responses.extend(done);
    }
    combine(topic, &responses)
}

pub(crate) async fn read_here(
    host: &dyn TableHost,
    topic: TopicId,
    partition: i32,
    from: Cursor,
    end: i64,
) -> Result<(ReadOutcome, Bytes), String> {
    let led =
        host.led(topic, partition).ok_or_else(|| format!("node {} does not lead it", host.node_id()))?;
    // Only a later epoch proves a loss. A log that is merely shorter may be a deposed leader's.
    let later = if from.epoch < 0 { None } else { led.start_of_later_epoch(from.epoch) };
    if let Some(start) = later.filter(|start| *start < from.offset) {
        return Ok((ReadOutcome::Diverged(start), Bytes::new()));
    }
    let offsets = led.offsets();
    if from.offset < offsets.start {
        return Ok((ReadOutcome::Deleted(offsets.start), Bytes::new()));
    }
    let end = end.min(offsets.end);
    if from.offset >= end {
        return Ok((ReadOutcome::Batches { next: from, compacted_end: 0 }, Bytes::new()));
    }
    let (bytes, offset) = led.read(from.offset..end, READ_BYTES.get()).await?;
    let next = Cursor { offset, epoch: led.epoch_at(offset - 1).unwrap_or(-1) };
    // A compaction may have ended during the read.
    let compacted_end = host.led(topic, partition).unwrap_or(led).compacted_end();
    Ok((ReadOutcome::Batches { next: if offset > from.offset { next } else { from }, compacted_end }, bytes))
}

pub(crate) async fn read(
    host: &dyn TableHost,
    topic: &Topic,
    partition: i32,
    from: Cursor,
    end: i64,
) -> Result<(ReadOutcome, Bytes), String> {
    match leader_of(topic, partition).filter(|leader| *leader != host.node_id()) {
        Some(leader) => {
            let Uuid(topic) = topic.id;
            TableCall::Read { topic, partition, from, end }.send(host, leader, READ_TIMEOUT).await
        }
        None => read_here(host, topic.id, partition, from, end).await,
    }
}
