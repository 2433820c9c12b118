//! Rebuilds a log's state from its segments alone. This is slow, and a last resort.

use std::io;
use std::sync::Arc;

use chronik_records::{Batch, BatchHeader};

use crate::decision::{LogCoverage, RecoveryAction, RecoveryFinding, decide};
use crate::disk::{DiskFile, OpenMode};
use crate::error::LogError;
use crate::index;
use crate::index::{IndexCursor, IndexedBatch, NewEntries};
use crate::partition::log::PartitionLog;
use crate::partition::segments::{
    FoundIndex, check_manifest, index_file, leave_segment, remove_aborted_files, remove_reset_segments,
    remove_segment, segment_file, truncate_segment,
};
use crate::partition::state::{ActiveSegment, LeaderEpochCache, StoredEnd, StoredSegment};
use crate::producers::PartitionProducers;
use crate::quarantine::{QuarantineEntry, QuarantineReason};
use crate::segment::{ScanFault, Scanner, Sealed, crc_of, index_name, is_torn, parse_log_name};

/// Returns the next verified batch and its position. Below the log start offset only the header is read, because a
/// power loss may have corrupted the records.
fn next_checked<'a>(
    scanner: &'a mut Scanner<'_>,
    log_start: i64,
) -> Result<Option<(u64, BatchHeader, Option<Batch<'a>>)>, ScanFault> {
    let Some((position, header)) = scanner.next_in_order(i64::MAX)? else { return Ok(None) };
    if header.last_offset() < log_start && !header.attributes.is_control() {
        return Ok(Some((position, header, None)));
    }
    scanner.back_to(position);
    Ok(scanner.next_batch()?.map(|(_, batch)| (position, header, Some(batch))))
}

/// The truncation of a last segment at its first invalid batch.
pub(crate) struct RebuildTruncation {
    pub(crate) description: String,
    /// False for a torn write.
    pub(crate) is_quarantined: bool,
}

