//! Writes the tail's batches to their segments, and rolls segments.

use std::collections::BTreeSet;
use std::io;
use std::io::IoSlice;
use std::sync::Arc;

use chronik_base::Capacity;

use super::files::{file_key, index_file, remove_index, remove_stale, segment_file, truncate_segment};
use crate::counters::{count, uncount};
use crate::disk::{OpenMode, flush};
use crate::error::LogError;
use crate::files::FileKind;
use crate::index::{ENTRY_SIZE, IndexCursor, IndexedBatch, NewEntries};
use crate::options::FlushMode;
use crate::partition::log::PartitionLog;
use crate::partition::state::{StoredEnd, TailBatch};
use crate::policy::writeback_end;
use crate::segment::Sealed;

/// Bytes of a segment that are written and fsynced at a time.
const PIECE_BYTES: Capacity<u64> = Capacity::new(256 << 10, 300);

/// The state changes that result from a spill.
struct Spilled {
    stored: StoredEnd,
    sealed: Vec<Sealed>,
    touched: Vec<i64>,
}

/// Writes the batches that are only in memory and the journal to their segments, without an fsync.
pub(crate) fn spill(log: &PartitionLog) -> io::Result<()> {
    let _io = log.lock_io();
    spill_locked(log)
}

/// Spills about `most` bytes at most, and returns their memory. From a quarter of that size they are fsynced, so that
/// little is left for the checkpoint. Smaller writes accumulate in the page cache until [`writeback_end`].
pub(crate) fn spill_piece(log: &PartitionLog, most: u64) -> io::Result<u64> {
    let _io = log.lock_io();
    let before = *log.lock().segments.stored();
    let memory = spill_up_to(log, most, u64::MAX)?;
    let after = *log.lock().segments.stored();
    let file = || log.shared.files.get_if_open(file_key(log, after.segment, FileKind::Log));
    if log.shared.options.flush == FlushMode::Os {
        return Ok(memory);
    }
    if memory < most / 4 {
        let from = if after.segment == before.segment { before.position } else { 0 };
        if let Some(end) = writeback_end(from..after.position, log.serial)
            && let Some(file) = file()
        {
            file.start_writeback(end);
        }
    } else if let Some(Err(error)) = file().map(|file| flush(&*file))
        && let Ok(housekeeper) = log.shared.housekeeper()
    {
        // Under the I/O lock: a checkpoint's later fsync would succeed.
        housekeeper.storage_failed(&format!("writing segments of partition {} failed: {error}", log.key));
    }
    Ok(memory)
}

/// Like `spill`, for a caller that holds the I/O lock.
pub(crate) fn spill_locked(log: &PartitionLog) -> io::Result<()> {
    spill_up_to(log, u64::MAX, PIECE_BYTES.get()).map(drop)
}

