//! Transaction state of a log (KIP-98): the open, recently completed and aborted transactions.
//!
//! The state is derived from the log's batches. Followers and recovery rebuild it by appending them, and truncation
//! reverts it.

use std::collections::{BTreeMap, HashMap, VecDeque};

use chronik_base::{Capacity, ErrorCode};
use chronik_records::{Batch, BatchHeader, EndTransaction, NO_PRODUCER_ID};

use super::aborted::{Aborted, AbortedIndex};
use super::guards::{Guards, VerificationGuard};
use super::{PartitionProducers, ProducerEntry, SequenceError};

/// Number of completed transactions tracked individually after a rebuild from segments. Earlier ones are merged into
/// one.
const REMEMBERED: Capacity = Capacity::new(4_096, 2);
/// The log was truncated beyond the retained transaction history.
const UNSURE: i64 = i64::MAX;
/// See [`TransactionRange::last`].
const UNKNOWN: i64 = i64::MAX;

/// Why a batch or marker conflicts with its producer's transaction state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The batch would open a transaction that its coordinator has not verified or has since ended (KIP-890).
    #[error(
        "producer {producer_id} has no open transaction with epoch {epoch} in this partition, and its \
         coordinator has not verified one"
    )]
    NotOpen {
        /// The producer.
        producer_id: i64,
        /// The batch's epoch.
        epoch: i16,
    },
    /// A marker arrived during the batch's verification. It may repeat that of an earlier transaction, so only another
    /// verification can decide.
    #[error(
        "a transaction marker for producer {producer_id} arrived while the batch was being verified; retry"
    )]
    Overtaken {
        /// The producer.
        producer_id: i64,
    },
    /// The producer has an open transaction, and the batch is not transactional.
    #[error("producer {producer_id} sent a non-transactional batch while it has an open transaction")]
    Outside {
        /// The producer.
        producer_id: i64,
    },
    /// A newer coordinator has written markers for the producer.
    #[error(
        "marker for producer {producer_id} has coordinator epoch {found}, which is fenced by epoch \
         {current}"
    )]
    OldCoordinator {
        /// The producer.
        producer_id: i64,
        /// The current coordinator epoch.
        current: i32,
        /// The received coordinator epoch.
        found: i32,
    },
    /// The epoch or the sequence is invalid.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
}

impl TransactionError {
    /// Returns the error code for the response.
    pub fn error_code(self) -> ErrorCode {
        match self {
            TransactionError::NotOpen { .. } | TransactionError::Outside { .. } => ErrorCode::InvalidTxnState,
            // Every client retries this.
            TransactionError::Overtaken { .. } => ErrorCode::NotEnoughReplicas,
            TransactionError::OldCoordinator { .. } => ErrorCode::TransactionCoordinatorFenced,
            TransactionError::Sequence(error) => error.error_code(),
        }
    }
}

/// The offset range of a transaction's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TransactionRange {
    /// Offset of its first record in the log.
    pub(crate) first: i64,
    /// Offset of its last record; [`UNKNOWN`] if that was truncated and the new last record is not known yet.
    pub(crate) last: i64,
}

/// A completed transaction. A truncation may reopen it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedTransaction {
    /// [`NO_PRODUCER_ID`] if this entry merges several transactions.
    pub(crate) producer_id: i64,
    /// The producer's epoch before the marker.
    pub(crate) epoch: i16,
    /// Starts at the marker if there were no records and only the epoch changed.
    pub(crate) records: TransactionRange,
    pub(crate) marker: i64,
}

/// The fields of a marker to validate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MarkerRequest {
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    pub(crate) coordinator_epoch: i32,
    pub(crate) transaction_version: i16,
}

/// The first unstable offset, and the marker that it waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unstable {
    /// First offset of the earliest transaction that is open or whose marker is not below the high watermark;
    /// [`i64::MAX`] without one.
    pub(crate) first: i64,
    /// Offset of the first marker that affects `first` and is not below the high watermark.
    pub(crate) awaited: i64,
}

