//! Converts between a log's state and its checkpoint record.

use std::sync::Arc;

use super::log::{LogShared, PartitionLog, SHORT_SEGMENT};
use super::segments::{
    reindex_locked, rescue_segment, segment_file, spill_aborted, spill_locked, sync_new_files,
};
use super::state::{ActiveSegment, CleanerProgress, LeaderEpochCache, LogSegments, LogState, StoredEnd};
use crate::checkpoint::PartitionCheckpoint;
use crate::disk::{OpenMode, flush};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::producers::PartitionProducers;
use crate::segment::log_name;

/// Spills written batches and fsyncs the segments, which leaves little work for `store_for_checkpoint`.
pub(crate) fn settle_segments(log: &PartitionLog) -> Result<(), LogError> {
    let _io = log.lock_io();
    // The directory may be removed at any moment.
    if log.lock().deleted {
        return Ok(());
    }
    spill_locked(log).map_err(LogError::io("write segments of", log.dir()))?;
    let segments = log.lock().segments.fsyncs.take_written();
    flush_segments(log, &segments)
}

/// Fsyncs the given dirty segments. The caller holds the I/O lock.
fn flush_segments(log: &PartitionLog, segments: &[i64]) -> Result<(), LogError> {
    for segment in segments {
        let path = log.segment_path(*segment);
        let sync = || {
            // Retention may have removed the segment since. If something else has, appends went to a removed file.
            if !log.shared.disk.exists(&path)? {
                let is_in_log = log
                    .lock()
                    .segments
                    .first_from(*segment)
                    .is_some_and(|found| found.base == *segment && found.end > log.log_start_offset());
                if is_in_log {
                    rescue_segment(log, *segment);
                }
                return Ok(());
            }
            flush(&*segment_file(log, *segment, OpenMode::Read)?)?;
            sync_new_files(log, *segment)
        };
        if let Err(e) = sync() {
            log.lock().segments.fsyncs.note_failure(segments);
            return Err(LogError::io("fsync", path)(e));
        }
    }
    Ok(())
}

/// Spills written batches, fsyncs the segments, and returns the checkpoint record, or `None` if the log was
/// deleted.
pub(crate) fn store_for_checkpoint(log: &PartitionLog) -> Result<Option<PartitionCheckpoint>, LogError> {
    let _io = log.lock_io();
    {
        let mut state = log.lock();
        // Any later change marks the log dirty again.
        state.journal.mark_clean();
        if state.deleted {
            return Ok(None);
        }
    }
    spill_locked(log).map_err(LogError::io("write segments of", log.dir()))?;
    // Recovery assumes that the index is complete, which it may not be after a failed truncation.
    if let Err(e) = reindex_locked(log)
        && e.is_full()
    {
        return Err(e);
    }
    spill_aborted(log)?;
    let (record, segments) = {
        let mut state = log.lock();
        if state.deleted {
            return Ok(None);
        }
        let stored = *state.segments.stored();
        state.head.producers.pack();
        let (producers, transactions) = state.head.producers.as_of(stored.end);
        let record = PartitionCheckpoint {
            // The log start may have passed the stored end. The journal then has both changes, or neither after a
            // power loss.
            log_start: log.log_start_offset().min(stored.end),
            end: stored.end,
            segment: stored.segment,
            position: stored.position,
            created_ms: state.head.active().created_ms,
            index: stored.index,
            sealed_bytes: stored.sealed_bytes,
            applied: stored.applied,
            cleaned_to: state.compaction.cleaned().to,
            cleaned_horizon_ms: state.compaction.cleaned().horizon_ms,
            epochs: state.head.epochs().entries().iter().copied().filter(|e| e.1 < stored.end).collect(),
            producers,
            transactions,
            offline: state.integrity.offline().map(str::to_owned),
        };
        (record, state.segments.begin_checkpoint())
    };
    flush_segments(log, &segments)?;
    Ok(Some(record))
}

/// Restores a log from its checkpoint record without touching its files.
pub(crate) fn restore_log(
    shared: &Arc<LogShared>,
    key: PartitionKey,
    r: PartitionCheckpoint,
) -> Arc<PartitionLog> {
    let mut state = LogState::empty(Arc::default(), r.end);
    let active = ActiveSegment { segment: r.segment, position: r.position, created_ms: r.created_ms };
    state.head.restore(r.end, active, LeaderEpochCache::from_entries(r.epochs));
    state.segments = LogSegments::restore(StoredEnd {
        end: r.end,
        segment: r.segment,
        position: r.position,
        index: r.index,
        sealed_bytes: r.sealed_bytes,
        applied: r.applied,
        reindex: false,
    });
    state.journal.set_applied(r.applied);
    state.head.producers = PartitionProducers::restore(&r.producers, r.transactions);
    // A transaction's only remaining records may have been appended after the checkpoint.
    state.head.producers.advance_start(r.log_start);
    // Recovery checks that file again, because it may have been restored.
    let was_short = r
        .offline
        .as_ref()
        .is_some_and(|why| why.contains(&format!("{} {SHORT_SEGMENT}", log_name(r.segment))));
    if let Some(why) = r.offline.filter(|_| !was_short) {
        state.integrity.take_offline(&why);
    }
    state.compaction.set_cleaned(CleanerProgress { to: r.cleaned_to, horizon_ms: r.cleaned_horizon_ms });
    state.compaction.on_recovery(r.end);
    let log = PartitionLog::new(shared.clone(), key, r.log_start, state);
    log.settle_transactions();
    if was_short {
        log.suspect(r.segment);
    }
    Arc::new(log)
}