/// Spills batches until their memory reaches `most`, with an fsync after each `piece_bytes`. Returns that memory.
fn spill_up_to(log: &PartitionLog, most: u64, piece_bytes: u64) -> io::Result<u64> {
    let mut memory = 0;
    let (batches, stored, interval) = {
        let mut state = log.lock();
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
    let spilled = write_batches(log, &batches, stored, interval, piece_bytes)?;
    let mut state = log.lock();
    state.segments.extend(spilled.stored, spilled.sealed);
    state.head.tail.mark_spilled(batches.len());
    for segment in spilled.touched {
        state.segments.fsyncs.note_written(segment);
    }
    drop(state);
    uncount(&log.shared.counters.unspilled, memory);
    Ok(memory)
}

/// Writes batches to their segment positions, in order, and updates the indexes.
fn write_batches(
    log: &PartitionLog,
    batches: &[TailBatch],
    mut stored: StoredEnd,
    interval: u64,
    piece_bytes: u64,
) -> io::Result<Spilled> {
    let mut sealed = Vec::new();
    let mut touched = Vec::new();
    let mut with_gaps = BTreeSet::new();
    let mut index = NewEntries::default();
    let mut index_from = stored.index.count;
    let mut run: Vec<&TailBatch> = Vec::new();
    for batch in batches {
        if batch.segment != stored.segment {
            write_run(log, &mut run, piece_bytes)?;
            if stored.position > 0 {
                stored.index.seal(stored.segment, stored.end, batch.segment, stored.position, &mut index);
                with_gaps.extend((stored.end < batch.segment && !stored.reindex).then_some(stored.segment));
                end_index(log, stored.segment, index_from, &mut index.bytes)?;
                truncate_segment(log, stored.segment, stored.position)?;
                // The truncation needs an fsync too, because the file length now defines the segment's end.
                touched.push(stored.segment);
                let mut max_timestamp = Some(stored.index.max_timestamp);
                if stored.reindex {
                    // The index is rebuilt on demand.
                    remove_index(log, stored.segment)?;
                    max_timestamp = None;
                }
                sealed.push(Sealed { base: stored.segment, size: stored.position, max_timestamp });
                stored.sealed_bytes += stored.position;
            }
            // If a follower's log has a gap, a segment that was to start in it may have received nothing. Its file
            // then holds only discarded data too.
            let last = if stored.position > 0 { stored.segment } else { stored.segment - 1 };
            remove_stale(log, last, batch.segment)?;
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
            write_run(log, &mut run, piece_bytes)?;
        } else {
            run.push(batch);
        }
        let (offset, position, max_timestamp) = (batch.base_offset, batch.position, batch.max_timestamp);
        let follows_gap = offset > if position == 0 { batch.segment } else { stored.end };
        with_gaps.extend(follows_gap.then_some(batch.segment));
        let indexed = IndexedBatch { offset, position, max_timestamp, follows_gap };
        stored.index.batch(batch.segment, indexed, interval, &mut index);
        stored.end = batch.last_offset + 1;
        stored.position = batch.end_position();
    }
    write_run(log, &mut run, piece_bytes)?;
    if with_gaps.contains(&stored.segment) {
        // The next spill does not know this batch.
        stored.index.before_gap(stored.segment, &mut index);
    }
    write_index(log, stored.segment, index_from, &mut index.bytes)?;
    // A power loss could bring back the entries of truncated batches. Beside a gap, those would look like corruption.
    for segment in with_gaps {
        flush(&*index_file(log, segment, OpenMode::Create)?)?;
    }
    Ok(Spilled { stored, sealed, touched })
}

/// Seals the last stored segment, so that the next batch starts a new one. Returns false if a batch was appended
/// concurrently. The caller holds the I/O lock.
fn seal_stored(log: &Arc<PartitionLog>, mut stored: StoredEnd) -> io::Result<bool> {
    let (segment, from) = (stored.segment, stored.index.count);
    if stored.reindex {
        // The index is rebuilt on demand.
        remove_index(log, segment)?;
    } else {
        let mut index = NewEntries::default();
        stored.index.seal(segment, stored.end, stored.end, stored.position, &mut index);
        end_index(log, segment, from, &mut index.bytes)?;
    }
    remove_stale(log, segment, stored.end)?;
    let file = segment_file(log, segment, OpenMode::Create)?;
    let mut state = log.lock();
    if state.head.end() != stored.end {
        return Ok(false);
    }
    state.segments.seal_last();
    state.head.start_segment();
    // The cleaner only handles segments that a checkpoint covers.
    log.mark_dirty(&mut state);
    drop(state);
    // Not earlier: until now a direct batch could still have been written there.
    if file.len()? > stored.position {
        file.set_len(stored.position)?;
    }
    Ok(true)
}

/// Writes contiguous batches. A large run reaches the disk piece by piece, because a journal fsync, and with it every
/// `acks=all` request, must wait for whatever is in the disk's queue.
fn write_run(log: &PartitionLog, run: &mut Vec<&TailBatch>, piece_bytes: u64) -> io::Result<()> {
    let Some(first) = run.first() else { return Ok(()) };
    let file = segment_file(log, first.segment, OpenMode::Create)?;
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
            let _one_at_a_time = log.shared.settling.lock();
            flush(&*file)?;
        }
        count(&log.shared.counters.segment_bytes, written);
        rest = others;
    }
    run.clear();
    Ok(())
}

fn write_index(log: &PartitionLog, segment: i64, from: u64, index: &mut Vec<u8>) -> io::Result<()> {
    if !index.is_empty() {
        let file = index_file(log, segment, OpenMode::Create)?;
        file.write_at(&mut [IoSlice::new(index)], from * ENTRY_SIZE)?;
        count(&log.shared.counters.segment_bytes, index.len() as u64);
        index.clear();
    }
    Ok(())
}

/// Writes the last entries of a segment's index, and truncates any leftovers from an earlier run.
fn end_index(log: &PartitionLog, segment: i64, from: u64, index: &mut Vec<u8>) -> io::Result<()> {
    let length = from * ENTRY_SIZE + index.len() as u64;
    write_index(log, segment, from, index)?;
    let file = index_file(log, segment, OpenMode::Create)?;
    if file.len()? > length { file.set_len(length) } else { Ok(()) }
}

/// Rolls the active segment if it is non-empty and fully stored. Returns whether it rolled.
pub(crate) fn roll_segment(log: &Arc<PartitionLog>) -> Result<bool, LogError> {
    let io = log.lock_io();
    if let Err(e) = spill_locked(log) {
        drop(io);
        let error = LogError::io("write segments of", log.dir())(e);
        if !error.is_full() {
            log.shared.housekeeper()?.storage_failed(&error.to_string());
        }
        return Err(error);
    }
    let stored = {
        let state = log.lock();
        state.usable()?;
        if state.segments.stored().position == 0 || state.segments.stored().end != state.head.end() {
            return Ok(false);
        }
        *state.segments.stored()
    };
    seal_stored(log, stored).map_err(LogError::io("seal a segment of", log.dir()))
}
