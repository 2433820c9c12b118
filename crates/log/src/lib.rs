//! The log of a node: a journal that one flush makes durable for every partition, and the segments behind it.
//!
//! A small append is copied once, into the group that the next journal write carries; a checkpoint later
//! moves it into its segment, in order, at the position that it was given when it was appended. A large
//! append goes straight to its segment, and the journal gets a marker of it. `docs/internals/storage-format.md`
//! describes every byte on disk.
//!
//! Each part knows only those before it: `storage` (full, failed or fine), `queue` (what is to be written),
//! `partition` (one log), `journal` (writes and flushes the queue), `housekeeping` (owns the logs:
//! checkpoints, retention, compaction), `recovery` (the start), and `manager`, which is the door.

mod checkpoint;
mod counters;
mod decision;
pub mod disk;
mod entry;
mod error;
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
pub mod offline;
mod options;
mod overlay;
mod partition;
mod producers;
mod queue;
mod recovery;
mod requests;
mod segment;
mod shares;
mod storage;
mod summary;
mod swap;
mod sync;

pub use error::{AppendError, LogError, OffsetOutOfRange, ReadError};
pub use housekeeping::{CleanerOptions, ScrubberOptions};
pub use ids::PartitionKey;
pub use layout::{DataDir, LayoutError};
pub use listener::{LogListener, Progress};
pub use manager::LogManager;
pub use options::{CleanupPolicy, FlushMode, LogOptions, PartitionOptions, TimestampType};
pub use partition::{
    AbortedTransaction, Appended, DamagedRange, PartitionLog, Patch, ReadPlan, TimestampAndOffset,
};
pub use producers::guards::VerificationGuard;
pub use producers::state::{Noted, ProducerState};
pub use producers::transactions::TransactionError;
pub use producers::{ProducerInfo, SequenceError};
pub use storage::{Shortage, StorageState};
pub use summary::{LogStats, RecoverySummary};
