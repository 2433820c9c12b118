//! Changes the log of a mirror partition, under its role's lock.

use bytes::Bytes;
use chronik_log::{AppendError, BatchOrigin, StorageFault, TransactionMarker};
use chronik_replica::Leader;

use super::batches::SourceBatches;
use crate::delayed::produce::{ProduceWait, ProduceWaiter};
use crate::partition::appends::{Acks, AppendTerms, AppendTime, AwaitedEnd};
use crate::partition::state::Partition;
use crate::partition::tiers::WriteSource;

/// Why a link's write failed. Some of its batches may have been appended.
#[derive(Debug, thiserror::Error)]
pub enum MirrorWriteError {
    /// The leader, its epoch or the topic's state has changed.
    #[error("the partition has a new leader epoch, or the topic's state has changed")]
    Fenced,
    /// The partition's leader epoch must be raised first.
    #[error("the partition's leader epoch is not yet above the source's epoch {source_epoch}")]
    EpochTooLow {
        /// The highest epoch of the batches.
        source_epoch: i32,
    },
    /// The batches were fetched for another log end offset.
    #[error("the log now ends at offset {log_end}")]
    Moved {
        /// The offset to fetch.
        log_end: i64,
    },
    /// A replica that could be elected is not following this leader.
    #[error(
        "an in-sync replica is not connected, or fewer than min.insync.replicas are in sync; see `chronik cluster status`"
    )]
    AwaitsReplicas,
    /// The log rejected the write.
    #[error(transparent)]
    Log(AppendError),
}

impl From<AppendError> for MirrorWriteError {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::NotContiguous { expected, .. } => Self::Moved { log_end: expected },
            error => Self::Log(error),
        }
    }
}

impl Partition {
    /// See [`crate::MirrorWriter::append`].
    pub(crate) fn append_mirrored(
        &self,
        epoch: i32,
        batches: &SourceBatches,
        wall_ms: i64,
        now_ms: u64,
    ) -> Result<(), MirrorWriteError> {
        let source_epoch = batches.max_epoch();
        self.append_for_link(WriteSource::Link, epoch, wall_ms, now_ms, |leader| {
            if source_epoch >= epoch {
                return Err(MirrorWriteError::EpochTooLow { source_epoch });
            }
            if !leader.is_reconciled() {
                return Err(MirrorWriteError::AwaitsReplicas);
            }
            if self.log.is_congested() {
                return Err(AppendError::Storage(StorageFault::TimedOut).into());
            }
            let (mut end, mut last_epoch) = (batches.log_end, self.last_source_epoch().unwrap_or(0));
            for batch in &batches.batches {
                // Replication and search need an epoch on every batch, and one that never decreases.
                last_epoch = last_epoch.max(batch.header().partition_leader_epoch);
                let header = batch.header().with_position(batch.header().base_offset, last_epoch);
                self.log.append(
                    batch.bytes().clone(),
                    BatchOrigin::Link { header: &header, log_end: end, now_ms: wall_ms },
                )?;
                end = header.next_offset();
            }
            Ok(())
        })
    }

    /// See [`crate::MirrorWriter::abort_transactions`].
    pub(crate) fn abort_mirrored(
        &self,
        epoch: i32,
        wall_ms: i64,
        now_ms: u64,
    ) -> Result<(), MirrorWriteError> {
        self.append_for_link(WriteSource::Sealing, epoch, wall_ms, now_ms, |_| {
            if self.log.open_transactions(1).is_empty() {
                return Ok(());
            }
            for open in self.log.producers().into_iter().filter(|known| known.current_txn_start_offset >= 0) {
                let (id, coordinator_epoch) = (open.producer_id, open.coordinator_epoch.max(0));
                self.log.append_marker(
                    &TransactionMarker {
                        producer_id: id,
                        producer_epoch: open.producer_epoch,
                        commit: false,
                        coordinator_epoch,
                        version: 0,
                    },
                    epoch,
                    wall_ms,
                )?;
            }
            Ok(())
        })
    }

    /// See [`crate::MirrorWriter::follow_log_start`].
    pub(crate) fn set_source_start(&self, epoch: i32, source_start: i64) -> Result<(), MirrorWriteError> {
        let mut state = self.lock_for_log();
        self.leader_for(&mut state, WriteSource::Link, Some(epoch)).map_err(|_| MirrorWriteError::Fenced)?;
        if let Some(link) = &mut state.link
            && source_start <= self.log.log_end_offset()
        {
            link.source_start = link.source_start.max(source_start);
            self.apply_source_start(self.deletable_start(link));
        }
        Ok(())
    }

    /// Runs `write` like a producer's append with `acks=all`. What it appends before it fails is replicated too.
    fn append_for_link(
        &self,
        source: WriteSource,
        epoch: i32,
        wall_ms: i64,
        now_ms: u64,
        write: impl FnOnce(&Leader<ProduceWaiter>) -> Result<(), MirrorWriteError>,
    ) -> Result<(), MirrorWriteError> {
        let terms = AppendTerms { source, leader_epoch: Some(epoch), acks: Acks::All };
        let time = AppendTime { wall_ms, now_ms, deadline_ms: u64::MAX, is_isolated: false };
        // Followers fsync at once while there is a waiter. The link reads the result from the high watermark.
        let waiter = ProduceWait::new(1).waiter(0);
        let admitted = self.append_with(Bytes::new(), terms, waiter, time, |leader, _| {
            let outcome = write(leader);
            let end = self.log.log_end_offset();
            Ok((
                outcome,
                if end > leader.appended_end() { AwaitedEnd::Appended(end) } else { AwaitedEnd::Nothing },
            ))
        });
        admitted.unwrap_or(Err(MirrorWriteError::Fenced))
    }
}
