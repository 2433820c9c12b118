//! A bounded LRU cache of open segment and index files, which are opened on demand.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_base::sync::Mutex;

use crate::disk::{Disk, DiskFile, OpenMode, are_too_many_open};

/// The role of a file in its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum FileKind {
    Log,
    Index,
}

/// Identifies a file by the partition's serial number in this process, the segment and the file kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileKey {
    pub(crate) partition: u64,
    pub(crate) segment: i64,
    pub(crate) kind: FileKind,
}

struct Cached {
    file: Arc<dyn DiskFile>,
    used: u64,
}

/// See [`FileCache`].
#[derive(Default)]
struct OpenFiles {
    files: HashMap<FileKey, Cached>,
    clock: u64,
    /// Incremented on invalidation, because a file opened concurrently may already be unlinked.
    forgotten: u64,
}

/// The cache of open files. An evicted file stays open until its last handle is dropped.
pub(crate) struct FileCache {
    open: Mutex<OpenFiles>,
    limit: usize,
}

impl FileCache {
    pub(crate) fn new(limit: usize) -> Self {
        Self { open: Mutex::default(), limit: limit.max(8) }
    }

    /// Returns the cached file. This never blocks on the disk.
    pub(crate) fn get_if_open(&self, key: FileKey) -> Option<Arc<dyn DiskFile>> {
        self.open.lock().touch(key)
    }

    /// Returns the cached file, or opens it at the path that `path` returns.
    pub(crate) fn get(
        &self,
        disk: &dyn Disk,
        key: FileKey,
        mode: OpenMode,
        path: impl FnOnce() -> io::Result<std::path::PathBuf>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let forgotten = {
            let mut cache = self.open.lock();
            if let Some(file) = cache.touch(key) {
                return Ok(file);
            }
            cache.forgotten
        };
        // Reads and writes share one handle. Fall back to read-only, so that a directory or file system that has become
        // read-only still serves readers.
        let path = path()?;
        let file = match open(disk, &path, mode) {
            Err(e) if mode == OpenMode::Read && e.kind() != io::ErrorKind::NotFound => {
                let file = disk.open(&path, OpenMode::Read)?;
                if are_too_many_open(&e) {
                    // The directory is writable but this handle is not, so do not cache it.
                    return Ok(file);
                }
                file
            }
            other => other?,
        };
        let mut cache = self.open.lock();
        if cache.forgotten != forgotten {
            return Ok(file);
        }
        if cache.files.len() >= self.limit {
            cache.evict(self.limit);
        }
        let used = cache.clock;
        Ok(cache.files.entry(key).or_insert(Cached { file, used }).file.clone())
    }

    /// Invalidates a file before it is replaced or removed.
    pub(crate) fn forget(&self, key: FileKey) {
        let mut cache = self.open.lock();
        cache.forgotten += 1;
        let closed = cache.files.remove(&key);
        // Closing a removed file waits for the disk, and readers must not.
        drop((cache, closed));
    }

    /// Invalidates all files of a partition.
    pub(crate) fn forget_partition(&self, partition: u64) {
        let mut cache = self.open.lock();
        cache.forgotten += 1;
        let closed: Vec<_> = cache.files.extract_if(|key, _| key.partition == partition).collect();
        drop((cache, closed));
    }

    /// Returns the number of cached files.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.open.lock().files.len()
    }
}

fn open(disk: &dyn Disk, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
    let mode = if mode == OpenMode::Create { OpenMode::Create } else { OpenMode::Write };
    disk.open(path, mode)
}

impl OpenFiles {
    /// Returns a file, and marks it as the most recently used.
    fn touch(&mut self, key: FileKey) -> Option<Arc<dyn DiskFile>> {
        self.clock += 1;
        let cached = self.files.get_mut(&key)?;
        cached.used = self.clock;
        Some(cached.file.clone())
    }

    /// Closes the least recently used eighth.
    fn evict(&mut self, limit: usize) {
        let mut used: Vec<u64> = self.files.values().map(|c| c.used).collect();
        used.sort();
        let threshold = used.get((limit / 8).max(1)).copied().unwrap_or(u64::MAX);
        self.files.retain(|_, c| c.used >= threshold);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::OsDisk;

    #[test]
    fn the_least_recently_used_files_are_closed() {
        let folder = tempfile::tempdir().unwrap();
        let cache = FileCache::new(16);
        let key = |segment| FileKey { partition: 1, segment, kind: FileKind::Log };
        let open = |segment: i64| {
            let path = || Ok(folder.path().join(segment.to_string()));
            cache.get(&OsDisk, key(segment), OpenMode::Create, path).unwrap()
        };
        let held = open(0);
        for segment in 1..100 {
            open(segment);
            open(7);
            assert!(cache.len() <= 16);
        }
        assert!(cache.open.lock().files.contains_key(&key(7)));
        assert!(!cache.open.lock().files.contains_key(&key(0)));
        assert_eq!(held.len().unwrap(), 0);
        cache.forget_partition(1);
        assert_eq!(cache.len(), 0);
        // A file that was invalidated while it was being opened is not cached.
        let path = || {
            cache.forget(key(3));
            Ok(folder.path().join("3"))
        };
        cache.get(&OsDisk, key(3), OpenMode::Create, path).unwrap();
        assert_eq!(cache.len(), 0);
    }
}
