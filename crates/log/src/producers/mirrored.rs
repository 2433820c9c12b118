//! Separates this cluster's producers from those of a link's source that have the same ids.

use std::ops::Range;

use super::{PartitionProducers, ProducerEntry};

impl PartitionProducers {
    /// See [`PartitionLog::forget_mirrored_producers`](crate::PartitionLog::forget_mirrored_producers).
    pub(crate) fn forget_mirrored(&mut self, ids: Range<i64>, mirrored_end: i64) {
        self.by_id.retain(|id, producer| !ids.contains(&id) || producer.forget_below(mirrored_end));
    }
}

impl ProducerEntry {
    /// Keeps only the state that is known to come from offset `end` or later. Returns whether there is any.
    fn forget_below(&mut self, end: i64) -> bool {
        if self.batches.first().is_some_and(|oldest| oldest.base_offset < end) {
            self.batches.retain(|batch| batch.base_offset >= end);
            self.run_first = self.batches.first().map_or(0, |oldest| oldest.first_sequence);
        }
        // Until a marker of this cluster, the epoch of the source's coordinator would fence ours.
        let open_from = self.transaction.map_or(i64::MAX, |open| open.first);
        if self.batches.iter().all(|batch| batch.base_offset >= open_from) {
            self.coordinator_epoch = -1;
        }
        !self.batches.is_empty() || self.transaction.is_some()
    }
}
