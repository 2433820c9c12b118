//! What can go wrong, by operation.

use std::io;
use std::path::PathBuf;

use chronik_base::{DATA_FORMAT_VERSION, ErrorCode};
use chronik_records::BatchError;

use crate::producers::SequenceError;
use crate::producers::transactions::TransactionError;

/// Why something on the disk could not be read, written or understood.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The operating system said no.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// What was tried.
        action: &'static str,
        /// On which file.
        path: PathBuf,
        /// What came back.
        source: io::Error,
    },
    /// A file holds what nobody wrote.
    #[error(
        "{path} is corrupt at byte {position}: {what}; the partition stays offline until the file is \
         restored from a replica or a backup, or the topic is deleted"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where in it.
        position: u64,
        /// What is wrong there.
        what: String,
    },
    /// The scrubber found these records damaged. The rest of the log is readable.
    #[error(
        "corrupt records from offset {first} up to {next} in {path}; unless another replica repairs \
         them, seek to offset {next}"
    )]
    Corrupt {
        /// The segment's file.
        path: PathBuf,
        /// The first damaged offset.
        first: i64,
        /// The first offset after the damage.
        next: i64,
    },
    /// A file holds what a later version wrote.
    #[error(
        "{path}, byte {position}: {what}; this version supports data formats up to \
         {DATA_FORMAT_VERSION}: run the version that wrote the file, or a newer one"
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// Where in it.
        position: u64,
        /// What is there.
        what: String,
    },
    /// A batch's CRC is right, and yet it can't be read.
    #[error("cannot decode a batch of partition {partition}: {what}")]
    Undecodable {
        /// The partition.
        partition: crate::ids::PartitionKey,
        /// What is wrong.
        what: String,
    },
    /// An earlier failure, remembered.
    #[error("the partition is offline: {0}")]
    Offline(String),
    /// The partition was deleted.
    #[error("the partition was deleted")]
    Deleted,
    /// Batches can't be read for the repair of another replica, or are not those that a repair needs.
    #[error("{0}")]
    Repair(String),
    /// No space on the disk, or an earlier failure.
    #[error("storage is rejecting writes: {0}")]
    Refused(String),
}

impl LogError {
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source }
    }

    pub(crate) fn newer(path: impl Into<PathBuf>, position: u64, what: impl Into<String>) -> Self {
        Self::Newer { path: path.into(), position, what: what.into() }
    }

    /// True if there was no space left.
    pub fn is_full(&self) -> bool {
        matches!(self, LogError::Io { source, .. } if crate::disk::is_full(source))
    }
}

/// Why an append was refused. Nothing of it was written.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// An idempotent producer's epoch or sequence doesn't fit.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// It doesn't fit the transactions of its producer.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The batch would add a producer id while the node is at its limit.
    #[error(
        "producer {producer_id} is new to this partition, and the node already tracks {limit} producer ids (max.producer.ids.per.node): reuse producers instead of creating new ones, raise the setting, or lower producer.id.expiration.ms"
    )]
    TooManyProducers {
        /// The producer.
        producer_id: i64,
        /// The limit.
        limit: u64,
    },
    /// The batch is larger than a segment may be.
    #[error("batch of {size} bytes exceeds segment.bytes ({limit})")]
    LargerThanSegment {
        /// Bytes of the batch.
        size: u64,
        /// The limit.
        limit: u64,
    },
    /// A follower's append does not continue its log.
    #[error("batch base offset {found} does not follow log end offset {expected}")]
    NotContiguous {
        /// The log end offset.
        expected: i64,
        /// The batch's base offset.
        found: i64,
    },
    /// A follower was sent a batch of a later leader epoch than its leader's.
    #[error(
        "batch at offset {base_offset} has leader epoch {found}, which is newer than the leader's epoch \
         {leaders}"
    )]
    LaterEpoch {
        /// The batch's base offset.
        base_offset: i64,
        /// The batch's leader epoch.
        found: i32,
        /// The epoch of the leader that sent it.
        leaders: i32,
    },
    /// The bytes are not a whole record batch of format v2.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The bytes are not one batch.
    #[error("record batch declares {stated} bytes but has {found}")]
    Length {
        /// Bytes that its header states.
        stated: usize,
        /// Bytes that were given.
        found: usize,
    },
    /// There is no batch.
    #[error("no record batch to append")]
    Empty,
    /// An offset that the log does not reach.
    #[error(transparent)]
    OutOfRange(OffsetOutOfRange),
    /// No space on the disk, or an earlier failure.
    #[error("storage is rejecting writes: {0}")]
    Storage(String),
    /// The partition itself can't be used.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl AppendError {
    /// The code that a producer is answered with.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            AppendError::Sequence(e) => e.error_code(),
            AppendError::Transaction(e) => e.error_code(),
            AppendError::TooManyProducers { .. } => ErrorCode::PolicyViolation,
            AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            AppendError::NotContiguous { .. } | AppendError::OutOfRange(_) => ErrorCode::OffsetOutOfRange,
            AppendError::LaterEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            AppendError::Batch(_) | AppendError::Length { .. } | AppendError::Empty => {
                ErrorCode::CorruptMessage
            }
            AppendError::Storage(_) | AppendError::Log(_) => ErrorCode::KafkaStorageError,
        }
    }
}

/// The offset asked for is not in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("offset {offset} is out of range: the log covers {log_start} to {log_end}")]
pub struct OffsetOutOfRange {
    /// What was asked for.
    pub offset: i64,
    /// The log start offset.
    pub log_start: i64,
    /// The offset up to which reading was allowed.
    pub log_end: i64,
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// See [`OffsetOutOfRange`].
    #[error(transparent)]
    OutOfRange(#[from] OffsetOutOfRange),
    /// The partition can't be used.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl ReadError {
    /// The code that a consumer is answered with.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            ReadError::OutOfRange(_) => ErrorCode::OffsetOutOfRange,
            ReadError::Log(LogError::Corrupt { .. }) => ErrorCode::CorruptMessage,
            ReadError::Log(_) => ErrorCode::KafkaStorageError,
        }
    }
}
