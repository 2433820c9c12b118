//! Applies journal entries to a log during recovery.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chronik_records::{Batch, BatchHeader, HEADER_SIZE};

use super::state::{ActiveSegment, LogHead, LogSegments, TailBatch};
use super::{LogShared, LogState, PartitionLog, StoredEnd};
use crate::counters::count;
use crate::disk::OpenMode;
use crate::entry::{JournalPosition, PartitionDefinition};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;

impl PartitionLog {
    /// Creates a log whose state is unknown until its segments are read.
    pub(crate) fn unknown(shared: &Arc<LogShared>, key: PartitionKey) -> Arc<Self> {
        Arc::new(Self::new(shared.clone(), key, 0, LogState::empty(Arc::default(), 0)))
    }

    /// Creates a log from its definition entry at journal position `at`.
    pub(crate) fn defined(
        shared: &Arc<LogShared>,
        d: &PartitionDefinition,
        at: JournalPosition,
        options: Arc<PartitionOptions>,
    ) -> Arc<Self> {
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
        let log = Arc::new(Self::new(shared.clone(), d.key, d.log_start, state));
        log.mark_dirty(&mut log.lock());
        log
    }

    /// Returns the segment and position of the next batch in a replay.
    pub(crate) fn replay_location(&self, header: &BatchHeader, roll: bool) -> (i64, u64) {
        let location = self.lock().head.replay_location(header, roll);
        (location.segment, location.position)
    }

    /// Replays a batch from the journal. `bytes` is empty for a direct batch.
    pub(crate) fn replay_batch(
        self: &Arc<Self>,
        header: &BatchHeader,
        bytes: Bytes,
        roll: bool,
        applied: JournalPosition,
    ) {
        let now_ms = self.shared.clock.wall_ms();
        let size = header.total_size() as u64;
        let mut state = self.lock();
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
            self.publish_unstable(&mut state);
        }
        state.journal.set_applied(applied);
        state.compaction.forget_deletions(header.next_offset());
        for offset in [&self.log_end, &self.written, &self.flushed] {
            offset.store(state.head.end(), Ordering::Release);
        }
        drop(state);
        self.size.fetch_add(size, Ordering::Relaxed);
        count(&self.shared.counters.tail_bytes, memory);
        count(&self.shared.counters.unspilled, memory);
    }

    /// Verifies a direct batch. Returns a description of the defect, or `None` if it is intact.
    ///
    /// # Errors
    /// The segment cannot be opened or read. The batch must not be considered lost in that case.
    pub(crate) fn check_direct(
        &self,
        header: &BatchHeader,
        head: &Bytes,
        roll: bool,
    ) -> Result<Option<String>, LogError> {
        let location = self.lock().head.replay_location(header, roll);
        let path = self.segment_path(location.segment);
        let fault = |e: &dyn std::fmt::Display| {
            format!("missing batch in {} at byte {}: {e}", path.display(), location.position)
        };
        let read = || {
            let file = self.segment_file(location.segment, OpenMode::Read)?;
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
        &self,
        segment: i64,
        position: u64,
        header: &BatchHeader,
    ) -> Result<(), LogError> {
        let fill = || {
            let file = self.segment_file(segment, OpenMode::Create)?;
            file.write_at(&mut [IoSlice::new(&header.encode())], position)?;
            let end = position + header.total_size() as u64;
            if file.len()? < end { file.set_len(end) } else { Ok(()) }
        };
        fill().map_err(LogError::io("write", self.segment_path(segment)))?;
        self.lock().segments.fsyncs.note_unsettled(segment);
        Ok(())
    }

    /// Replays an advance of the log start offset.
    pub(crate) fn replay_log_start(&self, start: i64) {
        if self.log_start.fetch_max(start, Ordering::AcqRel) < start {
            let mut state = self.lock();
            state.head.advance_start(start);
            self.publish_unstable(&mut state);
        }
    }

    /// Returns whether the file of `segment` does not start with a batch. Always false for an unusable log.
    pub(crate) fn begins_with_hole(&self, segment: i64) -> Result<bool, LogError> {
        let path = self.segment_path(segment);
        if self.lock().usable().is_err()
            || !self.shared.disk.exists(&path).map_err(LogError::io("stat", &path))?
        {
            return Ok(false);
        }
        let mut head = [0; HEADER_SIZE];
        let read = self.segment_file(segment, OpenMode::Read).and_then(|file| file.read_at(&mut head, 0));
        read.map_err(LogError::io("read", path))?;
        Ok(BatchHeader::parse(&head).is_err())
    }

    /// Handles a possibly incomplete file of `segment`, the last one at the checkpoint or after a truncation. Returns
    /// whether the segment was dropped.
    ///
    /// If the segment is entirely below the log start offset, retention may have removed it. Its journalled batches are
    /// then dropped too and the log rolls to a new segment, because batches appended after a hole could not be found.
    pub(crate) fn leave_segment(&self, segment: i64) -> Result<bool, LogError> {
        let log_start = self.log_start_offset();
        let mut state = self.lock();
        let is_needed = state.head.tail.batches().any(|b| b.segment == segment && b.last_offset >= log_start);
        if is_needed || state.segments.find(segment).is_some_and(|stored| stored.end > log_start) {
            return Ok(false);
        }
        state.head.tail.remove_segment(segment).uncount(&self.shared.counters);
        let next =
            state.head.tail.batches().next().map_or(state.head.end(), |next| next.base_offset.min(log_start));
        state.segments.remove(segment, next);
        if state.head.active().segment == segment {
            state.head.start_segment();
        }
        self.recount(&state);
        drop(state);

        self.remove_segment(segment).map_err(LogError::io("remove", self.segment_path(segment)))?;
        Ok(true)
    }
}
