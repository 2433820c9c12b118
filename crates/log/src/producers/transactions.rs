//! The transactions in a log (KIP-98): which are open, which ended a moment ago, and which were aborted.
//!
//! All of it follows from the log's batches. So a follower and a start learn it by appending them, and a cut
//! takes it back.

use std::collections::{BTreeMap, HashMap, VecDeque};

use chronik_base::{Capacity, ErrorCode};
use chronik_records::{Batch, BatchHeader, EndTransaction, NO_PRODUCER_ID};

use super::aborted::{Aborted, AbortedIndex};
use super::guards::{Guards, VerificationGuard};
use super::{PartitionProducers, ProducerEntry, SequenceError};

/// So many transactions that ended are remembered of a log that was read from its segments. Those before them
/// count as one.
const REMEMBERED: Capacity = Capacity::new(4_096, 2);
/// The log was cut back further than its transactions are remembered.
const UNSURE: i64 = i64::MAX;
/// See [`TransactionRange::last`].
const UNKNOWN: i64 = i64::MAX;

/// Why a batch or a marker does not fit the transactions of its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The batch would open a transaction, and its coordinator has not said that there is one, or has ended
    /// it since (KIP-890).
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
    /// The producer has an open transaction, and the batch belongs to none.
    #[error("producer {producer_id} sent a non-transactional batch while it has an open transaction")]
    Outside {
        /// The producer.
        producer_id: i64,
    },
    /// Another coordinator has written markers for the producer since.
    #[error(
        "marker for producer {producer_id} has coordinator epoch {found}, which is fenced by epoch \
         {current}"
    )]
    OldCoordinator {
        /// The producer.
        producer_id: i64,
        /// The coordinator's epoch known.
        current: i32,
        /// The one that came.
        found: i32,
    },
    /// The epoch or the sequence does not fit.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
}

impl TransactionError {
    /// The code that is answered.
    pub fn error_code(self) -> ErrorCode {
        match self {
            TransactionError::NotOpen { .. } | TransactionError::Outside { .. } => ErrorCode::InvalidTxnState,
            TransactionError::OldCoordinator { .. } => ErrorCode::TransactionCoordinatorFenced,
            TransactionError::Sequence(error) => error.error_code(),
        }
    }
}

/// Where the records of a transaction are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TransactionRange {
    /// Offset of its first record in the log.
    pub(crate) first: i64,
    /// Offset of its last record; [`UNKNOWN`] where a cut took that away, and nobody knows which one is left.
    pub(crate) last: i64,
}

/// A transaction that ended. A cut may open it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedTransaction {
    /// [`NO_PRODUCER_ID`] where it stands for several.
    pub(crate) producer_id: i64,
    /// The producer's epoch before the marker.
    pub(crate) epoch: i16,
    /// Begins at the marker where none were left, and only the epoch changed.
    pub(crate) records: TransactionRange,
    pub(crate) marker: i64,
}

/// What a marker is to be checked against.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MarkerRequest {
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    pub(crate) coordinator_epoch: i32,
    pub(crate) transaction_version: i16,
}

/// Where what is not stable begins, and what has to happen for it to move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unstable {
    /// First offset of the earliest transaction that is open or whose marker is not below the high watermark;
    /// [`i64::MAX`] without one.
    pub(crate) first: i64,
    /// Offset of the first marker that is not below the high watermark, of those that matter for `first`.
    pub(crate) awaited: i64,
}

/// The transactions of one log. What belongs to a single producer is in [`ProducerEntry`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionTransactions {
    /// The producers of those that are open, by first offset.
    open: BTreeMap<i64, i64>,
    /// Those that ended last, by marker: all whose marker is not below the high watermark, or in no segment.
    ended: VecDeque<CompletedTransaction>,
    /// Marker and first offset of those in `ended` whose markers are not below the high watermark. Where a
    /// later one began earlier, an earlier one does not matter: so both columns rise.
    unsettled: VecDeque<(i64, i64)>,
    /// Markers below this offset are no longer in `ended`. [`UNSURE`] after a cut to below such a marker.
    forgotten_to: i64,
    pub(crate) aborted: AbortedIndex,
    guards: Guards,
}

impl PartitionTransactions {
    /// As a checkpoint has them. What is open follows from the producers.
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

    /// True if there is nothing that a checkpoint would have to keep.
    pub(crate) fn is_empty(&self) -> bool {
        self.forgotten_to == 0 && self.ended.is_empty() && self.aborted.is_empty()
    }

    /// Whether one is open.
    pub(crate) fn is_any_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// True if the log has to be read again to know what is open.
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

    /// Notes a batch of a transaction.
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

