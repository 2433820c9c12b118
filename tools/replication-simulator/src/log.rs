//! A replica's log on a simulated disk: its batches, the flushed offset, and the state after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_coordinator::GroupRecord;
use chronik_coordinator::transactions::TransactionRecord;
use chronik_log::ProducerState;
use chronik_replica::EpochLog;

use crate::rng::Rng;
use crate::transactions::{InTransaction, shown};

/// Keys of a compacted partition.
const KEYS: u64 = 6;
/// `delete.retention.ms` of a compacted partition, in microseconds.
const DELETE_RETENTION_US: u64 = 100_000;

/// The coordinator records in a batch.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Records {
    /// A client wrote the batch, or it is a marker.
    #[default]
    Others,
    /// Group coordinator records.
    Groups(Arc<Vec<GroupRecord>>),
    /// Transaction coordinator records.
    Transactions(Arc<Vec<TransactionRecord>>),
}

/// A batch of records. Two batches are byte-identical if they are equal.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Batch {
    /// The offset of its first record.
    pub base: i64,
    /// The record count.
    pub count: i64,
    /// The leader epoch it was appended in.
    pub epoch: i32,
    /// The identity assigned by the producer, which stands for the payload.
    pub id: u64,
    /// Producer id and sequence, if the producer is idempotent.
    pub producer: Option<(i64, i32)>,
    /// The transaction that it belongs to or ends.
    pub transaction: Option<InTransaction>,
    /// Records of a coordinator.
    pub records: Records,
    /// Whether compaction removed the records and kept the header.
    pub is_hollow: bool,
}

impl Batch {
    /// Returns the offset after the last record.
    pub fn end(&self) -> i64 {
        self.base + self.count
    }

    /// Returns the key that all the batch's records have in a compacted partition.
    pub fn key(&self) -> u64 {
        self.id % KEYS
    }

    /// Returns whether the batch ends a transaction.
    pub fn is_marker(&self) -> bool {
        self.transaction.is_some_and(|transaction| transaction.marker.is_some())
    }

    /// Returns whether the records are tombstones in a compacted partition.
    pub fn deletes(&self) -> bool {
        (self.id / KEYS).is_multiple_of(3)
    }

    /// Returns whether both are the same batch, ignoring compaction.
    pub fn was(&self, other: &Self) -> bool {
        *self == *other || Self { is_hollow: other.is_hollow, ..self.clone() } == *other
    }
}

/// The result of validating a producer's sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sequence {
    /// The expected sequence.
    Fresh,
    /// A duplicate of the batch that ends at this offset.
    Duplicate(i64),
    /// Earlier sequences are missing.
    Gap,
    /// The batch conflicts with its producer's transaction state.
    Refused(ErrorCode),
}

/// One replica's log.
#[derive(Clone, Debug, Default)]
pub struct SimLog {
    start: i64,
    end: i64,
    flushed: i64,
    batches: Vec<Arc<Batch>>,
    /// Incremented at each truncation, so that a flush that began earlier doesn't count for later batches.
    pub truncations: u64,
    /// Each producer's last sequence and the end offset of its batch. Derived from the log.
    producers: BTreeMap<i64, (i32, i64)>,
    /// The producer state at the log start offset.
    producers_at_start: BTreeMap<i64, (i32, i64)>,
    /// The product's producer state, for transactional producers.
    pub transactions: ProducerState,
    /// When compaction first saw each tombstone, by base offset.
    met_us: BTreeMap<i64, u64>,
    /// Tombstones below this offset may have been removed.
    forgotten_to: i64,
    /// Where the key map of the last pass of compaction ended.
    cleaned_to: i64,
}

/// Returns the last batch of each key, omitting deleted keys.
pub fn latest<'a>(batches: impl Iterator<Item = &'a Arc<Batch>>) -> BTreeMap<u64, u64> {
    let mut latest = BTreeMap::new();
    for batch in batches.filter(|batch| !batch.is_hollow) {
        if batch.deletes() {
            latest.remove(&batch.key());
        } else {
            latest.insert(batch.key(), batch.id);
        }
    }
    latest
}

impl SimLog {
    /// Returns the flushed offset.
    pub fn flushed(&self) -> i64 {
        self.flushed
    }

    /// Returns all batches.
    pub fn batches(&self) -> &[Arc<Batch>] {
        &self.batches
    }

    /// Returns the batches from the one that contains `offset`.
    pub fn from(&self, offset: i64) -> &[Arc<Batch>] {
        let at = self.batches.partition_point(|batch| batch.end() <= offset);
        self.batches.get(at..).unwrap_or_default()
    }

