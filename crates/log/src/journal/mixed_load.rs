//! Detects mixed load: large batches competing with small batches of other topics.
//!
//! A bulk producer is best served by long writes and few fsyncs. But all appends are written in one order, so a small
//! append waits for everything queued before it, and then for its fsync. Under mixed load the queue is therefore kept
//! short, and segments are fsynced separately from the journal (`bulk.rs`).

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::partition::PartitionLog;
use crate::queue::AppendGroup;

/// The load counts as mixed for this long after it was last observed.
const EXPECTED_MS: u64 = 10_000;

/// Tracks whether small batches recently competed with large batches of another topic.
#[derive(Default)]
pub(crate) struct MixedLoad {
    until_ms: AtomicU64,
}

impl MixedLoad {
    /// Observes a group that is written at `now_ms`.
    pub(crate) fn note(&self, group: &AppendGroup<PartitionLog>, now_ms: u64) {
        if group.directs.is_empty() || group.parts.len() < 2 {
            return;
        }
        // Compare by topic, because a bulk producer also sends an occasional small batch.
        let parts = group.directs.iter().filter_map(|direct| group.parts.get(direct.part as usize));
        let in_bulk: HashSet<_> = parts.map(|part| part.partition.key().topic_id).collect();
        if group.parts.iter().any(|part| !in_bulk.contains(&part.partition.key().topic_id)) {
            self.until_ms.store(now_ms + EXPECTED_MS, Ordering::Relaxed);
        }
    }

    /// Returns whether large batches should yield at `now_ms`.
    pub(crate) fn is_active(&self, now_ms: u64) -> bool {
        now_ms < self.until_ms.load(Ordering::Relaxed)
    }
}
