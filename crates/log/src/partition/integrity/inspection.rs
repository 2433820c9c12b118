//! The log's interface to the scrubber.

use crate::error::LogError;
use crate::files::FileKind;
use crate::partition::log::PartitionLog;
use crate::partition::segments::{ensure_listed, file_key, spill, update_manifest};
use crate::partition::state::{DamagedRange, StoredSegment};

/// Returns the next segment to inspect, like `segment_to_scrub`.
pub(crate) fn segment_to_inspect(log: &PartitionLog) -> Result<Option<(StoredSegment, u64)>, LogError> {
    log.lock().usable()?;
    ensure_listed(log)?;
    update_manifest(log);
    if !log.lock().integrity.needs_inspection() {
        return Ok(None);
    }
    // Direct batches are in their files, but only spilled ones count as stored.
    if let Err(error) = spill(log).map_err(LogError::io("write segments of", log.dir()))
        && !error.is_full()
    {
        log.shared.housekeeper()?.storage_failed(&error.to_string());
    }
    let state = &mut *log.lock();
    let next = state.integrity.next_inspection(
        &state.segments,
        log.log_start_offset(),
        log.shared.clock.monotonic_ms(),
    );
    Ok(next.map(|segment| (segment, state.integrity.generation_of(segment.base))))
}

/// Completes the inspection of a segment, whose result is recorded.
pub(crate) fn finish_inspection(log: &PartitionLog, segment: &StoredSegment, is_intact: bool) {
    if segment.sealed {
        // An operator may have replaced the file.
        log.shared.files.forget(file_key(log, segment.base, FileKind::Log));
    }
    log.lock().integrity.finish_inspection(segment.base, is_intact, log.shared.clock.monotonic_ms());
}

/// Returns the first segment to scrub from base offset `base` on, and the generation to pass to
/// `record_scrub`.
pub(crate) fn segment_to_scrub(
    log: &PartitionLog,
    base: i64,
) -> Result<Option<(StoredSegment, u64)>, LogError> {
    log.lock().usable()?;
    ensure_listed(log)?;
    let state = log.lock();
    Ok(state.segments.first_from(base).map(|segment| (segment, state.integrity.generation_of(segment.base))))
}

/// Replaces a segment's known corrupt ranges with those that a scan has `found`. Returns false if the segment
/// changed during the scan.
pub(crate) fn record_scrub(
    log: &PartitionLog,
    segment: i64,
    generation: u64,
    found: &[DamagedRange],
) -> bool {
    // Wait for any file change in progress.
    let _io = log.lock_io();
    let mut state = log.lock();
    let is_there = state.segments.first_from(segment).is_some_and(|stored| stored.base == segment);
    if !is_there
        || state.deleted
        || state.head.is_truncating()
        || !state.integrity.is_unchanged_since(segment, generation)
    {
        return false;
    }
    state.integrity.record_scan(segment, found, log.shared.options.is_replicated);
    drop(state);
    if let Some(last) = found.last() {
        // Reads through the tail would not avoid the ranges.
        log.evict(last.next_offset);
    }
    true
}
