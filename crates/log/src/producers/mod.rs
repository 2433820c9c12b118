//! Idempotent producer state (KIP-98): enough to detect duplicate batches and track open transactions.

pub(crate) mod aborted;
mod entry;
mod errors;
pub(crate) mod guards;
pub(crate) mod idle;
mod markers;
mod mirrored;
pub(crate) mod snapshot;
mod table;
pub(crate) mod transactions;
mod verdict;

use std::collections::BTreeMap;

use chronik_base::ErrorCode;
use chronik_records::BatchHeader;

pub(crate) use entry::{BatchMark, ProducerEntry, TransactionRange};
pub use errors::{SequenceError, TransactionError};
use table::ProducerTable;
use transactions::PartitionTransactions;

/// A producer's state, for DescribeProducers (KIP-664).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerInfo {
    /// The producer's id.
    pub producer_id: i64,
    /// Its epoch.
    pub producer_epoch: i16,
    /// Sequence number of its last record; -1 if not known.
    pub last_sequence: i32,
    /// Time of its last append, in milliseconds since the Unix epoch.
    pub last_timestamp: i64,
    /// First offset of its open transaction; -1 if there is none.
    pub current_txn_start_offset: i64,
    /// Epoch of the transaction coordinator; -1 if there is none.
    pub coordinator_epoch: i32,
}

/// Number of batches checked for duplicates, which is a producer's maximum in flight.
const REMEMBERED: usize = 5;
/// Number of batches cached. As many again may be appended but unwritten, and then rolled back on a full disk.
const KEPT: usize = 2 * REMEMBERED;
/// A batch sent to the previous leader is retried within this many milliseconds, if at all (Kafka's
/// `delivery.timeout.ms`).
const YOUNG_FOR_MS: i64 = 120_000;

/// Batches sent after a rejected one, or earlier to another leader, arrive within this many milliseconds (the clients'
/// `request.timeout.ms`).
const REFUSED_FOR_MS: i64 = 30_000;
/// Maximum number of rejected batches tracked, with one per producer id and epoch.
const REFUSED_MAX: usize = 4096;

/// A batch that was rejected with a retriable error. Until it is retried, the producer's later batches get the same
/// error. An out-of-order error would make the producer bump its epoch and resend batches that may already be in the
/// log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RejectedBatch {
    first_sequence: i32,
    /// The last sequence of the last rejected batch.
    last_sequence: i32,
    code: ErrorCode,
    at_ms: i64,
}

/// The batch from which a producer's state can be rebuilt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProducerAnchor {
    /// The producer's last batch, by the offset of its last record.
    Batch(i64),
    /// The marker that began this epoch.
    Marker(i16),
}

impl ProducerAnchor {
    /// Returns whether the batch holds the last sequence or the epoch of its producer. `words` is ordered by producer
    /// id.
    pub(crate) fn is_in(words: &[(i64, Self)], header: &BatchHeader) -> bool {
        let found = words.binary_search_by_key(&header.producer_id, |(id, _)| *id);
        match found.ok().and_then(|at| words.get(at)) {
            Some((_, ProducerAnchor::Batch(last))) => header.last_offset() == *last,
            Some((_, ProducerAnchor::Marker(epoch))) => {
                header.attributes.is_control() && header.producer_epoch == *epoch
            }
            None => false,
        }
    }
}

/// The result of a sequence check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequenceVerdict {
    Append,
    Duplicate { base_offset: i64, last_offset: i64 },
}

/// The producers of one log.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionProducers {
    by_id: ProducerTable,
    /// Keyed by producer id and epoch, because a rejected batch's epoch is unverified and must not affect other epochs.
    /// Not persisted, because a restart closes the connections concerned.
    refused: BTreeMap<(i64, i16), RejectedBatch>,
    pub(crate) transactions: PartitionTransactions,
}

impl RejectedBatch {
    fn error(&self, producer_id: i64, expected: i32, found: i32) -> SequenceError {
        SequenceError::AfterRefused { producer_id, expected, found, refused: self.code }
    }
}

impl PartitionProducers {
    /// Returns the number of producer ids.
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn contains(&self, producer_id: i64) -> bool {
        self.by_id.contains(producer_id)
    }

    /// Frees memory that producers only need while they write.
    pub(crate) fn pack(&mut self) {
        self.by_id.pack();
    }

