//! Repair in place: a [`DamagedRange`] is overwritten with the same batches from another replica. No byte outside
//! of the range changes.

use std::io;
use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use chronik_base::Capacity;
use chronik_records::Batches;

use crate::disk::{DiskFile, OpenMode};
use crate::error::LogError;
use crate::files::FileKind;
use crate::index;
use crate::index::SegmentIndex;
use crate::partition::log::PartitionLog;
use crate::partition::segments::{
    FoundIndex, ReadLocation, ReadMode, file_key, locate, remove_contradicted_index, segment_file, try_index,
};
use crate::partition::state::{DamagedRange, StoredSegment};
use crate::segment::ScanFault;

/// Bytes that are read at a time, unless one batch is larger.
const PIECE: Capacity = Capacity::new(4 << 20, 150);

/// The largest batch that is read for a repair. A corrupt length field can claim the rest of the segment.
const BATCH_MAX: u64 = 127 << 20;

/// The repair of one damaged range from one replica.
///
/// The replica's batches are read twice: first to check that they fill the range exactly, then to write them. The
/// range may hold intact records, which an attempt that fails halfway must not overwrite with others.
pub struct Patch {
    range: DamagedRange,
    /// Offset and byte at which the next piece begins.
    offset: i64,
    position: u64,
    /// Length and checksum of the pieces that were checked and are not written yet. Reversed while writing.
    pieces: Vec<(usize, u32)>,
    is_writing: bool,
    /// Shows the log when the patch is abandoned.
    alive: Arc<()>,
}

impl Patch {
    /// Begins a repair.
    pub fn new(range: DamagedRange) -> Self {
        let (offset, position) = (range.first_offset, range.bytes.start);
        Self { range, offset, position, pieces: Vec::new(), is_writing: false, alive: Arc::default() }
    }

    /// Returns the next offsets to pass to [`PartitionLog::read_for_repair`] on the other replica, or `None` once the
    /// range is repaired.
    pub fn wanted(&self) -> Option<Range<i64>> {
        (!self.is_writing || !self.pieces.is_empty()).then_some(self.offset..self.range.next_offset)
    }
}

fn refused(why: impl ToString) -> LogError {
    LogError::Repair(why.to_string())
}

/// See [`PartitionLog::read_for_repair`].
pub(crate) fn read_for_repair(log: &PartitionLog, offsets: Range<i64>) -> Result<Vec<u8>, LogError> {
    if offsets.end > log.written_offset() {
        return Err(refused(format!("the log ends before offset {}", offsets.end)));
    }
    log.check_responsive()?;
    let (mut from, mut bytes) = (offsets.start, Vec::new());
    while from < offsets.end && bytes.is_empty() {
        match locate(log, ReadMode::Repair, from, PIECE.get(), offsets.end, true)?.0 {
            ReadLocation::Nothing => break,
            ReadLocation::Memory(batches) => {
                for batch in batches {
                    if batch.bytes.is_empty() {
                        read_bytes(log, batch.segment, batch.position..batch.end_position(), &mut bytes)?;
                    }
                    bytes.extend_from_slice(&batch.bytes);
                }
            }
            ReadLocation::Stored(segment, _) => {
                let (segment, begin) = log.lock().integrity.intact_part(segment, from)?;
                let piece = find_piece(log, &segment, begin, from..offsets.end)?;
                read_bytes(log, segment.base, piece, &mut bytes)?;
                from = segment.end.max(from + 1);
            }
        }
    }
    Ok(bytes)
}

