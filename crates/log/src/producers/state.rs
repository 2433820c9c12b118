//! What a log knows of its producers, without the log: the same rules for who simulates one.

use chronik_records::{BatchHeader, EndTransaction};

use super::guards::VerificationGuard;
use super::idle::comes_ahead;
use super::transactions::{MarkerRequest, TransactionError};
use super::{PartitionProducers, ProducerAnchor, SequenceError, SequenceVerdict};

/// `producer.id.expiration.ms`, as Kafka has it by default.
const EXPIRE_MS: i64 = 86_400_000;

/// The producers of a log, and their transactions.
#[derive(Clone, Debug, Default)]
pub struct ProducerState(PartitionProducers);

/// A batch as its log has it, with what it says if it is a marker.
pub type Noted = (BatchHeader, Option<EndTransaction>);

impl ProducerState {
    /// What becomes of a client's batch: `None` if it may be appended, or the offset of its last record if it
    /// is in the log already. `led` is since when this node leads, and from which offset on.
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

    /// Whether a marker has to be written. Its header is that of the batch it would be.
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

    /// The log has a further batch.
    pub fn note(&mut self, (batch, marker): &Noted, now_ms: i64) {
        if batch.attributes.is_control() {
            self.0.note_marker(batch, *marker, now_ms);
        } else {
            self.0.note(batch, now_ms);
        }
    }

    /// The log ends at `end` now, and begins at `start`. `left` are the batches that it has.
    pub fn truncate(&mut self, start: i64, end: i64, left: impl Iterator<Item = Noted> + Clone, now_ms: i64) {
        self.0.truncate(end);
        if self.0.transactions.is_unsure() {
            let mut learned = Self::default();
            left.clone().for_each(|noted| learned.note(&noted, now_ms));
            learned.0.transactions.shorten_history();
            self.0.learn_transactions(learned.0);
        }
        for (producer_id, first) in self.0.of_unknown_extent() {
            let is_of =
                |(batch, _): &Noted| batch.producer_id == producer_id && batch.attributes.is_transactional();
            let last = left.clone().filter(is_of).map(|(batch, _)| batch.last_offset()).max();
            self.0.note_extent(producer_id, last.unwrap_or(first));
        }
        self.0.advance_start(start);
    }

    /// The log begins at `start` now.
    pub fn advance_start(&mut self, start: i64) {
        self.0.advance_start(start);
    }

    /// As a process finds it that starts with a checkpoint made when the log ended at `end`.
    pub fn restored(&self, end: i64) -> Self {
        let (producers, transactions) = self.0.as_of(end);
        Self(PartitionProducers::restore(&producers, transactions))
    }

    /// Whether compaction that goes up to `end` keeps a batch of which no record is left: it is the one that
    /// tells how its producer goes on.
    pub fn kept_empty(&self, end: i64) -> impl Fn(&BatchHeader) -> bool + use<> {
        let words = self.0.anchors(end);
        move |header| ProducerAnchor::is_in(&words, header)
    }

    /// Compaction has met only the markers of these aborted transactions: nobody has to know of them any more.
    pub fn forget_aborted(&mut self, markers: &[i64]) {
        self.0.transactions.aborted.recent.retain(|aborted| markers.binary_search(&aborted.marker).is_err());
    }

    /// The last stable offset of a log with this high watermark that begins at `start` and is written up to
    /// `written`.
    pub fn last_stable_offset(&mut self, start: i64, high_watermark: i64, written: i64) -> i64 {
        self.0.transactions.settle(high_watermark, written).first.max(start).min(high_watermark)
    }

    /// The aborted transactions that a reader of `from..to` has to know, each by its producer's id and the
    /// offset of its first record.
    pub fn aborted(&self, from: i64, to: i64) -> Vec<(i64, i64)> {
        let aborted = self.0.transactions.aborted.between(from, to);
        aborted.map(|aborted| (aborted.producer_id, aborted.first)).collect()
    }
}

impl PartitionProducers {
    /// What to do with a client's batch. `led` is since when this node leads, and from which offset on: what
    /// was sent to the leader before may come late.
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
