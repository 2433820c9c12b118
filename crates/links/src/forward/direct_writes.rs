//! Distinguishes a source's own producers from forwarded writes. Mirroring sees both only as a growing log.

use std::ops::Range;

use crate::report::MirrorReport;

/// The direct writes to a partition to which this node has forwarded.
#[derive(Default)]
pub(super) struct DirectWrites {
    /// The source's records below this offset are accounted for.
    end: i64,
    /// When the last direct write among them was seen, on the monotonic clock.
    last_ms: Option<u64>,
}

impl DirectWrites {
    /// Accounts for the source's growth while no forwarded batch was outstanding.
    pub(super) fn before_send(&mut self, report: &MirrorReport, now_ms: u64) {
        if let Some(end) = report.source_end.filter(|end| *end > self.end) {
            self.end = end;
            self.last_ms = report.direct_write_age_ms.map(|age_ms| now_ms.saturating_sub(age_ms));
        }
    }

    pub(super) fn on_forwarded(&mut self, offsets: Range<i64>, now_ms: u64) {
        if offsets.start > self.end {
            self.last_ms = Some(now_ms);
        }
        self.end = self.end.max(offsets.end);
    }

    /// Returns the age of the last direct write. A batch can be mirrored before its response arrives, so the growth
    /// while `is_sending` is judged afterwards.
    pub(super) fn age_ms(&self, report: &MirrorReport, is_sending: bool, now_ms: u64) -> Option<u64> {
        if !is_sending && report.source_end.is_some_and(|end| end > self.end) {
            return report.direct_write_age_ms;
        }
        self.last_ms.map(|last_ms| now_ms.saturating_sub(last_ms))
    }
}
