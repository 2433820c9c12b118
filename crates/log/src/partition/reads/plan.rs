//! The read path: serves the tail from memory, and older data as file ranges.

use bytes::BytesMut;
use chronik_base::{Capacity, Chunk};
use chronik_records::BatchHeader;

use crate::disk::{DiskFile, NoFile, OpenMode};
use crate::error::{LogError, OffsetOutOfRange, ReadError};
use crate::files::FileKind;
use crate::index;
use crate::index::{IndexEntry, IndexFault, SegmentIndex};
use crate::partition::faults::{ATTEMPTS, on_read_error_since};
use crate::partition::integrity::{
    BesideGaps, check_range, follows, header_check, verify_direct, verify_length,
};
use crate::partition::log::PartitionLog;
use crate::partition::segments::{
    AbortedTransaction, ReadLocation, ReadMode, aborted_transactions_in, file_for_read, floor_position,
    locate, segment_file, try_index, with_index, would_block,
};
use crate::partition::state::{ReadHint, StoredSegment, TailBatch};
use crate::segment::{Scanner, verify_before_gap};

/// The batches for a read request and, if it is for committed records, the aborted transactions among them.
pub type ReadOutcome = Result<(ReadPlan, Vec<AbortedTransaction>), ReadError>;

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

/// Returns whether a read at `offset` must not even try the page cache. Each miss makes the kernel read ahead, so a fetch
/// of many partitions would fill the disk's queue ahead of the producers' fsyncs.
fn must_load(log: &PartitionLog, offset: i64) -> bool {
    log.lock().reads.is_cold(offset) && log.has_recent_fsync()
}