/// The transactions of one log. Per-producer state is in [`ProducerEntry`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionTransactions {
    /// The producer of each open transaction, by first offset.
    open: BTreeMap<i64, i64>,
    /// Recently completed transactions in marker order: all whose marker is not below the high watermark or not yet in
    /// a segment.
    ended: VecDeque<CompletedTransaction>,
    /// Marker and first offset of the entries in `ended` whose markers are not below the high watermark. An entry is
    /// dropped if a later one started earlier, so both columns increase.
    unsettled: VecDeque<(i64, i64)>,
    /// Markers below this offset are no longer in `ended`. [`UNSURE`] after a truncation below such a marker.
    forgotten_to: i64,
    pub(crate) aborted: AbortedIndex,
    guards: Guards,
}

impl PartitionTransactions {
    /// Restores the state from a checkpoint. Open transactions are derived from the producers.
    pub(crate) fn restore(
        forgotten_to: i64,
        ended: Vec<CompletedTransaction>,
        aborted: AbortedIndex,
    ) -> Self {
        Self { forgotten_to, ended: ended.into(), aborted, ..Self::default() }
    }

    pub(crate) fn forgotten_to(&self) -> i64 {
        self.forgotten_to
    }

    pub(crate) fn ended(&self) -> &VecDeque<CompletedTransaction> {
        &self.ended
    }

    /// Returns whether there is nothing to checkpoint.
    pub(crate) fn is_empty(&self) -> bool {
        self.forgotten_to == 0 && self.ended.is_empty() && self.aborted.is_empty()
    }

    /// Returns the producer id and the first offset of each open transaction, oldest first.
    pub(crate) fn open(&self) -> impl Iterator<Item = (i64, i64)> {
        self.open.iter().map(|(first, producer_id)| (*producer_id, *first))
    }

    /// Returns whether any transaction is open.
    pub(crate) fn is_any_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Returns whether the log must be reread to find the open transactions.
    pub(crate) fn is_unsure(&self) -> bool {
        self.forgotten_to == UNSURE
    }

    pub(super) fn without_guards(&self) -> Self {
        Self {
            open: self.open.clone(),
            ended: self.ended.clone(),
            unsettled: self.unsettled.clone(),
            forgotten_to: self.forgotten_to,
            aborted: self.aborted.clone(),
            guards: Guards::default(),
        }
    }

    /// Records a transactional batch.
    pub(super) fn begin(&mut self, producer: &mut ProducerEntry, batch: &BatchHeader) {
        self.guards.remove(batch.producer_id, batch.producer_epoch);
        let (first, last) = (batch.base_offset, batch.last_offset());
        match &mut producer.transaction {
            Some(open) => open.last = last,
            None => {
                producer.transaction = Some(TransactionRange { first, last });
                self.open.insert(first, batch.producer_id);
            }
        }
    }

    fn end(&mut self, ended: CompletedTransaction, commit: bool) {
        let CompletedTransaction { producer_id, records: TransactionRange { first, .. }, marker, .. } = ended;
        self.open.remove(&first);
        self.ended.push_back(ended);
        self.await_marker(marker, first);
        if first < marker && !commit {
            self.aborted.recent.push_back(Aborted { producer_id, first, marker });
        }
    }

    fn await_marker(&mut self, marker: i64, first: i64) {
        if first == marker {
            return;
        }
        while self.unsettled.back().is_some_and(|(_, earlier)| *earlier >= first) {
            self.unsettled.pop_back();
        }
        self.unsettled.push_back((marker, first));
    }

    /// Drops history that is obsolete at this high watermark, given that the log is stored up to `stored`. Returns the
    /// first unstable offset.
    pub(crate) fn settle(&mut self, high_watermark: i64, stored: i64) -> Unstable {
        while self.unsettled.front().is_some_and(|(marker, _)| *marker < high_watermark) {
            self.unsettled.pop_front();
        }
        // The next checkpoint records the log's state at that offset or later.
        let settled = high_watermark.min(stored);
        while let Some(ended) = self.ended.front().filter(|ended| ended.marker < settled) {
            self.forgotten_to = self.forgotten_to.max(ended.marker + 1);
            self.ended.pop_front();
        }
        let open = self.open.first_key_value().map_or(i64::MAX, |(first, _)| *first);
        let (awaited, first) = self.unsettled.front().copied().unwrap_or((i64::MAX, i64::MAX));
        Unstable { first: first.min(open), awaited }
    }

