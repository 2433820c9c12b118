//! What the scan of a client's records finds.

use chronik_base::{ErrorCode, Timestamp};

/// Maximum number of records listed in an error. The whole batch is rejected anyway.
pub const RECORD_ISSUES_MAX: usize = 1000;

/// The result of the checks.
pub(crate) struct RecordScan {
    /// Largest timestamp, -1 if no record has one.
    pub max_timestamp: Timestamp,
    /// Offset delta of the first record that has it, -1 if none.
    pub max_timestamp_delta: i32,
    /// Uncompressed size of the records.
    pub uncompressed_size: u64,
    /// Records that break a rule. The batch itself is complete.
    pub issues: Issues,
    /// Whether the offset deltas do not count up from 0, so that the records must be renumbered before they are read.
    pub is_misnumbered: bool,
}

impl RecordScan {
    /// Keeps the largest timestamp, and the first record that has it.
    #[inline(always)]
    pub(crate) fn note_timestamp(&mut self, timestamp: Timestamp, index: i32) {
        if timestamp > self.max_timestamp {
            self.max_timestamp = timestamp;
            self.max_timestamp_delta = index;
        }
    }

    #[cold]
    #[inline(never)]
    pub(crate) fn misnumbered(&mut self) {
        self.is_misnumbered = true;
    }
}

/// The rejected records.
#[derive(Default)]
pub(crate) struct Issues {
    pub listed: Vec<RecordIssue>,
    pub total: usize,
    pub has_timestamp: bool,
}

impl Issues {
    #[cold]
    pub(crate) fn add(&mut self, index: i32, code: ErrorCode, message: impl FnOnce() -> String) {
        self.total += 1;
        self.has_timestamp |= code == ErrorCode::InvalidTimestamp;
        if self.listed.len() < RECORD_ISSUES_MAX {
            self.listed.push(RecordIssue { batch_index: index, message: message() });
        }
    }
}

/// A rejected record (KIP-467).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordIssue {
    /// Its position in the batch, from 0.
    pub batch_index: i32,
    /// The reason.
    pub message: String,
}
