//! One partition of the modelled source. A record is committed as soon as it is appended.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_base::{ErrorCode, NodeId};
use chronik_records::{
    Batch, BatchHeader, BatchRef, FilterOptions, FilteredBatch, filter_batch, set_position,
};

use crate::clients::connection::Reply;
use crate::clients::consumer::entries_of;
use crate::history::{History, LogEntry};
use crate::host::time::{after_ms, now_us};
use crate::host::trace::OrFail;
use crate::host::{chance, reach, within};

/// The number of a producer's latest batches whose duplicates Kafka recognizes.
const DEDUPLICATED_BATCHES: usize = 5;

#[derive(Clone, Copy, Debug)]
pub struct WrittenEntry {
    pub entry: LogEntry,
    pub epoch: i32,
    transactional_producer: Option<i64>,
}

#[derive(Clone, Default)]
pub struct ModelLog {
    pub start: i64,
    pub end: i64,
    /// The offset after the last batch that was not forwarded.
    pub direct_end: i64,
    /// By offset, including what compaction and retention have removed.
    pub written: BTreeMap<i64, WrittenEntry>,
    /// The first offset of each producer's open transaction.
    pub(super) open: BTreeMap<i64, i64>,
    /// The leader and its epoch.
    pub(super) leadership: (NodeId, i32),
    former_leadership: (NodeId, i32),
    stale_until_us: u64,
    /// Of the batches before this offset, only a producer's last one is known as a duplicate.
    restart_offset: i64,
    epoch_starts: BTreeMap<i32, i64>,
    batches: Vec<BatchRef>,
    producers: BTreeMap<i64, Vec<BatchHeader>>,
}

impl ModelLog {
    /// Returns the batch's offset.
    pub fn append(&mut self, records: &[u8]) -> i64 {
        let (mut bytes, offset, epoch) = (records.to_vec(), self.end, self.leadership.1);
        set_position(&mut bytes, offset, epoch);
        let batch = BatchRef::parse(&Bytes::from(bytes)).or_fail("the source got a malformed batch");
        let header = *batch.header();
        let transactional_producer = header.attributes.is_transactional().then_some(header.producer_id);
        for (offset, entry) in entries_of(&batch.as_batch()) {
            self.written.insert(offset, WrittenEntry { entry, epoch, transactional_producer });
        }
        if header.attributes.is_control() {
            self.open.remove(&header.producer_id);
        } else {
            self.producers.entry(header.producer_id).or_default().push(header);
            if let Some(producer) = transactional_producer {
                self.open.entry(producer).or_insert(offset);
            }
        }
        self.end = header.next_offset();
        self.batches.push(batch);
        offset
    }

    pub(super) fn next_sequence(&self, producer: i64) -> Option<i32> {
        Some(self.producers.get(&producer)?.last()?.last_sequence() + 1)
    }

