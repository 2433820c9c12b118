//! What the log tells its owner, from its own threads.

use std::sync::Arc;

use crate::ids::PartitionKey;
use crate::partition::PartitionLog;
use crate::storage::StorageState;

/// A partition, and the offset after the last record that the news is about.
pub type Progress = (Arc<PartitionLog>, i64);

/// Hears what became of appends. Called from the log's threads: an implementation answers quickly and never
/// waits.
///
/// Each call names a partition at most once. [`PartitionLog::owner`] finds the listener's own state of a
/// partition.
pub trait LogListener: Send + Sync + 'static {
    /// Everything below these offsets is written: it survives a kill of the process.
    fn on_written(&self, progress: &[Progress]);

    /// Everything below these offsets is flushed: it survives a power loss. With `flush=os` this follows
    /// [`LogListener::on_written`] at once.
    fn on_flushed(&self, progress: &[Progress]);

    /// What was appended at these offsets and above is not acknowledged and never will be. Where the disk was
    /// full, it is no longer in the log (the log end went back to the offset given here); after a failed
    /// write or flush it may or may not be there when the node starts again.
    fn on_failed(&self, from: &[Progress], error: &str);

    /// [`LogManager::pressure`](crate::LogManager::pressure) or
    /// [`LogManager::copy_pressure`](crate::LogManager::copy_pressure) is false again, or a part of
    /// [the backlog](crate::LogManager::has_backlog) is written.
    fn on_pressure_relieved(&self) {}

    /// Before compaction takes tombstones away whose time is over: the lowest offset that a replica which
    /// copies the log has still to get. Tombstones from there on stay for now, because the replica may have
    /// got the values that they delete. It has to begin anew where it asks for less than
    /// [`PartitionLog::deletions_forgotten_to`] later.
    fn copied_from(&self, _partition: &Arc<PartitionLog>) -> i64 {
        i64::MAX
    }

    /// A partition went offline because of damage, or the scrubber found
    /// [damaged ranges](PartitionLog::damaged_ranges) in it. The caller may hold its locks.
    fn on_damage(&self, _partition: PartitionKey) {}

    /// The storage takes writes again, or takes none any more.
    fn on_state(&self, _state: &StorageState) {}
}
