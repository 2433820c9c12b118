//! Error types, by operation.

use std::io;
use std::path::PathBuf;

use chronik_base::{DATA_FORMAT_VERSION, ErrorCode};
use chronik_records::BatchError;

use crate::fault::StorageFault;
use crate::producers::SequenceError;
use crate::producers::TransactionError;

/// A failure to read, write or decode data on disk.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// An I/O error.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A file is corrupt, to an extent that is not known yet.
    #[error("{path} is corrupt at byte {position}: {what}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte position in the file.
        position: u64,
        /// A description of the corruption.
        what: String,
    },
    /// These records are corrupt. The rest of the log is readable.
    #[error(
        "corrupt records from offset {first} up to {next} in {path}; unless another replica repairs \
         them, seek to offset {next}"
    )]
    Corrupt {
        /// The segment's file.
        path: PathBuf,
        /// The first corrupt offset.
        first: i64,
        /// The first offset after the corrupt range.
        next: i64,
        /// Whether another replica is expected to repair them.
        is_repairing: bool,
    },
    /// A file was written by a newer version.
    #[error(
        "{path}, byte {position}: {what}; this version supports data formats up to \
         {DATA_FORMAT_VERSION}: run the version that wrote the file, or a newer one"
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// The byte position in the file.
        position: u64,
        /// A description of the unsupported data.
        what: String,
    },
    /// A batch has a valid CRC but cannot be decoded.
    #[error("cannot decode a batch of partition {partition}: {what}")]
    Undecodable {
        /// The partition.
        partition: crate::ids::PartitionKey,
        /// The cause.
        what: String,
    },
    /// The partition is offline because of an earlier failure.
    #[error("the partition is offline: {0}")]
    Offline(String),
    /// The partition was deleted.
    #[error("the partition was deleted")]
    Deleted,
    /// Batches cannot be read to repair another replica, or do not match the range being repaired.
    #[error("{0}")]
    Repair(String),
    /// Another replica's batches are intact, but do not fill the range being repaired.
    #[error("the replica's batches differ in size: it has compacted or deleted different records")]
    RepairMismatch,
    /// Records in tiered storage cannot be read now.
    #[error("failed to read from tiered storage: {0}")]
    Remote(String),
    /// Storage rejected the operation.
    #[error("storage is unavailable: {0}")]
    Storage(#[from] StorageFault),
}

impl LogError {
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source }
    }

    pub(crate) fn newer(path: impl Into<PathBuf>, position: u64, what: impl Into<String>) -> Self {
        Self::Newer { path: path.into(), position, what: what.into() }
    }

    /// Returns the error code for clients. All are retriable, except that of records that cannot be repaired.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            LogError::Corrupt { is_repairing: false, .. } => ErrorCode::CorruptMessage,
            _ => ErrorCode::KafkaStorageError,
        }
    }

    /// Returns whether a retry may succeed, because the disk failed the operation but the data is not known to be lost.
    pub fn is_transient(&self) -> bool {
        match self {
            LogError::Io { source, .. } => !matches!(
                source.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof
            ),
            _ => matches!(self, LogError::Storage(_)),
        }
    }

    /// Returns whether the disk was full.
    pub fn is_full(&self) -> bool {
        matches!(self, LogError::Io { source, .. } if crate::disk::is_full(source))
    }
}

/// Why an append was rejected. Nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// An idempotent producer's epoch or sequence is invalid.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// The batch conflicts with its producer's transaction state.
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
    /// The batch would add a producer id while its principal is at its limit.
    #[error(
        "producer {producer_id} is new to this partition, and its principal has {used} producer ids on this node, and may have {limit} (max.usage.percent.per.principal of what others leave of max.producer.ids.per.node): reuse producers instead of creating new ones, raise either setting, or lower producer.id.expiration.ms"
    )]
    TooManyProducersOfPrincipal {
        /// The producer.
        producer_id: i64,
        /// The principal's producer ids.
        used: usize,
        /// Its limit.
        limit: usize,
    },
    /// A mirrored batch would add a leader epoch while the log is at its limit.
    #[error("the source's records have more than {limit} leader epochs: delete the oldest records there")]
    TooManyEpochs {
        /// The limit.
        limit: usize,
    },
    /// The batch exceeds the segment size.
    #[error("batch of {size} bytes exceeds segment.bytes ({limit})")]
    LargerThanSegment {
        /// The batch size in bytes.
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
    /// A follower received a batch with a newer leader epoch than its leader's.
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
    /// The bytes are not exactly one batch.
    #[error("record batch declares {stated} bytes but has {found}")]
    Length {
        /// The size declared in the header.
        stated: usize,
        /// The actual size.
        found: usize,
    },
    /// There is no batch.
    #[error("no record batch to append")]
    Empty,
    /// The offset is out of range.
    #[error(transparent)]
    OutOfRange(OffsetOutOfRange),
    /// Storage rejected the append.
    #[error("storage is rejecting writes: {0}")]
    Storage(#[from] StorageFault),
    /// The partition is unusable.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl AppendError {
    /// Returns the error code for the Produce response.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            AppendError::Sequence(e) => e.error_code(),
            AppendError::Transaction(e) => e.error_code(),
            AppendError::TooManyProducers { .. }
            | AppendError::TooManyProducersOfPrincipal { .. }
            | AppendError::TooManyEpochs { .. } => ErrorCode::PolicyViolation,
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

/// The requested offset is not in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("offset {offset} is out of range: the log covers {log_start} to {log_end}")]
pub struct OffsetOutOfRange {
    /// The requested offset.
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
    /// The partition is unusable.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl ReadError {
    /// Returns the error code for the Fetch response.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            ReadError::OutOfRange(_) => ErrorCode::OffsetOutOfRange,
            ReadError::Log(error) => error.error_code(),
        }
    }
}
