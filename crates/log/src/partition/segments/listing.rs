//! Finds the sealed segments on first use, and keeps the manifest current.

use std::path::Path;

use super::manifest::{find_lost_segments, write_manifest};
use super::rescue::rescue_segment;
use crate::error::LogError;
use crate::partition::faults::on_read_error;
use crate::partition::log::PartitionLog;
use crate::partition::state::{ManifestState, StoredSegment};
use crate::segment::{Sealed, parse_log_name};
use crate::swap::MANIFEST;

/// Ensures that the older segments are known, listing the partition's directory on first use.
pub(crate) fn ensure_listed(log: &PartitionLog) -> Result<(), LogError> {
    if log.lock().segments.is_listed() {
        return Ok(());
    }
    let _io = log.lock_io();
    ensure_listed_locked(log).map_err(|error| on_read_error(log, error))
}

/// Like `ensure_listed`, for a caller that holds the I/O lock.
pub(crate) fn ensure_listed_locked(log: &PartitionLog) -> Result<(), LogError> {
    let (active, known) = {
        let state = log.lock();
        if state.segments.is_listed() {
            return Ok(());
        }
        (state.segments.first_base(), state.segments.stored().sealed_bytes)
    };
    let dir = log.dir();
    let io = |e| LogError::io("list", &dir)(e);
    crate::swap::finish_swaps(&*log.shared.disk, &dir).map_err(io)?;
    let (names, mut found) = (log.shared.disk.list(&dir).map_err(io)?, Vec::new());
    for base in names.iter().filter_map(|n| parse_log_name(n)) {
        if base < active {
            let path = log.segment_path(base);
            let size = log.shared.disk.file_len(&path).map_err(LogError::io("stat", path))?;
            found.push(Sealed { base, size, max_timestamp: None });
        }
    }
    found.sort_by_key(|s| s.base);
    let mut lost = find_lost_segments(log, &mut found, active, &names)?;
    let start = log.log_start_offset();
    let is_dir_missing = names.is_empty() && !log.shared.disk.exists(&dir).map_err(io)?;
    let mut state = log.lock();
    let newer: u64 = state.segments.sealed().iter().map(|s| s.size).sum();
    if found.is_empty() && start < active && (is_dir_missing || state.segments.has_lost_dir()) {
        // The manifest was lost with the segments.
        found.push(Sealed { base: start, size: known.saturating_sub(newer), max_timestamp: None });
        lost.push(start);
    }
    state.segments.on_listed(found);
    let bytes = state.segments.stored().sealed_bytes;
    if bytes != known {
        // Compaction or retention changed them after the last checkpoint.
        tracing::debug!(partition = %log.key, bytes, expected = known, "size of sealed segments differs from the checkpoint");
        log.recount(&state);
    }
    drop(state);
    lost.into_iter().for_each(|base| log.suspect(base));
    Ok(())
}

/// Returns the stored segments, oldest first.
pub(crate) fn stored_segments(log: &PartitionLog) -> Result<(Vec<StoredSegment>, u64), LogError> {
    ensure_listed(log)?;
    let state = log.lock();
    Ok((state.segments.all().collect(), state.reads.version()))
}

/// Adds the segments that a checkpoint covers. After a failure, the log's next checkpoint retries.
pub(crate) fn update_manifest(log: &PartitionLog) {
    if matches!(log.lock().segments.manifest(), ManifestState::Lists(_)) {
        notice_removal(log);
    }
    if !log.lock().is_manifest_due() {
        return;
    }
    let _io = log.lock_io();
    if let Err(error) = ensure_listed_locked(log).and_then(|()| write_manifest(log)) {
        tracing::debug!(%error, "failed to update the segment manifest");
    }
}

/// Looks for lost segments if something has removed the manifest, perhaps with the whole directory.
fn notice_removal(log: &PartitionLog) {
    let _io = log.lock_io();
    let is_missing = |path: &Path| log.shared.disk.exists(path).is_ok_and(|exists| !exists);
    if !is_missing(&log.dir().join(MANIFEST)) {
        return;
    }
    let sealed = {
        let mut state = log.lock();
        state.segments.set_manifest(ManifestState::Unknown);
        state.segments.sealed().to_vec()
    };
    sealed
        .iter()
        .filter(|segment| is_missing(&log.segment_path(segment.base)))
        .for_each(|segment| rescue_segment(log, segment.base));
}
