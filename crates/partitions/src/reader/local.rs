//! Reads local logs without blocking a worker thread: from memory and the page cache, or else after a background load.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{Capacity, Chunk};
use chronik_log::{LoadedRead, PartitionLog, ReadOutcome, ReadRequest};
use prometheus_client::metrics::counter::Counter;

use super::cache::{CacheLimits, ReadCache};
use crate::delayed::fetch::FetchWait;
use crate::delayed::wakers::Wakers;
use crate::dir_threads::DirThreads;
use crate::partition::state::Partition;

/// The maximum number of blocking threads per log directory that load for consumers, and for followers.
const CONSUMER_THREADS: Capacity = Capacity::new(16, 1);
const FOLLOWER_THREADS: Capacity = Capacity::new(8, 1);
/// While producers use the disk, it gets only this many loads of at least [`LARGE_BYTES`] at once, because their fsyncs
/// wait behind them.
const LARGE_LOADS: usize = 3;
const LARGE_BYTES: usize = 256 << 10;
/// The maximum number of queued and running loads of one partition.
const PARTITION_LOADS_MAX: Capacity = Capacity::new(8, 1);
/// The maximum number of kept results, each of which holds its files open.
pub const KEPT_READS_MAX: usize = 256;
/// How long a result is kept at least, within those limits. It is dropped after at most twice as long.
const KEEP: Duration = Duration::from_secs(2);

/// Reads partitions for one kind of client. Each kind has its own threads, so consumers cannot delay replication.
pub(crate) struct LocalReads {
    pub(crate) threads: DirThreads,
    /// The permits that such a large load takes.
    large_permits: u32,
    /// Whether a completed load wakes the partition's feeds.
    wakes_feeds: bool,
    loads: Mutex<Loads>,
    /// The number of loads started.
    pub(crate) started: Counter,
}

struct Loads {
    /// By the address of the partition, which the loads keep alive. A replica that is recreated has the same key.
    cache: ReadCache<usize, LoadedRead>,
    /// The addresses of the logs for which a readahead runs.
    reading_ahead: HashSet<usize>,

    /// Whether a task is expiring the kept results.
    is_expiring: bool,
}

impl LocalReads {
    pub(crate) fn for_consumers() -> Arc<Self> {
        Self::new(CONSUMER_THREADS.get(), false)
    }

    pub(crate) fn for_followers() -> Arc<Self> {
        Self::new(FOLLOWER_THREADS.get(), true)
    }

    fn new(threads_max: usize, wakes_feeds: bool) -> Arc<Self> {
        let cache = ReadCache::new(CacheLimits {
            partition_loads: PARTITION_LOADS_MAX.get(),
            kept_reads: KEPT_READS_MAX,
            age: KEEP,
        });
        Arc::new(Self {
            threads: DirThreads::new(threads_max),
            large_permits: (threads_max / LARGE_LOADS).max(1) as u32,
            wakes_feeds,
            loads: Mutex::new(Loads { cache, reading_ahead: HashSet::new(), is_expiring: false }),
            started: Counter::default(),
        })
    }

    /// Reads without blocking. Returns `None` while the data is being loaded; `wait` is notified when to try again.
    /// Must be called within a tokio runtime.
    #[inline]
    pub(crate) fn read(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        request: &ReadRequest,
        wait: Option<&Arc<FetchWait>>,
    ) -> Option<ReadOutcome> {
        partition.log.try_read(request).or_else(|| self.read_cold(partition, request, wait))
    }

    #[cold]
    fn read_cold(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        request: &ReadRequest,
        wait: Option<&Arc<FetchWait>>,
    ) -> Option<ReadOutcome> {
        let mut loads = self.loads.lock();
        let found = loads.cache.kept().enumerate().rfind(|(_, read)| read.satisfies(&partition.log, request));
        if let Some((at, read)) = found {
            // Batches stay, because a fetch that waits for more reads them again. An error is reported once.
            return match &read.outcome {
                Ok(read) => Some(Ok(read.clone())),
                Err(_) => loads.cache.remove(at).map(|read| read.outcome),
            };
        }
        if let Err(error) = partition.log.check_responsive() {
            return Some(Err(error.into()));
        }
        if loads.cache.begin_load(Arc::as_ptr(partition).addr(), request.offset, wait) {
            drop(loads);
            self.started.inc();
            tokio::spawn(self.clone().load(partition.clone(), *request));
        }
        None
    }

