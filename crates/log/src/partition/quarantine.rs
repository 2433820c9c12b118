//! Saves a log's records in the [quarantine](crate::quarantine): all of them, or those that a follower truncates. A copy
//! of the latter is a file of record batches in `truncated/`, named by the partition, the first offset and the last leader
//! epoch.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use chronik_records::Batches;

use super::{LogShared, PartitionLog};
use crate::counters::uncount;
use crate::disk::{self, DiskFile, OpenMode};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::quarantine::{BATCHES, COPIES, KnownTopic, QuarantineEntry, QuarantineReason, parse_name};
use crate::segment::{log_name, parse_log_name};

/// How long a copy is kept: seven days.
const RETENTION_MS: i64 = 7 * 24 * 3_600_000;

impl PartitionLog {
    /// Durably saves a copy of the written batches from `offset` on, and returns its path. Blocks on disk I/O.
    ///
    /// # Errors
    /// All copies together would exceed a quarter of the free space, or this one cannot be written. If the log is corrupt, the
    /// batches before the damage are saved.
    pub fn save_copy_from(&self, offset: i64) -> Result<PathBuf, LogError> {
        let (disk, root) = (&*self.shared.disk, &self.shared.root);
        let entry = self.entry_from(offset, None);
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
            let read = self.copy_batches(first, &*file)?;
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

    /// Like [`PartitionLog::save_copy_from`], but the copy never expires.
    ///
    /// # Errors
    /// As there.
    pub fn quarantine_from(
        &self,
        offset: i64,
        topic: Option<KnownTopic>,
        reason: QuarantineReason,
    ) -> Result<PathBuf, LogError> {
        let (entry, saved) =
            (QuarantineEntry { reason, ..self.entry_from(offset, topic) }, self.save_copy_from(offset));
        let copy = entry.copy_path();
        if saved.is_ok() || self.shared.disk.exists(&copy).unwrap_or(false) {
            entry.create(&*self.shared.disk, &[(log_name(entry.start_offset), copy)])?;
        }
        saved.map(|_| entry.path)
    }

    fn entry_from(&self, offset: i64, topic: Option<KnownTopic>) -> QuarantineEntry {
        let (start_offset, epoch) = (offset.max(self.log_start_offset()), self.latest_epoch().unwrap_or(0));
        QuarantineEntry {
            path: QuarantineEntry::path_in(&self.shared.root, self.key, start_offset, epoch.into()),
            key: self.key,
            topic,
            reason: QuarantineReason::Diverged,
            time_ms: self.shared.clock.wall_ms(),
            start_offset,
            end_offset: Some(self.written_offset()),
            bytes: 0,
        }
    }

    /// Links all segments into a new entry, and returns its path. The log must be checkpointed, and take no more appends.
    pub(crate) fn quarantine_segments(&self, topic: Option<KnownTopic>) -> Result<PathBuf, LogError> {
        let _io = self.lock_io();
        let (disk, dir) = (&*self.shared.disk, self.dir());
        if self.offline().is_none() {
            // This completes an interrupted compaction.
            self.ensure_listed_locked()?;
        }
        let segments = disk.list(&dir).map_err(LogError::io("list", &dir))?.into_iter();
        let segments = segments.filter(|name| parse_log_name(name).is_some());
        let files = Vec::from_iter(segments.map(|name| (name.clone(), dir.join(name))));
        let entry = self.entry_from(0, topic);
        let entry = QuarantineEntry {
            path: QuarantineEntry::path_in(&self.shared.root, self.key, entry.start_offset, entry.time_ms),
            reason: QuarantineReason::Stray,
            // Recovery may have stopped at the damage.
            end_offset: entry.end_offset.filter(|_| self.offline().is_none()),
            ..entry
        };
        entry.create(disk, &files).map(|()| entry.path)
    }

    /// The inner error is that of a read.
    fn copy_batches(&self, mut offset: i64, to: &dyn DiskFile) -> io::Result<Result<(), LogError>> {
        let (end, mut position) = (self.written_offset(), 0);
        let bytes_max = self.shared.disk.free_bytes(&self.shared.root)? / 4;
        while offset < end {
            let bytes = match self.read_for_repair(offset..end) {
                Ok(bytes) => bytes,
                Err(error) => return Ok(Err(error)),
            };
            let Some(last) = Batches::new(&bytes).map_while(Result::ok).last() else { break };
            let size = bytes.len() as u64;
            if self.shared.copy_bytes.fetch_add(size, Ordering::Relaxed) + size > bytes_max {
                uncount(&self.shared.copy_bytes, position + size);
                return Err(io::ErrorKind::StorageFull.into());
            }
            to.write_all_at(&bytes, position)?;
            (offset, position) = (last.header().next_offset().max(offset + 1), position + size);
        }
        Ok(Ok(()))
    }

    /// Returns the paths of this log's copies, in offset order.
    pub(crate) fn saved_copies(&self) -> Result<Vec<PathBuf>, LogError> {
        let dir = self.shared.root.join(COPIES);
        let names = self.shared.disk.list(&dir).map_err(LogError::io("list", &dir))?;
        let is_own = |name: &&String| name.ends_with(BATCHES) && partition_of(name) == Some(self.key);
        Ok(names.iter().filter(is_own).map(|name| dir.join(name)).collect())
    }
}

impl LogShared {
    /// Removes the copies that have expired, or whose partition no longer `exists`. The next call retries any failure.
    pub(crate) fn remove_old_copies(&self, now_ms: i64, exists: impl Fn(&PartitionKey) -> bool) {
        let dir = self.root.join(COPIES);
        for name in self.disk.list(&dir).unwrap_or_default() {
            let path = dir.join(&name);
            let has_expired =
                || self.disk.modified_ms(&path).is_ok_and(|ms| now_ms.saturating_sub(ms) > RETENTION_MS);
            if partition_of(&name).is_some_and(|key| !exists(&key) || has_expired()) {
                let _ = self.disk.remove(&path);
            }
        }
        if let Ok(entries) = QuarantineEntry::list(&*self.disk, &self.root) {
            // A stray log took its space before.
            let copies = entries.iter().filter(|entry| entry.reason != QuarantineReason::Stray);
            self.copy_bytes.store(copies.map(|entry| entry.bytes).sum(), Ordering::Relaxed);
        }
    }
}

fn partition_of(name: &str) -> Option<PartitionKey> {
    parse_name(name).map(|(key, _)| key)
}
