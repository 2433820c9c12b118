//! Appends to a log, and advances its start. Nothing here touches a file.

mod append;
mod start;
mod written;

pub use append::{BatchOrigin, LogAppendInfo, ProducedBatch};
pub(crate) use append::{append, append_marker, check_forwarded};
pub(crate) use start::{delete_records, flush_log_starts};
pub(crate) use written::{holds_more_than, keep_tail, roll_back};