    fn permits(&self, log: &PartitionLog, bytes: usize) -> u32 {
        if bytes >= LARGE_BYTES && log.has_recent_fsync() { self.large_permits } else { 1 }
    }

    async fn load(self: Arc<Self>, partition: Arc<Partition>, request: ReadRequest) {
        let read = {
            let log = partition.log.clone();
            let _permits =
                self.threads.of(&log).acquire_many_owned(self.permits(&log, request.max_bytes)).await;
            chronik_tasks::spawn_blocking(move || log.load(&request)).await.ok()
        };
        let ahead = read.as_ref().filter(|read| read.readahead_bytes > 0);
        let ahead =
            ahead.and_then(|read| Some((read.outcome.as_ref().ok()?.0.next_offset, read.readahead_bytes)));
        let mut wakers = Wakers::default();
        let is_expiring = {
            let mut loads = self.loads.lock();
            if let Some(read) = read {
                loads.keep(read);
            }
            loads.cache.finish_load(&Arc::as_ptr(&partition).addr(), request.offset, &mut wakers);
            std::mem::replace(&mut loads.is_expiring, true)
        };
        wakers.wake_all();
        if self.wakes_feeds {
            partition.feeds().iter().for_each(|of| of.feed.mark_pending(partition.key(), of.is_awaited));
        }
        if let Some((offset, bytes)) = ahead {
            self.read_ahead(partition.log.clone(), offset, bytes).await;
        }
        drop(partition);
        if !is_expiring {
            self.expire().await;
        }
    }

    /// Keeps the disk busy while the client processes its records, unless loads are waiting for a thread.
    async fn read_ahead(&self, log: Arc<PartitionLog>, offset: i64, bytes: u64) {
        let address = Arc::as_ptr(&log).addr();
        let permits = self.permits(&log, bytes as usize);
        let Ok(_permits) = self.threads.of(&log).try_acquire_many_owned(permits) else { return };
        if self.loads.lock().reading_ahead.insert(address) {
            let _ = chronik_tasks::spawn_blocking(move || log.read_ahead(offset, bytes)).await;
            self.loads.lock().reading_ahead.remove(&address);
        }
    }

    /// Drops old results until there are none.
    async fn expire(&self) {
        loop {
            tokio::time::sleep(KEEP).await;
            let mut loads = self.loads.lock();
            loads.cache.expire();
            if loads.cache.kept().len() == 0 {
                loads.is_expiring = false;
                return;
            }
        }
    }
}

impl Loads {
    fn keep(&mut self, read: LoadedRead) {
        let chunks = read.outcome.iter().flat_map(|(plan, _)| &plan.chunks);
        let bytes = chunks.filter(|chunk| matches!(chunk, Chunk::Bytes(_))).map(Chunk::len).sum();
        self.cache.keep(read, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delayed::fetch::WatermarkAdvanced;
    use crate::partition_tests::World;

    #[tokio::test]
    async fn data_that_is_never_cached_is_loaded_once_and_kept() {
        let (world, reader) = (World::leading(), LocalReads::for_followers());
        let request = ReadRequest {
            offset: 0,
            max_bytes: 1,
            upper_bound: 1,
            at_least_one: true,
            is_committed: false,
            verifies: false,
        };
        let waits = [(); 2].map(|()| Arc::new(FetchWait::default()));
        for wait in &waits {
            assert!(reader.read_cold(&world.partition, &request, Some(wait)).is_none());
        }
        for wait in waits {
            WatermarkAdvanced(wait).await;
            assert_eq!(reader.read_cold(&world.partition, &request, None).unwrap().unwrap().0.next_offset, 1);
        }
        assert_eq!(reader.started.get(), 1);

        let mut loads = reader.loads.lock();
        assert!(!loads.cache.is_loading(&Arc::as_ptr(&world.partition).addr(), 0));
        (0..2 * KEPT_READS_MAX).for_each(|_| loads.keep(world.partition.log.load(&request)));
        assert_eq!(loads.cache.kept().len(), KEPT_READS_MAX);
    }
}
