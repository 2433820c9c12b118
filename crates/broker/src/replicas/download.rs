//! Rebuilds a compacted log from its remote snapshot, after a restore or the loss of its in-sync replicas.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_log::{AbortedTransaction, AppendError, PartitionLog};
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_records::{BatchBuilder, BatchHeader, BatchOptions, empty_batch};
use chronik_remote::{RemoteBatches, RemoteRead};

use super::partition::Partition;
use super::{Replicas, without_aborted};

/// The number of partitions that download at once.
pub(super) const DOWNLOADS_MAX: usize = 16;
const PRESSURE_WAIT: Duration = Duration::from_millis(5);

fn failed(error: impl ToString) -> AppendError {
    chronik_log::LogError::Remote(error.to_string()).into()
}

impl Partition {
    /// Returns the snapshot, if it has records that the local log lacks.
    pub(super) fn missing_snapshot(&self) -> Option<RemoteLog> {
        let snapshot = self.remote().filter(|remote| remote.kind == RemoteLogKind::Snapshot)?;
        let is_ahead = snapshot.start < snapshot.end && self.log_end() < snapshot.uploaded_end();
        (is_ahead && self.settings().tiering.is_enabled).then_some(snapshot)
    }
}

impl Replicas {
    /// Replaces the log of a partition that this node is about to lead.
    pub(super) async fn download_snapshot(
        &self,
        partition: &Arc<Partition>,
        snapshot: &RemoteLog,
    ) -> Result<(), AppendError> {
        let downloaded = self.download(partition, snapshot).await;
        let error = downloaded.as_ref().err().map(|error| {
            format!(
                "{}-{} has no leader until its records are downloaded: {error}; to give them up, set \
                 remote.storage.enable=false and remote.log.delete.on.disable=true on the topic",
                partition.topic, partition.index
            )
        });
        *self.download_failure.lock() = error.map(|error| (error, Arc::downgrade(partition)));
        downloaded
    }

    /// Returns the latest failure of a download that is still needed.
    pub(super) fn download_problem(&self) -> Option<String> {
        let (error, partition) = self.download_failure.lock().clone()?;
        partition.upgrade()?.missing_snapshot().map(|_| error)
    }

    async fn download(&self, partition: &Arc<Partition>, snapshot: &RemoteLog) -> Result<(), AppendError> {
        let (reader, prefix) = self.remote_reads.source(partition.key())?;
        let elected_in = || {
            let state = partition.role.lock();
            let next =
                state.next.as_ref().filter(|next| next.leader == self.node.id && !self.node.is_closing());
            next.map(|next| next.leader_epoch)
        };
        let mut offset = snapshot.start;
        while offset < snapshot.end {
            if elected_in().is_none() {
                return Ok(());
            }
            let read =
                RemoteRead { offset, upper_bound: i64::MAX, max_bytes: usize::MAX, at_least_one: true };
            let read = reader.read(&prefix, snapshot, read).await.map_err(failed)?;
            let (next_offset, start) = (read.next_offset, (offset == snapshot.start).then_some(offset));
            self.on_disk(partition, move |log| append(log, &read, start)).await?;
            self.write();
            while self.any_dir(|dir| dir.pressure() || dir.copy_pressure()) && elected_in().is_some() {
                tokio::time::sleep(PRESSURE_WAIT).await;
            }
            offset = if next_offset > offset { next_offset } else { snapshot.end };
        }
        let Some(epoch) = elected_in() else { return Ok(()) };
        let (snapshot, now_ms) = (*snapshot, self.node.wall_ms());
        self.on_disk(partition, move |log| complete(log, &snapshot, epoch, now_ms)).await?;
        self.write();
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
        log.append_sent(batches.into(), i32::MAX, true)?;
    }
    Ok(())
}

/// Gives a downloaded log the snapshot's bounds, and ends its open transactions.
fn complete(
    log: &Arc<PartitionLog>,
    snapshot: &RemoteLog,
    epoch: i32,
    now_ms: i64,
) -> Result<(), AppendError> {
    if log.log_end_offset() < snapshot.uploaded_end() {
        let last_epoch = log.end_offset_for_epoch(epoch).map_or(0, |(last, _)| last);
        log.append_follower(placeholder(snapshot.uploaded_end() - 1, last_epoch)?)?;
    }
    // The others were committed by a marker that was not uploaded yet.
    for open in log.producers().into_iter().filter(|producer| producer.current_txn_start_offset >= 0) {
        let id = open.producer_id;
        log.append_marker(id, open.producer_epoch, true, open.coordinator_epoch, 0, epoch, now_ms)?;
    }
    if log.log_start_offset() < snapshot.start {
        log.delete_records(snapshot.start)?;
    }
    Ok(())
}

/// Returns a batch without records, which advances a log or a consumer past `offset`.
pub(super) fn placeholder(offset: i64, leader_epoch: i32) -> Result<Bytes, AppendError> {
    let options =
        BatchOptions { base_offset: offset, partition_leader_epoch: leader_epoch, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    builder.append(0, None, None, &[]).map_err(failed)?;
    empty_batch(&BatchHeader::parse(&builder.finish().map_err(failed)?)?).map_err(failed)
}