    /// Bounds the history after a full rebuild, when the high watermark is still unknown and there may be any number of
    /// transactions.
    pub(crate) fn shorten_history(&mut self) {
        let Some(over) = self.ended.len().checked_sub(REMEMBERED.get()).filter(|over| *over > 0) else {
            return;
        };
        let earlier: Vec<CompletedTransaction> = self.ended.drain(..over).collect();
        let first = earlier.iter().map(|ended| ended.records.first).min();
        if let (Some(first), Some(last)) = (first, earlier.last()) {
            self.forgotten_to = self.forgotten_to.max(last.marker + 1);
            let records = TransactionRange { first, last: last.marker };
            self.ended.push_front(CompletedTransaction { producer_id: NO_PRODUCER_ID, records, ..*last });
        }
        self.await_ended();
    }

    /// Rebuilds `unsettled` from `ended`.
    fn await_ended(&mut self) {
        self.unsettled.clear();
        for i in 0..self.ended.len() {
            if let Some(ended) = self.ended.get(i).copied() {
                self.await_marker(ended.marker, ended.records.first);
            }
        }
    }
}

impl ProducerEntry {
    /// Returns the range of a transaction after truncation to `end`. The truncated batches must already be removed.
    fn truncate_range(&self, records: TransactionRange, end: i64) -> TransactionRange {
        if records.last < end {
            return records;
        }
        let last = self.batches.last().map(|batch| batch.last_offset).filter(|last| *last >= records.first);
        TransactionRange { last: last.unwrap_or(UNKNOWN), ..records }
    }
}

impl PartitionProducers {
    /// Records a batch that was read from a log.
    pub(crate) fn note_batch(&mut self, batch: &Batch<'_>, now_ms: i64) {
        if batch.header().attributes.is_control() {
            self.note_marker(batch.header(), EndTransaction::read(batch), now_ms);
        } else {
            self.note(batch.header(), now_ms);
        }
    }

    /// Records an appended control batch and its marker.
    pub(crate) fn note_marker(&mut self, batch: &BatchHeader, marker: Option<EndTransaction>, now_ms: i64) {
        if !batch.has_producer_id() {
            return;
        }
        let (producer_id, epoch) = (batch.producer_id, batch.producer_epoch);
        let producer =
            self.by_id.get_or_insert(producer_id, || ProducerEntry::new(epoch, now_ms, Vec::new()));
        let before = producer.epoch;
        if epoch > before {
            producer.epoch = epoch;
            producer.batches.clear();
            producer.from_zero = true;
        }
        producer.last_append_ms = now_ms;
        let mut records = None;
        // Compaction empties a marker once its transaction has no records left.
        if let Some(EndTransaction { coordinator_epoch, .. }) = marker {
            producer.coordinator_epoch = coordinator_epoch;
            records = producer.transaction.take();
            // If the marker bumps the epoch, the new epoch belongs to the next transaction.
            let last_epoch = if epoch > before { epoch - 1 } else { epoch };
            self.transactions.guards.remove(producer_id, last_epoch);
        }
        let marker_offset = batch.base_offset;
        if records.is_some() || epoch > before {
            let records = records.unwrap_or(TransactionRange { first: marker_offset, last: marker_offset });
            let ended = CompletedTransaction { producer_id, epoch: before, records, marker: marker_offset };
            self.transactions.end(ended, marker.is_none_or(|marker| marker.commit));
        }
    }

    /// Rejects a client's batch that would open a transaction without a valid guard, or is non-transactional while a
    /// transaction is open.
    pub(crate) fn check_transaction(
        &self,
        batch: &BatchHeader,
        guard: Option<VerificationGuard>,
    ) -> Result<(), TransactionError> {
        let producer_id = batch.producer_id;
        let open = self.by_id.get(producer_id).filter(|known| known.transaction.is_some());
        match open {
            Some(_) if !batch.attributes.is_transactional() => Err(TransactionError::Outside { producer_id }),
            Some(open) if open.epoch == batch.producer_epoch => Ok(()),
            _ if batch.attributes.is_transactional() => self.transactions.guards.check(batch, guard),
            _ => Ok(()),
        }
    }

