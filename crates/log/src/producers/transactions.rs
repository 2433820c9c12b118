//! Transaction state of a log (KIP-98): the open, recently completed and aborted transactions.
//!
//! The state is derived from the log's batches. Followers and recovery rebuild it by appending them, and truncation
//! reverts it.

use std::collections::{BTreeMap, VecDeque};

use chronik_base::Capacity;
use chronik_records::{BatchHeader, NO_PRODUCER_ID};

use super::aborted::{Aborted, AbortedIndex};
use super::entry::{ProducerEntry, TransactionRange};
use super::guards::Guards;

/// Number of completed transactions tracked individually after a rebuild from segments. Earlier ones are merged into
/// one.
const REMEMBERED: Capacity = Capacity::new(4_096, 2);
/// The log was truncated beyond the retained transaction history.
pub(super) const UNSURE: i64 = i64::MAX;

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

/// A marker that ends a transaction in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransactionMarker {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// Whether the transaction is committed rather than aborted.
    pub commit: bool,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    /// The transaction version: 2 if the producer's epoch is above that of the transaction's records.
    pub version: i16,
}

impl TransactionMarker {
    /// Returns the lowest epoch that the producer's next transaction may have.
    pub fn next_epoch(&self) -> i16 {
        match self.version {
            2.. => self.producer_epoch,
            _ => self.producer_epoch.saturating_add(1),
        }
    }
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
    pub(super) open: BTreeMap<i64, i64>,
    /// Recently completed transactions in marker order: all whose marker is not below the high watermark or not yet in
    /// a segment.
    pub(super) ended: VecDeque<CompletedTransaction>,
    /// Marker and first offset of the entries in `ended` whose markers are not below the high watermark. An entry is
    /// dropped if a later one started earlier, so both columns increase.
    pub(super) unsettled: VecDeque<(i64, i64)>,
    /// Markers below this offset are no longer in `ended`. [`UNSURE`] after a truncation below such a marker.
    pub(super) forgotten_to: i64,
    pub(crate) aborted: AbortedIndex,
    pub(super) guards: Guards,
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

    pub(super) fn end(&mut self, ended: CompletedTransaction, commit: bool) {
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
    pub(super) fn await_ended(&mut self) {
        self.unsettled.clear();
        for i in 0..self.ended.len() {
            if let Some(ended) = self.ended.get(i).copied() {
                self.await_marker(ended.marker, ended.records.first);
            }
        }
    }
}
