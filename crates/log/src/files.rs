//! A bounded LRU cache of open segment and index files, which are opened on demand.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_base::sync::{Mutex, MutexGuard};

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
    /// Files that left the cache while a reader or a response held them. See [`FileCache::close_unused`].
    in_use: Vec<Arc<dyn DiskFile>>,
}

/// The cache of open files. It closes each file itself, outside of its lock: closing a removed file waits for the disk,
/// and the other handles belong to threads that must not.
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

    /// Returns the base offsets of the open segments, by the partition's serial number.
    pub(crate) fn open_segments(&self) -> HashMap<u64, Vec<i64>> {
        let mut open: HashMap<u64, Vec<i64>> = HashMap::new();
        for key in self.open.lock().files.keys().filter(|key| key.kind == FileKind::Log) {
            open.entry(key.partition).or_default().push(key.segment);
        }
        open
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
            let mut files = std::mem::take(&mut cache.in_use);
            files.push(file.clone());
            Self::close(cache, files);
            return Ok(file);
        }
        let evicted = if cache.files.len() >= self.limit { cache.evict(self.limit) } else { Vec::new() };
        // Files with the same time could not be ordered, and none of them would be evicted.
        cache.clock += 1;
        let used = cache.clock;
        let cached =
            cache.files.entry(key).or_insert_with(|| Cached { file: file.clone(), used }).file.clone();
        Self::close(cache, evicted);
        Ok(cached)
    }

    /// Invalidates a file before it is replaced or removed.
    pub(crate) fn forget(&self, key: FileKey) {
        let mut cache = self.open.lock();
        cache.forgotten += 1;
        let removed = Vec::from_iter(cache.files.remove(&key).map(|cached| cached.file));
        Self::close(cache, removed);
    }

    /// Invalidates all files of a partition.
    pub(crate) fn forget_partition(&self, partition: u64) {
        let mut cache = self.open.lock();
        cache.forgotten += 1;
        let removed = cache
            .files
            .extract_if(|key, _| key.partition == partition)
            .map(|(_, cached)| cached.file)
            .collect();
        Self::close(cache, removed);
    }

    /// Closes the files that have left the cache and are no longer in use. Call it periodically.
    pub(crate) fn close_unused(&self) {
        let mut cache = self.open.lock();
        let files = std::mem::take(&mut cache.in_use);
        Self::close(cache, files);
    }

    fn close(mut cache: MutexGuard<'_, OpenFiles>, mut files: Vec<Arc<dyn DiskFile>>) {
        let is_in_use = |file: &mut Arc<dyn DiskFile>| {
            Arc::strong_count(file) > 1 || file.os_file().is_some_and(|os| Arc::strong_count(os) > 1)
        };
        cache.in_use.extend(files.extract_if(.., is_in_use));
        drop((cache, files));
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

    /// Removes the least recently used eighth, and returns it with the files that left earlier.
    fn evict(&mut self, limit: usize) -> Vec<Arc<dyn DiskFile>> {
        let mut used: Vec<u64> = self.files.values().map(|c| c.used).collect();
        used.sort();
        let threshold = used.get((limit / 8).max(1)).copied().unwrap_or(u64::MAX);
        let evicted = self.files.extract_if(|_, c| c.used < threshold).map(|(_, cached)| cached.file);
        evicted.chain(self.in_use.drain(..)).collect()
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

    #[test]
    fn files_that_were_opened_at_the_same_time_do_not_stop_the_eviction() {
        /// Opens `count` files from `first` on, each while the previous one is being opened.
        fn open(cache: &FileCache, folder: &Path, first: i64, count: i64) {
            let path = || {
                if count > 1 {
                    open(cache, folder, first + 1, count - 1);
                }
                Ok(folder.join(first.to_string()))
            };
            let key = FileKey { partition: 1, segment: first, kind: FileKind::Log };
            cache.get(&OsDisk, key, OpenMode::Create, path).unwrap();
        }
        let (folder, cache) = (tempfile::tempdir().unwrap(), FileCache::new(16));
        for first in (0..100).step_by(5) {
            open(&cache, folder.path(), first, 5);
            assert!(cache.len() <= 16);
        }
    }

    #[test]
    fn a_response_never_holds_the_last_handle_of_a_removed_file() {
        let folder = tempfile::tempdir().unwrap();
        let (cache, key) = (FileCache::new(16), FileKey { partition: 1, segment: 0, kind: FileKind::Log });
        let file = cache.get(&OsDisk, key, OpenMode::Create, || Ok(folder.path().join("0"))).unwrap();
        let response = file.os_file().unwrap().clone();
        let open = Arc::downgrade(&response);
        drop(file);
        cache.forget(key);
        cache.close_unused();
        drop(response);
        assert_eq!(open.strong_count(), 1);
        cache.close_unused();
        assert_eq!(open.strong_count(), 0);
    }
}
