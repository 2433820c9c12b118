//! The in-memory tail of a log: journalled batches that are not yet in a segment, plus a cache of the latest ones.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chronik_base::Capacity;

use super::state::TailBatch;
use super::{LogState, PartitionLog, StoredEnd};
use crate::counters::{count, uncount};
use crate::disk::{OpenMode, flush};
use crate::entry::{ENTRY_HEADER, JournalEntryKind, JournalPosition};
use crate::files::FileKind;
use crate::index::{ENTRY_SIZE, IndexCursor};
use crate::options::FlushMode;
use crate::queue::{AppendGroup, NONE, PartitionEntries};
use crate::segment::Sealed;

/// Bytes of a segment that are written and fsynced at a time.
const PIECE_BYTES: Capacity<u64> = Capacity::new(256 << 10, 300);

/// The state changes that result from a spill.
struct Spilled {
    stored: StoredEnd,
    sealed: Vec<Sealed>,
    touched: Vec<i64>,
}

impl PartitionLog {
    /// Adds the partition's share of a written group to the tail. `ends` holds the end position of each group entry in
    /// the journal file. Returns the memory used, in bytes.
    pub(crate) fn keep_tail(
        self: &Arc<Self>,
        part: &PartitionEntries<Self>,
        group: &AppendGroup<Self>,
        ends: &[u64],
    ) -> u64 {
        let mut state = self.lock();
        if state.deleted {
            return 0;
        }
        let mut memory = 0;
        let mut next = part.first;
        while next != NONE {
            let Some(entry) = group.entries.get(next as usize) else { break };
            next = entry.next;
            let bytes = match entry.kind {
                JournalEntryKind::Batch | JournalEntryKind::BatchRoll => {
                    let start = entry.start as usize + ENTRY_HEADER;
                    let end = entry.start as usize + entry.length as usize;
                    match group.chunks.get(entry.chunk as usize) {
                        Some(chunk) => chunk.slice(start..end),
                        None => continue,
                    }
                }
                JournalEntryKind::Marker | JournalEntryKind::MarkerRoll => {
                    state.segments.fsyncs.note_written(entry.segment);
                    Bytes::new()
                }
                _ => continue,
            };
            let batch = TailBatch {
                base_offset: entry.base_offset,
                last_offset: entry.last_offset,
                segment: entry.segment,
                position: entry.position,
                max_timestamp: entry.max_timestamp,
                size: entry.size,
                bytes,
            };
            memory += batch.memory();
            state.head.tail.push(batch);
        }
        state.journal.on_written();
        if let Some(end) = ends.get(part.last as usize) {
            state.journal.set_applied(JournalPosition { file: group.file, position: *end });
        }
        self.written.store(part.end, Ordering::Release);
        // Count under the lock: a spill subtracts from these counters, which saturate at zero.
        count(&self.shared.counters.tail_bytes, memory);
        count(&self.shared.counters.unspilled, memory);
        self.mark_dirty(&mut state);
        memory
    }

    /// Lists the partition for the next checkpoint.
    pub(crate) fn mark_dirty(self: &Arc<Self>, state: &mut LogState) {
        // Once the log is closed there is no next checkpoint.
        if state.journal.mark_dirty()
            && let Ok(housekeeper) = self.shared.housekeeper()
        {
            housekeeper.note_changed(self);
        }
    }

    /// Returns whether more than `bytes` of memory is unspilled.
    pub(crate) fn holds_more_than(&self, bytes: u64) -> bool {
        let state = self.lock();
        let mut held = 0;
        state.head.tail.unspilled().any(|batch| {
            held += batch.memory();
            held > bytes
        })
    }

    /// Writes the batches that are only in memory and the journal to their segments, without an fsync.
    pub(crate) fn spill(&self) -> io::Result<()> {
        let _io = self.lock_io();
        self.spill_locked()
    }

    /// Spills about `most` bytes at most, and returns their memory. From a quarter of that size they are fsynced, so that
    /// little is left for the checkpoint. Smaller writes accumulate in the page cache.
    pub(crate) fn spill_piece(&self, most: u64) -> io::Result<u64> {
        let _io = self.lock_io();
        let memory = self.spill_up_to(most, u64::MAX)?;
        if memory >= most / 4 && self.shared.options.flush == FlushMode::Disk {
            let segment = self.lock().segments.stored().segment;
            let file = self.shared.files.get_if_open(self.file_key(segment, FileKind::Log));
            // Under the I/O lock: a checkpoint's later fsync would succeed.
            if let Some(Err(error)) = file.map(|file| flush(&*file))
                && let Ok(housekeeper) = self.shared.housekeeper()
            {
                housekeeper
                    .storage_failed(&format!("writing segments of partition {} failed: {error}", self.key));
            }
        }
        Ok(memory)
    }

