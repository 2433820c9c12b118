//! What is known about a log's compaction.

use std::ops::Range;

/// How far a log is compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CleanerProgress {
    /// Each key occurs at most once below this offset.
    pub(crate) to: i64,
    /// When the first tombstone may be removed, in milliseconds since the Unix epoch.
    pub(crate) horizon_ms: i64,
}

impl Default for CleanerProgress {
    fn default() -> Self {
        Self { to: 0, horizon_ms: i64::MAX }
    }
}

/// The cleaner's progress in one log, and what it may have removed.
pub(crate) struct CompactionState {
    cleaned: CleanerProgress,
    /// Where the latest round ends, also if it has not got there.
    round_end: i64,
    deletions_forgotten_to: i64,
    /// Below this offset, earlier runs may have removed records that `deletions_forgotten_to` does not cover.
    unsearched_to: i64,
    /// The log end offset, when a batch was last verified to reach it; -1 if none was.
    whole_to: i64,
}

impl CompactionState {
    /// Creates the state of an empty log that starts at `start`.
    pub(crate) fn new(start: i64) -> Self {
        Self {
            cleaned: CleanerProgress::default(),
            round_end: 0,
            deletions_forgotten_to: i64::MIN,
            unsearched_to: i64::MIN,
            whole_to: start,
        }
    }

    pub(crate) fn cleaned(&self) -> CleanerProgress {
        self.cleaned
    }

    pub(crate) fn set_cleaned(&mut self, cleaned: CleanerProgress) {
        self.cleaned = cleaned;
    }

    /// Records that a round begins to replace the segments below `end`.
    pub(crate) fn begin_round(&mut self, end: i64) {
        self.round_end = self.round_end.max(end);
    }

    pub(crate) fn compacted_end(&self) -> i64 {
        self.cleaned.to.max(self.round_end)
    }

    /// Returns the offset below which tombstones may have been removed without a trace.
    pub(crate) fn deletions_forgotten_to(&self) -> i64 {
        self.deletions_forgotten_to
    }

    /// Records that tombstones below `offset` may have been removed without a trace.
    pub(crate) fn forget_deletions(&mut self, offset: i64) {
        self.deletions_forgotten_to = self.deletions_forgotten_to.max(offset);
    }

    /// Returns the offsets whose batches must be read to know whether records from `offset` on were removed.
    pub(crate) fn unsearched_from(&self, offset: i64) -> Option<Range<i64>> {
        (self.deletions_forgotten_to..self.unsearched_to)
            .contains(&offset)
            .then_some(offset..self.unsearched_to)
    }

    /// Records the first gap in the unsearched offsets from `from` on, if they have one.
    pub(crate) fn on_search(&mut self, from: i64, gap: Option<i64>) {
        match gap {
            Some(gap) => self.forget_deletions(gap + 1),
            None => self.unsearched_to = self.unsearched_to.min(from),
        }
    }

    /// Returns whether a batch is known to reach the log end offset `end`.
    pub(crate) fn is_whole_to(&self, end: i64) -> bool {
        self.whole_to == end
    }

    pub(crate) fn note_whole_to(&mut self, end: i64) {
        self.whole_to = end;
    }

    /// Handles the recovery of a log that ends at `end`. What earlier runs have removed from it is unknown.
    pub(crate) fn on_recovery(&mut self, end: i64) {
        self.on_replay(end);
        self.whole_to = -1;
    }

    /// Handles a batch from the journal that ends at `end`.
    pub(crate) fn on_replay(&mut self, end: i64) {
        self.unsearched_to = self.unsearched_to.max(end);
    }

    pub(crate) fn on_truncation(&mut self, end: i64) {
        self.cleaned.to = self.cleaned.to.min(end);
        self.round_end = self.round_end.min(end);
        self.unsearched_to = self.unsearched_to.min(end);
        self.whole_to = -1;
    }

    pub(crate) fn on_reset(&mut self, start: i64) {
        *self = Self::new(start);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_round_may_have_removed_records() {
        let mut state = CompactionState::new(0);
        state.begin_round(40);
        assert_eq!((state.cleaned().to, state.compacted_end()), (0, 40));
        state.on_truncation(30);
        assert_eq!(state.compacted_end(), 30);
    }

    #[test]
    fn forgotten_deletions_outlast_a_truncation_but_not_a_reset() {
        let mut state = CompactionState::new(0);
        state.forget_deletions(50);
        state.forget_deletions(20);
        state.set_cleaned(CleanerProgress { to: 40, horizon_ms: 7 });
        state.note_whole_to(30);
        state.on_truncation(30);
        assert_eq!(state.cleaned(), CleanerProgress { to: 30, horizon_ms: 7 });
        assert_eq!((state.deletions_forgotten_to(), state.is_whole_to(30)), (50, false));
        state.on_reset(60);
        assert_eq!(state.cleaned(), CleanerProgress::default());
        assert_eq!((state.deletions_forgotten_to(), state.is_whole_to(60)), (i64::MIN, true));
    }

    #[test]
    fn searches_narrow_what_is_unknown_after_a_recovery() {
        let mut state = CompactionState::new(0);
        state.on_recovery(50);
        state.on_truncation(45);
        assert_eq!([40, 45].map(|offset| state.unsearched_from(offset)), [Some(40..45), None]);
        state.on_search(40, None);
        state.on_search(10, Some(20));
        assert_eq!([20, 21, 40].map(|offset| state.unsearched_from(offset)), [None, Some(21..40), None]);
        assert_eq!(state.deletions_forgotten_to(), 21);
    }
}
