//! Opens, truncates and removes a partition's segment and index files.

use std::io;
use std::sync::Arc;

use crate::disk::{DiskFile, OpenMode};
use crate::files::{FileKey, FileKind};
use crate::partition::log::PartitionLog;
use crate::segment::{index_name, log_name, parse_log_name};

pub(crate) fn file_key(log: &PartitionLog, segment: i64, kind: FileKind) -> FileKey {
    FileKey { partition: log.serial, segment, kind }
}

/// Opens a segment file. Must not be called under the state lock.
pub(crate) fn segment_file(
    log: &PartitionLog,
    segment: i64,
    mode: OpenMode,
) -> io::Result<Arc<dyn DiskFile>> {
    let disk = &*log.shared.disk;
    log.shared.files.get(disk, file_key(log, segment, FileKind::Log), mode, || {
        let path = log.segment_path(segment);
        if mode == OpenMode::Create && !disk.exists(&path)? {
            ensure_dir(log)?;
            log.lock().segments.on_file_created(segment);
        }
        Ok(path)
    })
}

pub(crate) fn index_file(log: &PartitionLog, segment: i64, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
    let disk = &*log.shared.disk;
    log.shared.files.get(disk, file_key(log, segment, FileKind::Index), mode, || {
        if mode == OpenMode::Create {
            ensure_dir(log)?;
        }
        Ok(log.dir().join(index_name(segment)))
    })
}

/// Creates the directory of a new log. A power loss may also have lost the directory but kept the journal entries for
/// its batches, or another process may have removed it.
pub(super) fn ensure_dir(log: &PartitionLog) -> io::Result<()> {
    let (disk, dir) = (&*log.shared.disk, log.dir());
    if disk.exists(&dir)? {
        return Ok(());
    }
    log.lock().segments.on_dir_created();
    disk.create_dir_all(&dir)
}

/// Fsyncs the directory entry of a segment file if it is new. Only this file is known to exist: other new segments
/// may not be created yet, and need their own fsync.
pub(crate) fn sync_new_files(log: &PartitionLog, segment: i64) -> io::Result<()> {
    let Some(fsync) = log.lock().segments.fsyncs.directory_fsync(segment) else { return Ok(()) };
    log.shared.disk.sync_dir(&log.dir())?;
    // The directory exists for as long as the log does.
    if fsync.includes_parent {
        log.shared.disk.sync_dir(&log.shared.root.join("partitions"))?;
    }
    log.lock().segments.fsyncs.complete(fsync);
    Ok(())
}

/// Truncates rolled-back data from the end of a segment that takes no more batches.
pub(crate) fn truncate_segment(log: &PartitionLog, segment: i64, size: u64) -> io::Result<()> {
    let file = segment_file(log, segment, OpenMode::Create)?;
    if file.len()? > size {
        file.set_len(size)?;
    }
    Ok(())
}

/// Removes stale segment files between two consecutive segments. An earlier run created them, and their contents
/// were lost or rolled back.
pub(super) fn remove_stale(log: &PartitionLog, before: i64, next: i64) -> io::Result<()> {
    if !log.lock().segments.knows_later_files() {
        let names = log.shared.disk.list(&log.dir())?;
        log.lock().segments.on_files_listed(names.iter().filter_map(|name| parse_log_name(name)));
    }
    let stale = log.lock().segments.files_between(before, next);
    stale.iter().try_for_each(|base| remove_segment(log, *base))?;
    let mut state = log.lock();
    state.segments.on_files_removed(&stale);
    if !stale.is_empty() {
        // The removals become durable with the next fsync of a segment's directory entry.
        let segment = if next == i64::MAX { before } else { next };
        state.segments.fsyncs.note_directory_change(segment);
    }
    Ok(())
}

pub(super) fn remove_index(log: &PartitionLog, base: i64) -> io::Result<()> {
    let removed = log.shared.disk.remove(&log.dir().join(index_name(base)));
    // Invalidate afterwards, so that a handle opened before the removal does not stay cached.
    log.shared.files.forget(file_key(log, base, FileKind::Index));
    removed
}

/// Removes the files of a segment that is no longer in the log.
pub(crate) fn remove_segment(log: &PartitionLog, base: i64) -> io::Result<()> {
    remove_index(log, base)?;
    let removed = log.shared.disk.remove(&log.dir().join(log_name(base)));
    log.shared.files.forget(file_key(log, base, FileKind::Log));
    removed
}
