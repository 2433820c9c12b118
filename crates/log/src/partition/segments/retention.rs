//! Time- and size-based retention.

use std::sync::Arc;

use super::aborted::remove_old_aborted_files;
use super::files::remove_segment;
use super::indexes::max_timestamp_of;
use super::listing::{ensure_listed_locked, stored_segments, update_manifest};
use super::manifest::unlist_segments;
use super::spill::roll_segment;
use super::table_hold::waits_for_table;
use crate::error::{AppendError, LogError};
use crate::partition::head::delete_records;
use crate::partition::log::PartitionLog;
use crate::partition::state::{LogState, StoredSegment, TailBatch};
use crate::producers::idle::forget_producers;
use crate::queue::QueueItem;

/// Advances the log start offset according to `retention.ms` and `retention.bytes`. Returns whether segments can be
/// removed once that is flushed. With `is_disk_full`, nothing is written to segments.
pub(crate) fn apply_retention(
    log: &Arc<PartitionLog>,
    now_ms: i64,
    is_disk_full: bool,
) -> Result<bool, LogError> {
    let (options, sealed_bytes, active_bytes, is_emptied) = {
        let mut state = log.lock();
        if state.deleted || state.integrity.offline().is_some() {
            return Ok(false);
        }
        forget_producers(&mut state.head.producers, now_ms, log.shared.options.producer_id_expiration_ms);
        log.count_producers(&mut state);
        let is_emptied = state.is_emptied(log.log_start_offset());
        (
            state.options.clone(),
            state.segments.stored().sealed_bytes,
            state.segments.stored().position,
            is_emptied,
        )
    };
    // Most partitions have at most one segment, so avoid touching their files.
    let by_time = options.cleanup.delete && options.retention_ms >= 0;
    let nothing_stays = options.cleanup.delete && options.retention_bytes == 0;
    let active_may_expire = (active_bytes > 0 || is_disk_full) && (by_time || nothing_stays)
        || active_bytes > 0 && options.local_retention.is_some();
    if sealed_bytes == 0 && !active_may_expire && !is_emptied {
        return Ok(false);
    }
    let settled = log.settled_offset();
    let log_start = log.log_start_offset();
    let (uploaded, confirmed) = {
        let uploads = &log.lock().segments.uploads;
        (uploads.uploaded(), uploads.confirmed())
    };
    // The local records may be the last copy, so those beyond `confirmed` only expire.
    let (mut start, mut unconfirmed_end) = (log_start, None);
    let mut size = log.size();
    for segment in stored_segments(log)?.0 {
        if segment.end > settled {
            break;
        }
        if segment.end <= log_start {
            size = size.saturating_sub(segment.size);
            continue;
        }
        let total = options.cleanup.delete.then_some((options.retention_ms, options.retention_bytes));
        let local = options.local_retention.filter(|_| segment.end <= uploaded);
        if log.lock().integrity.concerns(segment.base) && max_timestamp_of(log, &segment).is_err() {
            // Its age is unknown, so it expires with the next segment.
            size = size.saturating_sub(segment.size);
            continue;
        }
        let exceeds = |limits: Option<(i64, i64)>, is_local| {
            let Some((most_ms, most_bytes)) = limits else { return Ok(false) };
            let is_over = u64::try_from(most_bytes)
                .is_ok_and(|most| (segment.sealed || most == 0) && size.saturating_sub(segment.size) >= most);
            Ok::<_, LogError>(is_over || (most_ms >= 0 && is_old(log, &segment, now_ms, most_ms, is_local)?))
        };
        let limits = (options.retention_ms, options.retention_bytes);
        let leaves_both_tiers = exceeds(total, false)?
            && !waits_for_table(log, &options, &segment, now_ms, size.saturating_sub(segment.size), limits)?;
        if !leaves_both_tiers && !exceeds(local, true)? {
            break;
        }
        if !segment.sealed && !is_disk_full {
            match roll_segment(log) {
                Ok(true) => {}
                Ok(false) => break,
                // Removing the earlier segments frees space.
                Err(e) if e.is_full() => break,
                Err(e) => return Err(e),
            }
        }
        size = size.saturating_sub(segment.size);
        if unconfirmed_end.is_none() && (leaves_both_tiers || segment.end <= confirmed) {
            start = segment.end;
        } else {
            unconfirmed_end = Some(segment.end.min(uploaded));
        }
    }
    log.lock().segments.uploads.set_expired(unconfirmed_end);
    if is_disk_full && (by_time || nothing_stays) {
        let table_offset = log.table_offset();
        // On a full disk, unspilled batches may never reach a segment.
        let is_expired = |batch: &TailBatch| {
            let age = now_ms.saturating_sub(batch.max_timestamp);
            let hold = options.table_hold.filter(|_| batch.last_offset >= table_offset);
            (nothing_stays || (batch.max_timestamp >= 0 && age > options.retention_ms))
                && !hold.is_some_and(|hold| hold.keeps(age, 0, options.retention_ms, options.retention_bytes))
        };
        let state = log.lock();
        let mut unspilled = state.head.tail.unspilled();
        if start >= state.segments.stored().end && state.head.end() <= settled && unspilled.all(is_expired) {
            start = state.head.end();
        }
    }
    if start > log_start {
        match delete_records(log, start) {
            Ok(_) => {
                tracing::debug!(partition = %log.key, from = log_start, to = start, "retention advanced the log start offset")
            }
            // Storage is rejecting writes. The next pass retries.
            Err(AppendError::Log(e)) => return Err(e),
            Err(_) => return Ok(false),
        }
    }
    let mut state = log.lock();
    let log_start = log.log_start_offset();
    // During a truncation, the journal must not record the log's previous state.
    let has_old_segments = state.segments.all_sealed().next().is_some_and(|first| first.end <= log_start);
    if state.head.is_truncating() || !(has_old_segments || state.is_emptied(log_start)) {
        return Ok(false);
    }
    Ok(!state.journal.is_rolled_back() || log.queue(&mut state, &QueueItem::LogStart(log_start)).is_ok())
}