    /// Appends an idempotent batch once. Like Kafka, this accepts any sequence from an unknown producer.
    pub(super) fn produce(&mut self, records: &[u8]) -> Reply<i64> {
        let header = *Batch::parse(records).or_fail("a forwarded batch is malformed").header();
        if !header.has_producer_id() {
            return Ok(self.append(records));
        }
        let earlier = self.producers.get(&header.producer_id).map(Vec::as_slice).unwrap_or_default();
        let since_restart = earlier.iter().filter(|known| known.base_offset >= self.restart_offset).count();
        let mut recent = earlier.iter().rev().take(DEDUPLICATED_BATCHES.min(since_restart + 1));
        if let Some(original) = recent.find(|known| known.base_sequence == header.base_sequence) {
            return Ok(original.base_offset);
        }
        if self.next_sequence(header.producer_id).is_some_and(|next| next != header.base_sequence) {
            reach("the source has forgotten a batch that is retried");
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        Ok(self.append(records))
    }

    /// Returns the first batch whole. The response often ends inside a later one.
    pub(super) fn read(&self, offset: i64, max_bytes: usize) -> Reply<Bytes> {
        if !(self.start..=self.end).contains(&offset) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let batches = &self.batches[self.index_of(offset)..];
        let Some(first) = batches.first() else { return Ok(Bytes::new()) };
        let limit = if chance(50) { max_bytes.min(within(0..1_000) as usize) } else { max_bytes };
        let mut bytes = Vec::from_iter(batches.iter().map(|batch| &batch.bytes()[..])).concat();
        bytes.truncate(limit.max(first.bytes().len()));
        Ok(bytes.into())
    }

    fn index_of(&self, offset: i64) -> usize {
        self.batches.partition_point(|batch| batch.header().next_offset() <= offset)
    }

    pub(super) fn restart(&mut self) {
        self.restart_offset = self.end;
    }

    pub(super) fn stable_end(&self) -> i64 {
        self.open.values().copied().fold(self.end, i64::min)
    }

    pub(super) fn elect(&mut self, leader: NodeId, epochs: i32) {
        (self.former_leadership, self.stale_until_us) = (self.leadership, after_ms(within(0..500)));
        self.leadership = (leader, self.leadership.1 + epochs);
        self.epoch_starts.retain(|_, start| *start < self.end);
        self.epoch_starts.insert(self.leadership.1, self.end);
    }

    /// Some brokers learn of an election late.
    pub(super) fn advertised_leadership(&self) -> (NodeId, i32) {
        if now_us() < self.stale_until_us && chance(50) { self.former_leadership } else { self.leadership }
    }

    /// Returns the latest epoch up to `epoch`, and its end offset (KIP-279).
    pub(super) fn epoch_end(&self, epoch: i32) -> (i32, i64) {
        if !(0..=self.leadership.1).contains(&epoch) {
            return (-1, -1);
        }
        let end = self.epoch_starts.range(epoch + 1..).next().map_or(self.end, |(_, start)| *start);
        // Retention deletes epochs too.
        let known = self.epoch_starts.range(..=epoch).next_back().filter(|_| end > self.start);
        (known.map_or(epoch, |(known, _)| *known), end.max(self.start))
    }

    /// Removes and returns the batches from the one with `offset` on. The log must have no transactions, and an
    /// election must follow.
    pub fn truncate(&mut self, offset: i64) -> Vec<BatchRef> {
        let first = self.index_of(offset);
        let lost = self.batches.split_off(first);
        let end = lost.first().map_or(self.end, |batch| batch.header().base_offset);
        (self.end, self.direct_end) = (end, end);
        self.written.retain(|at, _| *at < end);
        self.producers.values_mut().for_each(|headers| headers.retain(|header| header.base_offset < end));
        lost
    }

    /// Returns the offsets that `read_committed` shows if the log ends at `end`, and its open transactions abort.
    pub fn visible_below(&self, end: i64) -> BTreeSet<i64> {
        let (mut visible, mut outcomes) = (BTreeSet::new(), BTreeMap::<i64, bool>::new());
        for (&offset, written) in self.written.range(..end).rev() {
            if let LogEntry::Marker { producer_id, commits, .. } = written.entry {
                outcomes.insert(producer_id, commits);
            } else if written.transactional_producer.is_none_or(|id| outcomes.get(&id) == Some(&true)) {
                visible.insert(offset);
            }
        }
        visible
    }

    /// Removes aborted and superseded records below the last stable offset. Markers and the last batch stay.
    pub(super) fn compact(&mut self, history: &History) {
        let (end, mut latest) = (self.stable_end(), BTreeMap::new());
        for &offset in self.visible_below(self.end).range(..end) {
            if let LogEntry::Record(id) = self.written[&offset].entry {
                latest.insert(history.records[id].key, offset);
            }
        }
        let kept = BTreeSet::from_iter(latest.into_values());
        let clean = |batch: &BatchRef| {
            if batch.header().attributes.is_control() || batch.header().next_offset() >= end {
                return Some(batch.clone());
            }
            let options = FilterOptions {
                delete_horizon: None,
                retain_empty: chance(20),
                max_decompressed_bytes: usize::MAX,
            };
            let filtered = filter_batch(&batch.as_batch(), &options, |record| kept.contains(&record.offset));
            match filtered.or_fail("the source's cleaner fails") {
                FilteredBatch::Unchanged => Some(batch.clone()),
                FilteredBatch::Rewritten(bytes) => Some(BatchRef::parse(&bytes).or_fail("malformed batch")),
                FilteredBatch::Removed => None,
            }
        };
        self.batches = self.batches.iter().filter_map(clean).collect();
    }
}