pub(crate) fn read_in(
    log: &PartitionLog,
    mode: ReadMode,
    offset: i64,
    max_bytes: usize,
    upper_bound: i64,
    at_least_one: bool,
) -> Result<ReadPlan, ReadError> {
    let log_start = log.log_start_offset();
    let log_end = log.log_end_offset();
    if offset < log_start || offset > log_end {
        return Err(OffsetOutOfRange { offset, log_start, log_end }.into());
    }
    let limit = upper_bound.min(log.written_offset());
    let mut from = offset;
    let mut attempts = 0;
    loop {
        if from >= limit {
            return Ok(ReadPlan { next_offset: offset, ..ReadPlan::default() });
        }
        if !mode.is_cached() {
            log.check_responsive()?;
        }
        let (source, version) = locate(log, mode, from, max_bytes, limit, at_least_one)?;
        let (segment, read) = match source {
            ReadLocation::Nothing => return Ok(ReadPlan { next_offset: offset, ..ReadPlan::default() }),
            ReadLocation::Memory(batches) => (None, plan_of(log, mode, &batches, offset).map(Some)),
            ReadLocation::Stored(segment, hint) => {
                if hint.is_some() && mode.is_cached() && must_load(log, from) {
                    return Err(would_block().into());
                }
                let (segment, begin) = log.lock().integrity.intact_part(segment, from)?;
                let read = read_stored(
                    log,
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
        if read.is_err() || log.lock().reads.version() != version {
            if mode.is_cached() {
                return Err(would_block().into());
            }
            attempts += 1;
            if attempts < ATTEMPTS && log.changed_since(version) {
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
            (Err(e), _) => return Err(on_read_error_since(log, version, e).into()),
        };
        // Compaction left nothing between `from` and the segment's end.
        from = segment.end.max(from + 1);
    }
}

/// See [`PartitionLog::first_offset`].
pub(crate) fn first_offset(log: &PartitionLog) -> Result<i64, LogError> {
    let mut attempts = 0;
    loop {
        let log_start = log.log_start_offset();
        let (source, version) = locate(log, ReadMode::Blocking, log_start, 0, log.written_offset(), true)?;
        let first = match source {
            ReadLocation::Nothing => Ok(None),
            ReadLocation::Memory(batches) => Ok(batches.first().map(|batch| batch.base_offset)),
            ReadLocation::Stored(segment, _) => first_of_segment(log, &segment, log_start),
        };
        attempts += 1;
        if first.is_err() && attempts < ATTEMPTS && log.changed_since(version) {
            continue;
        }
        let first = first.map_err(|e| on_read_error_since(log, version, e))?;
        let first = first.map_or(log_start, |first| first.min(log_start));
        log.lock().reads.note_first_offset(first, log_start, version);
        return Ok(first);
    }
}

/// See [`PartitionLog::known_first_offset`].
pub(crate) fn known_first_offset(log: &PartitionLog) -> Option<i64> {
    let state = log.lock();
    let start = log.log_start_offset();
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
fn first_of_segment(
    log: &PartitionLog,
    segment: &StoredSegment,
    offset: i64,
) -> Result<Option<i64>, LogError> {
    let path = log.segment_path(segment.base);
    let file = segment_file(log, segment.base, OpenMode::Read).map_err(LogError::io("open", &path))?;
    let position = floor_position(log, segment, &*file, |index| index.by_offset(offset))?;
    let first = first_from(log, ReadMode::Blocking, segment, &*file, position, offset, segment.base)?;
    Ok(first.map(|(_, header)| header.base_offset))
}

/// Reads batches from a stored segment, never before byte `begin`. Returns `None` if it has none from `offset` on.
#[allow(clippy::too_many_arguments, reason = "one caller; a struct would only repeat the names")]
fn read_stored(
    log: &PartitionLog,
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
    let path = log.segment_path(segment.base);
    let file = file_for_read(log, mode, segment.base, FileKind::Log).map_err(LogError::io("open", &path))?;
    let floor = |offset| {
        look_up(log, mode, segment, |index| {
            index.confirmed_position(index.by_offset(offset)?, &file, begin..segment.size)
        })
    };
    let start = match hint {
        // An earlier read ended at this position.
        Some(position) => first_from(log, mode, segment, &file, position, offset, offset)?,
        None => first_from(log, mode, segment, &file, floor(offset)?, offset, segment.base)?,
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
        let entry = look_up(log, mode, segment, |index| {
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
    verify_length(log, segment.base, &file, end)?;
    file.prepare(start..end, segment.size, header_check(log, segment.end))
        .map_err(|fault| fault.into_error(&path))?;
    check_range(log, segment, version, &file, start..end, next_offset, |gaps| {
        confirm(log, mode, segment, gaps)
    })?;
    if end < segment.size {
        let is_cold = file.has_cold_backlog(start..end, segment.size);
        let mut state = log.lock();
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

/// Runs a lookup on a stored segment's index. Only a blocking read may rebuild the index.
fn look_up<T>(
    log: &PartitionLog,
    mode: ReadMode,
    segment: &StoredSegment,
    lookup: impl Fn(&SegmentIndex<'_>) -> Result<T, IndexFault>,
) -> Result<T, LogError> {
    match mode {
        ReadMode::Cached { .. } => try_index(log, mode, segment, &lookup).map_err(|_| would_block()),
        // A rebuild would fail at the damage, so the read scans the intact part instead.
        _ if log.lock().integrity.has_live_damage(segment.base, log.log_start_offset()) => {
            try_index(log, mode, segment, &lookup)
                .or_else(|_| lookup(&SegmentIndex::new(&NoFile, segment.base, 0)))
                .or_else(|_| with_index(log, segment, lookup))
        }
        ReadMode::Blocking | ReadMode::Repair => with_index(log, segment, lookup),
    }
}

/// Fails if one of the batches has moved. If the index disagrees, its rebuild decides which of them is wrong.
fn confirm(
    log: &PartitionLog,
    mode: ReadMode,
    segment: &StoredSegment,
    gaps: &BesideGaps,
) -> Result<(), LogError> {
    if gaps.batches.is_empty() {
        return Ok(());
    }
    look_up(log, mode, segment, |index| index.confirm_batches(&gaps.batches))
}

/// Returns the first batch at or after `position` that ends at or after `offset`. The batch at `position` must
/// start at or above `expected`.
fn first_from(
    log: &PartitionLog,
    mode: ReadMode,
    segment: &StoredSegment,
    file: &dyn DiskFile,
    position: u64,
    offset: i64,
    mut expected: i64,
) -> Result<Option<(u64, BatchHeader)>, LogError> {
    let path = log.segment_path(segment.base);
    let mut scanner = Scanner::sparse(file, position, segment.size);
    let mut gaps = BesideGaps::after(if position == 0 { segment.base } else { offset });
    let (mut found, mut skipped) = (None, None);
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
        gaps.note(position, &header);
        if header.last_offset() >= offset {
            found = Some((position, header));
        } else {
            skipped = Some((position, header));
        }
    }
    if let Some((position, header)) = skipped
        && found.is_none_or(|(_, first)| first.base_offset > offset)
    {
        verify_before_gap(file, position, &header).map_err(|fault| fault.into_error(&path))?;
    }
    if found.is_none() {
        gaps.end_at(segment.end);
    }
    confirm(log, mode, segment, &gaps)?;
    Ok(found)
}

/// Builds the chunks for batches that are in memory or were written directly to a segment.
fn plan_of(
    log: &PartitionLog,
    mode: ReadMode,
    batches: &[TailBatch],
    offset: i64,
) -> Result<ReadPlan, LogError> {
    let mut plan = ReadPlan { next_offset: offset, ..ReadPlan::default() };
    let mut small = BytesMut::new();
    let small_run: usize = batches.iter().map(|b| b.bytes.len()).filter(|size| *size < SMALL.get()).sum();
    for run in batches.chunk_by(TailBatch::is_in_one_range_with) {
        let Some(batch) = run.first() else { continue };
        plan.bytes += run.iter().map(|batch| batch.size as usize).sum::<usize>();
        plan.next_offset = run.last().unwrap_or(batch).last_offset + 1;
        if batch.bytes.is_empty() {
            take_small(&mut small, &mut plan.chunks);
            plan.chunks.extend(direct_chunk(log, mode, run)?);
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
fn direct_chunk(log: &PartitionLog, mode: ReadMode, run: &[TailBatch]) -> Result<Option<Chunk>, LogError> {
    let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(None) };
    let failed = |action| move |e| LogError::io(action, log.segment_path(first.segment))(e);
    let file = file_for_read(log, mode, first.segment, FileKind::Log).map_err(failed("open"))?;
    // One header shows that a cached range is what was written. What comes from the disk may be corrupt anywhere.
    let verified = if mode.is_cached() { std::slice::from_ref(first) } else { run };
    verified.iter().try_for_each(|batch| verify_direct(log, batch, &file))?;
    verify_length(log, first.segment, &file, last.end_position())?;
    let length = last.end_position() - first.position;
    file.prepare(
        first.position..last.end_position(),
        last.end_position(),
        header_check(log, last.last_offset + 1),
    )
    .map_err(|fault| fault.into_error(&log.segment_path(first.segment)))?;
    file.chunk(first.position, length).map(Some).map_err(failed("read"))
}

fn take_small(small: &mut BytesMut, chunks: &mut Vec<Chunk>) {
    if !small.is_empty() {
        chunks.push(Chunk::Bytes(std::mem::take(small).freeze()));
    }
}

pub(crate) fn read_committed_in(
    log: &PartitionLog,
    mode: ReadMode,
    offset: i64,
    max_bytes: usize,
    upper_bound: i64,
    at_least_one: bool,
) -> ReadOutcome {
    loop {
        let version = log.lock().reads.version();
        let stable = log.last_stable_offset().min(upper_bound);
        let plan = read_in(log, mode, offset, max_bytes, stable, at_least_one)?;
        let aborted = aborted_transactions_in(log, mode, offset, plan.next_offset)?;
        // Compaction and DeleteRecords forget a transaction after removing its records, and the records just read
        // may predate that removal.
        if log.lock().reads.version() == version && log.log_start_offset() <= offset {
            return Ok((plan, aborted));
        }
    }
}
