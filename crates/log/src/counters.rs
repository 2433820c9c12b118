//! Storage counters.

use std::sync::atomic::{AtomicU64, Ordering};

/// Totals since startup, and current memory usage.
#[derive(Debug, Default)]
pub(crate) struct LogCounters {
    pub(crate) journal_bytes: AtomicU64,
    pub(crate) segment_bytes: AtomicU64,
    pub(crate) checkpoint_bytes: AtomicU64,
    pub(crate) groups: AtomicU64,
    pub(crate) flushes: AtomicU64,
    pub(crate) flush_us: AtomicU64,
    pub(crate) flush_us_max: AtomicU64,
    /// When the last fsync for appends ended, on the monotonic clock.
    pub(crate) flushed_at_ms: AtomicU64,
    pub(crate) checkpoints: AtomicU64,
    /// The logs that changed since the last checkpoint, or that the running one covers.
    pub(crate) changed_logs: AtomicU64,
    /// Producer ids, each counted once for every partition that remembers it.
    pub(crate) producer_ids: AtomicU64,
    pub(crate) producer_id_rejections: AtomicU64,
    pub(crate) scrubbed_bytes: AtomicU64,
    pub(crate) scrub_passes: AtomicU64,
    pub(crate) scrub_damaged_ranges: AtomicU64,
    /// Logs that the cleaner skipped in its last check.
    pub(crate) uncleanable: AtomicU64,
    /// Bytes in memory that are not yet in their segment.
    pub(crate) unspilled: AtomicU64,
    /// Bytes in the in-memory tails of all logs, spilled or not.
    pub(crate) tail_bytes: AtomicU64,
}

/// Increments a counter.
pub(crate) fn count(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Ordering::Relaxed);
}

/// Decrements a counter, saturating at zero.
pub(crate) fn uncount(counter: &AtomicU64, by: u64) {
    let _ = counter.try_update(Ordering::Relaxed, Ordering::Relaxed, |n| Some(n.saturating_sub(by)));
}
