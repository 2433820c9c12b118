//! The interface between search and its node: the topics, their committed records, and the other nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId, SchemaName, TopicId};
use chronik_schemas::ParsedSchema;

/// A topic of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    /// Its id. A topic that is deleted and created again has another one.
    pub id: TopicId,
    /// Its name.
    pub name: String,
    /// True if its records can be searched (topic setting `search.enabled`).
    pub enabled: bool,
    /// The types of fields (topic setting `search.schema`); may be empty.
    pub schema: String,
    /// For each partition, the live nodes with a replica, the leader first. This node is among them whenever
    /// it has a replica.
    pub replicas: Vec<Vec<NodeId>>,
    /// For each partition, how many of these have everything that was committed: the first ones. The others are
    /// still copying.
    pub in_sync: Vec<usize>,
}

impl TopicInfo {
    /// The nodes that have everything that was committed in a partition.
    pub(crate) fn nodes_in_sync(&self, partition: i32) -> &[NodeId] {
        let Ok(index) = usize::try_from(partition) else { return &[] };
        let in_sync = self.in_sync.get(index).copied().unwrap_or(0);
        self.replicas.get(index).and_then(|nodes| nodes.get(..in_sync)).unwrap_or_default()
    }
}

/// The readable offsets of one of this node's partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The first offset.
    pub log_start: i64,
    /// Offset after the last committed record.
    pub high_watermark: i64,
    /// Changes whenever compaction has removed records: the offset up to which it cleaned, and a time.
    pub cleaned: (i64, i64),
}

/// Whole record batches.
#[derive(Clone, Debug, Default)]
pub struct CommittedBatches {
    /// Their bytes. The first one may begin before the requested offset.
    pub bytes: Vec<u8>,
    /// The offset after their last record. Without batches, the requested offset.
    pub next_offset: i64,
}

/// Why records can't be read.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum HostError {
    /// This node has no replica of the partition.
    #[error("this node has no replica of partition {0}")]
    NotHosted(i32),
    /// The offset is not in the log.
    #[error("offset {offset} is out of range: the log has {start} to {end}")]
    OutOfRange {
        /// The offset asked for.
        offset: i64,
        /// The first one there is.
        start: i64,
        /// The one after the last.
        end: i64,
    },
    /// The log can't be read.
    #[error("the log can't be read: {0}")]
    Log(String),
}

/// The node, from the side of search. Only reading may wait for the disk.
pub trait Host: Send + Sync + 'static {
    /// This node.
    fn node_id(&self) -> NodeId;

    /// True once the node's list of topics is complete. Before that, a missing topic may still exist.
    fn is_ready(&self) -> bool;

    /// Changes whenever [`Host::topics`] or [`Host::is_ready`] may have another answer.
    fn version(&self) -> (u64, bool);

    /// Every topic that can be searched.
    fn topics(&self) -> Vec<TopicInfo>;

    /// The topic of that name.
    fn topic(&self, name: &str) -> Option<TopicInfo>;

    /// Bounds of a partition; `None` if this node has no replica of it.
    fn bounds(&self, topic: &TopicId, partition: i32) -> Option<Bounds>;

    /// Committed batches, beginning with the one that contains `offset`, of about `max_bytes` bytes. At least
    /// one, if there is one.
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

    /// The offset after the last record of the leader epoch, or of the one before it if this one has no
    /// records.
    fn end_of_epoch(&self, topic: &TopicId, partition: i32, epoch: i32) -> Option<i64>;

    /// The first offset with a timestamp of at least `timestamp` ms since the Unix epoch; `None` if there is
    /// none.
    ///
    /// # Errors
    /// See [`HostError`].
    fn offset_for_time(
        &self,
        topic: &TopicId,
        partition: i32,
        timestamp: i64,
    ) -> Result<Option<i64>, HostError>;

    /// The schema that values of the topic were written by; `None` if there is none, or not yet.
    /// This may wait for another node, a second or so.
    ///
    /// # Errors
    /// Why nobody can tell now.
    fn schema(&self, topic: &TopicId, schema: SchemaName) -> Result<Option<Arc<ParsedSchema>>, String>;

    /// True if [`Host::schema`] returns only schemas of the topic's own subjects. All readers of a topic share its
    /// index, so where ACLs are enforced it must not have the fields of other schemas.
    fn restricts_schemas(&self) -> bool {
        false
    }

    /// Calls another node, whose [`Search::answer`](crate::Search::answer) gets `payload`. The error is a
    /// text.
    fn call(&self, node: NodeId, payload: Bytes, timeout: Duration) -> BoxFuture<Result<Bytes, String>>;
}
