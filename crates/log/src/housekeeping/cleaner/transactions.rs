//! Transaction handling in compaction (KIP-98).
//!
//! Aborted records are removed and supersede nothing. A marker is retained while a pass finds batches of its
//! transaction, and then for `delete.retention.ms`, because a consumer may already have read some of them.

use std::collections::HashSet;

use chronik_records::{BatchHeader, FilterError, FilteredBatch, delete_later, empty_batch};

use super::round::{CleanedBatch, Round};
use chronik_records::{Batch, EndTransaction};

/// The producers whose batches the pass has seen since their last marker. A pass begins at the log start.
#[derive(Default)]
pub(super) struct OngoingTransactions(HashSet<i64>);

impl OngoingTransactions {
    /// Records a data batch.
    pub(super) fn batch(&mut self, header: &BatchHeader) {
        if header.attributes.is_transactional() {
            self.0.insert(header.producer_id);
        }
    }
}

impl Round {
    /// Decides whether to retain a control batch.
    pub(super) fn keep_marker(
        &self,
        batch: &Batch<'_>,
        met: &mut OngoingTransactions,
    ) -> Result<CleanedBatch, FilterError> {
        let header = batch.header();
        let as_it_is = |horizon_ms| CleanedBatch {
            filtered: FilteredBatch::Unchanged,
            horizon_ms,
            ..CleanedBatch::removed()
        };
        let is_empty = header.record_count == 0;
        if !is_empty && (EndTransaction::read(batch).is_none() || met.0.remove(&header.producer_id)) {
            return Ok(as_it_is(None));
        }
        if is_empty {
            return Ok(if self.is_needed_empty(header) { as_it_is(None) } else { CleanedBatch::removed() });
        }
        let offset = header.last_offset();
        let kept = match header.delete_horizon() {
            None => {
                let filtered = FilteredBatch::Rewritten(delete_later(batch, self.horizon_ms)?);
                CleanedBatch { filtered, horizon_ms: Some(self.horizon_ms), ..CleanedBatch::removed() }
            }
            Some(horizon) if horizon > self.now_ms => as_it_is(Some(horizon)),
            Some(_) if offset >= self.copied_from => as_it_is(Some(self.recheck_ms())),
            Some(_) => {
                let filtered = if self.is_needed_empty(header) {
                    let emptied = empty_batch(header);
                    FilteredBatch::Rewritten(emptied.map_err(|error| FilterError::new(header, error))?)
                } else {
                    FilteredBatch::Removed
                };
                // A replica that has batches of the transaction would wait for this marker forever.
                CleanedBatch { filtered, last_deletion: Some(offset), ..CleanedBatch::removed() }
            }
        };
        Ok(CleanedBatch { lone_marker: Some(offset), ..kept })
    }
}
