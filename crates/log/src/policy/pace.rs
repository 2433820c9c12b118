//! Spreads spills and checkpoints over the appends that follow.
//!
//! A journal fsync waits for whatever is in the disk's queue, and a cloud volume pauses all writes once a burst has used up
//! its budget. So background work advances in step with the journal, somewhat faster than new work arrives.

use std::time::Duration;

/// The pause of background work that is ahead of its schedule.
pub(crate) const PAUSE: Duration = Duration::from_millis(5);

/// The schedule of one pass, which is due once the journal has grown by `bytes`, or after pauses of `time`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    /// The size of the pass, in any unit.
    pub(crate) work: u64,
    pub(crate) bytes: u64,
    pub(crate) time: Duration,
}

impl Schedule {
    /// Returns how much work is due after the journal has `grown`, and after so many `pauses`. It may exceed the pass.
    pub(crate) fn due(&self, grown: u64, pauses: u64) -> u64 {
        let share = |part: u64, whole: u64| self.work.saturating_mul(part) / whole.max(1);
        share(grown, self.bytes).max(share(pauses, (self.time.as_millis() / PAUSE.as_millis()) as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_follows_the_journal_or_the_time_whichever_is_faster() {
        let schedule = Schedule { work: 100, bytes: 1_000, time: 50 * PAUSE };
        for (grown, pauses, due) in [(0, 0, 0), (250, 1, 25), (250, 25, 50), (0, 50, 100), (2_000, 0, 200)] {
            assert_eq!(schedule.due(grown, pauses), due, "{grown} bytes, {pauses} pauses");
        }
    }

    #[test]
    fn a_schedule_without_a_length_is_due_after_one_pause() {
        assert_eq!(Schedule { work: 7, bytes: 0, time: Duration::ZERO }.due(0, 1), 7);
    }
}