    /// See [`PartitionLog::begin_verification`](crate::PartitionLog::begin_verification).
    pub(crate) fn begin_verification(
        &mut self,
        producer_id: i64,
        epoch: i16,
        base_sequence: i32,
        has_own_epoch: bool,
        now_ms: i64,
    ) -> Option<VerificationGuard> {
        let known = self.by_id.get(producer_id).filter(|known| known.epoch == epoch);
        if known.as_ref().is_some_and(|known| known.transaction.is_some()) {
            return None;
        }
        let lowest_sequence = match known.is_some_and(|known| !known.batches.is_empty()) {
            // The log knows the next sequence. A duplicate may arrive, and must not block it.
            true => i32::MAX,
            false if has_own_epoch => base_sequence.min(0),
            false => base_sequence,
        };
        Some(self.transactions.guards.begin(producer_id, epoch, lowest_sequence, now_ms))
    }

    /// See [`PartitionLog::cancel_verification`](crate::PartitionLog::cancel_verification).
    pub(crate) fn cancel_verification(&mut self, producer_id: i64, epoch: i16, guard: VerificationGuard) {
        self.transactions.guards.cancel(producer_id, epoch, guard);
    }

    /// Returns whether a coordinator's marker must be written, which is the case unless the log shows the transaction
    /// as complete. Either way, the guards of transactions that it may have ended are invalidated.
    ///
    /// The marker is written even if the log has nothing to end. A stale leader lacks its successor's records, and is
    /// only exposed when no in-sync replica accepts the marker.
    pub(crate) fn check_marker(&mut self, of: &MarkerRequest) -> Result<bool, TransactionError> {
        let (producer_id, found) = (of.producer_id, of.producer_epoch);
        // From version 2 on, each transaction has its own epoch, and its marker has the next one.
        let has_own_epoch = of.transaction_version >= 2;
        let last_epoch = if has_own_epoch { found.saturating_sub(1) } else { found };
        self.transactions.guards.remove(producer_id, last_epoch);
        if has_own_epoch {
            // For an unknown producer, record that the marker's epoch is new. Otherwise the marker would invalidate the
            // next transaction's guard.
            self.by_id.get_or_insert(producer_id, || ProducerEntry::new(last_epoch, 0, Vec::new()));
        }
        let Some(known) = self.by_id.get_mut(producer_id) else { return Ok(true) };
        if found < known.epoch {
            return Err(SequenceError::OldEpoch { producer_id, current: known.epoch, found }.into());
        }
        let (current, found) = (known.coordinator_epoch, of.coordinator_epoch);
        if found < current {
            return Err(TransactionError::OldCoordinator { producer_id, current, found });
        }
        known.coordinator_epoch = found;
        Ok(!has_own_epoch || of.producer_epoch > known.epoch)
    }

    /// Advances the log start offset to `start`. A transaction with no records left is over even without a marker, as
    /// it would be in a log rebuilt from its batches.
    pub(crate) fn advance_start(&mut self, start: i64) {
        let transactions = &mut self.transactions;
        transactions.aborted.advance_start(start);
        if transactions.forgotten_to <= start {
            transactions.forgotten_to = 0;
        }
        let by_id = &mut self.by_id;
        transactions.open.retain(|first, producer_id| {
            let Some(producer) = by_id.get_mut(*producer_id).filter(|_| *first < start) else { return true };
            producer.transaction = producer.transaction.filter(|open| open.last >= start);
            producer.transaction.is_some()
        });
    }

    /// Returns the first offset, by producer, of each open transaction whose last record is unknown after a truncation.
    pub(crate) fn of_unknown_extent(&self) -> HashMap<i64, i64> {
        let open = self.transactions.open.values();
        let unknown = open.filter_map(|&id| Some((id, self.by_id.get(id)?.transaction?)));
        unknown.filter(|(_, open)| open.last == UNKNOWN).map(|(id, open)| (id, open.first)).collect()
    }

    /// Sets the offset of the last remaining record of a producer's open transaction.
    pub(crate) fn note_extent(&mut self, producer_id: i64, last: i64) {
        let producer = self.by_id.get_mut(producer_id);
        if let Some(open) = producer.and_then(|producer| producer.transaction.as_mut()) {
            open.last = last;
        }
    }

