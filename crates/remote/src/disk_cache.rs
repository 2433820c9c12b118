//! Keeps parts of segments in local files within a budget. A failure only costs a request to the store.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::TopicId;
use chronik_base::sync::Mutex;
use chronik_files::Host;
use chronik_files::disk::OpenMode;
use chronik_tasks::ThreadGroup;
use lru::LruCache;
use tokio::time::{Instant, timeout};

use crate::names::{PartKey, PartitionPrefix};

/// The least charge for a file. It also bounds the memory for the index at about 0.5 % of the budget.
const FILE_BYTES_MIN: u64 = 64 << 10;
/// The number of files that are read or written at once.
const THREADS: usize = 8;
/// After a read or write takes longer than the first, the cache is bypassed for the second.
const TIMEOUT: Duration = Duration::from_secs(2);
const BYPASS: Duration = Duration::from_secs(30);

/// A directory of numbered files. It starts empty, so nothing is fsynced.
pub struct DiskCache {
    host: Host,
    directory: PathBuf,
    budget: u64,
    files: Mutex<CachedFiles>,
    threads: ThreadGroup,
    timed_out_at: Mutex<Option<Instant>>,
}

struct CachedFiles {
    /// Each part's file number and charge.
    by_key: LruCache<PartKey, (u64, u64)>,
    bytes: u64,
    next_number: u64,
}

impl DiskCache {
    /// Empties `directory`, and returns a cache in it unless `budget` is 0.
    ///
    /// # Errors
    /// The directory cannot be removed or created.
    pub fn open(host: Host, directory: PathBuf, budget: u64) -> io::Result<Option<Self>> {
        host.disk().remove_dir_all(&directory)?;
        if budget == 0 {
            return Ok(None);
        }
        host.disk().create_dir_all(&directory)?;
        let files = CachedFiles { by_key: LruCache::unbounded(), bytes: 0, next_number: 0 };
        Ok(Some(Self {
            host,
            directory,
            budget,
            files: Mutex::new(files),
            threads: ThreadGroup::new("remote-cache", THREADS),
            timed_out_at: Mutex::default(),
        }))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.files.lock().bytes
    }

    /// Returns the contents of a part's file. The caller verifies them.
    pub(crate) async fn get(&self, key: &PartKey) -> Option<Bytes> {
        let path = self.path(self.files.lock().by_key.get(key)?.0);
        let host = self.host.clone();
        self.on_disk(move || host.read_raw(&path)).await?.ok()?.map(Bytes::from)
    }

    pub(crate) async fn put(self: &Arc<Self>, key: PartKey, bytes: Bytes) {
        let cache = self.clone();
        self.on_disk(move || cache.write(key, &bytes)).await;
    }

    /// Waits for the disk without a timeout.
    pub(crate) async fn evict_topics(self: &Arc<Self>, topics: BTreeSet<TopicId>) {
        let cache = self.clone();
        let evict = move || {
            let evicted = remove_topics(&mut cache.files.lock().by_key, &topics);
            evicted.into_iter().for_each(|file| cache.remove(file));
        };
        let _ = self.threads.run(evict).await;
    }

    /// Returns `None` if the disk does not respond.
    async fn on_disk<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        if self.timed_out_at.lock().is_some_and(|at| at.elapsed() < BYPASS) {
            return None;
        }
        let result = timeout(TIMEOUT, self.threads.run(work)).await;
        result.inspect_err(|_| *self.timed_out_at.lock() = Some(Instant::now())).ok()?.ok()
    }

    fn write(&self, key: PartKey, bytes: &[u8]) {
        let charge = (bytes.len() as u64).max(FILE_BYTES_MIN);
        let mut files = self.files.lock();
        let mut evicted = Vec::new();
        let mut next = files.by_key.pop(&key);
        while let Some((number, charge)) = next.take().or_else(|| {
            (files.bytes + charge > self.budget)
                .then(|| files.by_key.pop_lru())
                .flatten()
                .map(|(_, file)| file)
        }) {
            files.bytes -= charge;
            evicted.push(number);
        }
        // Writes that are in progress count too, and cannot be evicted.
        let fits = files.bytes + charge <= self.budget;
        let number = files.next_number;
        files.next_number += 1;
        files.bytes += if fits { charge } else { 0 };
        drop(files);
        evicted.into_iter().for_each(|number| drop(self.host.disk().remove(&self.path(number))));
        if !fits {
            return;
        }
        let file = self.host.disk().open(&self.path(number), OpenMode::Create);
        let unused = match file.and_then(|file| file.write_all_at(bytes, 0)) {
            Ok(()) => self.files.lock().by_key.put(key, (number, charge)),
            Err(_) => Some((number, charge)),
        };
        if let Some(file) = unused {
            self.remove(file);
        }
    }

    fn remove(&self, (number, charge): (u64, u64)) {
        let _ = self.host.disk().remove(&self.path(number));
        self.files.lock().bytes -= charge;
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(number.to_string())
    }
}

/// Removes and returns the entries of these topics.
pub(crate) fn remove_topics<V>(parts: &mut LruCache<PartKey, V>, topics: &BTreeSet<TopicId>) -> Vec<V> {
    let is_selected =
        |key: &&PartKey| PartitionPrefix::topic_of(&key.0).is_some_and(|topic| topics.contains(&topic));
    let keys = Vec::from_iter(parts.iter().map(|(key, _)| key).filter(is_selected).cloned());
    keys.iter().filter_map(|key| parts.pop(key)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_least_recently_used_file_is_evicted_within_the_budget() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("cache");
        let cache = Arc::new(
            DiskCache::open(Host::default(), directory.clone(), 2 * FILE_BYTES_MIN).unwrap().unwrap(),
        );
        let key = |name: &str| (name.to_owned(), Some(0..1));
        for name in ["a", "b", "b"] {
            cache.put(key(name), name.into()).await;
        }
        assert_eq!(cache.get(&key("a")).await.unwrap(), "a");
        cache.put(key("c"), "c".into()).await;
        assert_eq!((cache.get(&key("a")).await.is_some(), cache.get(&key("b")).await), (true, None));
        assert_eq!((cache.bytes(), std::fs::read_dir(&directory).unwrap().count()), (2 * FILE_BYTES_MIN, 2));
        assert!(
            DiskCache::open(Host::default(), directory.clone(), 0).unwrap().is_none() && !directory.exists()
        );
    }
}
