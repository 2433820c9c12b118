//! Transactions in a partition: what is stable, what was aborted, and how they begin and end.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chronik_records::{Batch, BatchHeader, EndTransaction};

use super::{Appended, LogState, PartitionLog};
use crate::error::AppendError;
use crate::options::TimestampType;
use crate::producers::guards::VerificationGuard;
use crate::producers::transactions::MarkerRequest;

impl PartitionLog {
    /// First offset of the earliest transaction that is open, or whose marker is not below the high
    /// watermark; [`i64::MAX`] without one. Never below the log's start.
    pub fn first_unstable_offset(&self) -> i64 {
        self.first_unstable.load(Ordering::Acquire)
    }

    /// The last stable offset: below it, and below the high watermark, each transaction has ended for good.
    pub fn last_stable_offset(&self) -> i64 {
        // In this order: what is below a high watermark was known as unstable before it was there.
        let high_watermark = self.high_watermark();
        high_watermark.min(self.first_unstable_offset())
    }

    /// To be called for a batch of a transaction before it is appended. `None` if the producer has an open
    /// transaction of this epoch here: then nothing needs to be asked. Else the transaction's coordinator has
    /// to say that it is open and has this partition, and the batch is appended with this guard (KIP-890).
    /// The guard is invalid once a marker came in between.
    ///
    /// `base_sequence` is the batch's: no batch of a higher one is appended before it. With
    /// `transaction_version` 2, each transaction begins with sequence 0.
    pub fn begin_verification(
        &self,
        producer_id: i64,
        producer_epoch: i16,
        base_sequence: i32,
        transaction_version: i16,
    ) -> Option<VerificationGuard> {
        let now_ms = self.shared.clock.wall_ms();
        let has_own_epoch = transaction_version >= 2;
        let mut state = self.lock();
        state.producers.begin_verification(producer_id, producer_epoch, base_sequence, has_own_epoch, now_ms)
    }

    /// To be called for each batch that got a guard from [`PartitionLog::begin_verification`] and that the
    /// coordinator then rejected, so that it has no effect on the producer's later batches.
    pub fn cancel_verification(&self, producer_id: i64, producer_epoch: i16, guard: VerificationGuard) {
        self.lock().producers.cancel_verification(producer_id, producer_epoch, guard);
    }

    /// Appends one batch of a transaction like [`PartitionLog::append_leader`]. One that opens the
    /// transaction in this partition needs a valid guard of [`PartitionLog::begin_verification`].
    ///
    /// # Errors
    /// As [`PartitionLog::append_leader`], and INVALID_TXN_STATE without a valid guard where one is needed.
    pub fn append_transactional(
        self: &Arc<Self>,
        batch: Bytes,
        leader_epoch: i32,
        now_ms: i64,
        guard: Option<VerificationGuard>,
    ) -> Result<Appended, AppendError> {
        self.append_checked(batch, leader_epoch, now_ms, guard)
    }

    /// Ends a producer's transaction with a marker, also where the log has nothing of it: a leader that was
    /// replaced must not say that there is nothing to end. `producer_epoch` is the marker's, which with
    /// `transaction_version` 2 is above that of the transaction. So one that comes twice is known then, and
    /// not written again: `None`. `coordinator_epoch` is the leader epoch of the coordinator's partition.
    ///
    /// # Errors
    /// INVALID_PRODUCER_EPOCH if the producer has a later epoch in this log, TRANSACTION_COORDINATOR_FENCED
    /// if a later coordinator wrote for it. Else as [`PartitionLog::append_leader`].
    #[allow(clippy::too_many_arguments, reason = "mirrors the fields of a WriteTxnMarkers request")]
    pub fn append_marker(
        self: &Arc<Self>,
        producer_id: i64,
        producer_epoch: i16,
        commit: bool,
        coordinator_epoch: i32,
        transaction_version: i16,
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Option<Appended>, AppendError> {
        let mut state = self.lock();
        state.usable()?;
        let of = MarkerRequest { producer_id, producer_epoch, coordinator_epoch, transaction_version };
        if !state.producers.check_marker(&of)? {
            return Ok(None);
        }
        let (timestamp_type, log_append_time) = match state.options.timestamp_type {
            TimestampType::CreateTime => (chronik_records::TimestampType::CreateTime, -1),
            TimestampType::LogAppendTime => (chronik_records::TimestampType::LogAppendTime, now_ms),
        };
        let marker = EndTransaction { commit, coordinator_epoch };
        let batch = marker
            .to_batch(producer_id, producer_epoch, now_ms, timestamp_type)
            .map_err(|e| AppendError::Storage(e.to_string()))?;
        let header = BatchHeader::parse(&batch)?.with_position(state.end, leader_epoch);
        self.push(&mut state, &header, &batch, now_ms, false)?;
        Ok(Some(Appended {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            log_append_time,
            log_start_offset: self.log_start_offset(),
            duplicate: false,
        }))
    }

    /// The high watermark has passed a marker.
    #[cold]
    pub(super) fn settle_transactions(&self) {
        self.publish_unstable(&mut self.lock());
    }

    /// Brings what readers are told of transactions in line with the state, and the count of producer ids. To
    /// be called before what was appended can be read.
    pub(crate) fn publish_unstable(&self, state: &mut LogState) {
        self.count_producers(state);
        let stored = state.stored.end;
        let unstable = state.producers.transactions.settle(self.high_watermark(), stored);
        let first =
            if unstable.first == i64::MAX { i64::MAX } else { unstable.first.max(self.log_start_offset()) };
        self.awaited_marker.store(unstable.awaited, Ordering::Release);
        self.first_unstable.store(first, Ordering::Release);
    }
}

/// What a batch says, if it ends a transaction.
pub(super) fn marker_in(header: &BatchHeader, bytes: &[u8]) -> Option<EndTransaction> {
    if !header.attributes.is_control() {
        return None;
    }
    EndTransaction::read(&Batch::parse(bytes).ok()?)
}