    #[cfg(test)]
    pub(crate) fn insert(&mut self, id: i64, producer: ProducerEntry) {
        *self.by_id.get_or_insert(id, || producer.clone()) = producer.clone();
    }

    /// Checks a batch's epoch and sequence. An unknown producer (expired, or with its records removed by retention) is
    /// accepted, because rejecting it would stop a well-behaved producer.
    pub(crate) fn check(
        &self,
        batch: &BatchHeader,
        now_ms: i64,
        expire_ms: i64,
    ) -> Result<SequenceVerdict, SequenceError> {
        if !batch.has_producer_id() {
            return Ok(SequenceVerdict::Append);
        }
        let refused = self.refused.get(&(batch.producer_id, batch.producer_epoch));
        let refused = refused.filter(|refused| now_ms.saturating_sub(refused.at_ms) <= REFUSED_FOR_MS);
        // Without a known sequence, any is valid unless it overtakes a rejected batch.
        let any = || match refused {
            Some(refused) if batch.base_sequence > refused.first_sequence => {
                Err(refused.error(batch.producer_id, refused.first_sequence, batch.base_sequence))
            }
            _ => Ok(SequenceVerdict::Append),
        };
        let Some(known) = self.by_id.get(batch.producer_id) else { return any() };
        if batch.producer_epoch < known.epoch {
            return Err(SequenceError::OldEpoch {
                producer_id: batch.producer_id,
                current: known.epoch,
                found: batch.producer_epoch,
            });
        }
        if batch.base_sequence < 0 {
            return Ok(SequenceVerdict::Append);
        }
        let fits = |expected: i32| match refused {
            _ if batch.base_sequence == expected => Ok(SequenceVerdict::Append),
            // The rejected batch may already be in the log from before a leader change, in which case its successor is
            // missing.
            Some(refused) if batch.base_sequence > expected => {
                Err(refused.error(batch.producer_id, expected, batch.base_sequence))
            }
            _ => Err(SequenceError::OutOfOrder {
                producer_id: batch.producer_id,
                expected,
                found: batch.base_sequence,
            }),
        };
        if batch.producer_epoch > known.epoch {
            return fits(0);
        }
        if batch.attributes.is_transactional()
            && let Some(ended) = known.ended_at(batch.base_sequence)
            && self.transactions.aborted.may_have(batch.producer_id, ended.last_offset)
        {
            let (producer_id, found) = (batch.producer_id, batch.base_sequence);
            return Err(SequenceError::OfAbortedTransaction { producer_id, found });
        }
        let last_sequence = batch.last_sequence();
        let same =
            |b: &&BatchMark| b.first_sequence == batch.base_sequence && b.last_sequence == last_sequence;
        if let Some(b) = known.batches.iter().rev().take(REMEMBERED).find(same) {
            return Ok(SequenceVerdict::Duplicate { base_offset: b.base_offset, last_offset: b.last_offset });
        }
        match known.batches.last() {
            None if known.from_zero => fits(0),
            None => any(),
            Some(_) if known.is_expired(now_ms, expire_ms) => Ok(SequenceVerdict::Append),
            Some(last) => fits(last.last_sequence.checked_add(1).unwrap_or(0)),
        }
    }

    /// Looks up a seemingly out-of-order batch on a new leader. Returns `None` if it is not in the log. `committed` is
    /// the high watermark.
    ///
    /// A producer continues on the new leader while its earlier batches still wait for the old one. Those are retried
    /// late, after more than [`REMEMBERED`] others.
    pub(crate) fn sent_before(
        &self,
        batch: &BatchHeader,
        committed: i64,
    ) -> Option<Result<SequenceVerdict, SequenceError>> {
        let known = self.by_id.get(batch.producer_id).filter(|known| known.epoch == batch.producer_epoch)?;
        let (first, last) = (batch.base_sequence, batch.last_sequence());
        if let Some(b) = known.batches.iter().find(|b| (b.first_sequence, b.last_sequence) == (first, last)) {
            return Some(Ok(SequenceVerdict::Duplicate {
                base_offset: b.base_offset,
                last_offset: b.last_offset,
            }));
        }
        let oldest = known.batches.first()?;
        if !(known.run_first..=last).contains(&first) || last >= oldest.first_sequence {
            return None;
        }
        let (producer_id, found) = (batch.producer_id, first);
        let committed = committed >= oldest.base_offset;
        Some(Err(SequenceError::LongAgo { producer_id, found, committed }))
    }

