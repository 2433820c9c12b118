//! The read path: serves the tail from memory, and older data as file ranges.

use bytes::BytesMut;
use chronik_base::{Capacity, Chunk};
use chronik_records::BatchHeader;

use super::PartitionLog;
use super::StoredSegment;
use super::cached::{ReadMode, would_block};
use super::state::{ReadHint, TailBatch};
use super::verify::follows;
use crate::disk::{DiskFile, OpenMode};
use crate::error::{LogError, OffsetOutOfRange, ReadError};
use crate::files::FileKind;
use crate::index::{self, IndexEntry, IndexFault, SegmentIndex};
use crate::segment::Scanner;

/// Whole record batches, ready to be sent.
#[derive(Clone, Debug, Default)]
pub struct ReadPlan {
    /// The batches. The first contains the requested offset, and may start before it.
    pub chunks: Vec<Chunk>,
    /// Total size of the batches in bytes.
    pub bytes: usize,
    /// Offset after the last record, or the requested offset if there are no batches.
    pub next_offset: i64,
}

/// Batches below this size are copied into one buffer, because separate chunks would cost more than the copy.
const SMALL: Capacity = Capacity::new(2 << 10, 100);
/// Maximum attempts of a read whose files are replaced concurrently.
pub(crate) const ATTEMPTS: usize = 4;

/// Where a read finds its data.
pub(super) enum ReadLocation {
    Memory(Vec<TailBatch>),
    Stored(StoredSegment, Option<u64>),
    Nothing,
}

impl PartitionLog {
    /// Returns whether the tail holds `offset`, so that locating its batch cannot block on the disk.
    pub fn in_memory(&self, offset: i64) -> bool {
        let state = self.lock();
        offset >= state.head.end() || state.head.tail.reaches_back_to(offset)
    }

