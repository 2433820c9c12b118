//! A partition's log as clients see it: the remote log, followed by the local one.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{Chunk, Uuid};
use chronik_log::{
    AbortedTransaction, LogError, OffsetOutOfRange, PartitionKey, PartitionLog, ReadError, ReadOutcome,
    ReadPlan, ReadRequest, TimestampAndOffset,
};
use chronik_meta::{Image, RemoteLog, RemoteLogKind};
use chronik_remote::{PartitionPrefix, RemoteError, RemoteRead, RemoteReader};
use tokio::time::Instant;

use super::download::placeholder;
use super::fetch_wait::{FetchWait, Watchers};
use super::partition::Partition;
use super::produce_wait::Wakers;
use super::{Replicas, without_aborted};
use crate::metadata::Metadata;
use crate::util::chunks::join_chunks;

/// The maximum number of reads of one partition that wait for the store.
const PARTITION_READS_MAX: usize = 256;
/// The results of loads are kept until their reads are repeated, because the cache may not hold them that long.
/// These are the limits of their number, of their size apart from the newest, and of their age.
const KEPT_MAX: usize = 1_024;
const KEPT_BYTES_MAX: usize = 16 << 20;
const KEEP: Duration = Duration::from_secs(4);

pub(super) const NOT_CONFIGURED: &str =
    "partitions have records in tiered storage, but this node has no remote.storage.url";

pub(crate) fn prefix_of(cluster: Uuid, key: PartitionKey) -> PartitionPrefix {
    PartitionPrefix::new(cluster, key.topic_id, key.partition)
}

/// Where an offset below the local log start is.
pub(super) enum RemoteLocation {
    Remote(RemoteLog),
    /// The records up to this offset expired or were lost before they were uploaded.
    Skipped(i64),
}

/// Returns the result of a read that finds no records from its offset up to `end`. Consumers advance only with batches,
/// so without an empty one they would never reach the end of the log.
pub(super) fn skip_to(end: i64, request: &ReadRequest) -> ReadOutcome {
    let batch = placeholder(end - 1, -1).map_err(|error| LogError::Remote(error.to_string()))?;
    if end > request.upper_bound || (batch.len() > request.max_bytes && !request.at_least_one) {
        return Ok((ReadPlan { next_offset: request.offset, ..ReadPlan::default() }, Vec::new()));
    }
    Ok((ReadPlan { bytes: batch.len(), chunks: vec![Chunk::Bytes(batch)], next_offset: end }, Vec::new()))
}

impl Partition {
    /// Returns the committed state of the remote log, if the partition has ever had one.
    #[inline]
    pub(crate) fn remote(&self) -> Option<RemoteLog> {
        if self.has_remote.load(Ordering::Acquire) { self.remote.lock().as_deref().copied() } else { None }
    }

    pub(super) fn set_remote(&self, remote: Option<RemoteLog>) {
        *self.remote.lock() = remote.map(Box::new);
        self.has_remote.store(remote.is_some(), Ordering::Release);
        let mirror = remote.filter(|remote| remote.kind == RemoteLogKind::Mirror);
        self.mirrored_end.store(mirror.map_or(-1, |mirror| mirror.uploaded_end()), Ordering::Release);
        // Last, so that readers can find whatever local retention then deletes.
        self.log.set_uploaded(remote.map_or(0, |remote| match remote.kind {
            // Compaction beyond the recovery point would remove values that a restore needs.
            RemoteLogKind::Snapshot => remote.recovery_offset,
            RemoteLogKind::Tier | RemoteLogKind::Mirror => remote.uploaded_end(),
        }));
    }

    /// Returns the offset below which every record is uploaded or deleted.
    pub(super) fn uploaded_end(&self) -> i64 {
        self.remote().map_or(0, |remote| remote.uploaded_end())
    }

    #[inline]
    pub(super) fn mirrored_end(&self) -> i64 {
        self.mirrored_end.load(Ordering::Acquire)
    }

    /// Returns whether the partition is a read-only mirror of another cluster's.
    #[inline]
    pub(crate) fn is_mirror(&self) -> bool {
        self.mirrored_end() >= 0
    }

    /// Returns the offset from which records are read locally.
    pub(crate) fn local_start(&self) -> i64 {
        self.log.log_start_offset().max(self.mirrored_end())
    }

    #[cold]
    pub(super) fn out_of_range(&self, offset: i64) -> ReadError {
        ReadError::OutOfRange(OffsetOutOfRange {
            offset,
            log_start: self.log_start(),
            log_end: self.log_end(),
        })
    }

    /// Returns the first offset that clients can read.
    #[inline]
    pub(crate) fn log_start(&self) -> i64 {
        self.log_start_with(self.log.log_start_offset())
    }

    /// As [`Partition::log_start`], for a known local log start offset.
    #[inline]
    pub(super) fn log_start_with(&self, local: i64) -> i64 {
        // Replicas do not read a snapshot, whose start follows theirs.
        let remote = self.remote().filter(|remote| remote.kind != RemoteLogKind::Snapshot);
        remote.map_or(local, |remote| chronik_remote::log_start(&remote, local))
    }

