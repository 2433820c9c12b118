//! Log truncation: for a follower that diverged from its leader, or a recovery that finds less than was appended.

use std::sync::Arc;

use super::relearn::relearn_transactions;
use super::reset::reset_log;
use crate::disk::OpenMode;
use crate::entry::TruncationPoint;
use crate::error::{AppendError, LogError};
use crate::fault::StorageFault;
use crate::partition::faults::offline_if_damaged;
use crate::partition::log::PartitionLog;
use crate::partition::segments::{
    FoundIndex, ensure_listed_locked, reindex, remove_segment, segment_file, truncate_segment,
    unlist_segments, update_manifest,
};
use crate::partition::state::{LogState, PendingTruncation, StoredSegment};
use crate::queue::QueueItem;

pub(crate) fn truncate_end(log: &Arc<PartitionLog>, end: i64, is_urgent: bool) -> Result<(), AppendError> {
    let _one_at_a_time = log.truncations.lock();
    let (truncating, is_begun) = {
        let mut state = log.lock();
        state.usable()?;
        let is_begun = state.head.is_truncating();
        let Some(truncating) = state.head.request_truncation(end) else { return Ok(()) };
        (truncating, is_begun)
    };
    match truncating {
        PendingTruncation::BackTo(end) => truncate(log, end, is_urgent && !is_begun)?,
        PendingTruncation::Reset { offset, .. } => reset_log(log, offset)?,
    }
    log.lock().head.finish_truncation();
    update_manifest(log);
    Ok(())
}

/// Truncates the log. With `may_leave_segment`, the next batch starts a new segment if that avoids a checkpoint.
fn truncate(log: &Arc<PartitionLog>, end: i64, may_leave_segment: bool) -> Result<(), AppendError> {
    let failed = || AppendError::Storage(StorageFault::Unwritten);
    let housekeeper = log.shared.housekeeper()?;
    if !housekeeper.write_and_wait() {
        return Err(failed());
    }
    let io = log.lock_io();
    if leaves_no_segment(log, end)? {
        drop(io);
        return reset_log(log, end);
    }
    let point = find_truncation_point(log, end)?.before_gap();
    if point.segment < log.lock().segments.stored().segment {
        unlist_segments(log, point.segment..)?;
    }
    let leaves_segment = {
        let mut state = log.lock();
        log.queue(&mut state, &QueueItem::Truncate(point))?;
        may_leave_segment && state.is_in_memory_alone(point)
    };
    // Remove files only once the entry is durable. Otherwise a power loss could leave a log with missing files.
    if !housekeeper.flush_and_wait() || log.lock().journal.is_rolled_back() {
        return Err(failed());
    }
    for segment in apply_truncation(log, point)? {
        remove_segment(log, segment).map_err(LogError::io("remove", log.segment_path(segment)))?;
    }
    let path = log.segment_path(point.segment);
    if log.shared.disk.exists(&path).map_err(LogError::io("stat", &path))? {
        truncate_segment(log, point.segment, point.position).map_err(LogError::io("truncate", path))?;
    }
    if leaves_segment {
        log.lock().head.leave_segment();
    }
    drop(io);
    reindex(log)?;
    relearn_transactions(log)?;
    if leaves_segment {
        // No append will reuse the positions of truncated batches.
        return Ok(());
    }
    // New appends may reuse the positions of old batches, which recovery must not replay over them.
    Ok(housekeeper.checkpoint_one(log)?)
}

/// Returns whether `end` precedes all segments, for example because retention removed its segment. Memory and the
/// journal may still hold batches of that segment, but a truncation entry must not refer to it. The caller holds
/// the I/O lock.
fn leaves_no_segment(log: &PartitionLog, end: i64) -> Result<bool, LogError> {
    ensure_listed_locked(log)?;
    let state = log.lock();
    // An expired segment counts as removed: a power loss may have restored an incomplete file.
    let log_start = log.log_start_offset();
    let first = state.segments.all_sealed().find(|segment| segment.end > log_start);
    let first = first.map_or(state.segments.stored().segment, |segment| segment.base);
    // Or such a truncation failed while removing the files.
    Ok(end < first.min(log_start) || (state.segments.unfinished_reset().is_some() && state.head.end() == end))
}