/// Reads all segments and verifies every batch. `journalled` is whether the journal determined the log end.
///
/// # Errors
/// There is corruption before the log end.
pub(crate) fn rebuild(
    log: &Arc<PartitionLog>,
    journalled: bool,
) -> Result<Option<RebuildTruncation>, LogError> {
    let _io = log.lock_io();
    let dir = log.dir();
    crate::swap::finish_swaps(&*log.shared.disk, &dir).map_err(LogError::io("list", &dir))?;
    remove_reset_segments(log).map_err(LogError::io("remove old segments in", &dir))?;
    remove_aborted_files(log).map_err(LogError::io("remove files in", &dir))?;

    let before = *log.lock().segments.stored();
    let names = log.shared.disk.list(&dir).map_err(LogError::io("list", &dir))?;
    let mut bases: Vec<i64> = names.iter().filter_map(|n| parse_log_name(n)).collect();
    if journalled && before.end <= log.log_start_offset() {
        check_manifest(log, &[])?;
        return leave_all(log, before.segment, &bases).map(|()| None);
    }
    if journalled {
        // Segments after the one that the journal names hold only discarded data.
        bases.retain(|b| *b <= before.segment);
    }
    check_manifest(log, &bases)?;
    remove_empty(log, &mut bases, journalled.then_some(before.segment))?;
    // Data below the log start offset is irrelevant, and retention removes it.
    let log_start = log.log_start_offset();
    let below =
        bases.windows(2).take_while(|pair| pair.get(1).is_some_and(|next| *next <= log_start)).count();
    for old in bases.drain(..below) {
        remove_segment(log, old).map_err(LogError::io("remove", log.segment_path(old)))?;
    }
    let (Some(first), Some(last)) = (bases.first().copied(), bases.last().copied()) else {
        if before.position > 0 {
            let path = log.segment_path(before.segment);
            return Err(LogError::Damaged { path, position: 0, what: "the file is missing".to_owned() });
        }
        return Ok(None);
    };
    let now_ms = log.shared.clock.wall_ms();
    let interval = log.lock().options.index_interval_bytes;
    let mut epochs = LeaderEpochCache::default();
    let mut producers = PartitionProducers::default();
    let mut stored = StoredEnd { end: first, applied: before.applied, ..StoredEnd::default() };
    let mut sealed = Vec::new();
    // Offset after the last batch.
    let mut reached = first;
    let mut truncation = None;
    for (&base, &next_base) in bases.iter().zip(bases.iter().skip(1).chain([&i64::MAX])) {
        if stored.position > 0 {
            let max_timestamp = Some(stored.index.max_timestamp);
            sealed.push(Sealed { base: stored.segment, size: stored.position, max_timestamp });
            stored.sealed_bytes += stored.position;
        }
        stored.segment = base;
        stored.position = 0;
        stored.index = IndexCursor::default();
        stored.end = stored.end.max(base);
        let path = log.segment_path(base);
        let file = segment_file(log, base, OpenMode::Read).map_err(LogError::io("open", &path))?;
        let length = file.len().map_err(LogError::io("stat", &path))?;
        let is_end_known = journalled && base == before.segment;
        let length = if is_end_known { before.position } else { length };
        let mut entries = NewEntries::default();
        // The last segment's index may be stale.
        let segment = StoredSegment { base, size: length, end: next_base, sealed: true };
        let index = (base != last).then(|| FoundIndex::open(log, &segment));
        let scanner =
            index.as_ref().map_or(Scanner::new(&*file, 0, length), |index| index.scanner(&*file, 0));
        let mut scanner = scanner.expecting(stored.end);
        let fault = loop {
            match next_checked(&mut scanner, log_start) {
                Ok(None) => break None,
                Ok(Some((position, header, batch))) => {
                    // Without a gap, the next segment is left over from a truncation.
                    if header.base_offset > stored.end && header.last_offset() >= next_base {
                        let what =
                            format!("batch at offset {} overlaps the next segment", header.base_offset);
                        break Some(ScanFault::Bad { position, what });
                    }
                    // As in an append, the epoch may have started in the preceding gap.
                    epochs.note(header.partition_leader_epoch, reached);
                    reached = header.next_offset();
                    match batch {
                        Some(batch) => producers.note_batch(&batch, now_ms),
                        None => producers.note(&header, now_ms),
                    }
                    let indexed = IndexedBatch::new(&header, position, stored.end);
                    stored.index.batch(base, indexed, interval, &mut entries);
                    stored.position = position + header.total_size() as u64;
                    stored.end = header.next_offset();
                }
                Err(fault) => break Some(fault),
            }
        };
        let flaw = if base == last { RecoveryFinding::LastSegment } else { RecoveryFinding::EarlierSegment };
        let extent = if is_end_known { LogCoverage::Inside } else { LogCoverage::Unknown };
        match fault {
            Some(ScanFault::Bad { position, what })
                if decide(flaw, extent, false) == RecoveryAction::Truncate =>
            {
                let left = length - position;
                let is_quarantined = quarantine_rest(log, &*file, position, stored.end)?;
                let description = format!(
                    "partition {} was truncated at offset {}: dropped {left} bytes of {} from byte \
                         {position}: {what}",
                    log.key(),
                    stored.end,
                    path.display()
                );
                truncation = Some(RebuildTruncation { description, is_quarantined });
                truncate_segment(log, base, position).map_err(LogError::io("truncate", &path))?;
            }
            Some(fault) => return Err(fault.into_error(&path)),
            None => {}
        }
        if base != last {
            stored.index.seal(base, stored.end, next_base, stored.position, &mut entries);
        }
        write_rebuilt(log, base, &entries.bytes)
            .map_err(LogError::io("write", dir.join(index_name(base))))?;
    }
    if stored.position == 0 && stored.segment < stored.end {
        // The segment does not continue the log: it is left over from a truncation.
        remove_segment(log, stored.segment).map_err(LogError::io("remove", &dir))?;
        stored.segment = stored.end;
    }
    let mut state = log.lock();
    let end = if journalled { before.end.max(stored.end) } else { stored.end };
    state.segments.on_rebuilt(StoredEnd { end, ..stored }, sealed, last);
    let active = ActiveSegment { segment: stored.segment, position: stored.position, created_ms: now_ms };
    state.head.restore(end, active, epochs);
    producers.advance_start(log.log_start_offset());
    producers.transactions.shorten_history();
    state.head.producers = producers;
    state.head.tail.clear().uncount(&log.shared.counters);
    state.compaction.on_recovery(end);
    log.mark_dirty(&mut state);
    log.offsets.advance_start(first);
    log.offsets.set_durable_end(end);
    log.publish_unstable(&mut state);
    log.recount(&state);
    Ok(truncation)
}

