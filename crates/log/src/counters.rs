//! What the log counts.

use std::sync::atomic::{AtomicU64, Ordering};

/// Figures since the start, and what is in memory now.
#[derive(Debug, Default)]
pub(crate) struct LogCounters {
    pub(crate) journal_bytes: AtomicU64,
    pub(crate) segment_bytes: AtomicU64,
    pub(crate) checkpoint_bytes: AtomicU64,
    pub(crate) groups: AtomicU64,
    pub(crate) flushes: AtomicU64,
    pub(crate) flush_us: AtomicU64,
    pub(crate) flush_us_max: AtomicU64,
    pub(crate) checkpoints: AtomicU64,
    /// Producer ids, each counted once for every partition that remembers it.
    pub(crate) producer_ids: AtomicU64,
    pub(crate) producer_id_rejections: AtomicU64,
    pub(crate) scrubbed_bytes: AtomicU64,
    pub(crate) scrub_passes: AtomicU64,
    pub(crate) scrub_damaged_ranges: AtomicU64,
    /// Logs that the cleaner leaves alone, as of its last look.
    pub(crate) uncleanable: AtomicU64,
    /// Bytes in memory that are not in their segment yet.
    pub(crate) unspilled: AtomicU64,
    /// Bytes in the logs' tails in memory, in their segment or not.
    pub(crate) tail_bytes: AtomicU64,
}

/// Adds to a figure.
pub(crate) fn count(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Ordering::Relaxed);
}

/// Takes from a figure, not below zero.
pub(crate) fn uncount(counter: &AtomicU64, by: u64) {
    let _ = counter.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |n| Some(n.saturating_sub(by)));
}
