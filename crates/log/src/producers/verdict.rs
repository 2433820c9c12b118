//! Combines the sequence checks of a client's batch.

use chronik_records::BatchHeader;

use super::idle::comes_ahead;
use super::{PartitionProducers, SequenceError, SequenceVerdict};

impl PartitionProducers {
    /// Checks a client's batch. `led` is the time and offset at which this node became leader: batches first sent to
    /// the previous leader may arrive late.
    #[inline]
    pub(crate) fn judge(
        &self,
        header: &BatchHeader,
        led: Option<(i64, i64)>,
        high_watermark: i64,
        now_ms: i64,
        expire_ms: i64,
    ) -> Result<SequenceVerdict, SequenceError> {
        match (self.check(header, now_ms, expire_ms), led) {
            (Ok(SequenceVerdict::Append), Some(led)) => {
                self.check_begin(header, led.0, now_ms)?;
                comes_ahead(self, header, led, now_ms).map_or(Ok(SequenceVerdict::Append), Err)
            }
            (Err(error @ SequenceError::OutOfOrder { .. }), Some((since_ms, led_from)))
                if Self::is_young(since_ms, now_ms) =>
            {
                let ahead = || self.sent_ahead(header, led_from, since_ms, now_ms).map(Err);
                self.sent_before(header, high_watermark).or_else(ahead).unwrap_or(Err(error))
            }
            (checked, _) => checked,
        }
    }

    /// Rejects a duplicate of a batch whose transaction has ended, and may have been aborted. No client retries one after
    /// a commit.
    pub(crate) fn check_not_ended(&self, header: &BatchHeader) -> Result<(), SequenceError> {
        let (producer_id, found) = (header.producer_id, header.base_sequence);
        let known = self.by_id.get(producer_id).filter(|_| header.attributes.is_transactional());
        match known.is_some_and(|known| known.ended_at(found).is_some()) {
            true => Err(SequenceError::OfAbortedTransaction { producer_id, found }),
            false => Ok(()),
        }
    }

    /// Checks a batch for a link's source. A mirror lags, so only the source can call a sequence out of order.
    pub(crate) fn judge_forwarded(
        &self,
        header: &BatchHeader,
        led_since_ms: Option<i64>,
        high_watermark: i64,
        now_ms: i64,
        expire_ms: i64,
    ) -> Result<SequenceVerdict, SequenceError> {
        // The previous leader may have forwarded the batch at any offset.
        let led = led_since_ms.map(|since_ms| (since_ms, i64::MAX));
        match self.judge(header, led, high_watermark, now_ms, expire_ms) {
            Err(SequenceError::OutOfOrder { .. }) => {
                self.sent_before(header, high_watermark).unwrap_or(Ok(SequenceVerdict::Append))
            }
            judged => judged,
        }
    }
}