/// Returns the byte range of the first batches with these offsets in a segment, from byte `begin` on.
fn find_piece(
    log: &PartitionLog,
    segment: &StoredSegment,
    begin: u64,
    offsets: Range<i64>,
) -> Result<Range<u64>, LogError> {
    let path = log.segment_path(segment.base);
    let file = segment_file(log, segment.base, OpenMode::Read).map_err(LogError::io("open", &path))?;
    // Do not rebuild a bad index, because a rebuild fails at any corruption in the segment.
    let entry = try_index(log, ReadMode::Blocking, segment, |index: &SegmentIndex<'_>| {
        index.by_offset(offsets.start)
    })
    .ok()
    .flatten();
    let entry = entry.filter(|e| e.position < segment.size && index::confirm(&*file, e).is_ok());
    let start = entry.map_or(begin, |entry| entry.position.max(begin));
    let expected = entry.map_or(segment.base, |entry| entry.offset);
    let index = FoundIndex::open(log, segment);
    let mut scanner = index.scanner(&*file, start).expecting(expected);
    let mut piece = start..start;
    loop {
        let (position, header) = match scanner.next_in_order(segment.end) {
            Ok(Some(next)) => next,
            Err(ScanFault::Io(error)) => return Err(LogError::io("read", path)(error)),
            Err(ScanFault::Bad { position, what }) if piece.is_empty() => {
                return Err(refused(format!("{} is corrupt at byte {position}: {what}", path.display())));
            }
            Ok(None) | Err(_) => return Ok(piece),
        };
        let end = position + header.total_size() as u64;
        let most = if piece.is_empty() { BATCH_MAX } else { PIECE.get() as u64 };
        if piece.is_empty() && header.last_offset() < offsets.start {
            piece = end..end;
        } else if header.base_offset >= offsets.end || end - piece.start > most {
            return Ok(piece);
        } else {
            piece.end = end;
        }
    }
}

fn read_bytes(log: &PartitionLog, segment: i64, range: Range<u64>, to: &mut Vec<u8>) -> Result<(), LogError> {
    let start = to.len();
    to.resize(start + (range.end - range.start) as usize, 0);
    let read = segment_file(log, segment, OpenMode::Read)
        .and_then(|file| file.read_at(to.get_mut(start..).unwrap_or_default(), range.start))
        .map_err(LogError::io("read", log.segment_path(segment)))?;
    to.truncate(start + read);
    Ok(())
}

/// See [`PartitionLog::apply_patch`].
pub(crate) fn apply_patch(log: &Arc<PartitionLog>, patch: &mut Patch, bytes: &[u8]) -> Result<(), LogError> {
    let (range, piece) = (&patch.range, (bytes.len(), crc32c::crc32c(bytes)));
    let offset = check_piece(log, bytes, patch.offset..range.next_offset)?;
    let end = patch.position + bytes.len() as u64;
    if patch.is_writing {
        if patch.pieces.pop() != Some(piece) {
            return Err(refused("the replica's batches changed during the repair"));
        }
        log.lock().integrity.on_repair_write(range.segment, Arc::downgrade(&patch.alive));
        write_piece(log, range, patch.position, bytes).inspect_err(|error| {
            if matches!(error, LogError::Io { .. }) && !error.is_full() {
                log.note_read_failure(&error.to_string());
            }
        })?;
        let written = Batches::new(bytes).flatten().scan(patch.position, |next, batch| {
            let position = std::mem::replace(next, *next + batch.bytes().len() as u64);
            Some((position, batch.header().base_offset))
        });
        remove_contradicted_index(log, range.segment, &Vec::from_iter(written))?;
        if patch.pieces.is_empty() {
            let _io = log.lock_io();
            let mut state = log.lock();
            state.integrity.on_repair(range);
            state.reads.invalidate();
            let is_whole = !state.integrity.concerns(range.segment);
            drop(state);
            if is_whole {
                // The segment may have grown since it was scanned.
                log.suspect(range.segment);
            }
        }
    } else {
        // Also when the range is full: a replica that has compacted less has further batches.
        let is_last = bytes.is_empty() || offset == range.next_offset;
        if end > range.bytes.end || (is_last && end != range.bytes.end) {
            return Err(LogError::RepairMismatch);
        }
        patch.pieces.extend((!bytes.is_empty()).then_some(piece));
        if is_last {
            // Recovery compares batches with their journal entries, but the replica's may have other delete horizons.
            if range.segment >= log.lock().segments.settled_base() {
                log.checkpoint()?;
            }
            patch.pieces.reverse();
            (patch.offset, patch.position, patch.is_writing) = (range.first_offset, range.bytes.start, true);
            return Ok(());
        }
    }
    (patch.offset, patch.position) = (offset, end);
    Ok(())
}

