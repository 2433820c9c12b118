//! Spilling: writing batches from memory to their segments.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Housekeeping;
use crate::disk::is_full;
use crate::partition::PartitionLog;

/// A pass over many logs checks for busy logs each time it has processed this many.
pub(super) const BUSY_CHECK_INTERVAL: usize = 32;

impl Housekeeping {
    /// Returns whether memory usage requires a spill. Batches that a checkpoint has already spilled count too, because
    /// they stay in the tails until evicted.
    pub(super) fn exceeds_spill_threshold(&self) -> bool {
        let (counters, limit) = (&self.shared.counters, self.journal.memory_limit());
        counters.unspilled.load(Ordering::Relaxed) > limit / 2
            || counters.tail_bytes.load(Ordering::Relaxed) > limit
    }

    /// Spills all logs, and shrinks the in-memory tails to the cache limit.
    pub(crate) fn spill_all(&self) {
        self.spill_in_turn(|_| true, || self.spill_busy());
    }

    /// Spills the logs that match `may_go`, and shrinks the tails.
    pub(crate) fn spill_those(&self, may_go: impl Fn(&PartitionLog) -> bool) {
        self.spill_in_turn(may_go, || {});
    }

    fn spill_in_turn(&self, may_go: impl Fn(&PartitionLog) -> bool, now_and_then: impl Fn()) {
        // All groups up to here are in their segments afterwards.
        let groups = self.journal.tails();
        for (done, partition) in (1..).zip(self.partitions.changed()) {
            if may_go(&partition) && !self.spill_one(&partition) {
                return;
            }
            if done % BUSY_CHECK_INTERVAL == 0 {
                now_and_then();
            }
            // Relieve backpressure without waiting for the remaining partitions.
            self.journal.check_relief();
        }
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

    /// Spills, out of turn, the logs that hold more than twice the average.
    ///
    /// A pass over thousands of logs takes seconds. Meanwhile a few busy logs would fill the memory and put
    /// backpressure on every connection.
    pub(super) fn spill_busy(&self) {
        let Some(mut looked_at) = self.busy_looked_at.try_lock() else { return };
        let (counters, limit) = (&self.shared.counters, self.journal.memory_limit());
        let appended = self.shared.queue.appended_bytes();
        let unspilled = counters.unspilled.load(Ordering::Relaxed);
        let has_changes = appended.saturating_sub(*looked_at) >= limit / 8;
        // Once a checkpoint is overdue the pass comes first, or the journal would grow without limit.
        if unspilled <= limit / 2 || !has_changes || self.journal.is_checkpoint_overdue() {
            return;
        }
        *looked_at = appended;
        let much = 2 * unspilled / self.partitions.count().max(1) as u64;
        for partition in self.partitions.those(|log| log.holds_more_than(much)) {
            // Evict previously spilled batches to make room in the cache.
            let stored = partition.lock().stored.end;
            partition.evict(stored);
            if !self.spill_one(&partition) {
                return;
            }
            self.journal.check_relief();
        }
    }

    /// Spills one log. Returns false if the write fails.
    fn spill_one(&self, partition: &Arc<PartitionLog>) -> bool {
        match partition.spill() {
            Ok(()) => true,
            Err(e) if is_full(&e) => {
                // Nothing is lost: the batches are in the journal and stay in memory.
                let cause = format!("writing segments of partition {} failed: {e}", partition.key());
                self.journal.refuse_for_space(Some(&e), &cause);
                false
            }
            Err(e) => {
                self.journal
                    .poison(&format!("writing segments of partition {} failed: {e}", partition.key()));
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::PartitionKey;
    use crate::manager::tests::{a_log, append};

    /// `pass` processes some logs, and ends before it reaches a quiet one and a busy one.
    fn the_busy_log_goes_out_of_turn(pass: impl Fn(&Housekeeping, &[Arc<PartitionLog>])) {
        let (_folder, manager, first) = a_log();
        let house = &manager.house;
        // Keep the checkpointer from interfering.
        house.shared.requests.stop();
        let log = |partition| {
            let log = manager.create_partition(PartitionKey { partition, ..first.key() }, Arc::default());
            log.inspect(|log| append(log, 100)).unwrap()
        };
        let logs: Vec<_> = (1..=BUSY_CHECK_INTERVAL as i32 + 2).map(log).collect();
        assert!(house.journal.write_and_wait());
        let [before @ .., quiet, busy] = logs.as_slice() else { panic!() };
        (0..house.journal.memory_limit() * 3 / 4 / 4_000).for_each(|_| append(busy, 4_000));
        assert!(house.journal.write_and_wait());
        pass(house, before);
        assert!(quiet.holds_more_than(0));
        assert!(!busy.holds_more_than(0));
    }

    #[test]
    fn a_busy_log_does_not_wait_until_all_others_are_spilled() {
        the_busy_log_goes_out_of_turn(|house, some| {
            house.spill_in_turn(|log| some.iter().any(|one| one.key() == log.key()), || house.spill_busy());
        });
    }

    #[test]
    fn a_busy_log_does_not_wait_for_a_checkpoint_of_all_others() {
        the_busy_log_goes_out_of_turn(|house, some| drop(house.store_all(some).unwrap()));
    }
}