    /// Returns whole batches, from the one containing `offset` up to `upper_bound` (exclusive), of at most `max_bytes`
    /// in total. With `at_least_one`, the first batch is returned even if it is larger. Unwritten batches are never
    /// returned. Blocks on disk I/O, unlike [`PartitionLog::try_read`].
    ///
    /// # Errors
    /// `offset` is out of range, or the disk cannot be read.
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        upper_bound: i64,
        at_least_one: bool,
    ) -> Result<ReadPlan, ReadError> {
        self.read_in(ReadMode::Blocking, offset, max_bytes, upper_bound, at_least_one)
    }

    pub(super) fn read_in(
        &self,
        mode: ReadMode,
        offset: i64,
        max_bytes: usize,
        upper_bound: i64,
        at_least_one: bool,
    ) -> Result<ReadPlan, ReadError> {
        let log_start = self.log_start_offset();
        let log_end = self.log_end_offset();
        if offset < log_start || offset > log_end {
            return Err(OffsetOutOfRange { offset, log_start, log_end }.into());
        }
        let limit = upper_bound.min(self.written_offset());
        let mut from = offset;
        let mut attempts = 0;
        loop {
            if from >= limit {
                return Ok(ReadPlan { next_offset: offset, ..ReadPlan::default() });
            }
            if !mode.is_cached() {
                self.check_responsive()?;
            }
            let (source, version) = self.source(mode, from, max_bytes, limit, at_least_one)?;
            let (segment, read) = match source {
                ReadLocation::Nothing => return Ok(ReadPlan { next_offset: offset, ..ReadPlan::default() }),
                ReadLocation::Memory(batches) => (None, self.plan_of(mode, &batches, offset).map(Some)),
                ReadLocation::Stored(segment, hint) => {
                    if hint.is_some() && mode.is_cached() && self.must_load(from) {
                        return Err(would_block().into());
                    }
                    let (segment, begin) = self.lock().integrity.intact_part(segment, from)?;
                    let read = self.read_stored(
                        mode,
                        &segment,
                        begin,
                        hint,
                        version,
                        from,
                        max_bytes,
                        limit,
                        at_least_one,
                    );
                    (Some(segment), read)
                }
            };
            if read.is_err() || self.lock().reads.version() != version {
                if mode.is_cached() {
                    return Err(would_block().into());
                }
                attempts += 1;
                if attempts < ATTEMPTS && self.changed_since(version) {
                    continue;
                }
            }
            let segment = match (read, segment) {
                (Ok(Some(mut plan)), _) => {
                    if plan.chunks.is_empty() {
                        plan.next_offset = offset;
                    }
                    return Ok(plan);
                }
                (Ok(None), Some(segment)) => segment,
                (Ok(None), None) => return Ok(ReadPlan { next_offset: offset, ..ReadPlan::default() }),
                (Err(e), _) => return Err(self.damage_since(version, e).into()),
            };
            // Compaction left nothing between `from` and the segment's end.
            from = segment.end.max(from + 1);
        }
    }

    /// Returns the offset at which a copy of the log must start: that of the first batch, which is below the log start
    /// offset if records were deleted in the middle of it.
    ///
    /// # Errors
    /// The disk cannot be read, or the data is corrupt.
    pub fn first_offset(&self) -> Result<i64, LogError> {
        let mut attempts = 0;
        loop {
            let log_start = self.log_start_offset();
            let (source, version) =
                self.source(ReadMode::Blocking, log_start, 0, self.written_offset(), true)?;
            let first = match source {
                ReadLocation::Nothing => Ok(None),
                ReadLocation::Memory(batches) => Ok(batches.first().map(|batch| batch.base_offset)),
                ReadLocation::Stored(segment, _) => self.first_of_segment(&segment, log_start),
            };
            attempts += 1;
            if first.is_err() && attempts < ATTEMPTS && self.changed_since(version) {
                continue;
            }
            let first = first.map_err(|e| self.damage_since(version, e))?;
            let first = first.map_or(log_start, |first| first.min(log_start));
            self.lock().reads.note_first_offset(first, log_start, version);
            return Ok(first);
        }
    }

    /// Returns [`PartitionLog::first_offset`] if that needs no I/O.
    pub fn known_first_offset(&self) -> Option<i64> {
        let state = self.lock();
        let start = self.log_start_offset();
        if start >= state.segments.stored().end || state.head.tail.reaches_back_to(start) {
            return Some(
                state
                    .head
                    .tail
                    .read(start, 0, i64::MAX, true)
                    .first()
                    .map_or(start, |batch| batch.base_offset.min(start)),
            );
        }
        if start == state.segments.stored().segment || state.segments.find_sealed(start).is_some() {
            return Some(start);
        }
        state.reads.first_offset(start)
    }

    /// Returns the base offset of a segment's first batch that ends at or after `offset`.
    fn first_of_segment(&self, segment: &StoredSegment, offset: i64) -> Result<Option<i64>, LogError> {
        let path = self.segment_path(segment.base);
        let file = self.segment_file(segment.base, OpenMode::Read).map_err(LogError::io("open", &path))?;
        let position = self.floor(segment, &*file, |index| index.by_offset(offset))?;
        let first = self.first_from(segment, &*file, position, offset, segment.base)?;
        Ok(first.map(|(_, header)| header.base_offset))
    }

    /// Returns whether the files were replaced since `version`. Waits for a swap in progress.
    pub(crate) fn changed_since(&self, version: u64) -> bool {
        let _io = self.lock_io();
        self.lock().reads.version() != version
    }

    /// Locates the data for a read from `offset`.
    pub(super) fn source(
        &self,
        mode: ReadMode,
        offset: i64,
        max_bytes: usize,
        limit: i64,
        at_least_one: bool,
    ) -> Result<(ReadLocation, u64), LogError> {
        {
            let state = self.lock();
            if mode != ReadMode::Repair || state.deleted {
                state.usable()?;
            }
            if offset >= state.segments.stored().end || state.head.tail.reaches_back_to(offset) {
                let batches = state.head.tail.read(offset, max_bytes, limit, at_least_one);
                let source =
                    if batches.is_empty() { ReadLocation::Nothing } else { ReadLocation::Memory(batches) };
                return Ok((source, state.reads.version()));
            }
            if offset >= state.segments.stored().segment && state.segments.stored().position > 0 {
                let segment = state.segments.last();
                return Ok((
                    ReadLocation::Stored(segment, state.reads.hint(offset, segment.base)),
                    state.reads.version(),
                ));
            }
            if mode.is_cached() && !state.segments.is_listed() {
                return Err(would_block());
            }
        }
        if !mode.is_cached() {
            self.ensure_listed()?;
        }
        let state = self.lock();
        // Retention has removed everything below the first segment, so start there.
        let source = match state.segments.sealed_for(offset) {
            Some(segment) => ReadLocation::Stored(segment, state.reads.hint(offset, segment.base)),
            None if state.segments.stored().position > 0 => ReadLocation::Stored(state.segments.last(), None),
            None => ReadLocation::Nothing,
        };
        Ok((source, state.reads.version()))
    }

    /// Reads batches from a stored segment, never before byte `begin`. Returns `None` if it has none from `offset` on.
    #[allow(clippy::too_many_arguments, reason = "one caller; a struct would only repeat the names")]
    fn read_stored(
        &self,
        mode: ReadMode,
        segment: &StoredSegment,
        begin: u64,
        hint: Option<u64>,
        version: u64,
        offset: i64,
        max_bytes: usize,
        limit: i64,
        at_least_one: bool,
    ) -> Result<Option<ReadPlan>, LogError> {
        let path = self.segment_path(segment.base);
        let file =
            self.file_for_read(mode, segment.base, FileKind::Log).map_err(LogError::io("open", &path))?;
        let floor = |offset| {
            self.look_up(mode, segment, |index| {
                index.confirmed_position(index.by_offset(offset)?, &file, begin..segment.size)
            })
        };
        let start = match hint {
            // An earlier read ended at this position.
            Some(position) => self.first_from(segment, &file, position, offset, offset)?,
            None => self.first_from(segment, &file, floor(offset)?, offset, segment.base)?,
        };
        let Some((start, first)) = start else { return Ok(None) };
        let empty = ReadPlan { next_offset: offset, ..ReadPlan::default() };
        if first.last_offset() >= limit || (first.total_size() > max_bytes && !at_least_one) {
            return Ok(Some(empty));
        }
        let (mut end, mut next_offset) = (segment.size, segment.end);
        if limit < segment.end {
            let position = floor(limit)?;
            // The batch containing the limit may start before the entry found, but never before the previous entry.
            let mut scanner = Scanner::sparse(&file, position.max(start), segment.size);
            next_offset = limit;
            while let Some((position, header)) = scanner.next_header().map_err(|f| f.into_error(&path))? {
                if header.last_offset() >= limit {
                    end = position;
                    next_offset = header.base_offset.min(limit);
                    break;
                }
                next_offset = header.next_offset();
            }
        }
        if end - start > max_bytes as u64 {
            let after_first = start + first.total_size() as u64;
            let usable = |e: &IndexEntry| e.position > after_first && e.position < end;
            let entry = self.look_up(mode, segment, |index| {
                let entry = index.by_position(start + max_bytes as u64)?.filter(usable);
                entry.iter().try_for_each(|e| index::confirm(&file, e))?;
                Ok(entry)
            })?;
            if let Some(entry) = entry {
                (end, next_offset) = (entry.position, entry.offset);
            } else {
                (end, next_offset) = (after_first, first.next_offset());
                let mut scanner = Scanner::sparse(&file, end, segment.size);
                while let Some((position, header)) = scanner.next_header().map_err(|f| f.into_error(&path))? {
                    let size = header.total_size() as u64;
                    if position + size - start > max_bytes as u64 || header.last_offset() >= limit {
                        break;
                    }
                    (end, next_offset) = (position + size, header.next_offset());
                }
            }
        }
        self.verify_length(segment.base, &file, end)?;
        file.prepare(start..end, segment.size, self.header_check(segment.end))
            .map_err(|fault| fault.into_error(&path))?;
        self.check_range(segment, version, &file, start, end, next_offset)?;
        if end < segment.size {
            let is_cold = file.has_cold_backlog(start..end, segment.size);
            let mut state = self.lock();
            // The position is meaningless if the segments were replaced meanwhile.
            if state.reads.version() == version {
                state.reads.remember(ReadHint {
                    from: offset,
                    is_cold,
                    offset: next_offset,
                    segment: segment.base,
                    position: end,
                });
            }
        }
        let chunk = file.chunk(start, end - start).map_err(LogError::io("read", &path))?;
        Ok(Some(ReadPlan { bytes: chunk.len(), chunks: vec![chunk], next_offset }))
    }

    /// Returns the position of the index entry that `lookup` finds, or the segment's start. The entry is verified
    /// against the segment.
    pub(crate) fn floor(
        &self,
        segment: &StoredSegment,
        file: &dyn DiskFile,
        lookup: impl Fn(&SegmentIndex<'_>) -> Result<Option<IndexEntry>, IndexFault>,
    ) -> Result<u64, LogError> {
        self.with_index(segment, |index| index.confirmed_position(lookup(index)?, file, 0..segment.size))
    }

    /// Runs a lookup on a stored segment's index. Only a blocking read may rebuild the index.
    fn look_up<T>(
        &self,
        mode: ReadMode,
        segment: &StoredSegment,
        lookup: impl Fn(&SegmentIndex<'_>) -> Result<T, IndexFault>,
    ) -> Result<T, LogError> {
        match mode {
            ReadMode::Cached { .. } => self.try_index(mode, segment, &lookup).map_err(|_| would_block()),
            ReadMode::Blocking | ReadMode::Repair => self.with_index(segment, lookup),
        }
    }

    /// Returns the first batch at or after `position` that ends at or after `offset`. The batch at `position` must
    /// start at or above `expected`.
    fn first_from(
        &self,
        segment: &StoredSegment,
        file: &dyn DiskFile,
        position: u64,
        offset: i64,
        mut expected: i64,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let path = self.segment_path(segment.base);
        let mut scanner = Scanner::sparse(file, position, segment.size);
        let mut found = None;
        while let Some((position, header)) = scanner.next_header().map_err(|f| f.into_error(&path))? {
            // The CRC does not cover the offset. A batch that appeared to be above the readable range would block its
            // readers forever.
            let checked = follows(&header, expected).and_then(|()| {
                if header.last_offset() < segment.end {
                    return Ok(());
                }
                Err(format!(
                    "batch ends at offset {}, but its segment must end before {}",
                    header.last_offset(),
                    segment.end
                ))
            });
            checked.map_err(|what| LogError::Damaged { path: path.clone(), position, what })?;
            expected = header.next_offset();
            if found.is_some() {
                break;
            }
            if header.last_offset() >= offset {
                found = Some((position, header));
            }
        }
        Ok(found)
    }

    /// Builds the chunks for batches that are in memory or were written directly to a segment.
    fn plan_of(&self, mode: ReadMode, batches: &[TailBatch], offset: i64) -> Result<ReadPlan, LogError> {
        let mut plan = ReadPlan { next_offset: offset, ..ReadPlan::default() };
        let mut small = BytesMut::new();
        let small_run: usize = batches.iter().map(|b| b.bytes.len()).filter(|size| *size < SMALL.get()).sum();
        for run in batches.chunk_by(TailBatch::is_in_one_range_with) {
            let Some(batch) = run.first() else { continue };
            plan.bytes += run.iter().map(|batch| batch.size as usize).sum::<usize>();
            plan.next_offset = run.last().unwrap_or(batch).last_offset + 1;
            if batch.bytes.is_empty() {
                take_small(&mut small, &mut plan.chunks);
                plan.chunks.extend(self.direct_chunk(mode, run)?);
            } else if batch.bytes.len() >= SMALL.get() {
                take_small(&mut small, &mut plan.chunks);
                plan.chunks.push(Chunk::Bytes(batch.bytes.clone()));
            } else {
                if small.capacity() == 0 {
                    small.reserve(small_run.min(1 << 20));
                }
                small.extend_from_slice(&batch.bytes);
            }
        }
        take_small(&mut small, &mut plan.chunks);
        Ok(plan)
    }

    /// Returns the file range of adjacent direct batches.
    fn direct_chunk(&self, mode: ReadMode, run: &[TailBatch]) -> Result<Option<Chunk>, LogError> {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(None) };
        let failed = |action| move |e| LogError::io(action, self.segment_path(first.segment))(e);
        let file = self.file_for_read(mode, first.segment, FileKind::Log).map_err(failed("open"))?;
        // One header shows that a cached range is what was written. What comes from the disk may be corrupt anywhere.
        let verified = if mode.is_cached() { std::slice::from_ref(first) } else { run };
        verified.iter().try_for_each(|batch| self.verify_direct(batch, &file))?;
        self.verify_length(first.segment, &file, last.end_position())?;
        let length = last.end_position() - first.position;
        file.prepare(
            first.position..last.end_position(),
            last.end_position(),
            self.header_check(last.last_offset + 1),
        )
        .map_err(|fault| fault.into_error(&self.segment_path(first.segment)))?;
        file.chunk(first.position, length).map(Some).map_err(failed("read"))
    }
}

fn take_small(small: &mut BytesMut, chunks: &mut Vec<Chunk>) {
    if !small.is_empty() {
        chunks.push(Chunk::Bytes(std::mem::take(small).freeze()));
    }
}
