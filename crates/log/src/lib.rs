//! A node's storage engine: a write-ahead log (the journal) that one fsync makes durable for all partitions, and the
//! segments behind it.
//!
//! A small append is copied once, into the group for the next journal write. A checkpoint later spills it to its
//! segment, in order, at the position assigned when it was appended. A large append is written directly to its segment,
//! and the journal gets a marker. `docs/internals/storage-format.md` describes the on-disk format.
//!
//! Each module depends only on those listed before it:
//!
//! - `storage`: whether the disk is writable, full or failed
//! - `policy`: when and how appends reach the disk
//! - `queue`: entries waiting to be written
//! - `quarantine`: records that are out of service
//! - `partition`: one log
//! - `journal`: writes and flushes the queue
//! - `housekeeping`: owns the logs; checkpoints, retention and compaction
//! - `recovery`: startup
//! - `manager`: the entry point to one directory
//! - `directories`: all directories of a node

mod checkpoint;
mod counters;
mod decision;
mod directories;
pub mod disk;
mod entry;
mod error;
mod fault;
mod files;
#[cfg(test)]
mod formats;
mod housekeeping;
mod ids;
mod index;
mod journal;
mod layout;
mod listener;
mod manager;
mod monitor;
pub mod offline;
mod options;
mod overlay;
mod parallel;
mod partition;
mod policy;
mod pool;
mod producers;
mod quarantine;
mod queue;
mod recovery;
mod requests;
mod segment;
mod storage;
mod summary;
mod swap;

pub use directories::{
    Absence, DirChoice, DirError, DirOptions, DirOwner, ForgottenDir, FoundDirs, LogDir, LogDirs, LogMove,
    MoveError,
};
pub use error::{AppendError, LogError, OffsetOutOfRange, ReadError};
pub use fault::StorageFault;
pub use housekeeping::{CleanerOptions, ScrubberOptions};
pub use ids::PartitionKey;
pub use layout::{DataDir, LayoutError};
pub use listener::{LogListener, LogProgress};
pub use manager::LogManager;
pub use monitor::DiskPauses;
pub use options::{CleanupPolicy, FlushHeuristic, FlushMode, LogOptions, PartitionOptions, TimestampType};
pub use partition::{
    AbortedTransaction, BatchOrigin, DamagedRange, LoadedRead, LogAppendInfo, PartitionLog, Patch,
    PrincipalLookup, ProducedBatch, ReadOutcome, ReadPlan, ReadRequest, TimestampAndOffset, join_chunks,
};
pub use producers::guards::VerificationGuard;

pub use producers::transactions::TransactionMarker;
pub use producers::{ProducerInfo, SequenceError, TransactionError};
pub use quarantine::{KnownTopic, QuarantineEntry, QuarantineReason};
pub use storage::{Shortage, StorageState};
pub use summary::{LogStats, RecoverySummary};
