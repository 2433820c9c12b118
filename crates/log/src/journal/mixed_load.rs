//! When large batches give way to the small ones of other topics.
//!
//! A producer in bulk is served best by long writes and few flushes. But all appends are written in one order, and whoever
//! comes with a few records waits for all that is queued, and then for its flush. So while both are there, little
//! is queued at a time, and segments are flushed apart from the journal (`bulk.rs`).

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::partition::PartitionLog;
use crate::queue::AppendGroup;

/// Neighbours are expected for so long after the last one came.
const EXPECTED_MS: u64 = 10_000;

/// Whether small batches have lately met large ones of another topic.
#[derive(Default)]
pub(crate) struct MixedLoad {
    until_ms: AtomicU64,
}

impl MixedLoad {
    /// This group is written at `now_ms`.
    pub(crate) fn note(&self, group: &AppendGroup<PartitionLog>, now_ms: u64) {
        if group.directs.is_empty() || group.parts.len() < 2 {
            return;
        }
        // By topic: a producer in bulk has a small batch now and then, too.
        let parts = group.directs.iter().filter_map(|direct| group.parts.get(direct.part as usize));
        let in_bulk: HashSet<_> = parts.map(|part| part.partition.key().topic_id).collect();
        if group.parts.iter().any(|part| !in_bulk.contains(&part.partition.key().topic_id)) {
            self.until_ms.store(now_ms + EXPECTED_MS, Ordering::Relaxed);
        }
    }

    /// Whether large batches are to give way at `now_ms`.
    pub(crate) fn is_active(&self, now_ms: u64) -> bool {
        now_ms < self.until_ms.load(Ordering::Relaxed)
    }
}