/// Finds the truncation point that removes everything at or above `end`. The whole log must be written.
fn find_truncation_point(log: &PartitionLog, end: i64) -> Result<TruncationPoint, LogError> {
    ensure_listed_locked(log)?;
    let segments = {
        let state = log.lock();
        if state.head.end() <= end {
            // An earlier truncation got this far and then failed. The last batches may be only in memory, so the
            // next batch goes after them and not at the end of the files.
            let active = state.head.active();
            return Ok(TruncationPoint {
                end: state.head.end(),
                segment: active.segment,
                position: active.position,
            });
        }
        let in_memory = state.head.tail.reaches_back_to(end);
        let found = state.head.tail.batches().find(|b| b.last_offset >= end);
        if let Some(batch) = found.filter(|_| in_memory) {
            let (segment, position) = (batch.segment, batch.position);
            return Ok(TruncationPoint { end: end.min(batch.base_offset), segment, position });
        }
        Vec::from_iter(state.segments.all_sealed().chain([state.segments.last()]))
    };
    let after = segments.partition_point(|segment| segment.base <= end);
    let Some(segment @ &StoredSegment { base, size, end: limit, .. }) = segments.get(after.saturating_sub(1))
    else {
        return Ok(TruncationPoint { end, segment: end, position: 0 });
    };
    let path = log.segment_path(base);
    if size > 0 {
        let file = segment_file(log, base, OpenMode::Read)
            .map_err(|e| offline_if_damaged(log, LogError::io("open", &path)(e)))?;
        let index = FoundIndex::open(log, segment);
        let mut scanner = index.scanner(&*file, 0);
        while let Some((position, header)) =
            scanner.next_in_order(limit).map_err(|f| offline_if_damaged(log, f.into_error(&path)))?
        {
            if header.last_offset() >= end {
                return Ok(TruncationPoint { end: end.min(header.base_offset), segment: base, position });
            }
        }
    }
    // The end falls into a compaction gap after the segment's last batch.
    Ok(TruncationPoint { end, segment: base, position: size })
}

/// Removes everything after `point` from the log's state. Returns the segments whose files are obsolete.
///
/// The caller holds the I/O lock or has exclusive access, and calls `reindex` afterwards: during
/// replay, the segment may not match its state at the truncation until the replay completes.
pub(crate) fn apply_truncation(log: &PartitionLog, point: TruncationPoint) -> Result<Vec<i64>, LogError> {
    let (is_in_files, mut gone) = {
        let mut state = log.lock();
        let is_in_files = state.segments.stored().end > point.end;
        let segments = state.truncate_memory(point, log.log_start_offset(), &log.shared.counters);
        publish_truncation(log, &mut state, point.end);
        (is_in_files, segments)
    };
    gone.retain(|base| *base > point.segment);
    if !is_in_files {
        return Ok(gone);
    }
    ensure_listed_locked(log)?;
    let mut state = log.lock();
    state.segments.truncate(point, &mut gone);
    // A read that started meanwhile still has the old sizes, and must not report the shorter file as corrupt.
    state.reads.invalidate();
    log.recount(&state);
    Ok(gone)
}

/// Publishes the offsets of a truncated log.
fn publish_truncation(log: &PartitionLog, state: &mut LogState, end: i64) {
    log.offsets.truncate(end);
    log.publish_unstable(state);
    let start = log.offsets.lower_start(end);
    if start > end {
        tracing::warn!(partition = %log.key, offset = end, log_start = start, "truncating log below its log start offset");
    }
    log.recount(state);
}

#[cfg(test)]
mod tests {
    use chronik_records::{BatchBuilder, BatchOptions};

    use super::*;
    use crate::manager::tests::a_log;

    /// As when the disk was full during the truncation's checkpoint.
    #[test]
    fn a_resumed_truncation_keeps_unspilled_batches() {
        let (_folder, manager, log) = a_log();
        let append = || {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            batch.append(1, None, Some(b"value"), &[]).unwrap();
            log.append(batch.finish().unwrap(), crate::BatchOrigin::producer(0, 0)).unwrap();
        };
        (0..3).for_each(|_| append());
        manager.checkpoint().unwrap();
        (0..6).for_each(|_| append());
        assert!(log.shared.housekeeper().unwrap().write_and_wait());
        assert!(log.lock().head.request_truncation(8).is_some());
        apply_truncation(&log, find_truncation_point(&log, 8).unwrap()).unwrap();
        log.truncate_to(8).unwrap();
        append();
        manager.checkpoint().unwrap();
        log.evict(9);
        assert_eq!(log.log_end_offset(), 9);
        for offset in 0..9 {
            let plan = log.read(offset, 1, 9, true).unwrap();
            assert_eq!(plan.next_offset, offset + 1, "record {offset} is lost");
        }
        manager.close().unwrap();
    }
}