    /// Locates an offset that the local log rejected. Returns `None` if it is out of range.
    pub(super) fn locate_remote(&self, offset: i64) -> Option<Result<RemoteLocation, ReadError>> {
        let local = self.local_start();
        let remote = self.remote()?;
        if offset >= local || offset < self.log_start() {
            return None;
        }
        Some(match offset < remote.end {
            true => Ok(RemoteLocation::Remote(remote)),
            false if self.is_leader() => Ok(RemoteLocation::Skipped(local)),
            false if offset < remote.uploaded_end() => {
                Ok(RemoteLocation::Skipped(remote.uploaded_end().min(local)))
            }
            // A follower can learn of its leader's local log start before it learns of the upload.
            false => Err(LogError::Remote("this replica's metadata is behind; retry".to_owned()).into()),
        })
    }
}

/// Reads remote logs for this node's clients.
pub(super) struct RemoteReads {
    /// `None` without `remote.storage.url`.
    pub(super) reader: Option<RemoteReader>,
    metadata: Arc<Metadata>,
    waiting: Mutex<WaitingReads>,
}

#[derive(Default)]
struct WaitingReads {
    /// The offsets being read, and the fetches that are woken when any of them is done.
    pending: HashMap<PartitionKey, (Vec<i64>, Watchers)>,
    /// Oldest first.
    kept: VecDeque<KeptRead>,
}

struct KeptRead {
    key: PartitionKey,
    request: ReadRequest,
    outcome: ReadOutcome,
    loaded_at: Instant,
}

impl KeptRead {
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

fn log_error(error: RemoteError) -> LogError {
    LogError::Remote(error.to_string())
}

impl RemoteReads {
    pub(super) fn new(reader: Option<RemoteReader>, metadata: Arc<Metadata>) -> Arc<Self> {
        Arc::new(Self { reader, metadata, waiting: Mutex::default() })
    }

    pub(super) fn source(&self, key: PartitionKey) -> Result<(&RemoteReader, PartitionPrefix), LogError> {
        let reader = self.reader.as_ref().ok_or_else(|| LogError::Remote(NOT_CONFIGURED.to_owned()))?;
        Ok((reader, prefix_of(self.metadata.image().cluster_id(), key)))
    }

    async fn load(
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
    pub(super) fn read(
        self: &Arc<Self>,
        key: PartitionKey,
        remote: RemoteLog,
        request: &ReadRequest,
        wait: Option<&Arc<FetchWait>>,
    ) -> Option<ReadOutcome> {
        let (offset, mut waiting) = (request.offset, self.waiting.lock());
        waiting.kept.retain(|kept| kept.loaded_at.elapsed() < KEEP);
        if let Some(at) = waiting.kept.iter().position(|kept| kept.satisfies(key, request)) {
            return waiting.kept.remove(at).map(|kept| kept.outcome);
        }
        let mut load = Box::pin(self.clone().load(key, remote, *request));
        let is_pending = waiting.pending.get(&key).is_some_and(|(offsets, _)| offsets.contains(&offset));
        if !is_pending
            && let Poll::Ready(outcome) = load.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            return Some(outcome);
        }
        let (offsets, watchers) = waiting.pending.entry(key).or_default();
        wait.inspect(|wait| watchers.add(wait));
        if !is_pending && offsets.len() < PARTITION_READS_MAX {
            offsets.push(offset);
            let (reads, request) = (self.clone(), *request);
            tokio::spawn(async move {
                let outcome = load.await;
                reads.finish(KeptRead { key, request, outcome, loaded_at: Instant::now() });
            });
        }
        None
    }

    fn finish(&self, read: KeptRead) {
        let (key, offset, mut wakers) = (read.key, read.request.offset, Wakers::default());
        let mut waiting = self.waiting.lock();
        let mut bytes: usize = waiting.kept.iter().map(KeptRead::bytes).sum();
        while (bytes > KEPT_BYTES_MAX || waiting.kept.len() >= KEPT_MAX)
            && let Some(oldest) = waiting.kept.pop_front()
        {
            bytes -= oldest.bytes();
        }
        waiting.kept.push_back(read);
        if let Some((offsets, watchers)) = waiting.pending.get_mut(&key) {
            watchers.fire(&mut wakers);
            offsets.retain(|other| *other != offset);
            if offsets.is_empty() {
                waiting.pending.remove(&key);
            }
        }
        drop(waiting);
        wakers.wake_all();
    }
}

impl Partition {
    fn io_error(&self, source: std::io::Error) -> LogError {
        LogError::Io {
            action: "access the log of",
            path: format!("{}-{}", self.topic, self.index).into(),
            source,
        }
    }
}

impl Replicas {
    /// Gives the local replicas the changed states of their remote logs.
    pub(crate) fn follow_remote_logs(&self, before: &Image, after: &Image) {
        for ((topic_id, partition), remote) in Image::changed_remote_logs(before, after) {
            if let Some(partition) = self.hosted(PartitionKey { topic_id, partition }) {
                partition.set_remote(remote);
                if partition.is_mirror() {
                    let mut wakers = Wakers::default();
                    partition.watchers.fire(&mut wakers);
                    wakers.wake_all();
                }
            }
        }
    }

