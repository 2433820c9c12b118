//! The offset map of a compaction round: the latest offset of each key.

use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::sync::Arc;

use chronik_records::{Batch, Record, RecordsError};

use crate::disk::OpenMode;
use crate::error::LogError;
use crate::partition::faults::on_read_error_since;
use crate::partition::{CleanableRange, PartitionLog, segments};

/// Memory per key: 16 bytes of hash, 8 of offset, and the hash table's unused capacity.
const BYTES_PER_KEY: usize = 56;

/// The latest offset of each key.
pub(super) struct OffsetMap {
    latest: HashMap<[u64; 2], i64>,
    hashers: [RandomState; 2],
    /// Maximum number of keys.
    capacity: usize,
    /// The first offset that the map does not cover. It may be inside a batch.
    pub(super) end: i64,
}

impl OffsetMap {
    fn new(end: i64, capacity: usize) -> Self {
        Self { latest: HashMap::new(), hashers: [RandomState::new(), RandomState::new()], capacity, end }
    }

    /// Builds the map from offset `from` until it is full. Returns `None` if the log is closing.
    pub(super) fn read(
        partition: &Arc<PartitionLog>,
        cleanable_range: &CleanableRange,
        from: i64,
        buffer_bytes: usize,
        mut spend: impl FnMut(usize) -> bool,
    ) -> Result<Option<Self>, LogError> {
        let capacity = (buffer_bytes / BYTES_PER_KEY).max(1);
        let most = partition.options().max_decompressed_bytes;
        let mut keys = Self::new(from, capacity);
        for segment in cleanable_range.segments.iter().filter(|s| s.end > from) {
            let path = partition.segment_path(segment.base);
            let file = segments::segment_file(partition, segment.base, OpenMode::Read)
                .map_err(LogError::io("open", &path))?;
            let index = segments::FoundIndex::open(partition, segment);
            let mut scanner = index.scanner(&*file, 0);
            let log_start = partition.log_start_offset();
            let aborted = segments::aborted_ranges(partition, segment.base, segment.end)?;
            while let Some((_, batch)) = scanner
                .next_batch_from(log_start..segment.end)
                .map_err(|f| on_read_error_since(partition, cleanable_range.version, f.into_error(&path)))?
            {
                let header = *batch.header();
                if !spend(header.total_size()) {
                    return Ok(None);
                }
                if header.last_offset() < from || header.attributes.is_control() || aborted.contain(&header) {
                    continue;
                }
                if !keys.add(&batch, most).map_err(|e| partition.undecodable(&e))? {
                    return Ok(Some(keys));
                }
            }
            keys.end = segment.end;
        }
        Ok(Some(keys))
    }

    /// Adds the keys of a batch, decompressing at most `most` bytes. Returns false if the map filled up.
    fn add(&mut self, batch: &Batch<'_>, most: usize) -> Result<bool, RecordsError> {
        for record in batch.records(most)?.iter() {
            let record = record?;
            // The previous pass may have ended inside this batch.
            let Some(key) = record.key.filter(|_| record.offset >= self.end) else { continue };
            let hash = self.hash(key);
            if self.latest.len() >= self.capacity && !self.latest.contains_key(&hash) {
                self.end = record.offset;
                return Ok(false);
            }
            self.latest.insert(hash, record.offset);
        }
        self.end = batch.header().next_offset();
        Ok(true)
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        self.hashers.each_ref().map(|hasher| hasher.hash_one(key))
    }

    /// Returns whether no known record supersedes this one. Records without a key are never retained.
    pub(super) fn is_latest(&self, record: &Record<'_>) -> bool {
        if record.offset >= self.end {
            return true;
        }
        let Some(key) = record.key else { return false };
        self.latest.get(&self.hash(key)).is_none_or(|latest| record.offset >= *latest)
    }
}
