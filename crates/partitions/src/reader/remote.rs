//! Reads remote logs: from their cache, or else after a background load.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{Chunk, Uuid};
use chronik_context::Metadata;
use chronik_log::{AbortedTransaction, LogError, PartitionKey, ReadOutcome, ReadPlan, ReadRequest};
use chronik_meta::RemoteLog;
use chronik_remote::{PartitionPrefix, RemoteError, RemoteRead, RemoteReader};

use super::batches::skip_to;
use super::cache::{CacheLimits, ReadCache};
use crate::delayed::fetch::FetchWait;
use crate::delayed::wakers::Wakers;

/// The maximum number of reads of one partition that wait for the store.
const PARTITION_READS_MAX: usize = 256;
/// The results of loads are kept until their reads are repeated, because the cache may not hold them that long.
/// These are the limits of their number and of their age.
const KEPT_MAX: usize = 1_024;
const KEEP: Duration = Duration::from_secs(4);
/// The error for remote records on a node without an object store.
pub const NOT_CONFIGURED: &str =
    "partitions have records in tiered storage, but this node has no remote.storage.url";

/// Returns the prefix of a partition's objects.
pub fn prefix_of(cluster: Uuid, key: PartitionKey) -> PartitionPrefix {
    PartitionPrefix::new(cluster, key.topic_id, key.partition)
}

/// Reads remote logs for this node's clients.
pub(crate) struct RemoteReads {
    /// `None` without `remote.storage.url`.
    pub(crate) reader: Option<RemoteReader>,
    metadata: Arc<Metadata>,
    cache: Mutex<ReadCache<PartitionKey, RemoteResult>>,
}

struct RemoteResult {
    key: PartitionKey,
    request: ReadRequest,
    outcome: ReadOutcome,
}

impl RemoteResult {
    fn bytes(&self) -> usize {
        self.outcome.as_ref().map_or(0, |(plan, _)| plan.bytes)
    }

    fn satisfies(&self, key: PartitionKey, request: &ReadRequest) -> bool {
        let own = &self.request;
        // A result that exceeds its own limit is a single batch.
        let may_exceed = request.at_least_one && self.bytes() > own.max_bytes;
        let fits = |(plan, _): &(ReadPlan, _)| {
            plan.next_offset <= request.upper_bound
                && (plan.bytes <= request.max_bytes || may_exceed)
                && (plan.bytes > 0
                    || request.max_bytes <= own.max_bytes && request.at_least_one <= own.at_least_one)
        };
        (self.key, own.offset, own.is_committed) == (key, request.offset, request.is_committed)
            && self.outcome.as_ref().ok().is_none_or(fits)
    }
}

pub(crate) fn log_error(error: RemoteError) -> LogError {
    LogError::Remote(error.to_string())
}

impl RemoteReads {
    pub(crate) fn new(reader: Option<RemoteReader>, metadata: Arc<Metadata>) -> Arc<Self> {
        let limits = CacheLimits { partition_loads: PARTITION_READS_MAX, kept_reads: KEPT_MAX, age: KEEP };
        Arc::new(Self { reader, metadata, cache: Mutex::new(ReadCache::new(limits)) })
    }

    pub(crate) fn source(&self, key: PartitionKey) -> Result<(&RemoteReader, PartitionPrefix), LogError> {
        let reader = self.reader.as_ref().ok_or_else(|| LogError::Remote(NOT_CONFIGURED.to_owned()))?;
        Ok((reader, prefix_of(self.metadata.image().cluster_id(), key)))
    }

    pub(crate) async fn load(
        self: Arc<Self>,
        key: PartitionKey,
        remote: RemoteLog,
        request: ReadRequest,
    ) -> ReadOutcome {
        let ReadRequest { offset, max_bytes, upper_bound, at_least_one, is_committed, .. } = request;
        let (reader, prefix) = self.source(key)?;
        let read = RemoteRead { offset, upper_bound, max_bytes, at_least_one };
        let read = reader.read(&prefix, &remote, read).await.map_err(log_error)?;
        if read.bytes.is_empty() && at_least_one && upper_bound >= remote.end {
            // Compaction has removed the last records of a mirror.
            return skip_to(remote.end, &request);
        }
        let aborted = read.aborted.iter().filter(|_| is_committed);
        let aborted =
            aborted.map(|one| AbortedTransaction { producer_id: one.producer_id, first_offset: one.first });
        let bytes = read.bytes.len();
        let chunks = if bytes > 0 { vec![Chunk::Bytes(read.bytes)] } else { Vec::new() };
        Ok((ReadPlan { chunks, bytes, next_offset: read.next_offset }, aborted.collect()))
    }

    /// Reads from the cache. Otherwise returns `None`, loads the records, and notifies `wait` when to try again.
    pub(crate) fn read(
        self: &Arc<Self>,
        key: PartitionKey,
        remote: RemoteLog,
        request: &ReadRequest,
        wait: Option<&Arc<FetchWait>>,
    ) -> Option<ReadOutcome> {
        let (offset, mut cache) = (request.offset, self.cache.lock());
        cache.expire();
        let found = cache.kept().position(|kept| kept.satisfies(key, request));
        if let Some(at) = found {
            return cache.remove(at).map(|kept| kept.outcome);
        }
        let mut load = Box::pin(self.clone().load(key, remote, *request));
        if !cache.is_loading(&key, offset)
            && let Poll::Ready(outcome) = load.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            return Some(outcome);
        }
        if cache.begin_load(key, offset, wait) {
            let (reads, request) = (self.clone(), *request);
            tokio::spawn(async move {
                let read = RemoteResult { key, request, outcome: load.await };
                let (bytes, mut wakers) = (read.bytes(), Wakers::default());
                {
                    let mut cache = reads.cache.lock();
                    cache.keep(read, bytes);
                    cache.finish_load(&key, offset, &mut wakers);
                }
                wakers.wake_all();
                // The read may never be repeated.
                let weak = Arc::downgrade(&reads);
                drop(reads);
                tokio::time::sleep(KEEP).await;
                weak.upgrade().inspect(|reads| reads.cache.lock().expire());
            });
        }
        None
    }
}
