//! Timestamp lookups.

use chronik_records::Batch;

use super::PartitionLog;
use super::StoredSegment;
use super::read::ATTEMPTS;
use super::state::TailBatch;
use crate::disk::OpenMode;
use crate::error::LogError;
use crate::index::TIME_MAX;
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

impl PartitionLog {
    /// Returns the first record with a timestamp of at least `timestamp`.
    ///
    /// # Errors
    /// The disk cannot be read, or a batch cannot be decompressed.
    pub fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<TimestampAndOffset>, LogError> {
        self.offset_for_timestamp_from(timestamp, 0)
    }

    /// As [`PartitionLog::offset_for_timestamp`], but ignores the records below `from`.
    ///
    /// # Errors
    /// As [`PartitionLog::offset_for_timestamp`].
    pub fn offset_for_timestamp_from(
        &self,
        timestamp: i64,
        from: i64,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        self.retry_on_swap(|segments| self.search(segments, timestamp, self.log_start_offset().max(from)))
    }

    /// Runs a lookup on the stored segments, retrying if they were replaced concurrently.
    fn retry_on_swap<T>(
        &self,
        lookup: impl Fn(&[StoredSegment]) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        self.check_responsive()?;
        let mut attempts = 0;
        loop {
            let (segments, version) = self.stored_segments()?;
            let result = lookup(&segments);
            attempts += 1;
            let suspicious = result.is_err() || self.lock().reads.version() != version;
            if attempts < ATTEMPTS && suspicious && self.changed_since(version) {
                continue;
            }
            return result.map_err(|e| self.damage_since(version, e));
        }
    }

    fn search(
        &self,
        segments: &[StoredSegment],
        timestamp: i64,
        log_start: i64,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        if let Some(found) = self.search_stored(segments, timestamp, log_start)? {
            return Ok(Some(found));
        }
        let (tail, stored_end) = {
            let state = self.lock();
            state.usable()?;
            let late = |b: &&TailBatch| b.max_timestamp >= timestamp && b.last_offset >= log_start;
            let tail: Vec<TailBatch> = state.head.tail.unspilled().filter(late).cloned().collect();
            (tail, state.segments.stored().end)
        };
        // Batches spilled between the two lookups were missed by both.
        if segments.last().is_none_or(|last| last.end < stored_end)
            && let Some(found) = self.search_stored(&self.stored_segments()?.0, timestamp, log_start)?
        {
            return Ok(Some(found));
        }
        for batch in tail {
            let direct;
            let bytes = if batch.bytes.is_empty() {
                direct = self.read_direct(&batch)?;
                &direct[..]
            } else {
                &batch.bytes[..]
            };
            let parsed = Batch::parse(bytes).map_err(|e| self.undecodable(&e))?;
            if let Some(found) = self.search_batch(&parsed, timestamp, log_start)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn search_stored(
        &self,
        segments: &[StoredSegment],
        timestamp: i64,
        log_start: i64,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        for segment in segments {
            if segment.end <= log_start || self.max_timestamp_of(segment)? < timestamp.min(TIME_MAX) {
                continue;
            }
            if let Some(found) = self.search_segment(segment, timestamp, log_start)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the first record with the largest timestamp (KIP-734).
    ///
    /// # Errors
    /// As [`PartitionLog::offset_for_timestamp`].
    pub fn max_timestamp(&self) -> Result<Option<TimestampAndOffset>, LogError> {
        let log_start = self.log_start_offset();
        // Check the tail first, so that concurrently spilled batches are seen twice instead of missed.
        let in_memory = {
            let state = self.lock();
            let late = state.head.tail.unspilled().filter(|b| b.last_offset >= log_start);
            late.map(|b| b.max_timestamp).fold(-1, i64::max)
        };
        let largest = self.retry_on_swap(|segments| {
            let above = segments.iter().filter(|s| s.end > log_start);
            above.map(|s| self.max_timestamp_of(s)).try_fold(in_memory, |largest, t| Ok(t?.max(largest)))
        })?;
        if largest < 0 { Ok(None) } else { self.offset_for_timestamp(largest) }
    }

    /// Returns the largest timestamp in a stored segment, capped at [`TIME_MAX`], or -1 if it has none.
    pub(crate) fn max_timestamp_of(&self, segment: &StoredSegment) -> Result<i64, LogError> {
        // The segment may have been sealed since the caller's snapshot.
        if let Some(known) = self.lock().segments.max_timestamp(segment.base) {
            return Ok(known);
        }
        let last = self.with_index(segment, |index| index.last())?;
        let largest = last.map_or(-1, |e| e.max_timestamp_before);
        self.lock().segments.note_max_timestamp(segment.base, largest);
        Ok(largest)
    }

    fn search_segment(
        &self,
        segment: &StoredSegment,
        timestamp: i64,
        log_start: i64,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        let path = self.segment_path(segment.base);
        let file = self.segment_file(segment.base, OpenMode::Read).map_err(LogError::io("open", &path))?;
        let mut from = self.floor(segment, &*file, |index| index.by_timestamp(timestamp))?;
        if log_start > segment.base {
            from = from.max(self.floor(segment, &*file, |index| index.by_offset(log_start))?);
        }
        let mut scanner = Scanner::new(&*file, from, segment.size);
        while let Some((position, header)) = scanner.next_header().map_err(|f| f.into_error(&path))? {
            if header.max_timestamp < timestamp || header.last_offset() < log_start {
                continue;
            }
            let mut one = Scanner::new(&*file, position, segment.size);
            let read = one.next_batch().map_err(|f| f.into_error(&path))?;
            let Some((_, batch)) = read else { break };
            if let Some(found) = self.search_batch(&batch, timestamp, log_start)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the first record of a batch with at least the target timestamp.
    fn search_batch(
        &self,
        batch: &Batch<'_>,
        timestamp: i64,
        log_start: i64,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        let most = self.options().max_decompressed_bytes;
        let records = batch.records(most).map_err(|e| self.undecodable(&e))?;
        for record in records.iter() {
            let record = record.map_err(|e| self.undecodable(&e))?;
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
    fn read_direct(&self, batch: &TailBatch) -> Result<Vec<u8>, LogError> {
        let path = self.segment_path(batch.segment);
        let file = self.segment_file(batch.segment, OpenMode::Read).map_err(LogError::io("open", &path))?;
        let mut bytes = vec![0; batch.size as usize];
        let read = file.read_at(&mut bytes, batch.position).map_err(LogError::io("read", &path))?;
        bytes.truncate(read);
        Ok(bytes)
    }

    pub(crate) fn undecodable(&self, error: &dyn std::error::Error) -> LogError {
        LogError::Undecodable { partition: self.key(), what: error.to_string() }
    }
}
