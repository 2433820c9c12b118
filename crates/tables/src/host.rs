//! The interface between tables and their node.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId, SchemaName, SchemaSubjects, Timestamp, TopicId, Uuid};
use chronik_meta::{Image, TableCommand};
use chronik_schemas::ParsedSchema;
use chronik_store::ObjectStore;

/// A schema's registry id, and the schema.
pub type SchemaWithId = (i32, Arc<ParsedSchema>);

/// A partition that this node leads. Errors are messages.
pub trait LedPartition: Send + Sync {
    /// Returns the log start offset and the last stable offset.
    fn offsets(&self) -> Range<i64>;

    /// Returns the high watermark, which is beyond the last stable offset while a transaction is open.
    fn high_watermark(&self) -> i64;

    /// Returns the offset below which compaction may have removed records.
    fn compacted_end(&self) -> i64;

    /// Reads about `max_bytes` of whole batches, at least one if there is any, without aborted transactions. Returns
    /// them with the offset after them.
    fn read(&self, offsets: Range<i64>, max_bytes: usize) -> BoxFuture<Result<(Bytes, i64), String>>;

    /// Returns the leader epoch of a record, if it is local.
    fn epoch_at(&self, offset: i64) -> Option<i32>;

    /// Returns where the first leader epoch after `epoch` begins, if the log has one.
    fn start_of_later_epoch(&self, epoch: i32) -> Option<i64>;
}

/// The node, as tables see it. Errors are messages.
pub trait TableHost: Send + Sync + 'static {
    /// Returns this node's id.
    fn node_id(&self) -> NodeId;

    /// Returns the wall clock's time.
    fn wall_ms(&self) -> Timestamp;

    /// Returns a random id.
    fn random_id(&self) -> Uuid;

    /// Returns the metadata, which may be outdated.
    fn image(&self) -> Arc<Image>;

    /// Waits until [`TableHost::image`] has every change that was committed before the call.
    fn catch_up(&self) -> BoxFuture<Result<(), String>>;

    /// Commits a change of the metadata. After an error, it may still take effect.
    fn propose(&self, command: TableCommand) -> BoxFuture<Result<(), String>>;

    /// Returns the object store.
    fn store(&self) -> Arc<dyn ObjectStore>;

    /// Checks that this node may write to the object store.
    fn check_writable(&self) -> BoxFuture<Result<(), String>>;

    /// Returns a partition, if this node leads it.
    fn led(&self, topic: TopicId, partition: i32) -> Option<Box<dyn LedPartition>>;

    /// Waits until the records that this node has acknowledged are committed. Returns false if some are not in time.
    fn make_readable(&self, topic: TopicId) -> BoxFuture<bool>;

    /// Returns whether the node enforces ACLs.
    fn enforces_acls(&self) -> bool;

    /// Copies the schemas of a link's source now. After an error, some may be missing.
    fn sync_schemas(&self, link: Uuid) -> BoxFuture<Result<(), String>>;

    /// Catches up with the schema registry, and returns whether it has one of the subjects.
    fn has_schemas(&self, subjects: SchemaSubjects) -> BoxFuture<Result<bool, String>>;

    /// Returns a schema with its id, if it is under one of the subjects.
    fn schema(
        &self,
        subjects: SchemaSubjects,
        name: SchemaName,
    ) -> BoxFuture<Result<Option<SchemaWithId>, String>>;

    /// Sends `payload` to another node's [`Tables::handle_peer_call`](crate::Tables::handle_peer_call).
    fn call(&self, node: NodeId, payload: Bytes, timeout: Duration) -> BoxFuture<Result<Bytes, String>>;

    /// Runs work that computes much between its waits, apart from the node's clients. Dropping the result cancels it.
    fn run_in_background(&self, work: BoxFuture<()>) -> BoxFuture<()>;
}
