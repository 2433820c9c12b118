//! Removes the end of a log, or all of it.

mod relearn;
mod reset;
mod truncate;

pub(crate) use relearn::relearn_transactions;
pub(crate) use reset::{EXPORTED_PRODUCERS_MAX, import_producers, reset_to, wipe};
pub(crate) use truncate::{apply_truncation, truncate_end};
