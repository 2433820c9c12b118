//! Producer state without a log, so that simulations can apply the same rules.

use chronik_records::{BatchHeader, EndTransaction};

use super::guards::VerificationGuard;
use super::idle::comes_ahead;
use super::transactions::{MarkerRequest, TransactionError};
use super::{PartitionProducers, ProducerAnchor, SequenceError, SequenceVerdict};

/// Kafka's default for `producer.id.expiration.ms`.
const EXPIRE_MS: i64 = 86_400_000;

/// The producers of a log, and their transactions.
#[derive(Clone, Debug, Default)]
pub struct ProducerState(PartitionProducers);

/// A batch header as stored in the log, with the decoded marker if it is a control batch.
pub type LoggedBatch = (BatchHeader, Option<EndTransaction>);

impl ProducerState {
    /// Checks a client's batch. Returns `None` if it may be appended, or its last offset if it is a duplicate. `led` is
    /// the time and offset at which this node became leader.
    ///
    /// # Errors
    /// As [`PartitionLog::append_transactional`](crate::PartitionLog::append_transactional).
    pub fn check(
        &self,
        batch: &BatchHeader,
        guard: Option<VerificationGuard>,
        led: Option<(i64, i64)>,
        high_watermark: i64,
        now_ms: i64,
    ) -> Result<Option<i64>, TransactionError> {
        match self.0.judge(batch, led, high_watermark, now_ms, EXPIRE_MS)? {
            SequenceVerdict::Duplicate { last_offset, .. } => Ok(Some(last_offset)),
            SequenceVerdict::Append => self.0.check_transaction(batch, guard).map(|()| None),
        }
    }

    /// See [`PartitionLog::begin_verification`](crate::PartitionLog::begin_verification).
    pub fn begin_verification(
        &mut self,
        batch: &BatchHeader,
        has_own_epoch: bool,
        now_ms: i64,
    ) -> Option<VerificationGuard> {
        let (id, epoch, sequence) = (batch.producer_id, batch.producer_epoch, batch.base_sequence);
        self.0.begin_verification(id, epoch, sequence, has_own_epoch, now_ms)
    }

    /// See [`PartitionLog::cancel_verification`](crate::PartitionLog::cancel_verification).
    pub fn cancel_verification(&mut self, batch: &BatchHeader, guard: VerificationGuard) {
        self.0.cancel_verification(batch.producer_id, batch.producer_epoch, guard);
    }

    /// Returns whether a marker must be written, given the header that its batch would have.
    ///
    /// # Errors
    /// As [`PartitionLog::append_marker`](crate::PartitionLog::append_marker).
    pub fn check_marker(
        &mut self,
        marker: &BatchHeader,
        coordinator_epoch: i32,
        transaction_version: i16,
    ) -> Result<bool, TransactionError> {
        let (producer_id, producer_epoch) = (marker.producer_id, marker.producer_epoch);
        self.0.check_marker(&MarkerRequest {
            producer_id,
            producer_epoch,
            coordinator_epoch,
            transaction_version,
        })
    }

    /// Records an appended batch.
    pub fn note(&mut self, (batch, marker): &LoggedBatch, now_ms: i64) {
        if batch.attributes.is_control() {
            self.0.note_marker(batch, *marker, now_ms);
        } else {
            self.0.note(batch, now_ms);
        }
    }

    /// Truncates the log to `start..end`. `left` yields the remaining batches.
    pub fn truncate(
        &mut self,
        start: i64,
        end: i64,
        left: impl Iterator<Item = LoggedBatch> + Clone,
        now_ms: i64,
    ) {
        self.0.truncate(end);
        if self.0.transactions.is_unsure() {
            let mut learned = Self::default();
            left.clone().for_each(|noted| learned.note(&noted, now_ms));
            learned.0.transactions.shorten_history();
            self.0.learn_transactions(learned.0);
        }
        for (producer_id, first) in self.0.of_unknown_extent() {
            let is_of = |(batch, _): &LoggedBatch| {
                batch.producer_id == producer_id && batch.attributes.is_transactional()
            };
            let last = left.clone().filter(is_of).map(|(batch, _)| batch.last_offset()).max();
            self.0.note_extent(producer_id, last.unwrap_or(first));
        }
        self.0.advance_start(start);
    }

    /// Advances the log start offset to `start`.
    pub fn advance_start(&mut self, start: i64) {
        self.0.advance_start(start);
    }

    /// Returns the state restored from a checkpoint taken at log end offset `end`.
    pub fn restored(&self, end: i64) -> Self {
        let (producers, transactions) = self.0.as_of(end);
        Self(PartitionProducers::restore(&producers, transactions))
    }

    /// Returns a predicate for the batches that compaction up to `end` retains even when empty, because they hold their
    /// producer's state.
    pub fn kept_empty(&self, end: i64) -> impl Fn(&BatchHeader) -> bool + use<> {
        let words = self.0.anchors(end);
        move |header| ProducerAnchor::is_in(&words, header)
    }

    /// Forgets the aborted transactions of which compaction found only these markers.
    pub fn forget_aborted(&mut self, markers: &[i64]) {
        self.0.transactions.aborted.recent.retain(|aborted| markers.binary_search(&aborted.marker).is_err());
    }

    /// Returns the last stable offset of a log with this high watermark that starts at `start` and is written up to
    /// `written`.
    pub fn last_stable_offset(&mut self, start: i64, high_watermark: i64, written: i64) -> i64 {
        self.0.transactions.settle(high_watermark, written).first.max(start).min(high_watermark)
    }

    /// Returns the producer id and first offset of each aborted transaction that affects a read of `from..to`.
    pub fn aborted(&self, from: i64, to: i64) -> Vec<(i64, i64)> {
        let aborted = self.0.transactions.aborted.between(from, to);
        aborted.map(|aborted| (aborted.producer_id, aborted.first)).collect()
    }
}

impl PartitionProducers {
    /// Checks a client's batch. `led` is the time and offset at which this node became leader: batches first sent to
    /// the previous leader may arrive late.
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
}
