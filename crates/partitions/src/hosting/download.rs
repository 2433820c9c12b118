//! Rebuilds a compacted log from its remote snapshot, after a restore or the loss of its in-sync replicas.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_log::{AbortedTransaction, AppendError, BatchOrigin, PartitionLog, TransactionMarker};
use chronik_meta::RemoteLog;
use chronik_records::BatchHeader;
use chronik_remote::{RemoteBatches, RemoteRead};
use tokio::sync::Semaphore;

use crate::context::ReplicaContext;
use crate::partition::state::Partition;
use crate::partition::tiers::WriteSource;
use crate::reader::batches::{placeholder, remote_error, without_aborted};
use crate::reader::routing::PartitionReader;

/// The number of partitions that download at once.
const DOWNLOADS_MAX: usize = 16;
const PRESSURE_WAIT: Duration = Duration::from_millis(5);

/// The downloads of snapshots.
pub(crate) struct Downloads {
    context: Arc<ReplicaContext>,
    reader: Arc<PartitionReader>,
    permits: Semaphore,
    /// The latest failure, and its partition.
    failure: Mutex<Option<(String, Weak<Partition>)>>,
}

impl Downloads {
    pub(crate) fn new(context: &Arc<ReplicaContext>, reader: &Arc<PartitionReader>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            reader: reader.clone(),
            permits: Semaphore::new(DOWNLOADS_MAX),
            failure: Mutex::default(),
        })
    }

    /// Replaces the log of a partition that this node is about to lead.
    pub(crate) async fn download_snapshot(
        &self,
        partition: &Arc<Partition>,
        snapshot: &RemoteLog,
    ) -> Result<(), AppendError> {
        let _permit = self.permits.acquire().await;
        let downloaded = self.download(partition, snapshot).await;
        let error = downloaded.as_ref().err().map(|error| {
            format!(
                "{}-{} has no leader until its records are downloaded: {error}; to give them up, set \
                 remote.storage.enable=false and remote.log.delete.on.disable=true on the topic",
                partition.topic, partition.index
            )
        });
        *self.failure.lock() = error.map(|error| (error, Arc::downgrade(partition)));
        downloaded
    }

    /// Returns the latest failure of a download that is still needed.
    pub(crate) fn download_problem(&self) -> Option<String> {
        let (error, partition) = self.failure.lock().clone()?;
        partition.upgrade()?.missing_snapshot().map(|_| error)
    }

    async fn download(&self, partition: &Arc<Partition>, snapshot: &RemoteLog) -> Result<(), AppendError> {
        let (reader, prefix) = self.reader.remote.source(partition.key())?;
        let elected_in = || {
            let state = partition.role.lock();
            let next = state
                .next
                .as_ref()
                .filter(|next| next.leader == self.context.node.id && !self.context.node.is_closing());
            next.map(|next| next.leader_epoch)
        };
        let mut offset = snapshot.start;
        while offset < snapshot.end {
            if elected_in().is_none() {
                return Ok(());
            }
            let read =
                RemoteRead { offset, upper_bound: i64::MAX, max_bytes: usize::MAX, at_least_one: true };
            let read = reader.read(&prefix, snapshot, read).await.map_err(remote_error)?;
            let (next_offset, start) = (read.next_offset, (offset == snapshot.start).then_some(offset));
            self.reader.on_disk(partition, move |log| append(log, &read, start)).await?;
            self.context.storage.write();
            while self.context.storage.any_dir(|dir| dir.pressure() || dir.copy_pressure())
                && elected_in().is_some()
            {
                tokio::time::sleep(PRESSURE_WAIT).await;
            }
            offset = if next_offset > offset { next_offset } else { snapshot.end };
        }
        let Some(epoch) = elected_in() else { return Ok(()) };
        let (snapshot, now_ms) = (*snapshot, self.context.node.wall_ms());
        let is_mirroring = partition.write_source() == WriteSource::Link;
        self.reader
            .on_disk(partition, move |log| complete(log, &snapshot, epoch, is_mirroring, now_ms))
            .await?;
        self.context.storage.write();
        Ok(())
    }
}

/// Appends downloaded batches. The first ones replace the log, which then has this `start` offset.
fn append(log: &Arc<PartitionLog>, read: &RemoteBatches, start: Option<i64>) -> Result<(), AppendError> {
    if let Some(start) = start {
        // The first batch may begin below the log start offset.
        log.reset_to(BatchHeader::parse(&read.bytes).map_or(start, |first| first.base_offset.min(start)))?;
    }
    // Transactions that a restore aborts have no marker, so their records must not reach the log.
    let aborted = read.aborted.iter();
    let aborted =
        aborted.map(|one| AbortedTransaction { producer_id: one.producer_id, first_offset: one.first });
    let batches = without_aborted(&read.bytes, aborted.collect());
    if !batches.is_empty() {
        log.append(batches.into(), BatchOrigin::copy(true))?;
    }
    Ok(())
}

/// Gives a downloaded log the snapshot's bounds, and ends its open transactions.
fn complete(
    log: &Arc<PartitionLog>,
    snapshot: &RemoteLog,
    epoch: i32,
    is_mirroring: bool,
    now_ms: i64,
) -> Result<(), AppendError> {
    if log.log_end_offset() < snapshot.uploaded_end() {
        let last_epoch = log.end_offset_for_epoch(epoch).map_or(0, |(last, _)| last);
        // A link compares this epoch with the source's.
        let last_epoch = if is_mirroring { last_epoch.max(snapshot.end_epoch) } else { last_epoch };
        log.append(placeholder(snapshot.uploaded_end() - 1, last_epoch)?, BatchOrigin::copy(false))?;
    }
    // The others were committed by a marker that was not uploaded yet. A link fetches it again, at its own offset.
    let producers = if is_mirroring { Vec::new() } else { log.producers() };
    for open in producers.into_iter().filter(|producer| producer.current_txn_start_offset >= 0) {
        let id = open.producer_id;
        log.append_marker(
            &TransactionMarker {
                producer_id: id,
                producer_epoch: open.producer_epoch,
                commit: true,
                coordinator_epoch: open.coordinator_epoch,
                version: 0,
            },
            epoch,
            now_ms,
        )?;
    }
    if log.log_start_offset() < snapshot.start {
        log.delete_records(snapshot.start)?;
    }
    Ok(())
}
