//! The flush policy: every decision about when and how appends reach the disk. It has no clock and does no I/O.
//!
//! No decision affects durability. `docs/benchmarks/performance.md` has the measured gain of each [`FlushHeuristic`].

mod group_commit;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicU64, Ordering};

use crate::entry::MAX_PAYLOAD;
use crate::options::{FlushHeuristic, FlushMode, LogOptions};
pub(crate) use group_commit::GroupCommit;

/// The length from which a write to a segment is worth direct I/O: 128 KiB.
const LONG_UNITS: u64 = 2;
/// The queue length at which bulk producers wait under mixed load: 1 MiB.
const BACKLOG_UNITS: u64 = 16;
/// The direct writes that are fsynced without a request: 4 MiB.
const EARLY_UNITS: u64 = 64;
/// A load counts as mixed for this long after it was last observed.
const MIXED_MS: u64 = 10_000;
/// A load is heavy if it has this many bytes within [`HEAVY_MS`]. Below that, the page cache costs little.
const HEAVY_BYTES: u64 = 32 << 20;
const HEAVY_MS: u64 = 1_000;
/// A partition is written through the page cache for this long after a reader needed the disk.
const CACHED_MS: u64 = 60_000;

/// Decides from the options and the recent load. Its sizes are multiples of `journal.direct.bytes`.
#[derive(Debug)]
pub(crate) struct FlushPolicy {
    /// `journal.direct.bytes`: the amount that is worth an fsync of its own.
    unit: u64,
    heavy_bytes: u64,
    has_direct_io: bool,
    without: Option<FlushHeuristic>,
    mixed_until_ms: AtomicU64,
    heavy_until_ms: AtomicU64,
    /// The start of the current measurement of the load, and the bytes since.
    window_ms: AtomicU64,
    window_bytes: AtomicU64,
}

/// What the policy remembers about a partition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartitionLoad {
    /// Bytes of further small batches that are written directly.
    direct_credit: u64,
    /// Until this time, writes go through the page cache.
    cached_until_ms: u64,
    /// Whether a read needed data that had bypassed the page cache, since the last write.
    pub(crate) has_missed_cache: bool,
}

impl FlushPolicy {
    pub(crate) fn new(options: &LogOptions) -> Self {
        Self {
            unit: options.direct_bytes.clamp(256, MAX_PAYLOAD / 2) as u64,
            heavy_bytes: HEAVY_BYTES.min(options.journal_memory_bytes),
            has_direct_io: options.flush == FlushMode::Disk && options.direct_io,
            without: options.without,
            mixed_until_ms: AtomicU64::new(0),
            heavy_until_ms: AtomicU64::new(0),
            window_ms: AtomicU64::new(0),
            window_bytes: AtomicU64::new(0),
        }
    }

    fn uses(&self, heuristic: FlushHeuristic) -> bool {
        self.without != Some(heuristic)
    }

    /// Returns the initial state of group commit.
    pub(crate) fn group_commit(&self) -> GroupCommit {
        GroupCommit::new(self.uses(FlushHeuristic::CommitDelay))
    }

    /// Observes a journal write with `bytes` of batches. `is_mixed` means that it has direct batches, and small ones of
    /// another topic. Calls must not overlap.
    pub(crate) fn observe_write(&self, bytes: u64, is_mixed: bool, now_ms: u64) {
        if is_mixed && self.uses(FlushHeuristic::MixedLoad) {
            self.mixed_until_ms.store(now_ms + MIXED_MS, Ordering::Relaxed);
        }
        let is_new = now_ms >= self.window_ms.load(Ordering::Relaxed) + HEAVY_MS;
        let total = bytes + if is_new { 0 } else { self.window_bytes.load(Ordering::Relaxed) };
        let is_heavy = total >= self.heavy_bytes;
        if is_heavy {
            self.heavy_until_ms.store(now_ms + HEAVY_MS, Ordering::Relaxed);
        }
        if is_new || is_heavy {
            self.window_ms.store(now_ms, Ordering::Relaxed);
        }
        self.window_bytes.store(if is_heavy { 0 } else { total }, Ordering::Relaxed);
    }

    /// Returns whether a batch of `size` bytes goes directly to its segment, instead of being written twice.
    ///
    /// That costs an fsync of the segment, so the partition must get a unit per group commit. It does when it has two
    /// units `unflushed`: one in the current fsync, and one for the next. The first batches after an fsync have none
    /// before them, so the decision holds for a while. Tiny batches never qualify: each would cost a marker, and a
    /// system call per reader.
    #[inline]
    pub(crate) fn is_direct(
        &self,
        size: u64,
        unflushed: impl FnOnce() -> u64,
        load: &mut PartitionLoad,
    ) -> bool {
        if size >= self.unit {
            return true;
        }
        if size < self.unit / 16 || !self.uses(FlushHeuristic::DirectByVolume) {
            return false;
        }
        if unflushed().saturating_add(size) >= 2 * self.unit {
            load.direct_credit = 8 * self.unit;
        }
        let is_direct = load.direct_credit > 0;
        load.direct_credit = load.direct_credit.saturating_sub(size);
        is_direct
    }

    /// Returns whether a contiguous write of `bytes` to a partition's segment uses direct I/O. The write then waits for
    /// the disk, so no producer with `acks=1` may depend on it.
    pub(crate) fn bypasses_cache(&self, bytes: u64, load: &mut PartitionLoad, now_ms: u64) -> bool {
        if std::mem::take(&mut load.has_missed_cache) {
            load.cached_until_ms = now_ms + CACHED_MS;
        }
        self.has_direct_io
            && self.uses(FlushHeuristic::DirectIo)
            && bytes >= LONG_UNITS * self.unit
            && now_ms < self.heavy_until_ms.load(Ordering::Relaxed)
            && now_ms >= load.cached_until_ms
    }

    /// Returns how many bytes of direct batches with `acks=all` may collect per partition during an fsync. They could
    /// not be acknowledged sooner, and short writes cannot use direct I/O.
    pub(crate) fn deferred_bytes(&self) -> u64 {
        let defers = self.has_direct_io && self.uses(FlushHeuristic::DeferredWrites);
        if defers { (LONG_UNITS + 1) * self.unit } else { 0 }
    }

    /// Returns whether bulk producers must wait because `queued` bytes are unwritten. All appends are written in one
    /// order, so a small one waits for everything before it.
    pub(crate) fn has_backlog(&self, queued: u64, now_ms: impl FnOnce() -> u64) -> bool {
        queued > BACKLOG_UNITS * self.unit && now_ms() < self.mixed_until_ms.load(Ordering::Relaxed)
    }

    /// Returns whether `direct_bytes` of unflushed direct writes start an fsync without a request. An fsync's duration
    /// grows with its data, and later ones queue behind it.
    pub(crate) fn starts_early(&self, direct_bytes: u64) -> bool {
        direct_bytes > EARLY_UNITS * self.unit && self.uses(FlushHeuristic::EarlyFsync)
    }
}