/// Returns whether a segment's newest record is older than `retention_ms`. Without timestamps this uses the file's
/// modification time, which on a follower may be later than on the leader. Local retention also uses it for a
/// timestamp in the future, which would keep all later segments on the disk.
fn is_old(
    log: &PartitionLog,
    segment: &StoredSegment,
    now_ms: i64,
    retention_ms: i64,
    is_local: bool,
) -> Result<bool, LogError> {
    let mut newest = max_timestamp_of(log, segment)?;
    if newest < 0 || (is_local && newest > now_ms) {
        let path = log.segment_path(segment.base);
        newest = log.shared.disk.modified_ms(&path).map_err(LogError::io("stat", path))?;
    }
    Ok(now_ms.saturating_sub(newest) > retention_ms)
}

/// Removes the segments that are entirely below both the log start offset and `flushed`, the start that the caller
/// knows to be durable. They stay if a full disk rejected the new start.
pub(crate) fn remove_old_segments(log: &Arc<PartitionLog>, flushed: i64) -> Result<usize, LogError> {
    let io = log.lock_io();
    ensure_listed_locked(log)?;
    // The log may have been reset to a lower offset.
    let log_start = log.log_start_offset().min(flushed);
    let last_gone = {
        let state = log.lock();
        state.segments.all_sealed().take_while(|segment| segment.end <= log_start).last()
    };
    if let Some(last) = last_gone {
        unlist_segments(log, ..=last.base)?;
    }
    let gone = {
        let mut state = log.lock();
        state.usable()?;
        if state.journal.is_rolled_back() {
            return Ok(0);
        }
        if state.is_emptied(log_start) {
            seal_deleted(log, &mut state);
        }
        let gone = state.segments.remove_below(log_start);
        if !gone.is_empty() {
            state.reads.invalidate();
            let first = state.segments.first_base();
            state.integrity.forget_before(first);
        }
        log.recount(&state);
        gone
    };
    remove_old_aborted_files(log, log_start)?;
    for segment in &gone {
        let path = log.segment_path(segment.base);
        remove_segment(log, segment.base).map_err(LogError::io("remove", path))?;
    }
    drop(io);
    update_manifest(log);
    Ok(gone.len())
}

/// Seals the segments of a log whose records are all deleted, so that they can be removed. Unlike
/// `roll_segment`, this writes nothing and drops the batches in memory. The caller holds the I/O lock.
fn seal_deleted(log: &Arc<PartitionLog>, state: &mut LogState) {
    let (end, unspilled) = (state.head.end(), state.head.tail.unspilled().map(|batch| batch.segment));
    state.segments.seal_deleted(unspilled, end, state.journal.applied());
    state.head.tail.clear().uncount(&log.shared.counters);
    state.head.start_segment();
    log.mark_dirty(state);
}
