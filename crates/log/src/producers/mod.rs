//! What a log remembers of idempotent producers (KIP-98): enough to know a batch that it has already, and
//! which transactions are open.

pub(crate) mod aborted;
pub(crate) mod guards;
pub(crate) mod idle;
pub(crate) mod snapshot;
pub(crate) mod state;
mod table;
pub(crate) mod transactions;

use std::collections::BTreeMap;

use chronik_base::ErrorCode;
use chronik_records::BatchHeader;

use table::ProducerTable;
use transactions::{PartitionTransactions, TransactionRange};

/// A producer as the log knows it, for DescribeProducers (KIP-664).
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

/// Why a batch of an idempotent producer does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// There is a gap, or it is older than what is remembered.
    #[error("out of order sequence: producer {producer_id} sent sequence {found}, expected {expected}")]
    OutOfOrder {
        /// The producer.
        producer_id: i64,
        /// The sequence that fits.
        expected: i32,
        /// The sequence that came.
        found: i32,
    },
    /// A newer instance of the producer has written already.
    #[error("producer {producer_id} has epoch {current}, but the batch has epoch {found}")]
    OldEpoch {
        /// The producer.
        producer_id: i64,
        /// The epoch known.
        current: i16,
        /// The epoch that came.
        found: i16,
    },
    /// The batch before it was refused for a reason that passes, and is still to be sent again.
    #[error(
        "producer {producer_id} sent sequence {found} before retrying sequence {expected}, which was \
         rejected with {refused:?}"
    )]
    AfterRefused {
        /// The producer.
        producer_id: i64,
        /// The sequence that was refused and comes next.
        expected: i32,
        /// The sequence that came.
        found: i32,
        /// What the batch at `expected` was refused with.
        refused: ErrorCode,
    },
    /// It is in the log already, longer ago than single batches are remembered.
    #[error("producer {producer_id} sent duplicate sequence {found}, which is older than the cached batches")]
    LongAgo {
        /// The producer.
        producer_id: i64,
        /// The sequence that came.
        found: i32,
        /// Whether it is committed: only then the producer may be told.
        committed: bool,
    },
    /// A transaction's batch has the sequence of a batch that was aborted. librdkafka sends that after
    /// it has aborted with a batch whose answer it never got. Taken for a repetition, the records would be
    /// missing from a transaction that commits.
    #[error(
        "producer {producer_id} sent sequence {found}, which one of its aborted transactions already \
         used: abort, and continue with a new epoch"
    )]
    OfAbortedTransaction {
        /// The producer.
        producer_id: i64,
        /// The sequence that came.
        found: i32,
    },
    /// This node leads since a moment ago and lacks what the producer sent before: that may still be on its
    /// way, to the leader before.
    #[error(
        "producer {producer_id} sent sequence {found}, but this log lacks the preceding batches, which \
         may still be in flight to the previous leader"
    )]
    BeforeMissing {
        /// The producer.
        producer_id: i64,
        /// The sequence that came.
        found: i32,
    },
}

impl SequenceError {
    /// The code that the producer is answered with.
    pub fn error_code(self) -> ErrorCode {
        match self {
            SequenceError::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
            SequenceError::OldEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            SequenceError::AfterRefused { refused, .. } => refused,
            // Clients take it for an acknowledgement that names no offset.
            SequenceError::LongAgo { committed: true, .. } => ErrorCode::DuplicateSequenceNumber,
            SequenceError::LongAgo { committed: false, .. } => ErrorCode::RequestTimedOut,
            // Clients abort, and ask for a new epoch (KIP-360).
            SequenceError::OfAbortedTransaction { .. } => ErrorCode::UnknownProducerId,
            SequenceError::BeforeMissing { .. } => ErrorCode::NotLeaderOrFollower,
        }
    }
}

/// Batches in which a duplicate is looked for: a producer has at most so many in flight.
const REMEMBERED: usize = 5;
/// Batches kept: as many again may be appended and not yet written, and then be taken back where the disk is
/// full.
const KEPT: usize = 2 * REMEMBERED;
/// What a producer sent to the leader before comes within this time, in milliseconds, if it comes again
/// (Kafka's `delivery.timeout.ms`).
const YOUNG_FOR_MS: i64 = 120_000;

