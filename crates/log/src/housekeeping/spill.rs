//! Moving batches from memory to their segments.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Housekeeping;
use crate::disk::is_full;
use crate::partition::PartitionLog;

impl Housekeeping {
    /// True if so much is in memory that some of it has to go. What checkpoints have moved to the segments
    /// counts as well: it stays in the tails until it is taken out there.
    pub(super) fn holds_much(&self) -> bool {
        let (counters, limit) = (&self.shared.counters, self.journal.memory_limit());
        counters.unspilled.load(Ordering::Relaxed) > limit / 2
            || counters.tail_bytes.load(Ordering::Relaxed) > limit
    }

    /// Moves everything to the segments, and shrinks the tails in memory to what the cache may have.
    pub(crate) fn spill_all(&self) {
        self.spill_those(|_| true);
    }

    /// The same for the logs that `may_go` picks.
    pub(crate) fn spill_those(&self, may_go: impl Fn(&PartitionLog) -> bool) {
        // Groups up to here are in their segments afterwards.
        let groups = self.journal.tails();
        for partition in self.partitions.changed() {
            if may_go(&partition) && !self.spill_one(&partition) {
                return;
            }
            // Who waits need not wait for the other partitions.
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

    /// False if the disk does not take it.
    fn spill_one(&self, partition: &Arc<PartitionLog>) -> bool {
        match partition.spill() {
            Ok(()) => true,
            Err(e) if is_full(&e) => {
                // Nothing is lost: the journal has it, and it stays in memory.
                self.journal.refuse_for_space(0);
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
