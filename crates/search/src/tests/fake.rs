//! An in-memory node.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, NodeId, SchemaName, TopicId};
use chronik_records::{BatchBuilder, BatchOptions, Compression};
use chronik_schemas::ParsedSchema;

use crate::shard::{SearchPeerRequest, SearchPeerResponse};
use crate::{Bounds, CommittedBatches, HostError, Search, SearchHost, TopicInfo};

#[derive(Default)]
struct Log {
    start: i64,
    end: i64,
    /// The high watermark, if it is below the log end offset.
    committed: Option<i64>,
    cleaned: (i64, i64),
    /// The end offsets of the previous leader epochs. The first epoch is 1.
    ends: Vec<i64>,
    /// The batches, by offset.
    batches: Vec<(i64, Bytes)>,
}

impl Log {
    fn epoch(&self) -> i32 {
        self.ends.len() as i32 + 1
    }
}

pub(crate) struct Fake {
    node: NodeId,
    /// The reachable nodes.
    others: Mutex<BTreeMap<NodeId, Weak<Search>>>,
    topic: Mutex<TopicInfo>,
    logs: Mutex<Vec<Log>>,
    /// Other topics of the node, each with its own logs.
    beside: Mutex<Vec<Arc<Fake>>>,
    version: AtomicU64,
    /// How long a read takes, in milliseconds.
    pub(crate) slow_ms: AtomicU64,
    has_dropped: AtomicBool,
    /// Whether the other nodes respond as versions without [`ResponseTrailer`](crate::shard::ResponseTrailer) do.
    pub(crate) has_earlier_peers: AtomicBool,
    /// The registry's schemas; `None` while it is unavailable.
    pub(crate) schemas: Mutex<Option<BTreeMap<SchemaName, Arc<ParsedSchema>>>>,
}

impl Fake {
    pub(crate) fn new(partitions: usize, schema: &str) -> Arc<Self> {
        Self::of_node(1, vec![vec![1]; partitions], schema)
    }

    pub(crate) fn of_node(node: NodeId, replicas: Vec<Vec<NodeId>>, schema: &str) -> Arc<Self> {
        let partitions = replicas.len();
        let topic = TopicInfo {
            id: TopicId::from_random([7; 16]),
            name: "logs".to_owned(),
            enabled: true,
            schema: schema.to_owned(),
            in_sync: replicas.iter().map(Vec::len).collect(),
            replicas,
        };
        let logs = (0..partitions).map(|_| Log::default()).collect();
        Arc::new(Self {
            node,
            others: Mutex::default(),
            topic: Mutex::new(topic),
            logs: Mutex::new(logs),
            beside: Mutex::default(),
            version: AtomicU64::new(1),
            slow_ms: AtomicU64::new(0),
            has_dropped: AtomicBool::new(false),
            has_earlier_peers: AtomicBool::new(false),
            schemas: Mutex::new(Some(BTreeMap::new())),
        })
    }

    /// Adds another topic to the same node.
    pub(crate) fn add_topic(&self, name: &str, partitions: usize) -> Arc<Self> {
        let other = Self::of_node(self.node, vec![vec![self.node]; partitions], "");
        let mut beside = self.beside.lock();
        other.change(|topic| {
            topic.name = name.to_owned();
            topic.id = TopicId::from_random([8 + beside.len() as u8; 16]);
        });
        beside.push(other.clone());
        self.version.fetch_add(1, Ordering::SeqCst);
        other
    }

    /// Returns the topic with this id, unless it is the first topic.
    fn other(&self, id: &TopicId) -> Option<Arc<Fake>> {
        self.beside.lock().iter().find(|other| other.id() == *id).cloned()
    }

    /// Connects this node to another, or disconnects it.
    pub(crate) fn connect(&self, node: NodeId, other: Option<&Arc<Search>>) {
        let mut others = self.others.lock();
        match other {
            Some(other) => others.insert(node, Arc::downgrade(other)),
            None => others.remove(&node),
        };
    }

    /// Drops this node's replicas, but leaves them in the topic metadata.
    pub(crate) fn drop_replicas(&self) {
        self.has_dropped.store(true, Ordering::SeqCst);
    }

