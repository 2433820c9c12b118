//! Transactions in a partition: the last stable offset, verification and markers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_records::{BatchHeader, EndTransaction};

use super::{LogAppendInfo, LogState, PartitionLog};
use crate::error::AppendError;
use crate::options::TimestampType;
use crate::producers::guards::VerificationGuard;
use crate::producers::transactions::MarkerRequest;

impl PartitionLog {
    /// Returns the first offset of the earliest transaction that is open or whose marker is not below the high
    /// watermark, or [`i64::MAX`] if there is none. Never below the log start offset.
    pub fn first_unstable_offset(&self) -> i64 {
        self.first_unstable.load(Ordering::Acquire)
    }

    /// Returns the last stable offset. It is at most the high watermark, and all transactions below it are complete.
    pub fn last_stable_offset(&self) -> i64 {
        // Order matters: a transaction is published as unstable before the high watermark passes its records.
        let high_watermark = self.high_watermark();
        high_watermark.min(self.first_unstable_offset())
    }

    /// Starts the verification of a transactional batch before it is appended (KIP-890).
    ///
    /// Returns `None` if the producer already has an open transaction with this epoch here. Otherwise the coordinator
    /// must confirm that the transaction is open and includes this partition, and the batch is appended with the
    /// returned guard. A marker in between invalidates the guard.
    ///
    /// No batch with a sequence above `base_sequence` is appended before this one. With `transaction_version` 2, each
    /// transaction starts at sequence 0.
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
        state.head.producers.begin_verification(
            producer_id,
            producer_epoch,
            base_sequence,
            has_own_epoch,
            now_ms,
        )
    }

    /// Cancels a guard from [`PartitionLog::begin_verification`]. Call this for each batch that the coordinator
    /// rejected, so that it has no effect on the producer's later batches.
    pub fn cancel_verification(&self, producer_id: i64, producer_epoch: i16, guard: VerificationGuard) {
        self.lock().head.producers.cancel_verification(producer_id, producer_epoch, guard);
    }

    /// Ends a producer's transaction with a marker. The marker is written even if the log has no records of the
    /// transaction, because a stale leader must not claim that there is nothing to end.
    ///
    /// `producer_epoch` is the marker's epoch. With `transaction_version` 2 it exceeds the transaction's, so a
    /// duplicate marker is detected and `None` is returned. `coordinator_epoch` is the leader epoch of the
    /// coordinator's partition.
    ///
    /// # Errors
    /// INVALID_PRODUCER_EPOCH if the producer has a later epoch in this log, TRANSACTION_COORDINATOR_FENCED if a later
    /// coordinator wrote a marker for it. Otherwise as [`PartitionLog::append`].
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
    ) -> Result<Option<LogAppendInfo>, AppendError> {
        let mut state = self.lock();
        state.usable()?;
        self.check_responsive()?;
        let of = MarkerRequest { producer_id, producer_epoch, coordinator_epoch, transaction_version };
        if !state.head.producers.check_marker(&of)? {
            return Ok(None);
        }
        let (timestamp_type, log_append_time) = match state.options.timestamp_type {
            TimestampType::CreateTime => (chronik_records::TimestampType::CreateTime, -1),
            TimestampType::LogAppendTime => (chronik_records::TimestampType::LogAppendTime, now_ms),
        };
        let marker = EndTransaction { commit, coordinator_epoch };
        let batch = marker
            .to_batch(producer_id, producer_epoch, now_ms, timestamp_type)
            .map_err(|e| self.undecodable(&e))?;
        let header = BatchHeader::parse(&batch)?.with_position(state.head.end(), leader_epoch);
        self.push(&mut state, &header, &batch, now_ms, false)?;
        Ok(Some(LogAppendInfo { log_append_time, ..LogAppendInfo::new(&header, self.log_start_offset()) }))
    }

    /// Updates the first unstable offset after the high watermark has passed a marker.
    #[cold]
    pub(super) fn settle_transactions(&self) {
        self.publish_unstable(&mut self.lock());
    }

    /// Publishes the transaction state to readers, and updates the producer id count. Must be called before the
    /// appended batches become readable.
    pub(crate) fn publish_unstable(&self, state: &mut LogState) {
        self.count_producers(state);
        let stored = state.segments.stored().end;
        let unstable = state.head.producers.transactions.settle(self.high_watermark(), stored);
        let first =
            if unstable.first == i64::MAX { i64::MAX } else { unstable.first.max(self.log_start_offset()) };
        self.awaited_marker.store(unstable.awaited, Ordering::Release);
        self.first_unstable.store(first, Ordering::Release);
    }
}
