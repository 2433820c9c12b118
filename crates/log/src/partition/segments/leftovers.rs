//! Brings the files that an earlier run left in line with the recovered log.

use std::io;

use super::aborted::remove_aborted_files;
use super::files::{remove_segment, remove_stale, segment_file, sync_new_files, truncate_segment};
use crate::disk::OpenMode;
use crate::error::LogError;
use crate::partition::log::PartitionLog;
use crate::segment::parse_log_name;

/// Compares the length of the last stored segment's file with its expected length.
pub(crate) fn compare_length(log: &PartitionLog) -> std::cmp::Ordering {
    let (segment, position) = {
        let state = log.lock();
        (state.segments.stored().segment, state.segments.stored().position)
    };
    match log.shared.disk.file_len(&log.segment_path(segment)) {
        Ok(length) => length.cmp(&position),
        Err(e) if e.kind() == io::ErrorKind::NotFound => 0.cmp(&position),
        Err(_) => std::cmp::Ordering::Equal,
    }
}

/// Removes data past the log end that an earlier run wrote and then lost or rolled back. Otherwise a rebuild after
/// a lost checkpoint would treat it as part of the log.
pub(crate) fn remove_leftovers(log: &PartitionLog) -> Result<(), LogError> {
    let (segment, position) = {
        let state = log.lock();
        if state.deleted || state.integrity.offline().is_some() {
            return Ok(());
        }
        (state.head.active().segment, state.head.active().position)
    };
    remove_reset_segments(log).map_err(LogError::io("remove old segments in", log.dir()))?;
    let path = log.segment_path(segment);
    if log.shared.disk.file_len(&path).is_ok_and(|length| length > position) {
        truncate_segment(log, segment, position).map_err(LogError::io("truncate", path))?;
        log.lock().segments.fsyncs.note_unsettled(segment);
    }
    remove_stale(log, segment, i64::MAX).map_err(LogError::io("remove old segments in", log.dir()))
}

/// Fsyncs the segments written before this startup whose data is not in the journal.
pub(crate) fn flush_unsettled(log: &PartitionLog) -> Result<(), LogError> {
    let segments = log.lock().segments.fsyncs.take_unsettled();
    for segment in segments {
        let path = log.segment_path(segment);
        let sync = || {
            // Retention may have removed the segment since.
            if !log.shared.disk.exists(&path)? {
                return Ok(());
            }
            segment_file(log, segment, OpenMode::Read)?.sync_data()?;
            sync_new_files(log, segment)
        };
        sync().map_err(LogError::io("fsync", path))?;
    }
    Ok(())
}

/// Handles a possibly incomplete file of `segment`, the last one at the checkpoint or after a truncation. Returns
/// whether the segment was dropped.
///
/// If the segment is entirely below the log start offset, retention may have removed it. Its journalled batches are
/// then dropped too and the log rolls to a new segment, because batches appended after a hole could not be found.
pub(crate) fn leave_segment(log: &PartitionLog, segment: i64) -> Result<bool, LogError> {
    let log_start = log.log_start_offset();
    let mut state = log.lock();
    let is_needed = state.head.tail.batches().any(|b| b.segment == segment && b.last_offset >= log_start);
    if is_needed || state.segments.find(segment).is_some_and(|stored| stored.end > log_start) {
        return Ok(false);
    }
    state.head.tail.remove_segment(segment).uncount(&log.shared.counters);
    let next =
        state.head.tail.batches().next().map_or(state.head.end(), |next| next.base_offset.min(log_start));
    state.segments.remove(segment, next);
    if state.head.active().segment == segment {
        state.head.start_segment();
    }
    log.recount(&state);
    drop(state);

    remove_segment(log, segment).map_err(LogError::io("remove", log.segment_path(segment)))?;
    Ok(true)
}

/// During recovery, removes the segments of a reset that the last run did not finish.
pub(crate) fn remove_reset_segments(log: &PartitionLog) -> std::io::Result<()> {
    let Some(offset) = log.lock().segments.unfinished_reset() else { return Ok(()) };
    let (disk, dir) = (&*log.shared.disk, log.dir());
    if disk.exists(&dir)? {
        crate::swap::finish_swaps(disk, &dir)?;
        remove_aborted_files(log)?;
        for base in disk.list(&dir)?.iter().filter_map(|n| parse_log_name(n)) {
            if base < offset {
                remove_segment(log, base)?;
            }
        }
        disk.sync_dir(&dir)?;
    }
    log.lock().segments.finish_reset();
    Ok(())
}
