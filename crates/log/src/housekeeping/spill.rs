//! The spiller thread: writes batches from memory to their segments.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::Capacity;

use super::Housekeeping;
use crate::disk::is_full;
use crate::journal::Journal;
use crate::partition::{PartitionLog, head, segments};
use crate::policy::{PAUSE, Schedule};

/// A pass over many logs checks for busy logs each time it has processed this many.
const BUSY_CHECK_INTERVAL: usize = 32;
/// The most that one log spills at a time. A journal fsync may have to wait for that much.
const PIECE_BYTES: Capacity<u64> = Capacity::new(512 << 10, 300);
/// The same when memory is running out, and throughput matters more.
const URGENT_PIECE_BYTES: Capacity<u64> = Capacity::new(4 << 20, 3_000);
/// The duration of a pass under a light load.
const PASS_TIME: Duration = Duration::from_secs(1);

/// The progress of a pass over all logs.
struct Pass {
    schedule: Schedule,
    /// The journal's total bytes when the pass began, and at the last check for busy logs.
    began_at: u64,
    checked_at: u64,
    /// The memory that it has spilled.
    spilled: u64,
    pauses: u64,
}

/// How fast the next pieces are spilled.
#[derive(Clone, Copy, PartialEq)]
enum SpillSpeed {
    /// One small piece.
    Paced,
    /// Large pieces of several logs at once.
    Urgent,
}

/// A log that is spilled up to offset `end`.
struct LogSpill {
    log: Arc<PartitionLog>,
    end: i64,
    journal: Arc<Journal>,
}

impl LogSpill {
    /// Spills the next piece, and returns its memory.
    fn advance(self, most: u64) -> (Self, io::Result<u64>) {
        let spilled = segments::spill_piece(&self.log, most);
        self.journal.check_relief();
        (self, spilled)
    }
}

impl Housekeeping {
    /// Runs the spiller until stopped.
    pub(crate) fn run_spiller(&self) {
        while self.shared.requests.wait_for_spill() {
            while self.journal.needs_spill() {
                // All groups up to here are in their segments afterwards.
                let groups = self.journal.tails();
                let logs = self.partitions.those(|log| head::holds_more_than(log, 0));
                if self.spill_in_turn(&logs).is_none() {
                    break;
                }
                self.shrink_tails(groups);
                if logs.is_empty() {
                    break;
                }
            }
        }
    }

    /// Spills the changed logs that match `may_go`, during recovery.
    pub(crate) fn spill_those(&self, may_go: impl Fn(&PartitionLog) -> bool) {
        for log in self.partitions.changed().iter().filter(|log| may_go(log)) {
            if self.check_spill(log, segments::spill(log)).is_none() {
                return;
            }
        }
    }

    fn journal_bytes(&self) -> u64 {
        self.shared.counters.journal_bytes.load(Ordering::Relaxed)
    }

    /// Begins a pass that spills at twice the rate of the journal.
    fn begin_pass(&self) -> Pass {
        let work = self.journal.memory_limit() / 2;
        let schedule = Schedule { work, bytes: work / 2, time: PASS_TIME };
        Pass { schedule, began_at: self.journal_bytes(), checked_at: 0, spilled: 0, pauses: 0 }
    }

    /// Runs a pass. Returns `None` if spilling must stop.
    fn spill_in_turn(&self, logs: &[Arc<PartitionLog>]) -> Option<()> {
        let mut pass = self.begin_pass();
        for some in logs.chunks(BUSY_CHECK_INTERVAL) {
            self.spill_logs(some, &mut pass)?;
            if some.len() == BUSY_CHECK_INTERVAL {
                self.spill_busy(logs.len(), &mut pass)?;
            }
        }
        Some(())
    }