    /// Forgets what no longer matters with this high watermark, where the log is in its segments up to
    /// `stored`. Says where what is not stable begins.
    pub(crate) fn settle(&mut self, high_watermark: i64, stored: i64) -> Unstable {
        while self.unsettled.front().is_some_and(|(marker, _)| *marker < high_watermark) {
            self.unsettled.pop_front();
        }
        // The next checkpoint says how the log stood when it ended there, or later.
        let settled = high_watermark.min(stored);
        while let Some(ended) = self.ended.front().filter(|ended| ended.marker < settled) {
            self.forgotten_to = self.forgotten_to.max(ended.marker + 1);
            self.ended.pop_front();
        }
        let open = self.open.first_key_value().map_or(i64::MAX, |(first, _)| *first);
        let (awaited, first) = self.unsettled.front().copied().unwrap_or((i64::MAX, i64::MAX));
        Unstable { first: first.min(open), awaited }
    }

    /// After a whole log was read: nobody has said yet how much of it is settled, and there may be any number
    /// of transactions.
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

    /// Brings `unsettled` in line with `ended`.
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
    /// What is left of a transaction in a log that ends at `end`. Its batches there are forgotten already.
    fn truncate_range(&self, records: TransactionRange, end: i64) -> TransactionRange {
        if records.last < end {
            return records;
        }
        let last = self.batches.last().map(|batch| batch.last_offset).filter(|last| *last >= records.first);
        TransactionRange { last: last.unwrap_or(UNKNOWN), ..records }
    }
}

impl PartitionProducers {
    /// Notes a batch that is read from a log.
    pub(crate) fn note_batch(&mut self, batch: &Batch<'_>, now_ms: i64) {
        if batch.header().attributes.is_control() {
            self.note_marker(batch.header(), EndTransaction::read(batch), now_ms);
        } else {
            self.note(batch.header(), now_ms);
        }
    }

    /// Notes a control batch that was appended, and what it says.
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
        // Compaction has emptied a marker once nothing of its transaction was left.
        if let Some(EndTransaction { coordinator_epoch, .. }) = marker {
            producer.coordinator_epoch = coordinator_epoch;
            records = producer.transaction.take();
            // Where the marker brings a new epoch, that one is for the next transaction.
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

    /// Fails if a batch of a client does not fit the transactions of its producer: it would open one without
    /// a valid guard, or belongs to none while one is open.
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
            // The log knows which one comes next. One that it has may come again, and must not stop that.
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

    /// Whether a marker of a coordinator has to be written: the log does not show that the transaction is
    /// over. Guards of what it may have ended are invalid afterwards, whatever the answer.
    ///
    /// It is written also where the log has nothing to end. A leader that was replaced and does not know it
    /// yet lacks what its successor has; that no in-sync replica takes the marker is what gives it away.
    pub(crate) fn check_marker(&mut self, of: &MarkerRequest) -> Result<bool, TransactionError> {
        let (producer_id, found) = (of.producer_id, of.producer_epoch);
        // From version 2 on each transaction has an epoch of its own, and its marker the one after it.
        let has_own_epoch = of.transaction_version >= 2;
        let last_epoch = if has_own_epoch { found.saturating_sub(1) } else { found };
        self.transactions.guards.remove(producer_id, last_epoch);
        if has_own_epoch {
            // Where the log has nothing of the producer, it has to know that the marker's epoch is a new one.
            // Else the marker would take the guard of the next transaction with it.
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

    /// The log begins at `start` now. A transaction of which no record is left is over, also without a
    /// marker: a log that learns of it from its batches would not know it either.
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

    /// The open transactions of which a cut left nobody knows what: the first offset by producer.
    pub(crate) fn of_unknown_extent(&self) -> HashMap<i64, i64> {
        let open = self.transactions.open.values();
        let unknown = open.filter_map(|&id| Some((id, self.by_id.get(id)?.transaction?)));
        unknown.filter(|(_, open)| open.last == UNKNOWN).map(|(id, open)| (id, open.first)).collect()
    }

    /// The last record that is left of a producer's open transaction has this offset.
    pub(crate) fn note_extent(&mut self, producer_id: i64, last: i64) {
        let producer = self.by_id.get_mut(producer_id);
        if let Some(open) = producer.and_then(|producer| producer.transaction.as_mut()) {
            open.last = last;
        }
    }

    /// Takes markers at `end` and above back, and what was begun there.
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

    /// Takes over what `learned` knows of transactions: it was read from the log's batches. Of producers
    /// without any, what is known stays.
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

    /// After a restore: brings what is derived in line with the rest.
    pub(super) fn open_again(&mut self) {
        let open = self.by_id.iter().filter_map(|(id, producer)| Some((producer.transaction?.first, id)));
        self.transactions.open = open.collect();
        self.transactions.await_ended();
    }
}
