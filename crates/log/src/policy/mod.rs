//! The flush policy: every decision about when and how appends reach the disk. It has no clock and does no I/O.
//!
//! No decision affects durability. `docs/benchmarks/performance.md` has the measured gain of each [`FlushHeuristic`].

mod group_commit;
mod pace;
#[cfg(test)]
mod tests;

use crate::entry::MAX_PAYLOAD;
use crate::options::{FlushHeuristic, LogOptions};
pub(crate) use group_commit::GroupCommit;
pub(crate) use pace::{PAUSE, Schedule, writeback_end};

/// The queue length at which bulk producers wait: 1 MiB.
const BACKLOG_UNITS: u64 = 16;

/// Decides from the options and the recent load. Its sizes are multiples of `journal.direct.bytes`.
#[derive(Debug)]
pub(crate) struct FlushPolicy {
    /// `journal.direct.bytes`: the amount that is worth an fsync of its own.
    unit: u64,
    without: Option<FlushHeuristic>,
}

/// What the policy remembers about a partition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartitionLoad {
    /// Bytes of further small batches that are written directly.
    direct_credit: u64,
}

/// What an append finds ahead of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendBacklog {
    /// The bytes of its partition that await an fsync.
    pub(crate) unflushed: u64,
    /// The bytes of all partitions that await the journal write.
    pub(crate) unwritten: u64,
    /// Whether the append is acknowledged only after an fsync.
    pub(crate) expects_fsync: bool,
}

impl FlushPolicy {
    pub(crate) fn new(options: &LogOptions) -> Self {
        Self { unit: options.direct_bytes.clamp(256, MAX_PAYLOAD / 2) as u64, without: options.without }
    }

    fn uses(&self, heuristic: FlushHeuristic) -> bool {
        self.without != Some(heuristic)
    }

    /// Returns the initial state of group commit.
    pub(crate) fn group_commit(&self) -> GroupCommit {
        GroupCommit::new(self.uses(FlushHeuristic::CommitDelay))
    }

    /// Returns whether a batch of `size` bytes goes directly to its segment, instead of being written twice.
    ///
    /// That costs an fsync of the segment, so the partition must get a unit per group commit. It does when it has two
    /// units unflushed: one in the current fsync, and one for the next. The first batches after an fsync have none
    /// before them, so each batch that qualifies earns two more. A brief peak must not earn many: their fsyncs would
    /// use up a cloud volume's operations. Tiny batches never qualify: each would cost a marker, and a system call per reader.
    ///
    /// Without a producer that waits for fsyncs, they are so rare that any steady load has two units unflushed. A direct
    /// write is then worth its extra system call only if a unit is queued.
    #[inline]
    pub(crate) fn is_direct(
        &self,
        size: u64,
        backlog: impl FnOnce() -> AppendBacklog,
        load: &mut PartitionLoad,
    ) -> bool {
        if size >= self.unit {
            return true;
        }
        if size < self.unit / 16 || !self.uses(FlushHeuristic::DirectByVolume) {
            return false;
        }
        let AppendBacklog { unflushed, unwritten, expects_fsync } = backlog();
        if unflushed.saturating_add(size) >= 2 * self.unit && (expects_fsync || unwritten + size > self.unit)
        {
            load.direct_credit = (load.direct_credit + 3 * size).min(8 * self.unit);
        }
        let is_direct = load.direct_credit > 0;
        load.direct_credit = load.direct_credit.saturating_sub(size);
        is_direct
    }

    /// Returns whether bulk producers must wait because `queued` bytes are unwritten. All appends are written in one
    /// order, so a small one waits for everything before it.
    pub(crate) fn has_backlog(&self, queued: u64) -> bool {
        queued > BACKLOG_UNITS * self.unit && self.uses(FlushHeuristic::QueueLimit)
    }
}
