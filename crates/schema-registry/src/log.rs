//! The registry's interface to its topic.

use bytes::Bytes;
use chronik_base::{BoxFuture, TopicId};

/// The topic name, the same as in Confluent's registry.
pub const TOPIC: &str = "_schemas";

/// A read position in the topic. The default is the beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SchemaLogPosition {
    /// The topic id.
    pub topic: TopicId,
    /// The leader epoch.
    pub epoch: i32,
    /// The offset after the last record.
    pub offset: i64,
}

/// The result of a read.
#[derive(Clone, Debug)]
pub enum SchemaLogRead {
    /// The topic does not exist.
    Missing,
    /// Records that were read earlier are no longer in the topic.
    Changed,
    /// Committed record batches. The first may begin before the position.
    Batches {
        /// The encoded batches.
        bytes: Bytes,
        /// The position of the next read.
        next: SchemaLogPosition,
        /// Whether the read reached the end of the topic.
        at_end: bool,
    },
}

/// A failure to read or write the topic.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaLogError {
    /// A concurrent append came first; nothing was written.
    #[error("a concurrent write came first")]
    Overtaken,
    /// The operation was rejected, and is not retriable.
    #[error("{0}")]
    Refused(String),
    /// The topic is temporarily unavailable; nothing was written.
    #[error("{0}")]
    Unavailable(String),
    /// The outcome of the write is unknown.
    #[error("{0}")]
    Undecided(String),
}

/// The registry's topic. Any node can write to it without an election: the node reads to the end, evaluates the
/// request, and appends only if nothing was appended in the meantime.
pub trait Log: Send + Sync + 'static {
    /// Reads from a position. The read sees every write acknowledged before it, from any node.
    fn read(&self, from: SchemaLogPosition) -> BoxFuture<Result<SchemaLogRead, SchemaLogError>>;

    /// Appends a record batch if the topic ends at this position. On success, the batch is durable.
    fn append(&self, at: SchemaLogPosition, batch: Bytes) -> BoxFuture<Result<(), SchemaLogError>>;

    /// Creates the topic if it does not exist.
    fn create(&self) -> BoxFuture<Result<(), SchemaLogError>>;

    /// Returns the wall-clock time, in milliseconds since the Unix epoch.
    fn now_ms(&self) -> i64;
}