/// What was sent on after a refused batch, or what was sent to another leader before, arrives within this
/// time, in milliseconds (the clients' `request.timeout.ms`).
const REFUSED_FOR_MS: i64 = 30_000;
/// Refused batches that are remembered, at most; one for each producer id and epoch.
const REFUSED_MAX: usize = 4096;

/// A batch that was refused for a reason that passes. Until it comes again, those that its producer sent
/// after it have the same fate: were they told that they are out of order, a producer would begin a new
/// epoch, and send again under it what may already be in the log under the old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RejectedBatch {
    first_sequence: i32,
    /// The last sequence of the last one that was refused.
    last_sequence: i32,
    code: ErrorCode,
    at_ms: i64,
}

/// A batch that a producer sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchMark {
    pub(crate) first_sequence: i32,
    pub(crate) last_sequence: i32,
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
}

/// One producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProducerEntry {
    pub(crate) epoch: i16,
    pub(crate) last_append_ms: i64,
    /// Its last batches, the newest last; all of this epoch. May be empty where all were taken back.
    pub(crate) batches: Vec<BatchMark>,
    /// Where the unbroken run of sequences begins that ends with the last batch. Of this process only: after
    /// a start it begins with the oldest batch that is remembered.
    run_first: i32,
    /// Its epoch began with a marker, and `batches` has all that it sent in it: sequence 0 comes first.
    pub(crate) from_zero: bool,
    pub(crate) transaction: Option<TransactionRange>,
    /// Epoch of the coordinator that wrote the last marker; -1 without one.
    pub(crate) coordinator_epoch: i32,
}

impl ProducerEntry {
    pub(crate) fn new(epoch: i16, last_append_ms: i64, batches: Vec<BatchMark>) -> Self {
        let run_first = batches.first().map_or(0, |oldest| oldest.first_sequence);
        Self {
            epoch,
            last_append_ms,
            batches,
            run_first,
            from_zero: false,
            transaction: None,
            coordinator_epoch: -1,
        }
    }

    /// The batch of an ended transaction that begins with this sequence.
    fn ended_at(&self, first_sequence: i32) -> Option<&BatchMark> {
        let open_from = self.transaction.map_or(i64::MAX, |open| open.first);
        self.batches.iter().find(|b| b.first_sequence == first_sequence && b.base_offset < open_from)
    }

    /// Whether it has sent nothing for `expire_ms`. A producer with an open transaction never expires.
    fn is_expired(&self, now_ms: i64, expire_ms: i64) -> bool {
        now_ms.saturating_sub(self.last_append_ms) > expire_ms && self.transaction.is_none()
    }

    /// True if there is something to know of its transactions.
    pub(crate) fn is_transactional(&self) -> bool {
        self.transaction.is_some() || self.coordinator_epoch >= 0 || self.from_zero
    }
}

/// What in a log tells how a producer goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProducerAnchor {
    /// Its last batch, by the offset of the last record.
    Batch(i64),
    /// The marker that began this epoch.
    Marker(i16),
}

impl ProducerAnchor {
    /// Whether the batch holds the last sequence or the epoch of its producer. `words` are ordered by producer id.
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

/// What to do with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequenceVerdict {
    Append,
    Duplicate { base_offset: i64, last_offset: i64 },
}

/// The producers of one log.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionProducers {
    by_id: ProducerTable,
    /// By producer id and epoch: the epoch of a refused batch is unverified, and must not affect other epochs.
    /// Not persisted: after a restart the connections that it is about are gone.
    refused: BTreeMap<(i64, i16), RejectedBatch>,
    pub(crate) transactions: PartitionTransactions,
}

impl RejectedBatch {
    fn error(&self, producer_id: i64, expected: i32, found: i32) -> SequenceError {
        SequenceError::AfterRefused { producer_id, expected, found, refused: self.code }
    }
}

impl PartitionProducers {
    /// The number of producer ids.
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

