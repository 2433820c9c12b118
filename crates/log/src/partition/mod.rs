//! One partition's log.
//!
//! Each module depends only on those listed before it:
//!
//! - `state`: what the log's lock guards, in parts with private fields. It does no I/O.
//! - `log`: [`PartitionLog`], with its offsets and locks
//! - `faults`: what a failed read means
//! - `head`: appends, and the log start offset
//! - `segments`: the files, retention, and the swap after compaction
//! - `integrity`: verification, inspection, repair and rebuilding
//! - `reads` and `truncation`
//! - `record`, `replay` and `quarantine`: the checkpoint's record, recovery from the journal, and copies of records
//! - `operations`: the public methods that those carry out

pub(crate) mod faults;
pub(crate) mod head;
pub(crate) mod integrity;
mod log;
mod offsets;
mod operations;
mod producer_ids;
pub(crate) mod quarantine;
mod reads;
pub(crate) mod record;
pub(crate) mod replay;
pub(crate) mod segments;
mod shared;
mod state;
pub(crate) mod truncation;

pub(crate) use crate::producers::ProducerAnchor;
pub use head::{BatchOrigin, LogAppendInfo, ProducedBatch};
pub use integrity::Patch;
pub use log::PartitionLog;
pub(crate) use log::{LogShared, SHORT_SEGMENT};
pub use producer_ids::PrincipalLookup;
pub use reads::{LoadedRead, ReadOutcome, ReadPlan, ReadRequest, TimestampAndOffset, join_chunks};
pub use segments::AbortedTransaction;
pub(crate) use segments::{ACCEPT_LOSS, AbortedRanges, CleanableRange};
pub(crate) use shared::Housekeeper;
pub use state::DamagedRange;
pub(crate) use state::{CleanerProgress, RANGES_MAX, StoredSegment};