    /// Runs work that blocks on a log's disk, on the threads of its directory. No thread ever waits for the object store.
    pub(super) async fn on_disk<T: Send + 'static, E: From<LogError> + Send + 'static>(
        &self,
        partition: &Partition,
        work: impl FnOnce(&Arc<PartitionLog>) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let log = partition.log.clone();
        log.check_responsive()?;
        let permit = self.consumer_reader.threads.of(&log).acquire_owned().await;
        let done = chronik_tasks::spawn_blocking(move || {
            let _permit = permit;
            work(&log)
        });
        done.await.map_err(|error| partition.io_error(error.into()))?
    }

    /// Reads local or remote batches into memory, and returns them with the offset after them. A committed read omits
    /// aborted transactions.
    pub(crate) async fn read_batches(
        &self,
        partition: &Arc<Partition>,
        mut request: ReadRequest,
    ) -> Result<(Bytes, i64), ReadError> {
        loop {
            let ReadRequest { offset, max_bytes, upper_bound, at_least_one, is_committed, .. } = request;
            let source = partition.clone();
            let local = self.on_disk(partition, move |log| {
                let read = match is_committed {
                    _ if offset < source.mirrored_end() => return Err(source.out_of_range(offset)),
                    true => log.read_committed(offset, max_bytes, upper_bound, at_least_one)?,
                    false => (log.read(offset, max_bytes, upper_bound, at_least_one)?, Vec::new()),
                };
                in_memory(&source, read)
            });
            let local = local.await;
            let is_rejected = matches!(local, Err(ReadError::OutOfRange(_)));
            let location = is_rejected.then(|| partition.locate_remote(offset)).flatten().transpose()?;
            match location {
                None => return local,
                Some(RemoteLocation::Skipped(end)) if end >= upper_bound => {
                    return in_memory(partition, skip_to(end, &request)?);
                }
                Some(RemoteLocation::Skipped(end)) => request.offset = end,
                Some(RemoteLocation::Remote(remote)) => {
                    let load = self.remote_reads.clone().load(partition.key(), remote, request);
                    return in_memory(partition, self.unless_closing(load).await??);
                }
            }
        }
    }

    /// Awaits the object store, which must not delay a shutdown.
    async fn unless_closing<T>(&self, request: impl Future<Output = T>) -> Result<T, LogError> {
        tokio::select! {
            biased;
            response = request => Ok(response),
            () = self.node.closing() => Err(LogError::Remote("the node is shutting down".to_owned())),
        }
    }

    /// Returns the first record with a timestamp of at least `timestamp`.
    pub(crate) async fn offset_for_timestamp(
        &self,
        partition: &Partition,
        timestamp: i64,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        // First, because records move from the local log to the remote one.
        let local = self.on_disk(partition, move |log| log.offset_for_timestamp(timestamp)).await?;
        let remote = only_remote(partition).filter(|remote| remote.max_timestamp >= timestamp);
        let Some(remote) = remote else { return Ok(local) };
        let (reader, prefix) = self.remote_reads.source(partition.key())?;
        let most = partition.log.options().max_decompressed_bytes;
        let found =
            self.unless_closing(reader.offset_for_timestamp(&prefix, &remote, timestamp, most)).await?;
        let found = found.map_err(log_error)?.map(|found| TimestampAndOffset {
            timestamp: found.timestamp,
            offset: found.offset,
            leader_epoch: found.leader_epoch,
        });
        Ok(found.or(local))
    }

    /// Returns the first record with the largest timestamp (KIP-734).
    pub(crate) async fn max_timestamp(
        &self,
        partition: &Partition,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        let local = self.on_disk(partition, |log| log.max_timestamp()).await?;
        let least = local.map_or(0, |local| local.timestamp);
        let remote = only_remote(partition).filter(|remote| remote.max_timestamp >= least);
        let Some(remote) = remote else { return Ok(local) };
        let (reader, prefix) = self.remote_reads.source(partition.key())?;
        let largest =
            self.unless_closing(reader.max_timestamp(&prefix, &remote)).await?.map_err(log_error)?;
        Ok(self.offset_for_timestamp(partition, largest.max(least)).await?.or(local))
    }
}

/// Blocks if the plan has ranges of files.
fn in_memory(
    partition: &Partition,
    (plan, aborted): (ReadPlan, Vec<AbortedTransaction>),
) -> Result<(Bytes, i64), ReadError> {
    let bytes = join_chunks(&plan.chunks).map_err(|error| partition.io_error(error))?;
    Ok((if aborted.is_empty() { bytes } else { without_aborted(&bytes, aborted).into() }, plan.next_offset))
}

/// Returns the remote log, if it has records that the local log lacks.
pub(super) fn only_remote(partition: &Partition) -> Option<RemoteLog> {
    let (start, local) = (partition.log_start(), partition.local_start());
    partition.remote().filter(|remote| start < remote.end.min(local))
}