    /// Like `spill`, for a caller that holds the I/O lock.
    pub(crate) fn spill_locked(&self) -> io::Result<()> {
        self.spill_up_to(u64::MAX, PIECE_BYTES.get()).map(drop)
    }

    /// Spills batches until their memory reaches `most`, with an fsync after each `piece_bytes`. Returns that memory.
    fn spill_up_to(&self, most: u64, piece_bytes: u64) -> io::Result<u64> {
        let mut memory = 0;
        let (batches, stored, interval) = {
            let mut state = self.lock();
            if state.deleted || !state.head.tail.has_unspilled() {
                let applied = state.journal.applied();
                state.segments.set_applied(applied);
                return Ok(0);
            }
            let mut batches = Vec::new();
            for batch in state.head.tail.unspilled() {
                memory += batch.memory();
                batches.push(batch.clone());
                if memory >= most {
                    break;
                }
            }
            let mut stored = *state.segments.stored();
            if batches.len() == state.head.tail.unspilled().len() {
                stored.applied = state.journal.applied();
            }
            (batches, stored, state.options.index_interval_bytes)
        };
        let spilled = self.write_batches(&batches, stored, interval, piece_bytes)?;
        let mut state = self.lock();
        state.segments.extend(spilled.stored, spilled.sealed);
        state.head.tail.mark_spilled(batches.len());
        for segment in spilled.touched {
            state.segments.fsyncs.note_written(segment);
        }
        drop(state);
        uncount(&self.shared.counters.unspilled, memory);
        Ok(memory)
    }

    /// Writes batches to their segment positions, in order, and updates the indexes.
    fn write_batches(
        &self,
        batches: &[TailBatch],
        mut stored: StoredEnd,
        interval: u64,
        piece_bytes: u64,
    ) -> io::Result<Spilled> {
        let mut sealed = Vec::new();
        let mut touched = Vec::new();
        let mut index = Vec::new();
        let mut index_from = stored.index.count;
        let mut run: Vec<&TailBatch> = Vec::new();
        for batch in batches {
            if batch.segment != stored.segment {
                self.write_run(&mut run, piece_bytes)?;
                if stored.position > 0 {
                    stored.index.seal(stored.segment, stored.end, stored.position, &mut index);
                    self.end_index(stored.segment, index_from, &mut index)?;
                    self.truncate_segment(stored.segment, stored.position)?;
                    // The truncation needs an fsync too, because the file length now defines the segment's end.
                    touched.push(stored.segment);
                    let mut max_timestamp = Some(stored.index.max_timestamp);
                    if stored.reindex {
                        // The index is rebuilt on demand.
                        self.remove_index(stored.segment)?;
                        max_timestamp = None;
                    }
                    sealed.push(Sealed { base: stored.segment, size: stored.position, max_timestamp });
                    stored.sealed_bytes += stored.position;
                }
                // If a follower's log has a gap, a segment that was to start in it may have received nothing. Its file
                // then holds only discarded data too.
                let last = if stored.position > 0 { stored.segment } else { stored.segment - 1 };
                self.remove_stale(last, batch.segment)?;
                stored.segment = batch.segment;
                stored.reindex = false;
                stored.position = 0;
                stored.index = IndexCursor::default();
                index_from = 0;
            }
            if touched.last() != Some(&batch.segment) {
                touched.push(batch.segment);
            }
            if batch.bytes.is_empty() {
                // A direct batch is already in its segment.
                self.write_run(&mut run, piece_bytes)?;
            } else {
                run.push(batch);
            }
            let (base, offset, position) = (batch.segment, batch.base_offset, batch.position);
            stored.index.batch(base, offset, position, batch.max_timestamp, interval, &mut index);
            stored.end = batch.last_offset + 1;
            stored.position = batch.end_position();
        }
        self.write_run(&mut run, piece_bytes)?;
        self.write_index(stored.segment, index_from, &mut index)?;
        Ok(Spilled { stored, sealed, touched })
    }

    /// Seals the last stored segment, so that the next batch starts a new one. Returns false if a batch was appended
    /// concurrently. The caller holds the I/O lock.
    pub(crate) fn seal_stored(self: &Arc<Self>, mut stored: StoredEnd) -> io::Result<bool> {
        let (segment, from) = (stored.segment, stored.index.count);
        if stored.reindex {
            // The index is rebuilt on demand.
            self.remove_index(segment)?;
        } else {
            let mut index = Vec::new();
            stored.index.seal(segment, stored.end, stored.position, &mut index);
            self.end_index(segment, from, &mut index)?;
        }
        self.remove_stale(segment, stored.end)?;
        let file = self.segment_file(segment, OpenMode::Create)?;
        let mut state = self.lock();
        if state.head.end() != stored.end {
            return Ok(false);
        }
        state.segments.seal_last();
        state.head.start_segment();
        // The cleaner only handles segments that a checkpoint covers.
        self.mark_dirty(&mut state);
        drop(state);
        // Not earlier: until now a direct batch could still have been written there.
        if file.len()? > stored.position {
            file.set_len(stored.position)?;
        }
        Ok(true)
    }

