//! The node-wide count of producer ids, and its limit.

use std::sync::atomic::Ordering;

use chronik_records::BatchHeader;

use super::{LogState, PartitionLog};
use crate::counters::{count, uncount};
use crate::error::AppendError;

impl PartitionLog {
    /// Rejects a client's batch if it would add a producer id while the node is at its limit. A coordinator's
    /// batch, which has no sequence, belongs to a transaction that has begun already, and is accepted.
    #[inline]
    pub(super) fn check_producer_limit(
        &self,
        state: &LogState,
        header: &BatchHeader,
    ) -> Result<(), AppendError> {
        if !header.has_producer_id() {
            return Ok(());
        }
        let (counters, producer_id) = (&self.shared.counters, header.producer_id);
        let limit = self.shared.max_producer_ids.load(Ordering::Relaxed);
        if counters.producer_ids.load(Ordering::Relaxed) < limit
            || header.base_sequence < 0
            || state.producers.contains(producer_id)
        {
            return Ok(());
        }
        count(&counters.producer_id_rejections, 1);
        Err(AppendError::TooManyProducers { producer_id, limit })
    }

    /// Updates the node's count after this partition may have gained or lost producers.
    #[inline]
    pub(crate) fn count_producers(&self, state: &mut LogState) {
        let now = if state.deleted { 0 } else { state.producers.len() as u64 };
        if now != state.counted_producers {
            let before = std::mem::replace(&mut state.counted_producers, now);
            let total = &self.shared.counters.producer_ids;
            if now > before { count(total, now - before) } else { uncount(total, before - now) }
        }
    }
}
