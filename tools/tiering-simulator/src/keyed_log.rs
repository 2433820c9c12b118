//! A model of a log with keys, tombstones, interleaved transactions and compaction.

use chronik_records::{
    AbortedTransactions, Batch, Batches, EndTransaction, FilterOptions, FilteredBatch, TimestampType,
    filter_batch, set_position,
};

use super::*;

const KEYS: u64 = 24;
const PRODUCERS: i64 = 3;
const DECOMPRESSED_MAX: usize = 1 << 20;

/// A producer id, and the transaction's first offset.
pub type Transaction = (i64, i64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyedRecord {
    pub offset: i64,
    pub key: u8,
    /// `None` is a tombstone.
    pub value: Option<u8>,
    pub is_aborted: bool,
}

#[derive(Clone)]
pub struct KeyedBatch {
    pub base: i64,
    pub end: i64,
    pub leader_epoch: i32,
    pub transaction: Option<Transaction>,
    /// Empty for a marker.
    pub records: Arc<[KeyedRecord]>,
    pub bytes: Bytes,
}

impl KeyedBatch {
    fn parse(bytes: Bytes, transaction: Option<Transaction>, is_aborted: bool) -> Self {
        let batch = Batch::parse(&bytes).unwrap();
        let (header, mut records) = (*batch.header(), Vec::new());
        if !header.attributes.is_control() {
            for record in batch.records(DECOMPRESSED_MAX).unwrap().iter().map(Result::unwrap) {
                let (key, value) = (record.key.unwrap()[0], record.value.map(|value| value[0]));
                records.push(KeyedRecord { offset: record.offset, key, value, is_aborted });
            }
        }
        let (base, end, leader_epoch) =
            (header.base_offset, header.next_offset(), header.partition_leader_epoch);
        Self { base, end, leader_epoch, transaction, records: records.into(), bytes }
    }
}

/// Reads a whole remote log with an empty cache and without faults, and applies its aborted transactions as a
/// `read_committed` consumer does.
pub async fn download(
    objects: BTreeMap<String, Bytes>,
    cluster: Uuid,
    remote: &RemoteLog,
) -> Vec<KeyedBatch> {
    let reader = RemoteReader::new(Arc::new(StoreSnapshot(objects)), CACHE_BYTES, None);
    let (prefix, mut offset, mut batches) =
        (PartitionPrefix::new(cluster, TOPIC, 1), remote.start, Vec::new());
    while offset < remote.end {
        let read = reader.read(&prefix, remote, read_from(offset)).await.unwrap();
        let mut aborted =
            AbortedTransactions::new(read.aborted.iter().map(|one| (one.producer_id, one.first)));
        for batch in Batches::new(&read.bytes).map(Result::unwrap) {
            batches.push(KeyedBatch::parse(
                read.bytes.slice_ref(batch.bytes()),
                None,
                aborted.leaves_out(&batch),
            ));
        }
        offset = if read.next_offset > offset { read.next_offset } else { remote.end };
    }
    assert!(batches.is_sorted_by(|one, next| one.end <= next.base), "{remote:?} repeats offsets");
    assert!(
        batches.last().is_none_or(|last| last.end <= remote.end),
        "{remote:?} has records beyond its end"
    );
    batches
}

pub fn records_from(batches: &[KeyedBatch], start: i64) -> Vec<KeyedRecord> {
    batches
        .iter()
        .flat_map(|batch| &*batch.records)
        .filter(|record| record.offset >= start)
        .copied()
        .collect()
}

/// Returns the offset and the value of each key that is not deleted.
pub fn replay(records: &[KeyedRecord]) -> BTreeMap<u8, (i64, u8)> {
    let mut state = BTreeMap::new();
    for record in records.iter().filter(|record| !record.is_aborted) {
        match record.value {
            Some(value) => state.insert(record.key, (record.offset, value)),
            None => state.remove(&record.key),
        };
    }
    state
}

#[derive(Clone, Default)]
pub struct KeyedLog {
    /// All batches, including the deleted and compacted ones.
    pub history: Vec<KeyedBatch>,
    /// The aborted transactions of `history`.
    pub aborted: BTreeSet<Transaction>,
    /// The batches that compaction has left.
    pub local: Vec<KeyedBatch>,
    /// The log start offset. It only moves with DeleteRecords.
    pub start: i64,
    pub local_start: i64,
    pub end: i64,
    /// The first offset of each producer's open transaction.
    pub open: BTreeMap<i64, i64>,
    pub first_producer_id: i64,
    /// The end offset of the latest compaction, and the number of passes that have removed records.
    pub cleaned: (i64, i64),
}

impl KeyedLog {
    pub fn stable(&self) -> i64 {
        self.open.values().copied().fold(self.end, i64::min)
    }

    /// Returns the records of the full log in a range of offsets.
    pub fn records(&self, offsets: Range<i64>) -> Vec<KeyedRecord> {
        let all = self.history.iter().flat_map(|batch| {
            let is_aborted = self.is_aborted(batch);
            batch.records.iter().map(move |record| KeyedRecord { is_aborted, ..*record })
        });
        all.filter(|record| offsets.contains(&record.offset)).collect()
    }

    fn is_aborted(&self, batch: &KeyedBatch) -> bool {
        batch.transaction.is_some_and(|transaction| self.aborted.contains(&transaction))
    }

    pub fn local_from(&self, offset: i64) -> &[KeyedBatch] {
        &self.local[self.local.partition_point(|batch| batch.end <= offset)..]
    }

    pub fn bytes_from(&self, offset: i64) -> u64 {
        self.local_from(offset).iter().map(|batch| batch.bytes.len() as u64).sum()
    }

    /// Returns the aborted transactions that overlap a range. The log forgets them with their markers.
    pub fn aborted_in(&self, from: i64, to: i64) -> Vec<AbortedRange> {
        let markers =
            self.local_from(from).iter().filter(|batch| batch.records.is_empty() && self.is_aborted(batch));
        let range = |marker: &KeyedBatch| {
            marker.transaction.map(|(producer_id, first)| AbortedRange {
                producer_id,
                first,
                marker: marker.base,
            })
        };
        markers.filter_map(range).filter(|range| range.first < to).collect()
    }

    /// Returns whether an unclean election has replaced the last records of `remote`.
    pub fn diverges(&self, remote: &RemoteLog) -> bool {
        let last = self.history.iter().find(|batch| batch.end >= remote.end);
        remote.start < remote.end
            && remote.end_epoch >= 0
            && last.is_some_and(|last| last.leader_epoch != remote.end_epoch)
    }

    fn append(&mut self, bytes: &[u8], leader_epoch: i32, transaction: Option<Transaction>) {
        let mut bytes = bytes.to_vec();
        set_position(&mut bytes, self.end, leader_epoch);
        let batch = KeyedBatch::parse(bytes.into(), transaction, false);
        self.end = batch.end;
        self.history.push(batch.clone());
        self.local.push(batch);
    }

    pub fn produce(&mut self, random: &mut Random, leader_epoch: i32, is_transactional: bool) {
        let mut options = BatchOptions::default();
        let transaction = is_transactional.then(|| {
            let producer_id = self.first_producer_id + random.within_signed(0..PRODUCERS);
            options = BatchOptions { producer_id, producer_epoch: 0, transactional: true, ..options };
            (producer_id, *self.open.entry(producer_id).or_insert(self.end))
        });
        let mut builder = BatchBuilder::new(options);
        for _ in 0..random.within_signed(1..4) {
            let (key, value) = ([random.below(KEYS) as u8], [random.below(256) as u8; 8]);
            builder.append(0, Some(&key), random.chance(70).then_some(&value), &[]).unwrap();
        }
        self.append(&builder.finish().unwrap(), leader_epoch, transaction);
    }

    /// Commits or aborts one of the open transactions, if there is any.
    pub fn end_transaction(&mut self, random: &mut Random, leader_epoch: i32) {
        let index = random.below(self.open.len().max(1) as u64) as usize;
        let Some((&producer_id, &first)) = self.open.iter().nth(index) else { return };
        self.open.remove(&producer_id);
        let marker = EndTransaction { commit: random.chance(65), coordinator_epoch: 0 };
        self.aborted.extend((!marker.commit).then_some((producer_id, first)));
        let bytes = marker.to_batch(producer_id, 0, 0, TimestampType::CreateTime).unwrap();
        self.append(&bytes, leader_epoch, Some((producer_id, first)));
    }

    /// Runs one pass of the cleaner below `limit`. Tombstones and markers survive their first pass.
    pub fn compact(&mut self, limit: i64) {
        let limit = limit.min(self.stable());
        let count = self.local.partition_point(|batch| batch.end <= limit);
        let (cleaned, end) = (self.cleaned.0, self.local[..count].last().map_or(0, |last| last.end));
        if end == 0 {
            return;
        }
        let bytes = self.bytes_from(0);
        let cleanable: Vec<_> = self.local.drain(..count).collect();
        let committed =
            cleanable.iter().filter(|batch| !self.is_aborted(batch)).flat_map(|batch| &*batch.records);
        let latest: BTreeMap<_, _> = committed.map(|record| (record.key, record.offset)).collect();
        let options = FilterOptions {
            delete_horizon: None,
            retain_empty: false,
            max_decompressed_bytes: DECOMPRESSED_MAX,
        };
        let mut kept = Vec::<KeyedBatch>::new();
        for batch in cleanable {
            if batch.records.is_empty() {
                if batch.end > cleaned || kept.iter().any(|earlier| earlier.transaction == batch.transaction)
                {
                    kept.push(batch);
                }
                continue;
            }
            let retains = |record: &chronik_records::Record<'_>| {
                latest.get(&record.key.unwrap()[0]) == Some(&record.offset)
                    && (record.value.is_some() || record.offset >= cleaned)
            };
            match filter_batch(&Batch::parse(&batch.bytes).unwrap(), &options, retains).unwrap() {
                FilteredBatch::Unchanged => kept.push(batch),
                FilteredBatch::Rewritten(bytes) => {
                    kept.push(KeyedBatch::parse(bytes, batch.transaction, false))
                }
                FilteredBatch::Removed => {}
            }
        }
        self.local.splice(..0, kept);
        self.cleaned = (end.max(cleaned), self.cleaned.1 + i64::from(self.bytes_from(0) != bytes));
    }

    /// Truncates the log at the first batch from `least` on that no transaction spans, if there is one.
    pub fn truncate(&mut self, least: i64) {
        let least = least.max(self.cleaned.0).max(self.local_start);
        let (mut first, mut end) = (self.stable(), None);
        for batch in self.history.iter().rev().take_while(|batch| batch.base >= least) {
            first = first.min(batch.transaction.map_or(batch.base, |(_, first)| first));
            end = if first == batch.base { Some(first) } else { end };
        }
        let Some(end) = end else { return };
        self.history.retain(|batch| batch.base < end);
        self.local.retain(|batch| batch.base < end);
        self.aborted.retain(|(_, first)| *first < end);
        self.open.clear();
        self.end = end;
    }
}
