//! A partition's view of the connections to its followers.

use std::sync::Arc;

use chronik_base::NodeId;
use chronik_log::PartitionKey;
use chronik_replica::StreamId;

/// Streams the partitions that this node leads to one follower.
pub(crate) trait FollowerFeed: Send + Sync {
    /// Returns the follower's id.
    fn follower(&self) -> NodeId;

    /// Signals pending data for the partition. `is_awaited` selects the queue.
    fn mark_pending(&self, key: PartitionKey, is_awaited: bool);

    /// Removes a stream that the follower no longer uses.
    fn leave(&self, key: PartitionKey, stream: StreamId);

    /// Removes the stream of a partition that this node no longer leads. The follower learns that from the metadata.
    fn forget(&self, key: PartitionKey);

    /// Ends the stream and notifies the follower. Otherwise a follower that was removed from the replicas and added
    /// back could see both changes at once, notice no difference, and wait for records forever.
    fn end_stream(&self, key: PartitionKey);

    /// Requests an fsync of the sent records from the follower.
    fn request_flush(&self, key: PartitionKey);

    /// Returns whether the high watermark or the log start offset has moved since it was last sent.
    fn has_unsent_offsets(&self, key: PartitionKey) -> bool;
}

/// A follower's feed, and whether the high watermark waits for that follower, which is so if it is in the ISR or
/// joining it.
#[derive(Clone)]
pub(crate) struct AttachedFeed {
    pub(crate) feed: Arc<dyn FollowerFeed>,
    pub(crate) is_awaited: bool,
}
