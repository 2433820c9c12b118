//! Applies journal entries to a log during recovery.

use std::io;
use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;
use chronik_records::{Batch, BatchHeader, HEADER_SIZE};

use super::log::{LogShared, PartitionLog};
use super::segments::segment_file;
use super::state::{ActiveSegment, LogHead, LogSegments, LogState, StoredEnd, TailBatch};
use crate::counters::count;
use crate::disk::OpenMode;
use crate::entry::{JournalPosition, PartitionDefinition};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;

/// Creates a log whose state is unknown until its segments are read.
pub(crate) fn unknown_log(shared: &Arc<LogShared>, key: PartitionKey) -> Arc<PartitionLog> {
    Arc::new(PartitionLog::new(shared.clone(), key, 0, LogState::empty(Arc::default(), 0)))
}

/// Creates a log from its definition entry at journal position `at`.
pub(crate) fn defined_log(
    shared: &Arc<LogShared>,
    d: &PartitionDefinition,
    at: JournalPosition,
    options: Arc<PartitionOptions>,
) -> Arc<PartitionLog> {
    let mut state = LogState::empty(options, d.end_offset);
    let active = ActiveSegment {
        segment: d.active_base,
        position: d.active_position,
        created_ms: d.active_created_ms,
    };
    state.head = LogHead::new(d.end_offset, active);
    state.segments = LogSegments::new(StoredEnd {
        end: d.end_offset,
        segment: d.active_base,
        position: d.active_position,
        sealed_bytes: d.sealed_bytes,
        applied: at,
        ..StoredEnd::default()
    });
    let log = Arc::new(PartitionLog::new(shared.clone(), d.key, d.log_start, state));
    log.mark_dirty(&mut log.lock());
    log
}

/// Returns the segment and position of the next batch in a replay.
pub(crate) fn replay_location(log: &PartitionLog, header: &BatchHeader, roll: bool) -> (i64, u64) {
    let location = log.lock().head.replay_location(header, roll);
    (location.segment, location.position)
}

/// Replays a batch from the journal. `bytes` is empty for a direct batch.
pub(crate) fn replay_batch(
    log: &Arc<PartitionLog>,
    header: &BatchHeader,
    bytes: Bytes,
    roll: bool,
    applied: JournalPosition,
) {
    let now_ms = log.shared.clock.wall_ms();
    let size = header.total_size() as u64;
    let mut state = log.lock();
    let location = state.head.replay_location(header, roll);
    if bytes.is_empty() {
        state.segments.fsyncs.note_unsettled(location.segment);
    }
    let batch = TailBatch {
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        segment: location.segment,
        position: location.position,
        max_timestamp: header.max_timestamp,
        size: size as u32,
        bytes: bytes.clone(),
    };
    let memory = batch.memory();
    state.head.tail.push_replayed(batch);
    state.advance(header, &bytes, location, now_ms);
    if header.attributes.is_transactional() || header.attributes.is_control() {
        log.publish_unstable(&mut state);
    }
    state.journal.set_applied(applied);
    state.compaction.on_replay(header.next_offset());
    log.offsets.on_append(state.head.end(), size);
    log.offsets.set_durable_end(state.head.end());
    drop(state);
    count(&log.shared.counters.tail_bytes, memory);
    count(&log.shared.counters.unspilled, memory);
}

/// Verifies a direct batch. Returns a description of the defect, or `None` if it is intact.
///
/// # Errors
/// The segment cannot be opened or read. The batch must not be considered lost in that case.
pub(crate) fn check_direct(
    log: &PartitionLog,
    header: &BatchHeader,
    head: &Bytes,
    roll: bool,
) -> Result<Option<String>, LogError> {
    let location = log.lock().head.replay_location(header, roll);
    let path = log.segment_path(location.segment);
    let fault = |e: &dyn std::fmt::Display| {
        format!("missing batch in {} at byte {}: {e}", path.display(), location.position)
    };
    let read = || {
        let file = segment_file(log, location.segment, OpenMode::Read)?;
        let mut bytes = vec![0; header.total_size()];
        let read = file.read_at(&mut bytes, location.position)?;
        bytes.truncate(read);
        Ok::<_, io::Error>(bytes)
    };
    let bytes = match read() {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Some(fault(&e))),
        Err(e) => return Err(LogError::io("read", &path)(e)),
    };
    if bytes.get(..head.len()) != Some(&head[..]) {
        return Ok(Some(fault(&"the header does not match the journal marker")));
    }
    let checked = Batch::parse(&bytes).and_then(|batch| batch.verify_crc());
    Ok(checked.err().map(|e| fault(&e)))
}

/// Writes the header of a batch that was lost below the log start offset. The batch is never read, but segment
/// scans must be able to skip it.
pub(crate) fn write_placeholder(
    log: &PartitionLog,
    segment: i64,
    position: u64,
    header: &BatchHeader,
) -> Result<(), LogError> {
    let fill = || {
        let file = segment_file(log, segment, OpenMode::Create)?;
        file.write_at(&mut [IoSlice::new(&header.encode())], position)?;
        let end = position + header.total_size() as u64;
        if file.len()? < end { file.set_len(end) } else { Ok(()) }
    };
    fill().map_err(LogError::io("write", log.segment_path(segment)))?;
    log.lock().segments.fsyncs.note_unsettled(segment);
    Ok(())
}

/// Replays an advance of the log start offset.
pub(crate) fn replay_log_start(log: &PartitionLog, start: i64) {
    if log.offsets.advance_start(start) {
        let mut state = log.lock();
        state.head.advance_start(start);
        log.publish_unstable(&mut state);
    }
}

/// Returns whether the file of `segment` does not start with a batch. Always false for an unusable log.
pub(crate) fn begins_with_hole(log: &PartitionLog, segment: i64) -> Result<bool, LogError> {
    let path = log.segment_path(segment);
    if log.lock().usable().is_err() || !log.shared.disk.exists(&path).map_err(LogError::io("stat", &path))? {
        return Ok(false);
    }
    let mut head = [0; HEADER_SIZE];
    let read = segment_file(log, segment, OpenMode::Read).and_then(|file| file.read_at(&mut head, 0));
    read.map_err(LogError::io("read", path))?;
    Ok(BatchHeader::parse(&head).is_err())
}
