//! Keeps waiting records that cannot be read from blocking the others.
//!
//! All records below one offset are **suspended**: they take no locks, and no acquisition reads them. The caller tests
//! some of them, and resumes from each that it can read. This is not stored.

use super::pages::{StoredRange, StoredState};
use super::state::SharePartition;

impl SharePartition {
    /// Returns the offset below which the records are suspended, or 0.
    pub fn suspended_below(&self) -> i64 {
        self.suspended_below
    }

    /// Suspends the records below `offset` that the group has read before.
    pub fn suspend_below(&mut self, offset: i64) {
        self.suspended_below = self.suspended_below.max(offset.min(self.end));
        self.queue_suspended();
    }

    /// Ends the suspension of the records from `offset` on.
    pub fn resume_from(&mut self, offset: i64) {
        self.suspended_below = self.suspended_below.min(offset);
    }

    /// Returns the first and the last offset of each run of suspended records that are due, in no order.
    pub fn suspended(&self) -> impl Iterator<Item = (i64, i64)> {
        let below = self.due(0).filter(|range| range.first < self.suspended_below);
        below.map(|range| (range.first, range.last().min(self.suspended_below - 1)))
    }

    /// Takes the suspended records out of the available ones.
    pub(super) fn queue_suspended(&mut self) {
        for range in self.available(0, self.suspended_below - 1) {
            let mut queued = StoredRange::new(range.first, range.last, range.deliveries, StoredState::Queued);
            queued.response_max = self.deactivate(range);
            self.stored.set(queued);
        }
    }
}