    /// Whether a batch fits. One of a producer that is not known (it expired, or retention removed its
    /// records) does: refusing it would stop a producer that did nothing wrong.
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
        // Where the log knows no sequence to go on from, any will do but one that overtakes a refused batch.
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
            // What was refused may be in the log already, from before the leader changed: then what follows
            // it is missing.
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

    /// What became of a batch that seems out of order, at a node that leads since a moment ago: a producer
    /// that finds a new leader sends on there, while what it sent before waits for the old one; that comes
    /// again late, after more than [`REMEMBERED`] others. `None` where the log does not know it. `committed`
    /// is the high watermark.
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

    /// What to say of a batch that seems out of order, at a node that leads since `since_ms`, from offset
    /// `led_from` on, where the batches between it and the last one of its producer are missing: told that it
    /// is out of order, the producer would begin a new epoch, and send again under it what the log may have
    /// already. `None` where the producer's batches have come here before, so that a gap is one.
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

    /// Whether a node that leads since `since_ms` may get what was sent to the leader before, late.
    pub(crate) fn is_young(since_ms: i64, now_ms: i64) -> bool {
        is_lately(since_ms, now_ms, YOUNG_FOR_MS)
    }

    /// Fails for a batch of which the log knows nothing that came before, where this node leads since
    /// `since_ms` only: a client that finds the new leader sends it what comes next, while what came before
    /// is still under way to the old one.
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

    /// Takes note that a batch was refused with `code`, for a reason that passes.
    pub(crate) fn refuse(&mut self, batch: &BatchHeader, code: ErrorCode, now_ms: i64) {
        if batch.has_producer_id() && batch.base_sequence >= 0 {
            let refused = RejectedBatch {
                first_sequence: batch.base_sequence,
                last_sequence: batch.last_sequence(),
                code,
                at_ms: now_ms,
            };
            self.note_refused((batch.producer_id, batch.producer_epoch), refused);
        }
    }

    /// Adds to what was refused of the same epoch lately; takes the place of what was refused before that.
    fn note_refused(&mut self, producer: (i64, i16), mut refused: RejectedBatch) {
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

    /// Notes a batch that was appended. For control batches see [`PartitionProducers::note_marker`].
    pub(crate) fn note(&mut self, batch: &BatchHeader, now_ms: i64) {
        if !batch.has_producer_id() || batch.attributes.is_control() {
            return;
        }
        let key = (batch.producer_id, batch.producer_epoch);
        if self.refused.get(&key).is_some_and(|refused| batch.last_sequence() >= refused.last_sequence) {
            // Everything that was refused is in the log now.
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

    /// Forgets batches at `end` and above. Transactions are open again whose markers were there.
    pub(crate) fn truncate(&mut self, end: i64) {
        self.by_id.update_all(|_, producer| producer.batches.retain(|b| b.last_offset < end));
        self.take_markers_back(end);
    }

    /// Forgets batches at `end` and above, which could not be written: their producers are told `code`.
    pub(crate) fn take_back(&mut self, end: i64, code: ErrorCode, now_ms: i64) {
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
            self.note_refused(producer, refused);
        }
        self.truncate(end);
    }

    /// Forgets producers that sent nothing for `expire_ms` milliseconds and have no open transaction.
    pub(crate) fn expire(&mut self, now_ms: i64, expire_ms: i64) {
        self.by_id.retain(|_, producer| !producer.is_expired(now_ms, expire_ms));
        self.refused.retain(|_, refused| now_ms.saturating_sub(refused.at_ms) <= REFUSED_FOR_MS);
    }

    /// What below `end` tells of each producer how it goes on, ordered by producer id.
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

/// Who appends may have read the clock so long before the node began to lead.
const READ_BEFORE_MS: i64 = 1_000;

/// Whether `now_ms` is less than `for_ms` after `since_ms`. A clock that went back says no.
fn is_lately(since_ms: i64, now_ms: i64, for_ms: i64) -> bool {
    (-READ_BEFORE_MS..for_ms).contains(&now_ms.saturating_sub(since_ms))
}

#[cfg(test)]
mod tests;
