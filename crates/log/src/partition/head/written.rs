//! Handles the journal's result for queued batches: they join the tail, or are rolled back.

use std::sync::Arc;

use bytes::Bytes;

use crate::counters::count;
use crate::entry::{ENTRY_HEADER, JournalEntryKind, JournalPosition};
use crate::partition::log::PartitionLog;
use crate::partition::state::TailBatch;
use crate::queue::{AppendGroup, NONE, PartitionEntries};

/// Adds the partition's share of a written group to the tail. `ends` holds the end position of each group entry in
/// the journal file. Returns the memory used, in bytes.
pub(crate) fn keep_tail(
    log: &Arc<PartitionLog>,
    part: &PartitionEntries<PartitionLog>,
    group: &AppendGroup<PartitionLog>,
    ends: &[u64],
) -> u64 {
    let mut state = log.lock();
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
    log.offsets.on_written(part.end);
    // Count under the lock: a spill subtracts from these counters, which saturate at zero.
    count(&log.shared.counters.tail_bytes, memory);
    count(&log.shared.counters.unspilled, memory);
    log.mark_dirty(&mut state);
    memory
}

/// Returns whether more than `bytes` of memory is unspilled.
pub(crate) fn holds_more_than(log: &PartitionLog, bytes: u64) -> bool {
    let state = log.lock();
    let mut held = 0;
    state.head.tail.unspilled().any(|batch| {
        held += batch.memory();
        held > bytes
    })
}

/// Rolls back the queued batches that could not be written. Returns the new log end offset.
pub(crate) fn roll_back(log: &Arc<PartitionLog>) -> i64 {
    let mut state = log.lock();
    let written = state.written();
    let end = written.end;
    if state.head.end() > end {
        state.head.roll_back(written, log.log_start_offset(), log.shared.clock.wall_ms());
        log.publish_unstable(&mut state);
        log.offsets.on_rollback(end);
        log.recount(&state);
    }
    state.journal.on_rollback();
    // The log start offset may have been lost. If no entry follows, the next checkpoint must record it.
    log.mark_dirty(&mut state);
    end
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use chronik_records::{BatchBuilder, BatchOptions};

    use super::*;
    use crate::manager::tests::a_log;
    use crate::partition::segments;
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
        assert_eq!(keep_tail(&log, &part, &group, &[1]), unspilled());
        segments::spill(&log).unwrap();
        assert_eq!(unspilled(), 0);
    }
}
