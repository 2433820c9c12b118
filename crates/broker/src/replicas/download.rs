//! Rebuilds a compacted log from its remote snapshot, after a restore or the loss of its in-sync replicas.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_log::{AbortedTransaction, AppendError};
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_records::{BatchBuilder, BatchHeader, BatchOptions, empty_batch};
use chronik_remote::RemoteRead;

use super::partition::Partition;
use super::{Replicas, without_aborted};

/// The number of partitions that download at once.
pub(super) const DOWNLOADS_MAX: usize = 16;
const PRESSURE_WAIT: Duration = Duration::from_millis(5);

fn failed(error: impl ToString) -> AppendError {
    AppendError::Storage(error.to_string())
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
    /// Replaces the log of a partition that this node is about to lead. Blocks on the disk and on the object store.
    pub(super) fn download_snapshot(
        &self,
        partition: &Arc<Partition>,
        snapshot: &RemoteLog,
    ) -> Result<(), AppendError> {
        let downloaded = self.download(partition, snapshot);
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

    fn download(&self, partition: &Arc<Partition>, snapshot: &RemoteLog) -> Result<(), AppendError> {
        let (reader, prefix) = self.remote_reads.source(partition.key())?;
        let elected_in = || {
            let state = partition.role.lock();
            let next =
                state.next.as_ref().filter(|next| next.leader == self.node.id && !self.node.is_closing());
            next.map(|next| next.leader_epoch)
        };
        let (log, mut offset) = (partition.log.clone(), snapshot.start);
        while offset < snapshot.end {
            if elected_in().is_none() {
                return Ok(());
            }
            let read =
                RemoteRead { offset, upper_bound: i64::MAX, max_bytes: usize::MAX, at_least_one: true };
            let read = self.runtime.block_on(reader.read(&prefix, snapshot, read)).map_err(failed)?;
            if offset == snapshot.start {
                // The first batch may begin below the log start offset.
                log.reset_to(
                    BatchHeader::parse(&read.bytes).map_or(offset, |first| first.base_offset.min(offset)),
                )?;
            }
            // Transactions that a restore aborts have no marker, so their records must not reach the log.
            let aborted = read.aborted.iter();
            let aborted = aborted
                .map(|one| AbortedTransaction { producer_id: one.producer_id, first_offset: one.first });
            let batches = without_aborted(&read.bytes, aborted.collect());
            if !batches.is_empty() {
                log.append_sent(batches.into(), i32::MAX, true)?;
                self.write();
            }
            while self.any_dir(|dir| dir.pressure() || dir.copy_pressure()) && elected_in().is_some() {
                std::thread::sleep(PRESSURE_WAIT);
            }
            offset = if read.next_offset > offset { read.next_offset } else { snapshot.end };
        }
        let Some(epoch) = elected_in() else { return Ok(()) };
        if log.log_end_offset() < snapshot.uploaded_end() {
            let last_epoch = log.end_offset_for_epoch(epoch).map_or(0, |(last, _)| last);
            log.append_follower(placeholder(snapshot.uploaded_end() - 1, last_epoch)?)?;
        }
        // The others were committed by a marker that was not uploaded yet.
        for open in log.producers().into_iter().filter(|producer| producer.current_txn_start_offset >= 0) {
            let (id, now_ms) = (open.producer_id, self.node.wall_ms());
            log.append_marker(id, open.producer_epoch, true, open.coordinator_epoch, 0, epoch, now_ms)?;
        }
        if log.log_start_offset() < snapshot.start {
            log.delete_records(snapshot.start)?;
        }
        self.write();
        Ok(())
    }
}

/// Returns a batch without records, which advances a log or a consumer past `offset`.
pub(super) fn placeholder(offset: i64, leader_epoch: i32) -> Result<Bytes, AppendError> {
    let options =
        BatchOptions { base_offset: offset, partition_leader_epoch: leader_epoch, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    builder.append(0, None, None, &[]).map_err(failed)?;
    empty_batch(&BatchHeader::parse(&builder.finish().map_err(failed)?)?).map_err(failed)
}
