//! Why storage rejects an operation.

use std::sync::Arc;

/// Why storage rejects an operation, whatever its data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageFault {
    /// The disk is full. The text has the shortage and the remedy.
    #[error("{0}")]
    Full(Arc<str>),
    /// A write or fsync failed, and the directory is unusable until a restart. The text has the cause.
    #[error("{0}")]
    Failed(Arc<str>),
    /// The disk is not responding.
    #[error("the disk is not responding; retry")]
    TimedOut,
    /// Pending appends were not written, because the disk filled up or failed meanwhile.
    #[error("failed to write pending appends")]
    Unwritten,
    /// The log is being truncated.
    #[error("the log is being truncated; retry")]
    Truncating,
    /// An earlier log of the partition still has files.
    #[error("the partition's previous log is being deleted; retry")]
    Deleting,
    /// The partition's log directory is offline or lost.
    #[error("the partition's log directory is offline or lost")]
    Absent,
    /// The log is closed.
    #[error("the log is closed")]
    Closed,
}
