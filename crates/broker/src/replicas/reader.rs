//! Reads logs without blocking a worker thread.
//!
//! A read is tried from memory and the page cache. Otherwise it is loaded in the background, and its caller is woken to
//! repeat it. The result is kept for a while, so the repetition succeeds even if the data cannot be cached, and even if
//! it comes with the client's next request.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{Capacity, Chunk};
use chronik_log::{LoadedRead, PartitionLog, ReadError, ReadOutcome, ReadRequest};
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use super::dir_threads::DirThreads;
use super::fetch_wait::{FetchWait, Watchers};
use super::partition::Partition;
use super::produce_wait::Wakers;
use super::remote::{RemoteLocation, RemoteReads, skip_to};

/// The maximum number of blocking threads per log directory that load for consumers, and for followers.
const CONSUMER_THREADS: Capacity = Capacity::new(16, 1);
const FOLLOWER_THREADS: Capacity = Capacity::new(8, 1);
/// The maximum number of queued and running loads of one partition.
const PARTITION_LOADS_MAX: Capacity = Capacity::new(8, 1);
/// The maximum number of kept results, each of which holds its files open.
pub(crate) const KEPT_READS_MAX: usize = 256;
/// The maximum memory of the kept results, apart from the newest one.
const KEPT_BYTES_MAX: usize = 16 << 20;
/// How long a result is kept at least, within those limits. It is dropped after at most twice as long.
const KEEP: Duration = Duration::from_secs(2);

/// Reads partitions for one kind of client. Each kind has its own threads, so consumers cannot delay replication.
pub(crate) struct LogReader {
    pub(super) threads: DirThreads,
    /// `None` for followers, which copy only the local log. A completed load wakes their feeds.
    remote: Option<Arc<RemoteReads>>,
    loads: Mutex<Loads>,
    /// The number of loads started.
    pub(super) started: Counter,
}

#[derive(Default)]
struct Loads {
    /// By the address of the partition, which the loads keep alive. A replica that is recreated has the same key.
    pending: HashMap<usize, PendingLoads>,
    /// The addresses of the logs for which a readahead runs.
    reading_ahead: HashSet<usize>,
    /// Oldest first.
    kept: VecDeque<KeptRead>,
    /// Whether a task is expiring the kept results.
    is_expiring: bool,
}

/// The queued and running loads of one partition.
#[derive(Default)]
struct PendingLoads {
    offsets: Vec<i64>,
    /// Woken when any of the loads completes.
    watchers: Watchers,
}

struct KeptRead {
    read: LoadedRead,
    /// The size of the batches that are in memory.
    bytes: usize,
    loaded_at: Instant,
}

impl LogReader {
    pub(super) fn for_consumers(remote: Arc<RemoteReads>) -> Arc<Self> {
        Self::new(CONSUMER_THREADS.get(), Some(remote))
    }

    pub(super) fn for_followers() -> Arc<Self> {
        Self::new(FOLLOWER_THREADS.get(), None)
    }