    /// Writes contiguous batches. A large run reaches the disk piece by piece, because a journal fsync, and with it every
    /// `acks=all` request, must wait for whatever is in the disk's queue.
    fn write_run(&self, run: &mut Vec<&TailBatch>, piece_bytes: u64) -> io::Result<()> {
        let Some(first) = run.first() else { return Ok(()) };
        let file = self.segment_file(first.segment, OpenMode::Create)?;
        let mut rest = run.as_slice();
        while let Some(first) = rest.first() {
            let mut bytes = 0;
            let fits = |batch: &&&TailBatch| {
                bytes += u64::from(batch.size);
                bytes <= piece_bytes
            };
            let count_of_piece = rest.iter().take_while(fits).count().max(1);
            let (piece, others) = rest.split_at(count_of_piece);
            let written: u64 = piece.iter().map(|b| u64::from(b.size)).sum();
            let mut slices = Vec::from_iter(piece.iter().map(|b| IoSlice::new(&b.bytes)));
            file.write_at(&mut slices, first.position)?;
            if !others.is_empty() {
                let _one_at_a_time = self.shared.settling.lock();
                flush(&*file)?;
            }
            count(&self.shared.counters.segment_bytes, written);
            rest = others;
        }
        run.clear();
        Ok(())
    }

    fn write_index(&self, segment: i64, from: u64, index: &mut Vec<u8>) -> io::Result<()> {
        if !index.is_empty() {
            let file = self.index_file(segment, OpenMode::Create)?;
            file.write_at(&mut [IoSlice::new(index)], from * ENTRY_SIZE)?;
            count(&self.shared.counters.segment_bytes, index.len() as u64);
            index.clear();
        }
        Ok(())
    }

    /// Writes the last entries of a segment's index, and truncates any leftovers from an earlier run.
    fn end_index(&self, segment: i64, from: u64, index: &mut Vec<u8>) -> io::Result<()> {
        let length = from * ENTRY_SIZE + index.len() as u64;
        self.write_index(segment, from, index)?;
        let file = self.index_file(segment, OpenMode::Create)?;
        if file.len()? > length { file.set_len(length) } else { Ok(()) }
    }

    /// Evicts stored batches below `end` from the cache.
    pub(crate) fn evict(&self, end: i64) {
        self.lock().head.tail.evict(end).uncount(&self.shared.counters);
    }

    /// Rolls back the queued batches that could not be written. Returns the new log end offset.
    pub(crate) fn roll_back(self: &Arc<Self>) -> i64 {
        let mut state = self.lock();
        let written = state.written();
        let end = written.end;
        if state.head.end() > end {
            state.head.roll_back(written, self.log_start_offset(), self.shared.clock.wall_ms());
            self.publish_unstable(&mut state);
            self.log_end.store(end, Ordering::Release);
            self.recount(&state);
        }
        state.journal.on_rollback();
        // The log start offset may have been lost. If no entry follows, the next checkpoint must record it.
        self.mark_dirty(&mut state);
        end
    }
}

#[cfg(test)]
mod tests {
    use chronik_records::{BatchBuilder, BatchOptions};

    use super::*;
    use crate::manager::tests::a_log;
    use crate::queue::QueuedEntry;

    /// The writer adds each log's share of a group while another thread spills it.
    #[test]
    fn what_is_in_memory_is_counted_before_it_can_go_to_its_segment() {
        let (_folder, _manager, log) = a_log();
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(1, None, Some(b"value"), &[]).unwrap();
        let batch = batch.finish().unwrap();
        let mut group = AppendGroup::default();
        group.chunks.push([&[0; ENTRY_HEADER][..], &batch[..]].concat().into());
        group.entries.push(QueuedEntry {
            chunk: 0,
            start: 0,
            length: (ENTRY_HEADER + batch.len()) as u32,
            kind: JournalEntryKind::Batch,
            next: NONE,
            base_offset: 0,
            last_offset: 0,
            segment: 0,
            position: 0,
            size: batch.len() as u32,
            max_timestamp: 1,
        });
        let part = PartitionEntries { partition: log.clone(), end: 1, first: 0, last: 0 };
        let unspilled = || log.shared.counters.unspilled.load(Ordering::Relaxed);
        assert_eq!(log.keep_tail(&part, &group, &[1]), unspilled());
        log.spill().unwrap();
        assert_eq!(unspilled(), 0);
    }
}