    /// Returns the error for a batch that skips sequences on a node that has led since `since_ms` and offset
    /// `led_from`. Returns `None` if the producer has already written to this leader, so that the gap is real.
    ///
    /// An out-of-order error would make the producer bump its epoch and resend batches that may already be in the log.
    pub(crate) fn sent_ahead(
        &self,
        batch: &BatchHeader,
        led_from: i64,
        since_ms: i64,
        now_ms: i64,
    ) -> Option<SequenceError> {
        let known = self.by_id.get(batch.producer_id)?;
        let came_here = known.batches.last().is_some_and(|last| last.base_offset >= led_from);
        let is_ahead = match batch.producer_epoch == known.epoch {
            true => match known.batches.last() {
                Some(last) => batch.base_sequence > last.last_sequence,
                None => known.from_zero && batch.base_sequence > 0,
            },
            false => batch.producer_epoch > known.epoch,
        };
        let is_new = is_lately(since_ms, now_ms, REFUSED_FOR_MS);
        let (producer_id, found) = (batch.producer_id, batch.base_sequence);
        (is_new && is_ahead && !came_here).then_some(SequenceError::BeforeMissing { producer_id, found })
    }

    /// Returns whether a node that has led since `since_ms` may still receive batches first sent to the previous
    /// leader.
    pub(crate) fn is_young(since_ms: i64, now_ms: i64) -> bool {
        is_lately(since_ms, now_ms, YOUNG_FOR_MS)
    }

    /// Rejects a batch with no known predecessor if this node only just became leader, at `since_ms`. A client sends
    /// its next batches to the new leader while earlier ones are still in flight to the old one.
    pub(crate) fn check_begin(
        &self,
        batch: &BatchHeader,
        since_ms: i64,
        now_ms: i64,
    ) -> Result<(), SequenceError> {
        let is_new = is_lately(since_ms, now_ms, REFUSED_FOR_MS);
        let follows = batch.has_producer_id() && batch.base_sequence > 0;
        let knows = |id: i64| self.by_id.get(id).is_some_and(|known| !known.batches.is_empty());
        if is_new && follows && !knows(batch.producer_id) {
            let (producer_id, found) = (batch.producer_id, batch.base_sequence);
            return Err(SequenceError::BeforeMissing { producer_id, found });
        }
        Ok(())
    }

    /// Records that a batch was rejected with the retriable error `code`.
    pub(crate) fn refuse(&mut self, batch: &BatchHeader, code: ErrorCode, now_ms: i64) {
        if batch.has_producer_id() && batch.base_sequence >= 0 {
            let refused = RejectedBatch {
                first_sequence: batch.base_sequence,
                last_sequence: batch.last_sequence(),
                code,
                at_ms: now_ms,
            };
            self.note_rejected((batch.producer_id, batch.producer_epoch), refused);
        }
    }

    /// Extends a recent rejection in the same epoch, or replaces an older one.
    fn note_rejected(&mut self, producer: (i64, i16), mut refused: RejectedBatch) {
        if let Some(earlier) = self.refused.get(&producer) {
            if refused.at_ms.saturating_sub(earlier.at_ms) <= REFUSED_FOR_MS {
                refused.first_sequence = refused.first_sequence.min(earlier.first_sequence);
                refused.last_sequence = refused.last_sequence.max(earlier.last_sequence);
            }
        } else if self.refused.len() >= REFUSED_MAX {
            self.refused.clear();
        }
        self.refused.insert(producer, refused);
    }