    /// Returns the batch that contains `offset`.
    pub fn at(&self, offset: i64) -> Option<&Arc<Batch>> {
        self.from(offset).first().filter(|batch| batch.base <= offset)
    }

    /// Validates a batch's sequence.
    pub fn sequence(&self, producer: Option<(i64, i32)>) -> Sequence {
        let Some((id, sequence)) = producer else { return Sequence::Fresh };
        match self.producers.get(&id) {
            // An unknown producer may start at any sequence, as in Kafka.
            None => Sequence::Fresh,
            Some((last, _)) if sequence == last + 1 => Sequence::Fresh,
            Some((last, end)) if sequence == *last => Sequence::Duplicate(*end),
            Some(_) => Sequence::Gap,
        }
    }

    /// Appends a batch. Its offset is the log's end, or higher if compaction left a gap.
    pub fn append(&mut self, batch: Arc<Batch>) {
        if batch.base > self.end || batch.is_hollow {
            self.forgotten_to = batch.end();
        }
        self.end = batch.end();
        self.note(&batch);
        if let Some(noted) = batch.noted() {
            self.transactions.note(&noted, 0);
        }
        self.batches.push(batch);
    }

    fn note(&mut self, batch: &Batch) {
        if let Some((id, sequence)) = batch.producer {
            self.producers.insert(id, (sequence, batch.end()));
        }
    }

    /// Returns whether the batch's producer has an open transaction here.
    pub fn has_open(&self, batch: &Batch) -> bool {
        let of = |other: &Batch| other.transaction.map(|transaction| transaction.producer.id);
        let last = self.batches.iter().rfind(|other| of(other).is_some() && of(other) == of(batch));
        last.is_some_and(|last| !last.is_marker())
    }

    /// Returns the last stable offset for this high watermark.
    pub fn last_stable_offset(&mut self, high_watermark: i64) -> i64 {
        self.transactions.last_stable_offset(self.start, high_watermark, self.flushed)
    }

    /// Marks everything below `end` as flushed, unless the log was truncated since `truncations`.
    pub fn on_flushed(&mut self, end: i64, truncations: u64) {
        if truncations == self.truncations {
            self.flushed = self.flushed.max(end.min(self.end));
        }
    }

    /// Truncates whole batches from `end` on.
    pub fn truncate(&mut self, end: i64) {
        let keep = self.batches.partition_point(|batch| batch.end() <= end);
        self.batches.truncate(keep);
        self.end = self.batches.last().map_or(self.start, |batch| batch.end());
        self.flushed = self.flushed.min(self.end);
        self.cleaned_to = self.cleaned_to.min(self.end);
        self.truncations += 1;
        self.producers = self.producers_at_start.clone();
        for batch in std::mem::take(&mut self.batches) {
            self.note(&batch);
            self.batches.push(batch);
        }
        let left = self.batches.iter().filter_map(|batch| batch.noted());
        self.transactions.truncate(self.start, self.end, left, 0);
    }

    /// Deletes everything and starts again at `start`.
    pub fn reset(&mut self, start: i64) {
        *self =
            Self { start, end: start, flushed: start, truncations: self.truncations + 1, ..Self::default() };
    }

    /// Deletes batches below `start`; the last one stays.
    pub fn delete_below(&mut self, start: i64) {
        let gone = self.batches.partition_point(|batch| batch.end() <= start);
        for batch in self.batches.drain(..gone.min(self.batches.len().saturating_sub(1))) {
            if let Some((id, sequence)) = batch.producer {
                self.producers_at_start.insert(id, (sequence, batch.end()));
            }
        }
        self.start = self.batches.first().map_or(self.start, |batch| batch.base.min(start)).max(self.start);
        self.transactions.advance_start(self.start);
    }

    /// Returns the offset below which tombstones may have been removed.
    pub fn forgotten_to(&self) -> i64 {
        self.forgotten_to
    }

