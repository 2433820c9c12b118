//! The interface between search and its node: the topics, their committed records, and the other nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId, SchemaName, TopicId};
use chronik_http::Requester;
use chronik_schemas::ParsedSchema;

/// A topic of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    /// The topic id. A topic that is deleted and recreated gets a new one.
    pub id: TopicId,
    /// The topic name.
    pub name: String,
    /// Whether the topic is searchable (topic setting `search.enabled`).
    pub enabled: bool,
    /// The field types (topic setting `search.schema`); may be empty.
    pub schema: String,
    /// For each partition, the live nodes with a replica, the leader first. This node is among them whenever
    /// it has a replica.
    pub replicas: Vec<Vec<NodeId>>,
    /// For each partition, how many of the leading `replicas` are in sync. The others are still catching up.
    pub in_sync: Vec<usize>,
}

impl TopicInfo {
    /// Returns the nodes with an in-sync replica of a partition.
    pub(crate) fn nodes_in_sync(&self, partition: i32) -> &[NodeId] {
        let Ok(index) = usize::try_from(partition) else { return &[] };
        let in_sync = self.in_sync.get(index).copied().unwrap_or(0);
        self.replicas.get(index).and_then(|nodes| nodes.get(..in_sync)).unwrap_or_default()
    }
}

/// The readable offsets of one of this node's partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The log start offset.
    pub log_start: i64,
    /// The offset after the last committed record.
    pub high_watermark: i64,
    /// The offset up to which compaction has cleaned, and a timestamp. Changes whenever compaction removes records.
    pub cleaned: (i64, i64),
}

/// Whole record batches.
#[derive(Clone, Debug, Default)]
pub struct CommittedBatches {
    /// The encoded batches. The first may begin before the requested offset.
    pub bytes: Vec<u8>,
    /// The offset after the last record, or the requested offset if there are no batches.
    pub next_offset: i64,
}

/// Why records cannot be read.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum HostError {
    /// This node has no replica of the partition.
    #[error("this node has no replica of partition {0}")]
    NotHosted(i32),
    /// The offset is not in the log.
    #[error("offset {offset} is out of range: the log spans {start} to {end}")]
    OutOfRange {
        /// The requested offset.
        offset: i64,
        /// The log start offset.
        start: i64,
        /// The offset after the last record.
        end: i64,
    },
    /// Reading the log failed.
    #[error("failed to read the log: {0}")]
    Log(String),
}

/// The node, as search sees it. Only reads and schema lookups may block, and only search's own threads make them.
pub trait SearchHost: Send + Sync + 'static {
    /// Returns this node's id.
    fn node_id(&self) -> NodeId;

    /// Returns whether the node's topic list is complete. Until then, a missing topic may still exist.
    fn is_ready(&self) -> bool;

    /// Returns a value that changes whenever the result of [`SearchHost::topics`] or [`SearchHost::is_ready`] may have changed.
    fn version(&self) -> (u64, bool);

    /// Returns every topic that can be searched.
    fn topics(&self) -> Vec<TopicInfo>;

    /// Returns the topic with this name.
    fn topic(&self, name: &str) -> Option<TopicInfo>;

    /// Returns the bounds of a partition, or `None` if this node has no replica of it.
    fn bounds(&self, topic: &TopicId, partition: i32) -> Option<Bounds>;

    /// Reads about `max_bytes` of committed batches, starting with the one that contains `offset`. Returns at least one
    /// batch, if there is any.
    ///
    /// # Errors
    /// See [`HostError`].
    fn read(
        &self,
        topic: &TopicId,
        partition: i32,
        offset: i64,
        max_bytes: usize,
    ) -> Result<CommittedBatches, HostError>;

    /// Returns the end offset of the leader epoch, or of the previous epoch if this one has no records.
    fn end_of_epoch(&self, topic: &TopicId, partition: i32, epoch: i32) -> Option<i64>;

    /// Returns the first offset whose timestamp is at least `timestamp` (ms since the Unix epoch), or `None` if there
    /// is none.
    ///
    /// # Errors
    /// See [`HostError`].
    fn offset_for_time(
        &self,
        topic: &TopicId,
        partition: i32,
        timestamp: i64,
    ) -> Result<Option<i64>, HostError>;

    /// Returns a schema that values of the topic were written with, or `None` if it is not registered (yet). May block
    /// on another node for about a second.
    ///
    /// # Errors
    /// The schema registry is unavailable.
    fn schema(&self, topic: &TopicId, schema: SchemaName) -> Result<Option<Arc<ParsedSchema>>, String>;

    /// Returns the Protobuf schemas that are registered for the values of a topic, the newest first. Unless they
    /// `must_be_recent`, those that other nodes have just registered may be missing. The error is a message.
    fn protobuf_schemas(
        &self,
        _topic: &str,
        _must_be_recent: bool,
    ) -> BoxFuture<Result<Vec<Arc<ParsedSchema>>, String>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Returns whether [`SearchHost::schema`] is limited to the topic's own subjects. All readers of a topic share its index,
    /// so where ACLs are enforced it must not contain the fields of other schemas.
    fn restricts_schemas(&self) -> bool {
        false
    }

    /// Counts the bytes and records that an HTTP client has read from a partition.
    fn count_read(&self, _: &Requester, _topic: &str, _partition: i32, _bytes: u64, _records: u64) {}

    /// Sends `payload` to another node's [`Search::handle_peer_call`](crate::Search::handle_peer_call). The error is a message.
    fn call(&self, node: NodeId, payload: Bytes, timeout: Duration) -> BoxFuture<Result<Bytes, String>>;
}