    fn new(threads_max: usize, remote: Option<Arc<RemoteReads>>) -> Arc<Self> {
        Arc::new(Self {
            threads: DirThreads::new(threads_max),
            remote,
            loads: Mutex::default(),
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
        if self.remote.is_some() && request.offset < partition.mirrored_end() {
            return self.read_remote(partition, request, wait, partition.out_of_range(request.offset));
        }
        match partition.log.try_read(request) {
            None => match self.read_cold(partition, request, wait)? {
                Err(error @ ReadError::OutOfRange(_)) => self.read_remote(partition, request, wait, error),
                outcome => Some(outcome),
            },
            Some(Err(error @ ReadError::OutOfRange(_))) => self.read_remote(partition, request, wait, error),
            outcome => outcome,
        }
    }

    /// Reads an offset that the local log rejected with `error`.
    #[cold]
    fn read_remote(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        request: &ReadRequest,
        wait: Option<&Arc<FetchWait>>,
        error: ReadError,
    ) -> Option<ReadOutcome> {
        let Some(reads) = &self.remote else { return Some(Err(error)) };
        match partition.locate_remote(request.offset).unwrap_or(Err(error)) {
            Ok(RemoteLocation::Remote(remote)) => reads.read(partition.key(), remote, request, wait),
            Ok(RemoteLocation::Skipped(end)) if end >= request.upper_bound => Some(skip_to(end, request)),
            Ok(RemoteLocation::Skipped(offset)) => {
                self.read(partition, &ReadRequest { offset, ..*request }, wait)
            }
            Err(error) => Some(Err(error)),
        }
    }

    #[cold]
    fn read_cold(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        request: &ReadRequest,
        wait: Option<&Arc<FetchWait>>,
    ) -> Option<ReadOutcome> {
        let mut loads = self.loads.lock();
        if let Some(at) = loads.kept.iter().rposition(|kept| kept.read.satisfies(&partition.log, request)) {
            // Batches stay, because a fetch that waits for more reads them again. An error is reported once.
            return match &loads.kept.get(at)?.read.outcome {
                Ok(read) => Some(Ok(read.clone())),
                Err(_) => loads.kept.remove(at).map(|kept| kept.read.outcome),
            };
        }
        if let Err(error) = partition.log.check_responsive() {
            return Some(Err(error.into()));
        }
        let pending = loads.pending.entry(Arc::as_ptr(partition).addr()).or_default();
        if let Some(wait) = wait {
            pending.watchers.add(wait);
        }
        if !pending.offsets.contains(&request.offset) && pending.offsets.len() < PARTITION_LOADS_MAX.get() {
            pending.offsets.push(request.offset);
            drop(loads);
            self.started.inc();
            tokio::spawn(self.clone().load(partition.clone(), *request));
        }
        None
    }

    async fn load(self: Arc<Self>, partition: Arc<Partition>, request: ReadRequest) {
        let read = {
            let (_permit, log) =
                (self.threads.of(&partition.log).acquire_owned().await, partition.log.clone());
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
            let address = Arc::as_ptr(&partition).addr();
            if let Some(pending) = loads.pending.get_mut(&address) {
                pending.watchers.fire(&mut wakers);
                pending.offsets.retain(|offset| *offset != request.offset);
                if pending.offsets.is_empty() {
                    loads.pending.remove(&address);
                }
            }
            std::mem::replace(&mut loads.is_expiring, true)
        };
        wakers.wake_all();
        if self.remote.is_none() {
            partition.feeds().iter().for_each(|of| of.feed.poke(partition.key(), of.is_awaited));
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
        let Ok(_permit) = self.threads.of(&log).try_acquire_owned() else { return };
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
            loads.kept.retain(|kept| kept.loaded_at.elapsed() < KEEP);
            if loads.kept.is_empty() {
                loads.is_expiring = false;
                return;
            }
        }
    }
}

impl Loads {
    fn keep(&mut self, read: LoadedRead) {
        while self.kept.len() >= KEPT_READS_MAX
            || self.kept.iter().map(|kept| kept.bytes).sum::<usize>() > KEPT_BYTES_MAX
        {
            self.kept.pop_front();
        }
        let chunks = read.outcome.iter().flat_map(|(plan, _)| &plan.chunks);
        let bytes = chunks.filter(|chunk| matches!(chunk, Chunk::Bytes(_))).map(Chunk::len).sum();
        self.kept.push_back(KeptRead { read, bytes, loaded_at: Instant::now() });
    }
}

#[cfg(test)]
mod tests {
    use super::super::{WatermarkAdvanced, World};
    use super::*;

    #[tokio::test]
    async fn data_that_is_never_cached_is_loaded_once_and_kept() {
        let (world, reader) = (World::leading(), LogReader::for_followers());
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
        assert!(loads.pending.is_empty());
        (0..2 * KEPT_READS_MAX).for_each(|_| loads.keep(world.partition.log.load(&request)));
        assert_eq!(loads.kept.len(), KEPT_READS_MAX);
    }
}
