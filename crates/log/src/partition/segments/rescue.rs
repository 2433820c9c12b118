//! Writes back a segment that another process has removed while it was open. Appends went on to the removed file, which
//! may be their only copy once the journal is released.

use std::io;
use std::sync::Arc;

use chronik_base::Capacity;

use super::files::{ensure_dir, file_key};
use crate::disk::{DiskFile, OpenMode, flush};
use crate::files::FileKind;
use crate::partition::log::{LogShared, PartitionLog};
use crate::swap::RESCUED;

/// Bytes that are copied at a time.
const PIECE: Capacity = Capacity::new(1 << 20, 100);

/// Restores every open segment of `logs` that is missing.
pub(crate) fn rescue_removed_segments(shared: &LogShared, logs: &[Arc<PartitionLog>]) {
    let open = shared.files.open_segments();
    for log in logs {
        open.get(&log.serial).into_iter().flatten().for_each(|segment| rescue_if_removed(log, *segment));
    }
}

/// Restores a missing segment from its open file, or else has the scrubber report it. The caller holds the I/O lock.
pub(crate) fn rescue_segment(log: &PartitionLog, segment: i64) {
    let key = file_key(log, segment, FileKind::Log);
    if let Some(removed) = log.shared.files.get_if_open(key) {
        let path = log.segment_path(segment);
        match write_back(log, segment, &*removed) {
            Ok(()) => {
                log.shared.files.forget(key);
                tracing::warn!(path = %path.display(), "restored a segment that another process had removed; do not delete files in the data directory");
            }
            Err(error) => {
                let _ = log.shared.disk.remove(&log.dir().join(RESCUED));
                tracing::error!(path = %path.display(), %error, "failed to restore a segment that another process has removed");
            }
        }
    }
    log.suspect(segment);
}

/// Restores a segment if it is open and missing.
pub(crate) fn rescue_if_removed(log: &PartitionLog, segment: i64) {
    let _io = log.lock_io();
    let is_in_log = {
        let state = log.lock();
        state.usable().is_ok()
            && !state.head.is_truncating()
            && state.segments.first_from(segment).is_some_and(|found| found.base == segment)
    };
    let is_open = log.shared.files.get_if_open(file_key(log, segment, FileKind::Log)).is_some();
    if is_in_log && is_open && log.shared.disk.exists(&log.segment_path(segment)).is_ok_and(|exists| !exists)
    {
        rescue_segment(log, segment);
    }
}

fn write_back(log: &PartitionLog, segment: i64, removed: &dyn DiskFile) -> io::Result<()> {
    {
        let mut state = log.lock();
        if state.head.active().segment == segment {
            state.head.leave_segment();
        }
    }
    // Direct batches that are queued still go to the removed file. One that fails is not part of the log.
    log.shared.housekeeper().map_err(io::Error::other)?.write_and_wait();
    let (disk, dir) = (&*log.shared.disk, log.dir());
    ensure_dir(log)?;
    let copy = dir.join(RESCUED);
    disk.remove(&copy)?;
    let (file, mut piece) = (disk.open(&copy, OpenMode::Create)?, vec![0; PIECE.get()]);
    for position in (0..removed.len()?).step_by(piece.len()) {
        let read = removed.read_at(&mut piece, position)?;
        file.write_all_at(piece.get(..read).unwrap_or_default(), position)?;
    }
    flush(&*file)?;
    disk.rename(&copy, &log.segment_path(segment))?;
    disk.sync_dir(&dir)?;
    disk.sync_dir(&log.shared.root.join("partitions"))
}
