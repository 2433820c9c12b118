//! Spreads spills and checkpoints over the appends that follow.
//!
//! A journal fsync waits for whatever is in the disk's queue, and a cloud volume pauses all writes once a burst has used up
//! its budget. So background work advances in step with the journal, somewhat faster than new work arrives.

use std::ops::Range;
use std::time::Duration;

use chronik_base::Capacity;

/// The pause of background work that is ahead of its schedule.
pub(crate) const PAUSE: Duration = Duration::from_millis(5);

/// The page size of most systems.
const PAGE: u64 = 4 << 10;
/// The pages of a segment that are written back at once: 128 KiB. Half as many use up a cloud volume's operations.
const WRITEBACK_PAGES: Capacity<u64> = Capacity::new(32, 1);

/// Returns up to where a segment is written back after a spill to `spilled`, if that is due. Left to the kernel, all logs
/// would reach the disk in one burst. The boundaries differ by `log`, because logs often grow at the same rate.
pub(crate) fn writeback_end(spilled: Range<u64>, log: u64) -> Option<u64> {
    let pages = WRITEBACK_PAGES.get();
    let step = |position: u64| (position / PAGE + log % pages) / pages;
    // The next spill would have to wait for a partial page, and write it again.
    (step(spilled.start) < step(spilled.end)).then_some(spilled.end / PAGE * PAGE)
}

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
    fn logs_that_grow_alike_are_written_back_in_turn() {
        let pages = WRITEBACK_PAGES.get();
        for page in 0..3 * pages {
            let spilled = page * PAGE + 100..(page + 1) * PAGE + 100;
            let due = (0..2 * pages).filter_map(|log| writeback_end(spilled.clone(), log));
            assert_eq!(Vec::from_iter(due), [(page + 1) * PAGE; 2]);
        }
        assert!((0..pages).all(|log| writeback_end(PAGE..2 * PAGE - 1, log).is_none()));
    }

    #[test]
    fn a_schedule_without_a_length_is_due_after_one_pause() {
        assert_eq!(Schedule { work: 7, bytes: 0, time: Duration::ZERO }.due(0, 1), 7);
    }
}