    /// Spills, out of turn, the logs that hold more than four times the average of the `count` in the pass.
    ///
    /// A pass over thousands of new logs takes seconds. Meanwhile a few busy logs would fill the memory and put
    /// backpressure on every connection.
    fn spill_busy(&self, count: usize, pass: &mut Pass) -> Option<()> {
        let has_changes = self.journal_bytes() - pass.checked_at >= self.journal.memory_limit() / 8;
        if !has_changes || !self.journal.is_spill_urgent() {
            return Some(());
        }
        pass.checked_at = self.journal_bytes();
        let much = 4 * self.shared.counters.unspilled.load(Ordering::Relaxed) / count as u64;
        let busy = self.partitions.those(|log| head::holds_more_than(log, much));
        // Evict previously spilled batches to make room in the cache.
        busy.iter().for_each(|log| log.evict(i64::MAX));
        self.spill_logs(&busy, pass)
    }

    /// Spills what the logs hold now.
    fn spill_logs(&self, logs: &[Arc<PartitionLog>], pass: &mut Pass) -> Option<()> {
        let spill = |log: &Arc<PartitionLog>| LogSpill {
            log: log.clone(),
            end: log.written_offset(),
            journal: self.journal.clone(),
        };
        let mut left = VecDeque::from_iter(logs.iter().map(spill));
        while !left.is_empty() {
            let results = match self.await_turn(pass)? {
                SpillSpeed::Paced => {
                    Vec::from_iter(left.pop_front().map(|one| one.advance(PIECE_BYTES.get())))
                }
                SpillSpeed::Urgent => {
                    let threads = left.len() - 1;
                    self.spillers
                        .run(left.drain(..).collect(), threads, |one| one.advance(URGENT_PIECE_BYTES.get()))?
                }
            };
            // A full disk must not hide a failed one.
            let mut has_failed = false;
            for (one, result) in results {
                let spilled = self.check_spill(&one.log, result);
                has_failed |= spilled.is_none();
                pass.spilled += spilled.unwrap_or(0);
                if spilled > Some(0) && one.log.lock().segments.stored().end < one.end {
                    left.push_front(one);
                }
            }
            if has_failed {
                return None;
            }
        }
        Some(())
    }

    /// Waits until the next piece is due.
    fn await_turn(&self, pass: &mut Pass) -> Option<SpillSpeed> {
        while !(self.shared.requests.pending().stop || self.storage.is_full() || self.storage.is_poisoned()) {
            // Producers must wait for an overdue checkpoint, or the journal would grow without limit.
            if !self.journal.is_checkpoint_overdue() {
                if self.journal.is_spill_urgent() {
                    return Some(SpillSpeed::Urgent);
                }
                if pass.spilled <= pass.schedule.due(self.journal_bytes() - pass.began_at, pass.pauses) {
                    return Some(SpillSpeed::Paced);
                }
            }
            chronik_base::thread::sleep(PAUSE);
            pass.pauses += 1;
        }
        None
    }

    /// Evicts up to `groups` of the oldest groups, until the tails are within the cache limit.
    fn shrink_tails(&self, groups: usize) {
        let cache = self.journal.memory_limit() / 4;
        for _ in 0..groups {
            if self.shared.counters.tail_bytes.load(Ordering::Relaxed) <= cache {
                break;
            }
            let Some(progress) = self.journal.take_tails() else { break };
            for (partition, end) in progress {
                partition.evict(end);
            }
        }
    }

