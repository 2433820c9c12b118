//! What a pass of compaction has to know of transactions (KIP-98).
//!
//! What was aborted goes, and supersedes nothing. A marker stays as long as a pass meets batches of its
//! transaction, and after that for `delete.retention.ms`: a reader that is on its way may have read some.

use std::collections::HashSet;

use chronik_records::{BatchHeader, FilterError, Filtered, delete_later, empty_batch};

use super::round::{CleanedBatch, Round};
use chronik_records::{Batch, EndTransaction};

/// The transactions that a pass is in the midst of: the producers whose batches it met since their last
/// marker. A pass begins where the log does.
#[derive(Default)]
pub(super) struct OngoingTransactions(HashSet<i64>);

impl OngoingTransactions {
    /// Notes a batch of records.
    pub(super) fn batch(&mut self, header: &BatchHeader) {
        if header.attributes.is_transactional() {
            self.0.insert(header.producer_id);
        }
    }
}

impl Round {
    /// Decides what stays of a control batch.
    pub(super) fn keep_marker(
        &self,
        batch: &Batch<'_>,
        met: &mut OngoingTransactions,
    ) -> Result<CleanedBatch, FilterError> {
        let header = batch.header();
        let as_it_is = |horizon_ms| CleanedBatch {
            filtered: Filtered::Unchanged,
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
                let filtered = Filtered::Rewritten(delete_later(batch, self.horizon_ms)?);
                CleanedBatch { filtered, horizon_ms: Some(self.horizon_ms), ..CleanedBatch::removed() }
            }
            Some(horizon) if horizon > self.now_ms => as_it_is(Some(horizon)),
            Some(_) if offset >= self.copied_from => as_it_is(Some(self.recheck_ms())),
            Some(_) => {
                let filtered = if self.is_needed_empty(header) {
                    let emptied = empty_batch(header);
                    Filtered::Rewritten(emptied.map_err(|error| FilterError::new(header, error))?)
                } else {
                    Filtered::Removed
                };
                // A replica that has batches of the transaction would wait for this marker for ever.
                CleanedBatch { filtered, last_deletion: Some(offset), ..CleanedBatch::removed() }
            }
        };
        Ok(CleanedBatch { lone_marker: Some(offset), ..kept })
    }
}