/// Saves the rest of the last segment from the damage at `position`, where offset `end` should be, unless it is a torn
/// write. Returns whether it did.
///
/// # Errors
/// It cannot be saved. The error is that of damage, so that only this log goes offline.
fn quarantine_rest(
    log: &PartitionLog,
    file: &dyn DiskFile,
    position: u64,
    end: i64,
) -> Result<bool, LogError> {
    if is_torn(file, position).map_err(|fault| fault.into_error(&log.dir()))? {
        return Ok(false);
    }
    let crc = file.len().and_then(|length| crc_of(file, position, length - position));
    let (disk, root) = (&*log.shared.disk, &log.shared.root);
    let entry = QuarantineEntry {
        // A repeated recovery finds the same entry.
        path: QuarantineEntry::path_in(
            root,
            log.key(),
            end,
            crc.map_err(LogError::io("read", log.dir()))?.into(),
        ),
        key: log.key(),
        topic: None,
        reason: QuarantineReason::Corrupt,
        time_ms: log.shared.clock.wall_ms(),
        start_offset: end,
        end_offset: None,
        bytes: 0,
    };
    entry.create_with_copy(disk, file, position).map(|()| true).map_err(|error| {
        let what = format!("the batch is corrupt, and it cannot be quarantined: {error}");
        LogError::Damaged { path: log.dir(), position, what }
    })
}

/// Finds the end of a log whose rebuild has failed, from the headers in its last segment. The log stays offline, but
/// must not look empty: clients, coordinators and other replicas would act on that.
pub(crate) fn find_end(log: &PartitionLog) -> io::Result<()> {
    let names = log.shared.disk.list(&log.dir())?;
    let bases = Vec::from_iter(names.iter().filter_map(|name| parse_log_name(name)));
    let Some((&last, earlier)) = bases.split_last() else { return Ok(()) };
    let sizes = earlier.iter().map(|base| log.shared.disk.file_len(&log.segment_path(*base)));
    let sealed_bytes = sizes.sum::<io::Result<u64>>()?;
    let mut stored = StoredEnd { end: last, segment: last, sealed_bytes, ..StoredEnd::default() };
    let (file, mut epochs) = (segment_file(log, last, OpenMode::Read)?, LeaderEpochCache::default());
    let mut scanner = Scanner::new(&*file, 0, file.len()?);
    while let Some((position, header)) = scanner.next_header().ok().flatten() {
        epochs.note(header.partition_leader_epoch, stored.end);
        (stored.end, stored.position) =
            (stored.end.max(header.next_offset()), position + header.total_size() as u64);
    }
    let mut state = log.lock();
    let active = ActiveSegment { segment: stored.segment, position: stored.position, ..state.head.active() };
    state.head.restore(stored.end, active, epochs);
    state.segments.on_end_found(stored);
    log.offsets.set_durable_end(stored.end);
    log.recount(&state);
    Ok(())
}

/// Handles a log that is empty according to the journal. Retention may have removed its `last` segment too, so that
/// replay recreated it with a hole.
fn leave_all(log: &Arc<PartitionLog>, last: i64, bases: &[i64]) -> Result<(), LogError> {
    log.evict(i64::MAX);
    leave_segment(log, last)?;
    for base in bases {
        remove_segment(log, *base).map_err(LogError::io("remove", log.segment_path(*base)))?;
    }
    let mut state = log.lock();
    state.segments.remove_sealed();
    log.recount(&state);
    Ok(())
}

/// Removes empty segments, except the one that the journal names and the very last, whose name preserves the log's
/// offset.
fn remove_empty(log: &PartitionLog, bases: &mut Vec<i64>, named: Option<i64>) -> Result<(), LogError> {
    let mut left = bases.len();
    let mut kept = Vec::with_capacity(left);
    for base in bases.drain(..) {
        let path = log.segment_path(base);
        let length = log.shared.disk.file_len(&path).map_err(LogError::io("stat", &path))?;
        if length == 0 && left > 1 && named != Some(base) {
            remove_segment(log, base).map_err(LogError::io("remove", path))?;
            left -= 1;
        } else {
            kept.push(base);
        }
    }
    *bases = kept;
    Ok(())
}

fn write_rebuilt(log: &PartitionLog, base: i64, entries: &[u8]) -> io::Result<()> {
    index::write(&*index_file(log, base, OpenMode::Create)?, entries)
}
