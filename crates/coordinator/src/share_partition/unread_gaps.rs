//! The offsets beyond the end offset that have no record to deliver: markers, and aborted transactions. They only
//! correct the counts, and are not stored.

use std::collections::VecDeque;
use std::ops::Range;

use chronik_base::Capacity;

/// No more of the log is scanned while this many gaps are known.
const GAPS_MAX: Capacity = Capacity::new(16_384, 8);

/// What a scan of the unread part of the log has found.
#[derive(Debug, Default)]
pub struct UnreadGaps {
    /// The isolation level of the scan.
    is_committed: bool,
    scanned_to: i64,
    gaps: VecDeque<Range<i64>>,
}

impl UnreadGaps {
    /// Returns where the scan continues, for a group with this end offset and isolation level.
    pub fn next_offset(&mut self, end: i64, is_committed: bool) -> Option<i64> {
        if self.is_committed != is_committed {
            *self = Self { is_committed, ..Self::default() };
        }
        self.gaps.drain(..self.gaps.partition_point(|gap| gap.end <= end));
        (self.gaps.len() < GAPS_MAX.get()).then_some(self.scanned_to.max(end))
    }

    /// Adds a read of the offsets `read`, in which `batches` have records. One that another read has overtaken is ignored.
    pub fn add(&mut self, read: Range<i64>, is_committed: bool, batches: impl Iterator<Item = Range<i64>>) {
        if self.is_committed != is_committed || read.start < self.scanned_to {
            return;
        }
        self.scanned_to = read.start;
        for batch in batches.chain(std::iter::once(read.end..read.end)) {
            match self.gaps.back_mut() {
                _ if batch.start <= self.scanned_to => {}
                Some(last) if last.end == self.scanned_to => last.end = batch.start,
                _ => self.gaps.push_back(self.scanned_to..batch.start),
            }
            self.scanned_to = self.scanned_to.max(batch.end);
        }
    }

    /// Returns how many of these offsets are not known to be gaps.
    pub fn records_in(&self, offsets: Range<i64>) -> i64 {
        let length = |start: i64, end: i64| end.saturating_sub(start).max(0);
        let gaps = self.gaps.iter().map(|gap| length(gap.start.max(offsets.start), gap.end.min(offsets.end)));
        length(offsets.start, offsets.end) - gaps.sum::<i64>()
    }
}
