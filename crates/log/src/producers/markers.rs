//! Applies transactional batches and their markers to a log's producers, and reverts them after a truncation.

use std::collections::HashMap;

use chronik_records::{Batch, BatchHeader, EndTransaction, NO_PRODUCER_ID};

use super::PartitionProducers;
use super::entry::{ProducerEntry, TransactionRange, UNKNOWN};
use super::errors::{SequenceError, TransactionError};
use super::guards::VerificationGuard;
use super::transactions::{CompletedTransaction, PartitionTransactions, TransactionMarker, UNSURE};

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
    pub(crate) fn check_marker(&mut self, of: &TransactionMarker) -> Result<bool, TransactionError> {
        let (producer_id, found) = (of.producer_id, of.producer_epoch);
        // From version 2 on, each transaction has its own epoch, and its marker has the next one.
        let has_own_epoch = of.version >= 2;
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