    /// Handles the failure of a spill.
    fn check_spill<T>(&self, partition: &PartitionLog, result: io::Result<T>) -> Option<T> {
        match result {
            Ok(spilled) => Some(spilled),
            Err(e) if is_full(&e) => {
                // Nothing is lost: the batches are in the journal and stay in memory.
                let cause = format!("writing segments of partition {} failed: {e}", partition.key());
                self.journal.refuse_for_space(Some(&e), &cause);
                None
            }
            Err(e) => {
                self.journal
                    .poison(&format!("writing segments of partition {} failed: {e}", partition.key()));
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manager::tests::{KEY, append, recover_on, without_threads};

    fn fill(house: &Housekeeping, log: &Arc<PartitionLog>, bytes: u64) {
        (0..bytes / 4_000).for_each(|_| append(log, 4_000));
        house.journal.write_queued();
    }

    /// The pass ends before it reaches a quiet log and a busy one.
    #[test]
    fn a_busy_log_does_not_wait_until_all_others_are_spilled() {
        let (_folder, house, logs) = without_threads(BUSY_CHECK_INTERVAL as i32 + 2);
        let [before @ .., quiet, busy] = logs.as_slice() else { panic!() };
        fill(&house, busy, house.journal.memory_limit() * 3 / 4);
        house.spill_in_turn(before).unwrap();
        assert!(head::holds_more_than(quiet, 0));
        assert!(!head::holds_more_than(busy, 0));
    }

    #[test]
    fn a_pass_pauses_unless_the_journal_grows_or_memory_runs_out() {
        let (_folder, house, logs) = without_threads(1);
        let pauses_for_a_mebibyte = |grown: u64| {
            let mut pass = Pass { spilled: 1 << 20, ..house.begin_pass() };
            fill(&house, &logs[0], grown);
            house.await_turn(&mut pass).unwrap();
            pass.pauses
        };
        assert_eq!([0, 512 << 10, 24 << 20, 0].map(pauses_for_a_mebibyte), [13, 0, 0, 0]);
    }

    #[test]
    fn a_log_that_blocks_does_not_delay_the_others_when_memory_runs_out() {
        let (_folder, house, logs) = without_threads(4);
        logs.iter().for_each(|log| fill(&house, log, house.journal.memory_limit() / 4));
        for blocked in [0, 3] {
            std::thread::scope(|scope| {
                let _io = logs[blocked].lock_io();
                let before = Vec::from_iter(logs.iter().map(|log| log.lock().segments.stored().end));
                scope.spawn(|| house.spill_in_turn(&logs).unwrap());
                let began = std::time::Instant::now();
                while logs
                    .iter()
                    .zip(&before)
                    .filter(|(log, end)| log.lock().segments.stored().end > **end)
                    .count()
                    < 3
                {
                    assert!(began.elapsed() < Duration::from_secs(60), "they wait for log {blocked}");
                    std::thread::sleep(Duration::from_millis(1));
                }
            });
            logs.iter().for_each(|log| fill(&house, log, house.journal.memory_limit() / 4));
        }
    }

    #[test]
    fn small_spills_start_their_writeback() {
        let disk = chronik_simulated_disk::SimulatedDisk::new(1);
        let (house, _) = recover_on(Arc::new(disk.clone()), "/data".as_ref());
        let log = house.create_partition(KEY, Arc::default()).unwrap();
        for _ in 0..32 {
            fill(&house, &log, 16_000);
            segments::spill_piece(&log, 512 << 10).unwrap();
        }
        let ends = disk.writebacks(&log.segment_path(0));
        assert!((3..=4).contains(&ends.len()) && ends.iter().all(|end| end % 4096 == 0), "{ends:?}");
        assert_eq!(disk.largest_flush(".log"), 0);
    }

    #[test]
    fn a_segment_keeps_its_records_through_writebacks() {
        let (_folder, house, logs) = without_threads(1);
        for _ in 0..32 {
            fill(&house, &logs[0], 16_000);
            segments::spill_piece(&logs[0], 512 << 10).unwrap();
        }
        let bytes = std::fs::read(logs[0].segment_path(0)).unwrap();
        assert_eq!(bytes.split(|byte| *byte != 7).filter(|value| value.len() >= 4_000).count(), 32 * 4);
    }

    /// Recovery skips the journal entries before that position.
    #[test]
    fn a_partly_spilled_log_keeps_its_journal_position() {
        let (_folder, house, logs) = without_threads(1);
        let (log, before) = (&logs[0], logs[0].lock().segments.stored().applied);
        fill(&house, log, 40_000);
        segments::spill_piece(log, 10_000).unwrap();
        let stored = *log.lock().segments.stored();
        assert_eq!((stored.end, stored.applied), (4, before));
    }
}
