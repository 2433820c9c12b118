//! What is known about a log's compaction.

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
    /// After a failure, the cleaner skips the log until this wall clock time, in milliseconds.
    set_aside_until_ms: i64,
    deletions_forgotten_to: i64,
    /// The log end offset, when a batch was last verified to reach it; -1 if none was.
    whole_to: i64,
}

impl CompactionState {
    /// Creates the state of an empty log that starts at `start`.
    pub(crate) fn new(start: i64) -> Self {
        Self {
            cleaned: CleanerProgress::default(),
            set_aside_until_ms: i64::MIN,
            deletions_forgotten_to: i64::MIN,
            whole_to: start,
        }
    }

    pub(crate) fn cleaned(&self) -> CleanerProgress {
        self.cleaned
    }

    pub(crate) fn set_cleaned(&mut self, cleaned: CleanerProgress) {
        self.cleaned = cleaned;
    }

    pub(crate) fn is_set_aside(&self, now_ms: i64) -> bool {
        now_ms < self.set_aside_until_ms
    }

    pub(crate) fn set_aside(&mut self, until_ms: i64) {
        self.set_aside_until_ms = until_ms;
    }

    /// Returns the offset below which tombstones may have been removed without a trace.
    pub(crate) fn deletions_forgotten_to(&self) -> i64 {
        self.deletions_forgotten_to
    }

    /// Records that tombstones below `offset` may have been removed without a trace.
    pub(crate) fn forget_deletions(&mut self, offset: i64) {
        self.deletions_forgotten_to = self.deletions_forgotten_to.max(offset);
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
        self.forget_deletions(end);
        self.whole_to = -1;
    }

    pub(crate) fn on_truncation(&mut self, end: i64) {
        self.cleaned.to = self.cleaned.to.min(end);
        self.whole_to = -1;
    }

    pub(crate) fn on_reset(&mut self, start: i64) {
        *self = Self { set_aside_until_ms: self.set_aside_until_ms, ..Self::new(start) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forgotten_deletions_outlast_a_truncation_but_not_a_reset() {
        let mut state = CompactionState::new(0);
        state.on_recovery(50);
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
}
