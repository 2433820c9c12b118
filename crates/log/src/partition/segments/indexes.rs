//! Looks up positions and timestamps in segment indexes, and rebuilds an index that is missing or corrupt.

use std::io;
use std::sync::Arc;

use super::files::{index_file, remove_index, segment_file};
use super::read_file::{ReadMode, file_for_read};
use crate::disk::{DiskFile, NoFile, OpenMode};
use crate::error::LogError;
use crate::files::FileKind;
use crate::index;
use crate::index::{ENTRY_SIZE, IndexCursor, IndexEntry, IndexFault, IndexedBatch, NewEntries, SegmentIndex};
use crate::partition::faults::{ATTEMPTS, on_read_error};
use crate::partition::log::PartitionLog;
use crate::partition::state::StoredSegment;
use crate::segment::{ScanFault, Scanner, index_name};

/// Runs a lookup on a stored segment's index, rebuilding the index if it is missing or corrupt.
pub(crate) fn with_index<T>(
    log: &PartitionLog,
    segment: &StoredSegment,
    lookup: impl Fn(&SegmentIndex<'_>) -> Result<T, IndexFault>,
) -> Result<T, LogError> {
    let path = log.dir().join(index_name(segment.base));
    for attempt in 0..ATTEMPTS {
        match try_index(log, ReadMode::Blocking, segment, &lookup) {
            Ok(result) => return Ok(result),
            Err(IndexFault::Io(e)) if attempt == 0 && crate::disk::is_unreadable(&e) => {
                rebuild_index(log, segment.base)?
            }
            Err(IndexFault::Io(e)) if e.kind() != io::ErrorKind::NotFound => {
                return Err(LogError::io("read", &path)(e));
            }
            // The index is corrupt, or the segment was replaced since the caller's snapshot.
            Err(_) => rebuild_index(log, segment.base)?,
        }
    }
    let source = io::Error::new(io::ErrorKind::InvalidData, "the index does not match its segment");
    Err(LogError::Io { action: "use", path, source })
}

pub(crate) fn try_index<T>(
    log: &PartitionLog,
    mode: ReadMode,
    segment: &StoredSegment,
    lookup: impl Fn(&SegmentIndex<'_>) -> Result<T, IndexFault>,
) -> Result<T, IndexFault> {
    // The index may have been rebuilt, or the segment sealed, since the caller's snapshot.
    let (active, sealed) = {
        let state = log.lock();
        let active =
            (state.segments.stored().segment == segment.base).then_some(state.segments.stored().index.count);
        (active, state.segments.find_sealed(segment.base).map(|s| s.size))
    };
    if active == Some(0) {
        return lookup(&SegmentIndex::new(&NoFile, segment.base, 0));
    }
    let file = file_for_read(log, mode, segment.base, FileKind::Index).map_err(IndexFault::Io)?;
    if let Some(count) = active {
        return lookup(&SegmentIndex::new(&file, segment.base, count));
    }
    let count = file.len().map_err(IndexFault::Io)? / ENTRY_SIZE;
    let index = SegmentIndex::new(&file, segment.base, count);
    // A sealed segment's index ends with the segment's end.
    if index.last()?.map(|e| e.position) != sealed {
        return Err(IndexFault::Bad);
    }
    lookup(&index)
}

/// A segment's index as it is found, against which scans check the base offsets. One that is unusable has no entries.
pub(crate) struct FoundIndex {
    file: Arc<dyn DiskFile>,
    count: u64,
    segment: StoredSegment,
}

impl FoundIndex {
    pub(crate) fn open(log: &PartitionLog, segment: &StoredSegment) -> Self {
        let open = || {
            let file =
                log.shared.disk.open(&log.dir().join(index_name(segment.base)), OpenMode::Read).ok()?;
            let count = file.len().ok()? / ENTRY_SIZE;
            if segment.sealed {
                let last = SegmentIndex::new(&*file, segment.base, count).last().ok()??;
                return (last.position == segment.size).then_some((file, count));
            }
            let stored = *log.lock().segments.stored();
            (stored.segment == segment.base && !stored.reindex)
                .then_some((file, count.min(stored.index.count)))
        };
        let (file, count) = open().unwrap_or_else(|| (Arc::new(NoFile), 0));
        Self { file, count, segment: *segment }
    }

    fn entries(&self) -> SegmentIndex<'_> {
        SegmentIndex::new(&*self.file, self.segment.base, self.count)
    }

    /// Scans the segment's `file` from `position` on.
    pub(crate) fn scanner<'a>(&'a self, file: &'a dyn DiskFile, position: u64) -> Scanner<'a> {
        let StoredSegment { base, size, end, .. } = self.segment;
        Scanner::new(file, position, size).expecting(base).checked_by(self.entries(), end)
    }
}

/// Removes a segment's index unless it agrees with these repaired batches, which would otherwise stay corrupt forever.
pub(crate) fn remove_contradicted_index(
    log: &PartitionLog,
    base: i64,
    batches: &[(u64, i64)],
) -> Result<(), LogError> {
    let _io = log.lock_io();
    let Some(segment) = log.lock().segments.find(base) else { return Ok(()) };
    match FoundIndex::open(log, &segment).entries().confirm_batches(batches) {
        Ok(()) => Ok(()),
        Err(_) => remove_index(log, base).map_err(LogError::io("remove", log.dir().join(index_name(base)))),
    }
}

/// Rebuilds a segment's index, if the segment is still part of the log.
fn rebuild_index(log: &PartitionLog, base: i64) -> Result<(), LogError> {
    let _io = log.lock_io();
    rebuild_index_locked(log, base).map_err(|error| on_read_error(log, error))
}

/// Like `rebuild_index`, for a caller that holds the I/O lock.
fn rebuild_index_locked(log: &PartitionLog, base: i64) -> Result<(), LogError> {
    let path = log.segment_path(base);
    let (segment, begin, interval) = {
        let state = log.lock();
        let Some(segment) = state.segments.find(base) else { return Ok(()) };
        let begin = state.integrity.end_of_deleted_damage(base, log.log_start_offset());
        (segment, begin.min(segment.size), state.options.index_interval_bytes)
    };
    tracing::warn!(path = %path.display(), "rebuilding segment index");
    let file = segment_file(log, base, OpenMode::Read).map_err(LogError::io("open", &path))?;
    let (bytes, cursor) = build_index(&FoundIndex::open(log, &segment), &*file, begin, interval)
        .map_err(|fault| fault.into_error(&path))?;
    let index_path = log.dir().join(index_name(base));
    let written = index_file(log, base, OpenMode::Create)
        .and_then(|file| index::write(&*file, &bytes))
        .map_err(LogError::io("write", index_path));
    if !segment.sealed {
        // The I/O lock prevents concurrent updates.
        log.lock().segments.set_index(cursor);
    }
    written
}

/// Returns the entries for a segment's batches from byte `begin` on, and the cursor. It fails at a batch that has moved
/// according to the `old` index, because the new one would hide that.
fn build_index(
    old: &FoundIndex,
    file: &dyn DiskFile,
    begin: u64,
    interval: u64,
) -> Result<(Vec<u8>, IndexCursor), ScanFault> {
    let StoredSegment { base, size, end, sealed } = old.segment;
    let (mut cursor, mut entries, mut next_offset) = (IndexCursor::default(), NewEntries::default(), base);
    let mut scanner = old.scanner(file, begin);
    // Skipped bytes are a gap too. So the first batch after them gets an entry, and no lookup starts in them.
    while let Some((position, header)) = scanner.next_in_order(end)? {
        cursor.batch(base, IndexedBatch::new(&header, position, next_offset), interval, &mut entries);
        next_offset = header.next_offset();
    }
    if sealed {
        cursor.seal(base, next_offset, end, size, &mut entries);
    }
    Ok((entries.bytes, cursor))
}

/// Rebuilds the index if a replay left it incomplete.
///
/// # Errors
/// An I/O error occurred. Corruption takes the partition offline.
pub(crate) fn reindex(log: &PartitionLog) -> Result<(), LogError> {
    let _io = log.lock_io();
    reindex_locked(log)
}

/// Like `reindex`, for a caller that holds the I/O lock.
pub(crate) fn reindex_locked(log: &PartitionLog) -> Result<(), LogError> {
    let segment = {
        let state = log.lock();
        if !state.segments.stored().reindex {
            return Ok(());
        }
        state.segments.stored().segment
    };
    match rebuild_index_locked(log, segment) {
        Err(error @ LogError::Damaged { .. }) => {
            log.take_offline(&error.to_string());
            Ok(())
        }
        rebuilt => rebuilt,
    }
}

/// Returns the position of the index entry that `lookup` finds, or the segment's start. The entry is verified
/// against the segment.
pub(crate) fn floor_position(
    log: &PartitionLog,
    segment: &StoredSegment,
    file: &dyn DiskFile,
    lookup: impl Fn(&SegmentIndex<'_>) -> Result<Option<IndexEntry>, IndexFault>,
) -> Result<u64, LogError> {
    with_index(log, segment, |index| index.confirmed_position(lookup(index)?, file, 0..segment.size))
}

/// Returns the largest timestamp in a stored segment, capped at [`TIME_MAX`], or -1 if it has none.
pub(crate) fn max_timestamp_of(log: &PartitionLog, segment: &StoredSegment) -> Result<i64, LogError> {
    // The segment may have been sealed since the caller's snapshot.
    if let Some(known) = log.lock().segments.max_timestamp(segment.base) {
        return Ok(known);
    }
    let last = with_index(log, segment, |index| index.last())?;
    let largest = last.map_or(-1, |e| e.max_timestamp_before);
    log.lock().segments.note_max_timestamp(segment.base, largest);
    Ok(largest)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::super::files::remove_index;
    use super::super::spill::roll_segment;
    use crate::manager::tests::{a_log, append};
    use crate::partition::DamagedRange;

    /// Nothing reports or repairs such damage, so it must not affect the remaining records.
    #[test]
    fn an_index_is_rebuilt_past_damage_in_deleted_records() {
        let (_folder, manager, log) = a_log();
        (0..3).for_each(|_| append(&log, 100));
        manager.checkpoint().unwrap();
        assert!(roll_segment(&log).unwrap());
        log.evict(i64::MAX);
        log.delete_records(1).unwrap();
        let (path, size) = (log.segment_path(0), log.size() / 3);
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        file.write_all_at(&vec![0; size as usize], 0).unwrap();
        remove_index(&log, 0).unwrap();
        let range = DamagedRange { path, first_offset: 0, next_offset: 1, segment: 0, bytes: 0..size };
        log.lock().integrity.record_scan(0, &[range], false);

        assert_eq!(log.read(1, usize::MAX >> 1, 3, true).unwrap().next_offset, 3);
        assert_eq!(log.offset_for_timestamp(0).unwrap().unwrap().offset, 1);
        assert_eq!(log.first_offset().unwrap(), 1);
    }
}
