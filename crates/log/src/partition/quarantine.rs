//! Saves a log's records in the [quarantine](crate::quarantine): all of them, or those that a follower truncates. A copy
//! of the latter is a file of record batches in `truncated/`, named by the partition, the first offset and the last leader
//! epoch.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use chronik_records::Batches;

use super::integrity::read_for_repair;
use super::log::{LogShared, PartitionLog};
use super::segments::ensure_listed_locked;
use crate::counters::uncount;
use crate::disk;
use crate::disk::{DiskFile, OpenMode};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::quarantine::{BATCHES, COPIES, KnownTopic, QuarantineEntry, QuarantineReason, parse_name};
use crate::segment::{log_name, parse_log_name};

/// How long a copy is kept: seven days.
const RETENTION_MS: i64 = 7 * 24 * 3_600_000;

/// See [`PartitionLog::save_copy_from`].
pub(crate) fn save_copy_from(log: &PartitionLog, offset: i64) -> Result<PathBuf, LogError> {
    let (disk, root) = (&*log.shared.disk, &log.shared.root);
    let entry = entry_from(log, offset, None);
    let (dir, path, first) = (root.join(COPIES), entry.copy_path(), entry.start_offset);
    let unfinished = path.with_extension("new");
    let write = || {
        if disk.exists(&path)? {
            return Ok(Ok(()));
        }
        if !disk.exists(&dir)? {
            disk.create_dir_all(&dir)?;
            disk.sync_dir(root)?;
        }
        disk.remove(&unfinished)?;
        let file = disk.open(&unfinished, OpenMode::Create)?;
        let read = copy_batches(log, first, &*file)?;
        if read.as_ref().is_err_and(LogError::is_transient) {
            return disk.remove(&unfinished).map(|()| read);
        }
        disk::flush(&*file)?;
        disk.rename(&unfinished, &path)?;
        disk.sync_dir(&dir).map(|()| read)
    };
    let written = write().inspect_err(|_| drop(disk.remove(&unfinished)));
    written.map_err(LogError::io("write", &path))?.map(|()| path)
}

/// See [`PartitionLog::quarantine_from`].
pub(crate) fn quarantine_from(
    log: &PartitionLog,
    offset: i64,
    topic: Option<KnownTopic>,
    reason: QuarantineReason,
) -> Result<PathBuf, LogError> {
    let (entry, saved) =
        (QuarantineEntry { reason, ..entry_from(log, offset, topic) }, save_copy_from(log, offset));
    let copy = entry.copy_path();
    if saved.is_ok() || log.shared.disk.exists(&copy).unwrap_or(false) {
        entry.create(&*log.shared.disk, &[(log_name(entry.start_offset), copy)])?;
    }
    saved.map(|_| entry.path)
}

fn entry_from(log: &PartitionLog, offset: i64, topic: Option<KnownTopic>) -> QuarantineEntry {
    let (start_offset, epoch) = (offset.max(log.log_start_offset()), log.latest_epoch().unwrap_or(0));
    QuarantineEntry {
        path: QuarantineEntry::path_in(&log.shared.root, log.key, start_offset, epoch.into()),
        key: log.key,
        topic,
        reason: QuarantineReason::Diverged,
        time_ms: log.shared.clock.wall_ms(),
        start_offset,
        end_offset: Some(log.written_offset()),
        bytes: 0,
    }
}

/// Links all segments into a new entry, and returns its path. The log must be checkpointed, and take no more appends.
pub(crate) fn quarantine_segments(
    log: &PartitionLog,
    topic: Option<KnownTopic>,
) -> Result<PathBuf, LogError> {
    let _io = log.lock_io();
    let (disk, dir) = (&*log.shared.disk, log.dir());
    if log.offline().is_none() {
        // This completes an interrupted compaction.
        ensure_listed_locked(log)?;
    }
    let segments = disk.list(&dir).map_err(LogError::io("list", &dir))?.into_iter();
    let segments = segments.filter(|name| parse_log_name(name).is_some());
    let files = Vec::from_iter(segments.map(|name| (name.clone(), dir.join(name))));
    let entry = entry_from(log, 0, topic);
    let entry = QuarantineEntry {
        path: QuarantineEntry::path_in(&log.shared.root, log.key, entry.start_offset, entry.time_ms),
        reason: QuarantineReason::Stray,
        // Recovery may have stopped at the damage.
        end_offset: entry.end_offset.filter(|_| log.offline().is_none()),
        ..entry
    };
    entry.create(disk, &files).map(|()| entry.path)
}

/// The inner error is that of a read.
fn copy_batches(log: &PartitionLog, mut offset: i64, to: &dyn DiskFile) -> io::Result<Result<(), LogError>> {
    let (end, mut position) = (log.written_offset(), 0);
    let bytes_max = log.shared.disk.free_bytes(&log.shared.root)? / 4;
    while offset < end {
        let bytes = match read_for_repair(log, offset..end) {
            Ok(bytes) => bytes,
            Err(error) => return Ok(Err(error)),
        };
        let Some(last) = Batches::new(&bytes).map_while(Result::ok).last() else { break };
        let size = bytes.len() as u64;
        if log.shared.copy_bytes.fetch_add(size, Ordering::Relaxed) + size > bytes_max {
            uncount(&log.shared.copy_bytes, position + size);
            return Err(io::ErrorKind::StorageFull.into());
        }
        to.write_all_at(&bytes, position)?;
        (offset, position) = (last.header().next_offset().max(offset + 1), position + size);
    }
    Ok(Ok(()))
}

/// Returns the paths of this log's copies, in offset order.
pub(crate) fn saved_copies(log: &PartitionLog) -> Result<Vec<PathBuf>, LogError> {
    let dir = log.shared.root.join(COPIES);
    let names = log.shared.disk.list(&dir).map_err(LogError::io("list", &dir))?;
    let is_own = |name: &&String| name.ends_with(BATCHES) && partition_of(name) == Some(log.key);
    Ok(names.iter().filter(is_own).map(|name| dir.join(name)).collect())
}

/// Removes the copies that have expired, or whose partition no longer `exists`. The next call retries any failure.
pub(crate) fn remove_old_copies(shared: &LogShared, now_ms: i64, exists: impl Fn(&PartitionKey) -> bool) {
    let dir = shared.root.join(COPIES);
    for name in shared.disk.list(&dir).unwrap_or_default() {
        let path = dir.join(&name);
        let has_expired =
            || shared.disk.modified_ms(&path).is_ok_and(|ms| now_ms.saturating_sub(ms) > RETENTION_MS);
        if partition_of(&name).is_some_and(|key| !exists(&key) || has_expired()) {
            let _ = shared.disk.remove(&path);
        }
    }
    if let Ok(entries) = QuarantineEntry::list(&*shared.disk, &shared.root) {
        // A stray log took its space before.
        let copies = entries.iter().filter(|entry| entry.reason != QuarantineReason::Stray);
        shared.copy_bytes.store(copies.map(|entry| entry.bytes).sum(), Ordering::Relaxed);
    }
}

fn partition_of(name: &str) -> Option<PartitionKey> {
    parse_name(name).map(|(key, _)| key)
}
