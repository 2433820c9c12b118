//! Writes the output segment of a compaction round and swaps it in for the old segments.

use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::Capacity;
use chronik_records::BatchHeader;

use crate::counters::count;
use crate::disk::{DiskFile, OpenMode};
use crate::error::LogError;
use crate::index::{IndexCursor, IndexedBatch, NewEntries};
use crate::partition::{LogShared, PartitionLog, StoredSegment, segments};
use crate::swap::{cleaned_name, swap_name};

/// Size of the write buffer.
const BUFFER: Capacity = Capacity::new(1 << 20, 200);

/// Groups adjacent segments that can be merged into one.
pub(super) fn group_segments(segments: &[StoredSegment], limit: u64) -> Vec<&[StoredSegment]> {
    let mut group_segments = Vec::new();
    let (mut from, mut size) = (0, 0);
    for (i, segment) in segments.iter().enumerate() {
        let base = segments.get(from).map_or(segment.base, |first| first.base);
        let far = segment.end - base >= i64::from(i32::MAX);
        if i > from && (size + segment.size > limit || far) {
            group_segments.extend(segments.get(from..i));
            (from, size) = (i, 0);
        }
        size += segment.size;
    }
    group_segments.extend(segments.get(from..).filter(|rest| !rest.is_empty()));
    group_segments
}

/// The segment that is being written.
pub(super) struct CleanedSegment {
    shared: Arc<LogShared>,
    path: std::path::PathBuf,
    file: Arc<dyn DiskFile>,
    base: i64,
    interval: u64,
    buffer: Vec<u8>,
    written: u64,
    index: IndexCursor,
    entries: NewEntries,
    next_offset: i64,
    /// Whether all batches so far are unchanged.
    is_unchanged: bool,
}

impl CleanedSegment {
    pub(super) fn new(
        shared: &Arc<LogShared>,
        partition: &PartitionLog,
        old: &[StoredSegment],
        interval: u64,
    ) -> Result<Self, LogError> {
        let base = old.first().map_or(0, |s| s.base);
        let disk = &shared.disk;
        let path = partition.dir().join(cleaned_name(base));
        let open = || {
            disk.remove(&path)?;
            disk.open(&path, OpenMode::Create)
        };
        let file = open().map_err(LogError::io("create", &path))?;
        Ok(Self {
            shared: shared.clone(),
            path,
            file,
            base,
            interval,
            buffer: Vec::with_capacity(BUFFER.get()),
            written: 0,
            index: IndexCursor::default(),
            entries: NewEntries::default(),
            next_offset: base,
            is_unchanged: true,
        })
    }

    /// Offset after the last batch.
    pub(super) fn next_offset(&self) -> i64 {
        self.next_offset
    }

    pub(super) fn position(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    /// Appends a cleaned batch. `bytes` is empty if the batch was removed.
    pub(super) fn batch(&mut self, bytes: &[u8], is_unchanged: bool) -> Result<(), LogError> {
        self.is_unchanged &= is_unchanged;
        let Ok(header) = BatchHeader::parse(bytes) else { return Ok(()) };
        let indexed = IndexedBatch::new(&header, self.position(), self.next_offset);
        self.index.batch(self.base, indexed, self.interval, &mut self.entries);
        self.buffer.extend_from_slice(bytes);
        self.next_offset = header.next_offset();
        if self.buffer.len() >= BUFFER.get() { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> Result<(), LogError> {
        self.file
            .write_at(&mut [IoSlice::new(&self.buffer)], self.written)
            .map_err(LogError::io("write", &self.path))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    pub(super) fn abandon(self) {
        // A leftover file is removed by the next startup or pass.
        let _ = self.shared.disk.remove(&self.path);
    }

    /// Replaces the old segments with the new one. Returns false if they changed concurrently.
    pub(super) fn swap_in(
        mut self,
        partition: &Arc<PartitionLog>,
        old: &[StoredSegment],
    ) -> Result<bool, LogError> {
        self.write()?;
        let (Some(first), Some(last)) = (old.first(), old.last()) else { return Ok(true) };
        // Batches below the log start offset are dropped unread.
        let is_whole = self.is_unchanged && self.written == first.size;
        if is_whole && old.len() == 1 {
            self.abandon();
            return Ok(true);
        }
        if self.index.max_timestamp < 0 {
            // Retention then uses the file's modification time, which compaction must preserve.
            let path = partition.segment_path(last.base);
            let changed = self.shared.disk.modified_ms(&path).map_err(LogError::io("stat", path))?;
            self.shared
                .disk
                .set_modified_ms(&self.path, changed)
                .map_err(LogError::io("set the modification time of", &self.path))?;
        }
        self.file.sync_data().map_err(LogError::io("fsync", &self.path))?;
        count(&self.shared.counters.segment_bytes, self.written);
        let size = self.written;
        if size > 0 {
            self.index.seal(self.base, self.next_offset, last.end, size, &mut self.entries);
        }
        let swap = partition.dir().join(swap_name(first.base, last.base));
        let index = Bytes::from(std::mem::take(&mut self.entries.bytes));
        let replaced =
            segments::replace_segments(partition, old, &self.path, &swap, size, self.index, &index)?;
        if !replaced {
            self.abandon();
        }
        Ok(replaced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(base: i64, size: u64) -> StoredSegment {
        StoredSegment { base, size, end: base + 10, sealed: true }
    }

    #[test]
    fn small_adjacent_segments_are_merged() {
        let all = [segment(0, 40), segment(10, 40), segment(20, 40), segment(30, 500), segment(40, 1)];
        let sizes: Vec<usize> = group_segments(&all, 100).iter().map(|g| g.len()).collect();
        assert_eq!(sizes, [2, 1, 1, 1]);
        assert!(group_segments(&[], 100).is_empty());
    }
}
