//! Callbacks from the log's threads to its owner.

use std::sync::Arc;

use crate::ids::PartitionKey;
use crate::partition::PartitionLog;
use crate::storage::StorageState;

/// A partition, and the offset after the last record that a notification covers.
pub type LogProgress = (Arc<PartitionLog>, i64);

/// Receives the outcome of appends. Called from the log's threads, so implementations must be fast and never block.
///
/// Each call lists a partition at most once. [`PartitionLog::owner`] returns the listener's own state for a partition.
pub trait LogListener: Send + Sync + 'static {
    /// Reports that everything below these offsets is written, and survives a process crash.
    fn on_written(&self, progress: &[LogProgress]);

    /// Reports that everything below these offsets is fsynced, and survives a power loss. With `flush=os` this
    /// immediately follows [`LogListener::on_written`].
    fn on_flushed(&self, progress: &[LogProgress]);

    /// Reports that appends at and above these offsets will never be acknowledged. If the disk was full, the log end
    /// was rolled back to the given offset. After a failed write or fsync, the records may or may not survive a
    /// restart.
    fn on_failed(&self, from: &[LogProgress], error: &str);

    /// Reports that [`LogManager::pressure`](crate::LogManager::pressure) or
    /// [`LogManager::copy_pressure`](crate::LogManager::copy_pressure) is false again, or that part of [the
    /// backlog](crate::LogManager::has_backlog) is written.
    fn on_pressure_relieved(&self) {}

    /// Returns the lowest offset that a catching-up replica has yet to copy. Called before compaction removes expired
    /// tombstones.
    ///
    /// Tombstones from that offset on are retained, because the replica may hold the values that they delete. A replica
    /// that later fetches below [`PartitionLog::deletions_forgotten_to`] must reset its log.
    fn copied_from(&self, _partition: &Arc<PartitionLog>) -> i64 {
        i64::MAX
    }

    /// Reports that a partition is [damaged](PartitionLog::is_damaged). The caller may hold the partition's locks.
    fn on_damage(&self, _partition: PartitionKey) {}

    /// Reports that storage resumed or stopped accepting writes.
    fn on_state(&self, _state: &StorageState) {}
}