    /// Compacts the stable batches, as far as a map of `key_map` keys reaches. Keeps tombstones and lone markers from
    /// `copied_from` on. With `forgets_markers`, also removes markers whose transactions still have batches.
    pub fn compact(
        &mut self,
        committed: i64,
        copied_from: i64,
        key_map: usize,
        now_us: u64,
        forgets_markers: bool,
    ) {
        let to = self.last_stable_offset(committed).min(self.flushed);
        let settled = self.batches.partition_point(|batch| batch.end() <= to);
        let (shown, _) = shown(self, self.start, to, usize::MAX, i64::MIN);
        let aborted: BTreeSet<i64> =
            shown.iter().filter(|(_, is_shown)| !is_shown).map(|(batch, _)| batch.base).collect();
        let (mut last_of_key, mut last_of_producer) = (BTreeMap::new(), BTreeMap::new());
        let mut mapped_to = to;
        for batch in self.batches.iter().take(settled) {
            let has_key = !batch.is_hollow && !batch.is_marker() && !aborted.contains(&batch.base);
            if has_key && (self.cleaned_to..mapped_to).contains(&batch.base) {
                if last_of_key.len() < key_map || last_of_key.contains_key(&batch.key()) {
                    last_of_key.insert(batch.key(), batch.base);
                } else {
                    mapped_to = batch.base;
                }
            }
            if let Some((id, _)) = batch.producer {
                last_of_producer.insert(id, batch.base);
            }
        }
        let last = settled.checked_sub(1).and_then(|at| self.batches.get(at)).map(|batch| batch.base);
        let is_kept_empty = self.transactions.kept_empty(to);
        // The producers with transactional batches since their last marker.
        let (mut met, mut lone_markers) = (BTreeSet::new(), Vec::new());
        for batch in std::mem::take(&mut self.batches) {
            if batch.base >= mapped_to {
                self.batches.push(batch);
                continue;
            }
            let of = batch.transaction.map(|transaction| transaction.producer.id);
            let is_marker = batch.is_marker();
            let is_lone = is_marker && !batch.is_hollow && !of.is_some_and(|id| met.remove(&id));
            if is_lone {
                lone_markers.push(batch.base);
            }
            if !is_marker {
                met.extend(of);
            }
            let is_deletion = is_lone || if is_marker { forgets_markers } else { batch.deletes() };
            let is_latest = is_marker
                || !aborted.contains(&batch.base)
                    && last_of_key.get(&batch.key()).is_none_or(|last| *last <= batch.base);
            let mut stays = !batch.is_hollow && is_latest;
            if stays && is_deletion {
                let met_us = *self.met_us.entry(batch.base).or_insert(now_us);
                if now_us >= met_us + DELETE_RETENTION_US && batch.base < copied_from {
                    self.forgotten_to = self.forgotten_to.max(batch.end());
                    stays = false;
                }
            }
            let is_needed = last == Some(batch.base)
                || batch.producer.is_some_and(|(id, _)| last_of_producer.get(&id) == Some(&batch.base))
                || batch.noted().is_some_and(|(header, _)| is_kept_empty(&header));
            if stays {
                self.batches.push(batch);
            } else if is_needed {
                self.batches.push(Arc::new(Batch { is_hollow: true, ..(*batch).clone() }));
            }
        }
        self.cleaned_to = self.cleaned_to.max(mapped_to);
        self.transactions.forget_aborted(&lone_markers);
    }

    /// Simulates a power loss. Unflushed batches survive up to a random one. The next is torn, and recovery truncates
    /// it.
    pub fn lose_power(&mut self, rng: &mut Rng) {
        let unflushed: Vec<i64> = self.from(self.flushed).iter().map(|batch| batch.end()).collect();
        let survives = usize::try_from(rng.below(unflushed.len() as u64 + 1)).unwrap_or(0);
        let end =
            survives.checked_sub(1).and_then(|last| unflushed.get(last)).copied().unwrap_or(self.flushed);
        self.truncate(end);
    }

    /// Recovers the log at process start. All recovered data is flushed before use.
    pub fn recover(&mut self) {
        // Restore from a checkpoint and replay the batches after it.
        let checkpoint = self.flushed;
        self.transactions = self.transactions.restored(checkpoint);
        let after = self.batches.iter().filter(|batch| batch.base >= checkpoint);
        for noted in after.filter_map(|batch| batch.noted()) {
            self.transactions.note(&noted, 0);
        }
        self.flushed = self.end;
        self.forgotten_to = self.end;
    }

    /// Forgets all producers.
    pub fn forget_producers(&mut self) {
        self.producers.clear();
    }
}

impl EpochLog for SimLog {
    fn log_start(&self) -> i64 {
        self.start
    }

    fn log_end(&self) -> i64 {
        self.end
    }

    fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        let after = self.batches.partition_point(|batch| batch.epoch <= epoch);
        let found = self.batches.get(after.checked_sub(1)?)?;
        // Compaction may have removed what followed it, including the beginning of the next epoch.
        Some((found.epoch, found.end()))
    }
}
