//! The reader of all clients of a partition. It decides whether a read is local or remote.

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use chronik_context::{Metadata, Node};
use chronik_log::{LogError, PartitionLog, ReadError, ReadOutcome, ReadRequest, TimestampAndOffset};
use chronik_meta::RemoteLog;
use chronik_remote::RemoteReader;

use super::batches::{in_memory, skip_to};
use super::epochs::RemoteEpochs;
use super::local::LocalReads;
use super::remote::{RemoteReads, log_error};
use crate::delayed::fetch::FetchWait;
use crate::partition::state::Partition;
use crate::partition::tiers::{RemoteLocation, only_remote};

/// Reads the batches, timestamps and leader epochs of partitions, wherever their records are. No method blocks.
pub struct PartitionReader {
    node: Arc<Node>,
    pub(crate) local: Arc<LocalReads>,
    pub(crate) remote: Arc<RemoteReads>,
}

impl PartitionReader {
    pub(crate) fn new(node: Arc<Node>, metadata: Arc<Metadata>, remote: Option<RemoteReader>) -> Arc<Self> {
        Arc::new(Self {
            node,
            local: LocalReads::for_consumers(),
            remote: RemoteReads::new(remote, metadata),
        })
    }

    /// Plans a read without copying its batches. Returns `None` while they are being loaded; `wait` is notified when to
    /// try again. Must be called within a tokio runtime.
    #[inline]
    pub fn read(
        &self,
        partition: &Arc<Partition>,
        request: &ReadRequest,
        wait: Option<&Arc<FetchWait>>,
    ) -> Option<ReadOutcome> {
        let local = match check_local(partition, request.offset) {
            Ok(()) => self.local.read(partition, request, wait),
            Err(error) => Some(Err(error)),
        };
        match local {
            Some(Err(error)) => self.reroute(partition, request, wait, error),
            outcome => outcome,
        }
    }

    #[cold]
    fn reroute(
        &self,
        partition: &Arc<Partition>,
        request: &ReadRequest,
        wait: Option<&Arc<FetchWait>>,
        error: ReadError,
    ) -> Option<ReadOutcome> {
        match route(partition, request, error) {
            Route::Done(outcome) => Some(outcome),
            Route::Local(offset) => self.read(partition, &ReadRequest { offset, ..*request }, wait),
            Route::Remote(remote) => self.remote.read(partition.key(), remote, request, wait),
        }
    }

    /// Like [`PartitionReader::read`], but starts no load, and a remote offset is out of range.
    #[inline]
    pub fn read_cached(&self, partition: &Partition, request: &ReadRequest) -> Option<ReadOutcome> {
        partition.log.try_read(request)
    }

    /// Loads the leader epochs of records that are only remote, as far as the store responds promptly.
    pub async fn remote_epochs(&self, partitions: Vec<Arc<Partition>>) -> RemoteEpochs {
        RemoteEpochs::load(&self.remote, partitions).await
    }

    /// Runs work that blocks on a log's disk, on the threads of its directory. No thread ever waits for the object store.
    pub(crate) async fn on_disk<T: Send + 'static, E: From<LogError> + Send + 'static>(
        &self,
        partition: &Partition,
        work: impl FnOnce(&Arc<PartitionLog>) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let log = partition.log.clone();
        log.check_responsive()?;
        let permit = self.local.threads.of(&log).acquire_owned().await;
        let done = chronik_tasks::spawn_blocking(move || {
            let _permit = permit;
            work(&log)
        });
        done.await.map_err(|error| partition.io_error(error.into()))?
    }

    /// Reads local or remote batches into memory, and returns them with the offset after them. A committed read omits
    /// aborted transactions.
    pub async fn read_batches(
        &self,
        partition: &Arc<Partition>,
        mut request: ReadRequest,
    ) -> Result<(Bytes, i64), ReadError> {
        loop {
            let ReadRequest { offset, max_bytes, upper_bound, at_least_one, is_committed, .. } = request;
            let source = partition.clone();
            let local = self.on_disk(partition, move |log| {
                check_local(&source, offset)?;
                let read = match is_committed {
                    true => log.read_committed(offset, max_bytes, upper_bound, at_least_one)?,
                    false => (log.read(offset, max_bytes, upper_bound, at_least_one)?, Vec::new()),
                };
                in_memory(&source, read)
            });
            let error = match local.await {
                Ok(read) => return Ok(read),
                Err(error) => error,
            };
            match route(partition, &request, error) {
                Route::Done(outcome) => return in_memory(partition, outcome?),
                Route::Local(offset) => request.offset = offset,
                Route::Remote(remote) => {
                    let load = self.remote.clone().load(partition.key(), remote, request);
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
    pub async fn offset_for_timestamp(
        &self,
        partition: &Partition,
        timestamp: i64,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        // First, because records move from the local log to the remote one.
        let local = self.on_disk(partition, move |log| log.offset_for_timestamp(timestamp)).await?;
        let remote = only_remote(partition).filter(|remote| remote.max_timestamp >= timestamp);
        let Some(remote) = remote else { return Ok(local) };
        let (reader, prefix) = self.remote.source(partition.key())?;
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
    pub async fn max_timestamp(&self, partition: &Partition) -> Result<Option<TimestampAndOffset>, LogError> {
        let local = self.on_disk(partition, |log| log.max_timestamp()).await?;
        let least = local.map_or(0, |local| local.timestamp);
        let remote = only_remote(partition).filter(|remote| remote.max_timestamp >= least);
        let Some(remote) = remote else { return Ok(local) };
        let (reader, prefix) = self.remote.source(partition.key())?;
        let largest =
            self.unless_closing(reader.max_timestamp(&prefix, &remote)).await?.map_err(log_error)?;
        Ok(self.offset_for_timestamp(partition, largest.max(least)).await?.or(local))
    }
}

/// How a read continues after the local log has rejected it.
enum Route {
    Done(ReadOutcome),
    /// At this later offset, after a gap.
    Local(i64),
    Remote(RemoteLog),
}

/// Rejects an offset that came from a bucket, which the empty local log could mistake for its end.
#[inline]
fn check_local(partition: &Partition, offset: i64) -> Result<(), ReadError> {
    if offset < partition.bucket_end() { Err(partition.out_of_range(offset)) } else { Ok(()) }
}

fn route(partition: &Partition, request: &ReadRequest, error: ReadError) -> Route {
    if !matches!(error, ReadError::OutOfRange(_)) {
        return Route::Done(Err(error));
    }
    match partition.locate_remote(request.offset).unwrap_or(Err(error)) {
        Ok(RemoteLocation::Remote(remote)) => Route::Remote(remote),
        Ok(RemoteLocation::Skipped(end)) if end >= request.upper_bound => Route::Done(skip_to(end, request)),
        Ok(RemoteLocation::Skipped(end)) => Route::Local(end),
        Err(error) => Route::Done(Err(error)),
    }
}