    /// Records an appended batch. For control batches, see [`PartitionProducers::note_marker`].
    pub(crate) fn note(&mut self, batch: &BatchHeader, now_ms: i64) {
        if !batch.has_producer_id() || batch.attributes.is_control() {
            return;
        }
        let key = (batch.producer_id, batch.producer_epoch);
        if self.refused.get(&key).is_some_and(|refused| batch.last_sequence() >= refused.last_sequence) {
            // All rejected batches have now been appended.
            self.refused.remove(&key);
        }
        let producer = self.by_id.get_or_insert(batch.producer_id, || {
            ProducerEntry::new(batch.producer_epoch, now_ms, Vec::new())
        });
        if producer.epoch != batch.producer_epoch {
            producer.epoch = batch.producer_epoch;
            producer.batches.clear();
            producer.from_zero = false;
        }
        producer.last_append_ms = now_ms;
        if batch.attributes.is_transactional() {
            self.transactions.begin(producer, batch);
        }
        if batch.base_sequence < 0 {
            return;
        }
        let follows = producer
            .batches
            .last()
            .is_some_and(|last| last.last_sequence.checked_add(1) == Some(batch.base_sequence));
        if !follows {
            producer.run_first = batch.base_sequence;
        }
        if producer.batches.len() >= KEPT {
            producer.batches.remove(0);
            producer.from_zero = false;
        } else {
            // Doubling would leave up to half of the memory unused.
            producer.batches.reserve_exact(1);
        }
        producer.batches.push(BatchMark {
            first_sequence: batch.base_sequence,
            last_sequence: batch.last_sequence(),
            base_offset: batch.base_offset,
            last_offset: batch.last_offset(),
        });
    }

    /// Removes the batches at or above `end`, and reopens transactions whose markers were there.
    pub(crate) fn truncate(&mut self, end: i64) {
        self.by_id.update_all(|_, producer| producer.batches.retain(|b| b.last_offset < end));
        self.take_markers_back(end);
    }

    /// Rolls back the unwritten batches at or above `end`, whose producers get the error `code`.
    pub(crate) fn roll_back(&mut self, end: i64, code: ErrorCode, now_ms: i64) {
        let taken: Vec<_> = self
            .by_id
            .iter()
            .filter_map(|(id, producer)| {
                let first = producer.batches.iter().find(|b| b.last_offset >= end)?;
                let refused = RejectedBatch {
                    first_sequence: first.first_sequence,
                    last_sequence: producer.batches.last()?.last_sequence,
                    code,
                    at_ms: now_ms,
                };
                Some(((id, producer.epoch), refused))
            })
            .collect();
        for (producer, refused) in taken {
            self.note_rejected(producer, refused);
        }
        self.truncate(end);
    }

    /// Removes producers that were idle for `expire_ms` milliseconds and have no open transaction.
    pub(crate) fn expire(&mut self, now_ms: i64, expire_ms: i64) {
        self.by_id.retain(|_, producer| !producer.is_expired(now_ms, expire_ms));
        self.refused.retain(|_, refused| now_ms.saturating_sub(refused.at_ms) <= REFUSED_FOR_MS);
    }

    /// Returns each producer's anchor below `end`, ordered by producer id.
    pub(crate) fn anchors(&self, end: i64) -> Vec<(i64, ProducerAnchor)> {
        let last = |p: &ProducerEntry| match p.batches.iter().rev().find(|b| b.last_offset < end) {
            Some(last) => Some(ProducerAnchor::Batch(last.last_offset)),
            None => p.from_zero.then_some(ProducerAnchor::Marker(p.epoch)),
        };
        let mut words: Vec<_> = self.by_id.iter().filter_map(|(id, p)| Some((id, last(&p)?))).collect();
        words.sort_unstable_by_key(|(id, _)| *id);
        words
    }

    pub(crate) fn infos(&self) -> Vec<ProducerInfo> {
        let mut all: Vec<_> = self
            .by_id
            .iter()
            .map(|(id, p)| ProducerInfo {
                producer_id: id,
                producer_epoch: p.epoch,
                last_sequence: p.batches.last().map_or(-1, |b| b.last_sequence),
                last_timestamp: p.last_append_ms,
                current_txn_start_offset: p.transaction.map_or(-1, |open| open.first),
                coordinator_epoch: p.coordinator_epoch,
            })
            .collect();
        all.sort_by_key(|p| p.producer_id);
        all
    }
}

/// An appending thread may have read the clock this long before the node became leader.
const READ_BEFORE_MS: i64 = 1_000;

/// Returns whether `now_ms` is less than `for_ms` after `since_ms`. False if the clock went backwards.
fn is_lately(since_ms: i64, now_ms: i64, for_ms: i64) -> bool {
    (-READ_BEFORE_MS..for_ms).contains(&now_ms.saturating_sub(since_ms))
}

#[cfg(test)]
mod tests;