/// Checks that `bytes` are intact batches of this log, in order within `offsets`. Returns the offset after them.
fn check_piece(log: &PartitionLog, bytes: &[u8], mut offsets: Range<i64>) -> Result<i64, LogError> {
    for batch in Batches::new(bytes) {
        let batch = batch.map_err(refused)?;
        batch.verify_crc().map_err(refused)?;
        let (header, first) = (batch.header(), batch.header().base_offset);
        if !offsets.contains(&first) || !(first..offsets.end).contains(&header.last_offset()) {
            return Err(refused(format!("the replica's batch at offset {first} is not in {offsets:?}")));
        }
        // An offset and a leader epoch identify a record (KIP-101), so a diverged replica's batch is rejected.
        // The epochs below the log start offset are forgotten.
        let epoch = log.epoch_at(header.last_offset()).unwrap_or(-1);
        let found = header.partition_leader_epoch;
        if found != epoch && header.last_offset() >= log.log_start_offset() {
            return Err(refused(format!(
                "the replica's batch at offset {first} has leader epoch {found}, not {epoch}"
            )));
        }
        offsets.start = header.next_offset();
    }
    Ok(offsets.start)
}

/// Writes part of a corrupt range, fsyncs it, and reads it back.
fn write_piece(
    log: &PartitionLog,
    range: &DamagedRange,
    position: u64,
    bytes: &[u8],
) -> Result<(), LogError> {
    let failed = |action| LogError::io(action, &range.path);
    let file = {
        let _io = log.lock_io();
        let is_sealed = {
            let state = log.lock();
            state.usable()?;
            if state.head.is_truncating() || !state.integrity.contains(range) {
                return Err(refused("the segment changed during the repair"));
            }
            range.segment < state.segments.stored().segment
        };
        let file = open_for_repair(log, range, is_sealed).map_err(failed("open"))?;
        file.write_at(&mut [IoSlice::new(bytes)], position).map_err(failed("write"))?;
        file
    };
    if let Err(error) = file.sync_data().map_err(failed("fsync")) {
        // The fsync covered recent appends too, and a later one would not report the error again.
        if !error.is_full() {
            log.shared.housekeeper()?.storage_failed(&error.to_string());
        }
        return Err(error);
    }
    file.evict_from_cache();
    let mut written = vec![0; bytes.len()];
    let read = file.read_at(&mut written, position).map_err(failed("read"))?;
    if read != bytes.len() || written != bytes {
        return Err(failed("verify")(io::Error::other("the data read back differs from the data written")));
    }
    Ok(())
}

/// Opens the file that the scrubber has read: a cached handle may be that of a removed file.
fn open_for_repair(
    log: &PartitionLog,
    range: &DamagedRange,
    is_sealed: bool,
) -> io::Result<Arc<dyn DiskFile>> {
    let disk = &*log.shared.disk;
    if !disk.exists(&log.dir())? {
        disk.create_dir_all(&log.dir())?;
        disk.sync_dir(&log.shared.root.join("partitions"))?;
    }
    // Create a missing segment only once it is sealed, because until then appends may go to the cached handle.
    let file = disk.open(&range.path, if is_sealed { OpenMode::Create } else { OpenMode::Write })?;
    if is_sealed && file.len()? < range.bytes.end {
        // After a crash, a short segment would look like a compacted one.
        file.set_len(range.bytes.end)?;
        log.shared.files.forget(file_key(log, range.segment, FileKind::Log));
        disk.sync_dir(&log.dir())?;
    }
    Ok(file)
}