    fn has(&self, partition: i32) -> bool {
        if self.has_dropped.load(Ordering::SeqCst) {
            return false;
        }
        self.topic.lock().replicas.get(partition as usize).is_some_and(|all| all.contains(&self.node))
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut TopicInfo)) {
        change(&mut self.topic.lock());
        self.version.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn id(&self) -> TopicId {
        self.topic.lock().id
    }

    pub(crate) fn add(&self, partition: i32, key: Option<&str>, value: Option<&str>, timestamp: i64) -> i64 {
        self.add_with(partition, key, value, timestamp, &[])
    }

    pub(crate) fn add_with(
        &self,
        partition: i32,
        key: Option<&str>,
        value: Option<&str>,
        timestamp: i64,
        headers: &[(&[u8], Option<&[u8]>)],
    ) -> i64 {
        self.add_raw(partition, key.map(str::as_bytes), value.map(str::as_bytes), timestamp, headers)
    }

    pub(crate) fn add_raw(
        &self,
        partition: i32,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        timestamp: i64,
        headers: &[(&[u8], Option<&[u8]>)],
    ) -> i64 {
        let mut logs = self.logs.lock();
        let log = &mut logs[partition as usize];
        let offset = log.end;
        let options = BatchOptions {
            base_offset: offset,
            partition_leader_epoch: log.epoch(),
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        builder.append(timestamp, key, value, headers).unwrap();
        log.batches.push((offset, builder.finish().unwrap()));
        log.end += 1;
        offset
    }

    /// Adds a record with an arbitrary value.
    pub(crate) fn add_bytes(&self, key: &str, value: &[u8]) -> i64 {
        self.add_bytes_with(key, value, &[])
    }

    /// Adds a record with an arbitrary value and headers.
    pub(crate) fn add_bytes_with(&self, key: &str, value: &[u8], headers: &[(&[u8], Option<&[u8]>)]) -> i64 {
        let timestamp = self.logs.lock()[0].end;
        self.add_raw(0, Some(key.as_bytes()), Some(value), timestamp, headers)
    }

    /// Adds several records as one batch, 1 ms apart, starting at `timestamp`.
    pub(crate) fn add_batch(&self, partition: i32, key: Option<&str>, values: &[String], timestamp: i64) {
        let mut logs = self.logs.lock();
        let log = &mut logs[partition as usize];
        let options = BatchOptions {
            base_offset: log.end,
            partition_leader_epoch: log.epoch(),
            encoding: Compression::Zstd.into(),
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        for (index, value) in (0_i64..).zip(values) {
            builder.append(timestamp + index, key.map(str::as_bytes), Some(value.as_bytes()), &[]).unwrap();
        }
        log.batches.push((log.end, builder.finish().unwrap()));
        log.end += values.len() as i64;
    }

    /// Flips a bit in a batch of partition 0.
    pub(crate) fn flip(&self, batch: usize, position: usize) {
        let stored = &mut self.logs.lock()[0].batches[batch].1;
        let mut bytes = stored.to_vec();
        bytes[position] ^= 0x40;
        *stored = bytes.into();
    }

    /// Simulates DeleteRecords.
    pub(crate) fn delete_before(&self, partition: i32, start: i64) {
        let mut logs = self.logs.lock();
        let log = &mut logs[partition as usize];
        log.start = start;
        log.batches.retain(|(offset, _)| *offset >= start);
    }

    /// Simulates compaction of these offsets.
    pub(crate) fn compact(&self, partition: i32, gone: &[i64]) {
        let mut logs = self.logs.lock();
        let log = &mut logs[partition as usize];
        log.batches.retain(|(offset, _)| !gone.contains(offset));
        log.cleaned = (log.end, 1);
    }

    /// Skips to this offset, as if the records in between had been removed.
    pub(crate) fn skip_to(&self, partition: i32, offset: i64) {
        self.logs.lock()[partition as usize].end = offset;
    }

    /// Sets the replica's high watermark; `None` for the log end offset.
    pub(crate) fn know_committed(&self, partition: i32, end: Option<i64>) {
        self.logs.lock()[partition as usize].committed = end;
    }

    /// Simulates a follower's truncation after its log diverged from the leader's.
    pub(crate) fn truncate(&self, partition: i32, end: i64) {
        let mut logs = self.logs.lock();
        let log = &mut logs[partition as usize];
        log.batches.retain(|(offset, _)| *offset < end);
        log.end = end;
        log.ends.push(end);
        for earlier in &mut log.ends {
            *earlier = end.min(*earlier);
        }
    }
}

/// Returns the number of offsets that a batch spans.
fn count(batch: &Bytes) -> i64 {
    let header = *chronik_records::BatchRef::parse(batch).unwrap().header();
    header.next_offset() - header.base_offset
}

impl SearchHost for Fake {
    fn node_id(&self) -> NodeId {
        self.node
    }

    fn is_ready(&self) -> bool {
        true
    }

    fn version(&self) -> (u64, bool) {
        (self.version.load(Ordering::SeqCst), true)
    }

    fn topics(&self) -> Vec<TopicInfo> {
        let own = self.topic.lock().clone();
        let others = self.beside.lock().iter().flat_map(|other| other.topics()).collect::<Vec<_>>();
        std::iter::once(own).filter(|topic| topic.enabled).chain(others).collect()
    }

    fn topic(&self, name: &str) -> Option<TopicInfo> {
        let own = Some(self.topic.lock().clone()).filter(|topic| topic.name == name);
        own.or_else(|| self.beside.lock().iter().find_map(|other| other.topic(name)))
    }

    fn bounds(&self, id: &TopicId, partition: i32) -> Option<Bounds> {
        if let Some(other) = self.other(id) {
            return other.bounds(id, partition);
        }
        if !self.has(partition) {
            return None;
        }
        let logs = self.logs.lock();
        let log = logs.get(partition as usize)?;
        let high_watermark = log.committed.unwrap_or(log.end);
        Some(Bounds { log_start: log.start, high_watermark, cleaned: log.cleaned })
    }

    fn read(
        &self,
        id: &TopicId,
        partition: i32,
        offset: i64,
        max_bytes: usize,
    ) -> Result<CommittedBatches, HostError> {
        if let Some(other) = self.other(id) {
            return other.read(id, partition, offset, max_bytes);
        }
        std::thread::sleep(Duration::from_millis(self.slow_ms.load(Ordering::SeqCst)));
        let logs = self.logs.lock();
        let log = logs.get(partition as usize).ok_or(HostError::NotHosted(partition))?;
        if offset < log.start || offset > log.end {
            return Err(HostError::OutOfRange { offset, start: log.start, end: log.end });
        }
        if log.committed.is_some_and(|end| offset >= end) {
            return Ok(CommittedBatches { bytes: Vec::new(), next_offset: offset });
        }
        let mut read = CommittedBatches { bytes: Vec::new(), next_offset: log.end };
        // The batch that holds the offset may begin before it.
        let begin = log.batches.partition_point(|(at, batch)| at + count(batch) <= offset);
        for (at, batch) in log.batches.iter().skip(begin) {
            if !read.bytes.is_empty() && read.bytes.len() + batch.len() > max_bytes {
                read.next_offset = *at;
                break;
            }
            read.bytes.extend_from_slice(batch);
        }
        Ok(read)
    }

    fn end_of_epoch(&self, id: &TopicId, partition: i32, epoch: i32) -> Option<i64> {
        if let Some(other) = self.other(id) {
            return other.end_of_epoch(id, partition, epoch);
        }
        let logs = self.logs.lock();
        let log = &logs[partition as usize];
        Some(log.ends.get(epoch as usize - 1).copied().unwrap_or(log.end))
    }

    fn offset_for_time(&self, _: &TopicId, _: i32, _: i64) -> Result<Option<i64>, HostError> {
        Ok(None)
    }

    fn schema(&self, _: &TopicId, schema: SchemaName) -> Result<Option<Arc<ParsedSchema>>, String> {
        let schemas = self.schemas.lock();
        schemas
            .as_ref()
            .map(|known| known.get(&schema).cloned())
            .ok_or_else(|| "the registry does not respond".to_owned())
    }

    fn protobuf_schemas(&self, _: &str, _: bool) -> BoxFuture<Result<Vec<Arc<ParsedSchema>>, String>> {
        let all = self.schemas.lock().as_ref().map(|known| known.values().cloned().collect());
        Box::pin(std::future::ready(all.ok_or_else(|| "the registry does not respond".to_owned())))
    }

    fn call(&self, node: NodeId, payload: Bytes, _: Duration) -> BoxFuture<Result<Bytes, String>> {
        match self.others.lock().get(&node).and_then(Weak::upgrade) {
            Some(other) if self.has_earlier_peers.load(Ordering::SeqCst) => Box::pin(async move {
                if let Ok(SearchPeerRequest::Search(request)) = postcard::from_bytes(&payload[1..])
                    && request.order.is_by_position()
                {
                    return Err("unknown variant".to_owned());
                }
                let response = other.handle_peer_call(&payload).await?;
                let (_, trailer) = postcard::take_from_bytes::<SearchPeerResponse>(&response[1..]).unwrap();
                Ok(response.slice(..response.len() - trailer.len()))
            }),
            Some(other) => other.handle_peer_call(&payload),
            None => Box::pin(std::future::ready(Err(format!("node {node} is unreachable")))),
        }
    }
}
