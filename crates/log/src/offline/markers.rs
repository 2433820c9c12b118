//! Writes the transaction markers again that were among lost records.
//!
//! A consumer hides a producer's records from the start of an aborted transaction until it reads an abort marker. And
//! without any marker, a transaction stays open, and gets the outcome of the producer's next one.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::ops::Range;

use chronik_records::{BatchHeader, EndTransaction, TimestampType, set_position};

use crate::error::LogError;
use crate::partition::PartitionLog;
use crate::partition::segments::{ReadMode, aborted_between};

/// Where records are lost.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LostPart {
    /// Records follow, and the log keeps its index of aborted transactions. So abort markers keep their offsets.
    Middle,
    /// The log is rebuilt from its batches, so the markers directly follow the last one.
    End,
}

/// The transactions that are open at some point of a log, by producer id.
#[derive(Default)]
pub(super) struct OpenTransactions(BTreeMap<i64, OpenTransaction>);

struct OpenTransaction {
    epoch: i16,
    offsets: Range<i64>,
}

/// The markers for a range of lost offsets.
#[derive(Default)]
pub(super) struct RestoredMarkers {
    pub(super) batches: Vec<u8>,
    /// See [`super::LostRecords::undecided`].
    pub(super) undecided: Vec<Range<i64>>,
}

impl OpenTransactions {
    /// Returns those at the end of a log.
    pub(super) fn of(log: &PartitionLog) -> Self {
        let open = log.producers().into_iter().filter(|producer| producer.current_txn_start_offset >= 0);
        let open = open.map(|producer| {
            let offsets = producer.current_txn_start_offset..log.log_end_offset();
            (producer.producer_id, OpenTransaction { epoch: producer.producer_epoch, offsets })
        });
        Self(open.collect())
    }

    /// Advances past a batch.
    pub(super) fn note(&mut self, batch: &BatchHeader) {
        if batch.attributes.is_control() {
            self.0.remove(&batch.producer_id);
        } else if batch.attributes.is_transactional() {
            let first = self.0.get(&batch.producer_id).map_or(batch.base_offset, |open| open.offsets.start);
            let open = OpenTransaction { epoch: batch.producer_epoch, offsets: first..batch.next_offset() };
            self.0.insert(batch.producer_id, open);
        }
    }

    /// Advances past the `lost` offsets, and returns markers for them with the outcomes that `log` has recorded. A
    /// transaction that was committed only later gets one too, which changes nothing.
    pub(super) fn end_in(
        &mut self,
        log: &PartitionLog,
        lost: Range<i64>,
        part: LostPart,
    ) -> Result<RestoredMarkers, LogError> {
        let aborted = aborted_between(log, ReadMode::Blocking, lost.start, lost.end)?;
        let (mut markers, mut restored) = (BTreeMap::new(), RestoredMarkers::default());
        // Each producer's first aborted transaction that ends in the lost offsets or after them.
        let mut first_aborted = HashMap::new();
        for one in aborted {
            first_aborted.entry(one.producer_id).or_insert(one);
            if part == LostPart::Middle && lost.contains(&one.marker) {
                let epoch = self.0.get(&one.producer_id).map_or(0, |open| open.epoch);
                markers.insert(one.marker, (one.producer_id, epoch, false));
            }
        }
        let still_open = HashMap::<i64, i64>::from_iter(log.open_transactions(usize::MAX));
        // A failed rebuild leaves a log offline, and without the outcomes.
        let is_known = part == LostPart::End || log.offline().is_none();
        // A commit marker must precede the producer's next abort marker.
        let mut ended = BTreeSet::new();
        self.0.retain(|&id, open| {
            let (aborted, end) = (first_aborted.get(&id), open.offsets.end);
            let own = aborted.filter(|aborted| aborted.first < end);
            if still_open.get(&id).is_some_and(|first| *first < end) {
                return true;
            }
            if let Some(own) = own.filter(|_| part == LostPart::Middle) {
                return own.marker >= lost.end;
            }
            restored.undecided.extend((!is_known).then(|| open.offsets.clone()));
            let deadline = aborted.map_or(i64::MAX, |aborted| aborted.marker);
            ended.insert((deadline, id, open.epoch, is_known && own.is_none()));
            false
        });
        let taken = BTreeSet::from_iter(markers.keys().copied());
        let free = lost.filter(|offset| !taken.contains(offset));
        markers.extend(free.zip(ended).map(|(offset, (_, id, epoch, commit))| (offset, (id, epoch, commit))));
        for (offset, (id, epoch, commit)) in markers {
            let marker = EndTransaction { commit, coordinator_epoch: 0 };
            let batch = marker.to_batch(id, epoch, -1, TimestampType::CreateTime);
            let mut batch =
                batch.map_err(|e| LogError::io("write", log.dir())(io::Error::other(e)))?.to_vec();
            set_position(&mut batch, offset, log.epoch_at(offset).unwrap_or(-1));
            restored.batches.extend(batch);
        }
        Ok(restored)
    }
}
