//! Copies of records that a follower truncates although they may have been committed. Each copy is a file of record
//! batches in `truncated/`, named by the partition, the first offset and the last leader epoch.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use chronik_records::Batches;

use super::{LogShared, PartitionLog};
use crate::counters::uncount;
use crate::disk::{self, DiskFile, OpenMode};
use crate::error::LogError;
use crate::ids::PartitionKey;

const DIR: &str = "truncated";
const SUFFIX: &str = ".log";
/// How long a copy is kept: seven days.
const RETENTION_MS: i64 = 7 * 24 * 3_600_000;

impl PartitionLog {
    /// Durably saves a copy of the written batches from `offset` on, and returns its path. Blocks on disk I/O.
    ///
    /// # Errors
    /// All copies together would exceed a quarter of the free space, or this one cannot be written. If the log cannot be read to its end,
    /// the batches before the fault are saved.
    pub fn save_copy_from(&self, offset: i64) -> Result<PathBuf, LogError> {
        let (disk, root) = (&*self.shared.disk, &self.shared.root);
        let (first, epoch) = (offset.max(self.log_start_offset()), self.latest_epoch().unwrap_or(0));
        let dir = root.join(DIR);
        let path = dir.join(format!("{}-{first:020}-{epoch:010}{SUFFIX}", self.key));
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
            disk::flush(&*file)?;
            disk.rename(&unfinished, &path)?;
            disk.sync_dir(&dir).map(|()| read)
        };
        let written = write().inspect_err(|_| drop(disk.remove(&unfinished)));
        written.map_err(LogError::io("write", &path))?.map(|()| path)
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
        let dir = self.shared.root.join(DIR);
        let names = self.shared.disk.list(&dir).map_err(LogError::io("list", &dir))?;
        let is_own = |name: &&String| name.ends_with(SUFFIX) && partition_of(name) == Some(self.key);
        Ok(names.iter().filter(is_own).map(|name| dir.join(name)).collect())
    }
}

impl LogShared {
    /// Removes the copies that have expired, or whose partition no longer `exists`. The next call retries any failure.
    pub(crate) fn remove_old_copies(&self, now_ms: i64, exists: impl Fn(&PartitionKey) -> bool) {
        let (dir, mut kept_bytes) = (self.root.join(DIR), 0);
        for name in self.disk.list(&dir).unwrap_or_default() {
            let path = dir.join(&name);
            let has_expired =
                || self.disk.modified_ms(&path).is_ok_and(|ms| now_ms.saturating_sub(ms) > RETENTION_MS);
            if partition_of(&name).is_some_and(|key| !exists(&key) || has_expired()) {
                let _ = self.disk.remove(&path);
            } else {
                kept_bytes += self.disk.file_len(&path).unwrap_or(0);
            }
        }
        self.copy_bytes.store(kept_bytes, Ordering::Relaxed);
    }
}

fn partition_of(name: &str) -> Option<PartitionKey> {
    PartitionKey::parse(name.rsplitn(3, '-').nth(2)?)
}