    /// Reverts the markers at or above `end`, and the transactions that started there.
    pub(super) fn take_markers_back(&mut self, end: i64) {
        let transactions = &mut self.transactions;
        for (_, producer_id) in transactions.open.split_off(&end) {
            if let Some(producer) = self.by_id.get_mut(producer_id) {
                producer.transaction = None;
            }
        }
        for producer_id in transactions.open.values() {
            if let Some(producer) = self.by_id.get_mut(*producer_id) {
                producer.transaction = producer.transaction.map(|open| producer.truncate_range(open, end));
            }
        }
        if end < transactions.forgotten_to {
            transactions.forgotten_to = UNSURE;
        }
        transactions.aborted.truncate(end);
        if transactions.ended.back().is_none_or(|ended| ended.marker < end) {
            return;
        }
        while let Some(ended) = transactions.ended.back().copied().filter(|ended| ended.marker >= end) {
            transactions.ended.pop_back();
            let first = ended.records.first;
            let is_open = first < end && ended.producer_id != NO_PRODUCER_ID;
            if !is_open && !self.by_id.contains(ended.producer_id) {
                continue;
            }
            let known = self
                .by_id
                .get_or_insert(ended.producer_id, || ProducerEntry::new(ended.epoch, 0, Vec::new()));
            if known.epoch != ended.epoch {
                known.epoch = ended.epoch;
                known.batches.clear();
                known.from_zero = false;
            }
            if is_open {
                known.transaction = Some(known.truncate_range(ended.records, end));
                transactions.open.insert(first, ended.producer_id);
            }
        }
        transactions.await_ended();
    }

    /// Adopts the transaction state of `learned`, which was rebuilt from the log's batches. Non-transactional producers
    /// keep their state.
    pub(crate) fn learn_transactions(&mut self, learned: Self) {
        self.by_id.retain(|id, known| {
            let Some(from_log) = learned.by_id.get(id) else { return !known.is_transactional() };
            if known.epoch == from_log.epoch {
                known.transaction = from_log.transaction;
                known.coordinator_epoch = from_log.coordinator_epoch;
            } else {
                *known = from_log.into_owned();
            }
            true
        });
        for (id, from_log) in learned.by_id.iter().filter(|(_, from_log)| from_log.is_transactional()) {
            self.by_id.get_or_insert(id, || from_log.into_owned());
        }
        let guards = std::mem::take(&mut self.transactions.guards);
        self.transactions = PartitionTransactions { guards, ..learned.transactions };
    }

    /// Adopts the epochs and sequences of `source`, another copy of the log, which also knows those of deleted
    /// batches. This copy ends at `end`, and keeps its own transactions.
    pub(crate) fn adopt_sequences(&mut self, source: &Self, end: i64) {
        for (id, known) in source.by_id.iter() {
            let own = self.by_id.get_or_insert(id, || ProducerEntry::new(known.epoch, 0, Vec::new()));
            if own.epoch != known.epoch {
                // The batch or marker that begins the source's epoch is still to be copied.
                continue;
            }
            // This copy does not know that a deleted batch was aborted, and would acknowledge its duplicate.
            let (aborted, own_aborted) = (&source.transactions.aborted, &self.transactions.aborted);
            let is_unknown_abort = |offset| {
                known.is_transactional() && aborted.may_have(id, offset) && !own_aborted.may_have(id, offset)
            };
            let mut batches = known.batches.clone();
            batches.retain(|batch| batch.last_offset < end);
            let omitted = batches.iter().rposition(|batch| is_unknown_abort(batch.last_offset));
            batches.drain(..omitted.map_or(0, |at| at + 1));
            if batches.len() >= own.batches.len() {
                *own = ProducerEntry {
                    from_zero: known.from_zero && omitted.is_none(),
                    transaction: own.transaction,
                    coordinator_epoch: known.coordinator_epoch,
                    ..ProducerEntry::new(known.epoch, known.last_append_ms, batches)
                };
            }
        }
        self.pack();
    }

    /// Takes the verifications in progress and the rejected batches from another copy of the log.
    pub(crate) fn take_pending(&mut self, other: &mut Self) {
        self.transactions.guards = std::mem::take(&mut other.transactions.guards);
        self.refused = std::mem::take(&mut other.refused);
    }

    /// Recomputes the derived state after a restore.
    pub(super) fn open_again(&mut self) {
        let open = self.by_id.iter().filter_map(|(id, producer)| Some((producer.transaction?.first, id)));
        self.transactions.open = open.collect();
        self.transactions.await_ended();
    }
}
