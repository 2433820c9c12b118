//! Timestamp lookups.

use chronik_records::Batch;

use crate::disk::OpenMode;
use crate::error::LogError;
use crate::index::TIME_MAX;
use crate::partition::faults::{ATTEMPTS, on_read_error_since};
use crate::partition::log::PartitionLog;
use crate::partition::segments::{floor_position, max_timestamp_of, segment_file, stored_segments};
use crate::partition::state::{StoredSegment, TailBatch};
use crate::segment::Scanner;

/// The result of a timestamp lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    /// The record's timestamp.
    pub timestamp: i64,
    /// Its offset.
    pub offset: i64,
    /// Epoch of the leader that appended it.
    pub leader_epoch: i32,
}

/// See [`PartitionLog::offset_for_timestamp_from`].
pub(crate) fn offset_for_timestamp_from(
    log: &PartitionLog,
    timestamp: i64,
    from: i64,
) -> Result<Option<TimestampAndOffset>, LogError> {
    retry_on_swap(log, |segments| search_log(log, segments, timestamp, log.log_start_offset().max(from)))
}

/// Runs a lookup on the stored segments, retrying if they were replaced concurrently.
fn retry_on_swap<T>(
    log: &PartitionLog,
    lookup: impl Fn(&[StoredSegment]) -> Result<T, LogError>,
) -> Result<T, LogError> {
    log.check_responsive()?;
    let mut attempts = 0;
    loop {
        let (segments, version) = stored_segments(log)?;
        let result = lookup(&segments);
        attempts += 1;
        let suspicious = result.is_err() || log.lock().reads.version() != version;
        if attempts < ATTEMPTS && suspicious && log.changed_since(version) {
            continue;
        }
        return result.map_err(|e| on_read_error_since(log, version, e));
    }
}

fn search_log(
    log: &PartitionLog,
    segments: &[StoredSegment],
    timestamp: i64,
    log_start: i64,
) -> Result<Option<TimestampAndOffset>, LogError> {
    if let Some(found) = search_stored(log, segments, timestamp, log_start)? {
        return Ok(Some(found));
    }
    let (tail, stored_end) = {
        let state = log.lock();
        state.usable()?;
        let late = |b: &&TailBatch| b.max_timestamp >= timestamp && b.last_offset >= log_start;
        let tail: Vec<TailBatch> = state.head.tail.unspilled().filter(late).cloned().collect();
        (tail, state.segments.stored().end)
    };
    // Batches spilled between the two lookups were missed by both.
    if segments.last().is_none_or(|last| last.end < stored_end)
        && let Some(found) = search_stored(log, &stored_segments(log)?.0, timestamp, log_start)?
    {
        return Ok(Some(found));
    }
    for batch in tail {
        let direct;
        let bytes = if batch.bytes.is_empty() {
            direct = read_direct(log, &batch)?;
            &direct[..]
        } else {
            &batch.bytes[..]
        };
        let parsed = Batch::parse(bytes).map_err(|e| log.undecodable(&e))?;
        if let Some(found) = search_batch(log, &parsed, timestamp, log_start)? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

fn search_stored(
    log: &PartitionLog,
    segments: &[StoredSegment],
    timestamp: i64,
    log_start: i64,
) -> Result<Option<TimestampAndOffset>, LogError> {
    for segment in segments {
        if segment.end <= log_start || max_timestamp_of(log, segment)? < timestamp.min(TIME_MAX) {
            continue;
        }
        if let Some(found) = search_segment(log, segment, timestamp, log_start)? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// See [`PartitionLog::max_timestamp`].
pub(crate) fn max_timestamp(log: &PartitionLog) -> Result<Option<TimestampAndOffset>, LogError> {
    let log_start = log.log_start_offset();
    // Check the tail first, so that concurrently spilled batches are seen twice instead of missed.
    let in_memory = {
        let state = log.lock();
        let late = state.head.tail.unspilled().filter(|b| b.last_offset >= log_start);
        late.map(|b| b.max_timestamp).fold(-1, i64::max)
    };
    let largest = retry_on_swap(log, |segments| {
        let above = segments.iter().filter(|s| s.end > log_start);
        above.map(|s| max_timestamp_of(log, s)).try_fold(in_memory, |largest, t| Ok(t?.max(largest)))
    })?;
    if largest < 0 { Ok(None) } else { offset_for_timestamp_from(log, largest, 0) }
}

fn search_segment(
    log: &PartitionLog,
    segment: &StoredSegment,
    timestamp: i64,
    log_start: i64,
) -> Result<Option<TimestampAndOffset>, LogError> {
    let path = log.segment_path(segment.base);
    let file = segment_file(log, segment.base, OpenMode::Read).map_err(LogError::io("open", &path))?;
    let mut from = floor_position(log, segment, &*file, |index| index.by_timestamp(timestamp))?;
    if log_start > segment.base {
        from = from.max(floor_position(log, segment, &*file, |index| index.by_offset(log_start))?);
    }
    let mut scanner = Scanner::new(&*file, from, segment.size);
    while let Some((position, header)) = scanner.next_header().map_err(|f| f.into_error(&path))? {
        if header.max_timestamp < timestamp || header.last_offset() < log_start {
            continue;
        }
        let mut one = Scanner::new(&*file, position, segment.size);
        let read = one.next_batch().map_err(|f| f.into_error(&path))?;
        let Some((_, batch)) = read else { break };
        if let Some(found) = search_batch(log, &batch, timestamp, log_start)? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Returns the first record of a batch with at least the target timestamp.
fn search_batch(
    log: &PartitionLog,
    batch: &Batch<'_>,
    timestamp: i64,
    log_start: i64,
) -> Result<Option<TimestampAndOffset>, LogError> {
    let most = log.options().max_decompressed_bytes;
    let records = batch.records(most).map_err(|e| log.undecodable(&e))?;
    for record in records.iter() {
        let record = record.map_err(|e| log.undecodable(&e))?;
        if record.timestamp >= timestamp && record.offset >= log_start {
            return Ok(Some(TimestampAndOffset {
                timestamp: record.timestamp,
                offset: record.offset,
                leader_epoch: batch.header().partition_leader_epoch,
            }));
        }
    }
    Ok(None)
}

/// Reads a direct batch from its segment.
fn read_direct(log: &PartitionLog, batch: &TailBatch) -> Result<Vec<u8>, LogError> {
    let path = log.segment_path(batch.segment);
    let file = segment_file(log, batch.segment, OpenMode::Read).map_err(LogError::io("open", &path))?;
    let mut bytes = vec![0; batch.size as usize];
    let read = file.read_at(&mut bytes, batch.position).map_err(LogError::io("read", &path))?;
    bytes.truncate(read);
    Ok(bytes)
}
