//! The operations of a log, each of which one of its parts carries out.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_records::BatchHeader;

use super::head::{BatchOrigin, LogAppendInfo};
use super::integrity::Patch;
use super::log::PartitionLog;
use super::producer_ids::PrincipalLookup;
use super::reads::{LoadedRead, ReadOutcome, ReadPlan, ReadRequest, TimestampAndOffset};
use super::segments::{AbortedTransaction, ReadMode};
use super::state::{DamagedRange, FullCheckStatus};
use super::truncation::EXPORTED_PRODUCERS_MAX;
use super::{head, integrity, quarantine, reads, segments, truncation};
use crate::error::{AppendError, LogError, ReadError};
use crate::producers::guards::VerificationGuard;
use crate::producers::transactions::TransactionMarker;
use crate::quarantine::{KnownTopic, QuarantineReason};

impl PartitionLog {
    /// Appends record batches, and updates the producer state and the leader epochs. Never blocks on the disk: call order
    /// is log order, and the [`LogListener`](crate::LogListener) is notified of the write.
    ///
    /// # Errors
    /// See [`AppendError`]. Nothing was appended, except for a leader's batches before the one that failed.
    #[inline]
    pub fn append(
        self: &Arc<Self>,
        batches: Bytes,
        origin: BatchOrigin<'_>,
    ) -> Result<LogAppendInfo, AppendError> {
        head::append(self, batches, origin)
    }

    /// Records that a batch was rejected with the retriable error `code`. The producer's later in-flight batches then
    /// get the same error instead of an out-of-order error. `now_ms` is wall clock time.
    pub fn note_rejected(&self, batch: &Bytes, code: ErrorCode, now_ms: i64) {
        if let Ok(header) = BatchHeader::parse(batch) {
            self.lock().head.producers.refuse(&header, code, now_ms);
        }
    }

    /// Advances the log start offset to `before`, at most the log end offset, and returns the new start. Followers use
    /// this for the leader's log start offset too (KIP-107). Does nothing if the log already starts there or later.
    /// [`PartitionLog::flush_log_starts`] makes the new start durable.
    ///
    /// # Errors
    /// `before` exceeds the log end offset (a follower then uses [`PartitionLog::reset_to`]), a truncation is in
    /// progress, or storage has failed. A full disk is not an error, because this frees space.
    pub fn delete_records(self: &Arc<Self>, before: i64) -> Result<i64, AppendError> {
        head::delete_records(self, before)
    }

    /// Blocks until the log start offsets of `logs`, all of one node, are durable. Returns the partitions for which
    /// that failed because the disk is full or has failed: a restart may restore their deleted records.
    pub fn flush_log_starts(logs: &[Arc<Self>]) -> Vec<crate::ids::PartitionKey> {
        head::flush_log_starts(logs)
    }

    /// Like [`PartitionLog::begin_epoch`], but records no epoch: the source's lower ones would be ignored after it.
    pub fn begin_mirroring(&self) {
        self.lock().head.begin_mirroring(self.shared.clock.wall_ms());
    }

    /// Checks a client's batch that the link's source is to append. Returns its base offset if the log already has it.
    /// A new producer id counts for `principal` once the batch is mirrored.
    ///
    /// # Errors
    /// The batch could overtake another of its producer, is outdated, or would exceed the limit on producers.
    pub fn check_forwarded(
        &self,
        header: &BatchHeader,
        now_ms: i64,
        principal: PrincipalLookup<'_>,
    ) -> Result<Option<i64>, AppendError> {
        head::check_forwarded(self, header, now_ms, principal)
    }

    /// Returns the producer id and the first offset of up to `most` open transactions, oldest first.
    pub fn open_transactions(&self, most: usize) -> Vec<(i64, i64)> {
        self.lock().head.producers.transactions.open().take(most).collect()
    }

    /// Forgets what the batches below `mirrored_end` say about the producers with these `ids`, which both clusters have
    /// issued. Replication and recovery learn it again, so each new leader must call this.
    pub fn forget_mirrored_producers(&self, ids: Range<i64>, mirrored_end: i64) {
        let mut state = self.lock();
        state.head.producers.forget_mirrored(ids, mirrored_end);
        self.count_producers(&mut state);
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
    /// With transaction version 2, a duplicate marker is detected, and `None` is returned.
    ///
    /// # Errors
    /// INVALID_PRODUCER_EPOCH if the producer has a later epoch in this log, TRANSACTION_COORDINATOR_FENCED if a later
    /// coordinator wrote a marker for it. Otherwise as [`PartitionLog::append`].
    pub fn append_marker(
        self: &Arc<Self>,
        marker: &TransactionMarker,
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Option<LogAppendInfo>, AppendError> {
        head::append_marker(self, marker, leader_epoch, now_ms)
    }

    /// Returns whether the tail holds `offset`, so that locating its batch cannot block on the disk.
    pub fn in_memory(&self, offset: i64) -> bool {
        let state = self.lock();
        offset >= state.head.end() || state.head.tail.reaches_back_to(offset)
    }

    /// Returns whole batches, from the one containing `offset` up to `upper_bound` (exclusive), of at most `max_bytes`
    /// in total. With `at_least_one`, the first batch is returned even if it is larger. Unwritten batches are never
    /// returned. Blocks on disk I/O, unlike [`PartitionLog::try_read`].
    ///
    /// # Errors
    /// `offset` is out of range, or the disk cannot be read.
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        upper_bound: i64,
        at_least_one: bool,
    ) -> Result<ReadPlan, ReadError> {
        reads::read_in(self, ReadMode::Blocking, offset, max_bytes, upper_bound, at_least_one)
    }

    /// Returns the offset at which a copy of the log must start: that of the first batch, which is below the log start
    /// offset if records were deleted in the middle of it.
    ///
    /// # Errors
    /// The disk cannot be read, or the data is corrupt.
    pub fn first_offset(&self) -> Result<i64, LogError> {
        reads::first_offset(self)
    }

    /// Returns [`PartitionLog::first_offset`] if that needs no I/O.
    pub fn known_first_offset(&self) -> Option<i64> {
        reads::known_first_offset(self)
    }

    /// Finds out whether earlier runs have removed records from `offset` on, for [`PartitionLog::deletions_forgotten_to`].
    /// Reads their batches up to the first missing record, and blocks on disk I/O.
    ///
    /// # Errors
    /// `offset` is out of range, or the disk cannot be read.
    pub fn search_deletions(&self, offset: i64) -> Result<(), ReadError> {
        reads::search_deletions(self, offset)
    }

    /// Reads without waiting for the disk. Returns `None` if the read needs [`PartitionLog::load`], because a file must
    /// be listed, opened or repaired, or because the batches, their index or the aborted transactions are not cached.
    #[inline]
    pub fn try_read(&self, request: &ReadRequest) -> Option<ReadOutcome> {
        reads::try_read(self, request)
    }

    /// Reads, and brings the file ranges of the result into the page cache. Blocks on disk I/O.
    pub fn load(self: &Arc<Self>, request: &ReadRequest) -> LoadedRead {
        reads::load(self, request)
    }

    /// Brings up to `bytes` of a segment into the page cache and verifies them, if a recent read ended there at `offset`.
    /// Blocks on disk I/O.
    pub fn read_ahead(&self, offset: i64, bytes: u64) {
        reads::read_ahead(self, offset, bytes)
    }

    /// Reads for a `read_committed` consumer: like [`PartitionLog::read`], but only up to the last stable offset, and
    /// with the aborted transactions that may overlap the result.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn read_committed(
        &self,
        offset: i64,
        max_bytes: usize,
        upper_bound: i64,
        at_least_one: bool,
    ) -> ReadOutcome {
        reads::read_committed_in(self, ReadMode::Blocking, offset, max_bytes, upper_bound, at_least_one)
    }

    /// Returns the aborted transactions with records or a marker in `from..to`, a range without open transactions. Call
    /// this after reading the records; [`PartitionLog::read_committed`] does both.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn aborted_transactions(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, LogError> {
        segments::aborted_transactions_in(self, ReadMode::Blocking, from, to)
    }

    /// Like [`PartitionLog::aborted_transactions`], with the offset of each one's marker.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn aborted_with_markers(
        &self,
        from: i64,
        to: i64,
    ) -> Result<Vec<(AbortedTransaction, i64)>, LogError> {
        let aborted = segments::aborted_between(self, ReadMode::Blocking, from, to)?.into_iter();
        Ok(aborted
            .map(|a| (AbortedTransaction { producer_id: a.producer_id, first_offset: a.first }, a.marker))
            .collect())
    }

    /// Returns the first record with a timestamp of at least `timestamp`.
    ///
    /// # Errors
    /// The disk cannot be read, or a batch cannot be decompressed.
    pub fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<TimestampAndOffset>, LogError> {
        reads::offset_for_timestamp_from(self, timestamp, 0)
    }

    /// As [`PartitionLog::offset_for_timestamp`], but ignores the records below `from`.
    ///
    /// # Errors
    /// As [`PartitionLog::offset_for_timestamp`].
    pub fn offset_for_timestamp_from(
        &self,
        timestamp: i64,
        from: i64,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        reads::offset_for_timestamp_from(self, timestamp, from)
    }

    /// Returns the first record with the largest timestamp (KIP-734).
    ///
    /// # Errors
    /// As [`PartitionLog::offset_for_timestamp`].
    pub fn max_timestamp(&self) -> Result<Option<TimestampAndOffset>, LogError> {
        reads::max_timestamp(self)
    }

    /// Truncates the log to `end`, for a follower that diverged from its leader. Blocks until in-flight appends are
    /// written and the truncation is flushed.
    ///
    /// A batch that spans `end` is removed entirely. Leader epochs and producer state are truncated too. Truncating
    /// below the log start offset leaves an empty log that starts at its end.
    ///
    /// # Errors
    /// Storage is rejecting writes, or the log cannot be read. Appends are rejected until a later truncation succeeds:
    /// see [`PartitionLog::is_truncation_pending`].
    pub fn truncate_to(self: &Arc<Self>, end: i64) -> Result<(), AppendError> {
        truncation::truncate_end(self, end, false)
    }

    /// Truncates a log that producers are waiting for. If none of the removed batches is in a segment, this waits for
    /// one shared flush instead of a checkpoint, and the log continues in a new segment.
    ///
    /// # Errors
    /// As [`PartitionLog::truncate_to`].
    pub fn truncate_quickly(self: &Arc<Self>, end: i64) -> Result<(), AppendError> {
        truncation::truncate_end(self, end, true)
    }

    /// Returns whether a truncation is in progress or has failed midway. The next truncation completes it, even one
    /// that would otherwise be a no-op. Until then, appends are rejected.
    pub fn is_truncation_pending(&self) -> bool {
        self.lock().head.is_truncating()
    }

    /// Discards the whole log and restarts it, empty, at `offset`.
    ///
    /// This is for a follower whose log ends before the leader's starts, or that must copy everything again. It also
    /// brings a corrupt log back online. Blocks until in-flight appends are written and the reset is durable.
    ///
    /// # Errors
    /// `offset` is negative, the partition was deleted, or storage is rejecting writes. In the last case, appends are
    /// rejected until a later call succeeds.
    pub fn reset_to(self: &Arc<Self>, offset: i64) -> Result<(), AppendError> {
        truncation::reset_to(self, offset)
    }

    /// Encodes the producers' sequences below `offset`, for a replica that is reset to it.
    pub fn export_producers(&self, offset: i64) -> Vec<u8> {
        let snapshot = self.lock().head.producers.sequences_below(offset, EXPORTED_PRODUCERS_MAX);
        let mut bytes = Vec::new();
        snapshot.write(false, &mut |part| bytes.extend_from_slice(part));
        bytes
    }

    /// Adopts the result of [`PartitionLog::export_producers`] right after a reset. Blocks until it is durable.
    ///
    /// # Errors
    /// The bytes are malformed, or storage is rejecting writes.
    pub fn import_producers(self: &Arc<Self>, bytes: &[u8]) -> Result<(), AppendError> {
        truncation::import_producers(self, bytes)
    }

    /// Prepares the log for leadership. Cancels a [`PartitionLog::reset_to`] that failed before discarding anything,
    /// because this may be the last copy.
    ///
    /// Returns false if a truncation is still pending, which [`PartitionLog::truncate_to`] must complete first. Must
    /// not be called during a truncation.
    pub fn prepare_to_lead(&self) -> bool {
        let mut state = self.lock();
        if state.head.cancel_reset(self.log_start_offset()) {
            tracing::warn!(partition = %self.key, "cancelling the pending log reset because this node is now the leader");
        }
        !state.head.is_truncating()
    }

    /// Returns the size of the known segments that start at or above `offset`: a lower bound of the bytes from there.
    pub fn segment_bytes_from(&self, offset: i64) -> u64 {
        let state = self.lock();
        let sealed = state.segments.sealed().iter().rev().take_while(|segment| segment.base >= offset);
        let active =
            if state.segments.stored().segment >= offset { state.segments.stored().position } else { 0 };
        sealed.map(|segment| segment.size).sum::<u64>() + active
    }

    /// Estimates the size of the records from `from` to `to`, by the average in the segments that hold them. Cheap.
    pub fn estimated_bytes(&self, from: i64, to: i64) -> u64 {
        let state = self.lock();
        let (mut base, mut bytes) = (
            state.segments.stored().segment,
            self.size().saturating_sub(state.segments.stored().sealed_bytes),
        );
        for segment in state.segments.sealed().iter().rev() {
            if base <= from {
                break;
            }
            (base, bytes) = (segment.base, bytes + segment.size);
        }
        if base > from {
            (base, bytes) = (self.log_start_offset(), self.size());
        }
        (bytes as f64 * to.saturating_sub(from) as f64 / state.head.end().saturating_sub(base).max(1) as f64)
            as u64
    }

    /// Has the scrubber look for lost segments now, which reads no records. Call it once the log has its options.
    pub fn check_files(&self) {
        let is_due = {
            let state = self.lock();
            !state.segments.is_listed() || state.is_manifest_due()
        };
        if is_due && let Ok(housekeeper) = self.shared.housekeeper() {
            housekeeper.inspect(self.key);
        }
    }

    /// States whether another replica may yet repair the corrupt ranges. If so, reading them is a retriable error.
    pub fn set_repairable(&self, is_repairable: bool) {
        self.lock().integrity.set_repairable(is_repairable);
    }

    /// Returns whether the whole log was verified recently and has no damage, so that another replica may discard its
    /// copy. Otherwise starts the verification if necessary; call again later. Never blocks on the disk.
    pub fn confirm_intact(&self) -> bool {
        if self.is_damaged() {
            return false;
        }
        let status = {
            let state = &mut *self.lock();
            state.integrity.full_check(state.head.end(), self.shared.clock.monotonic_ms())
        };
        if status == FullCheckStatus::Started
            && let Ok(housekeeper) = self.shared.housekeeper()
        {
            housekeeper.inspect(self.key);
        }
        status == FullCheckStatus::Complete && !self.is_damaged()
    }

    /// Returns the corrupt ranges that the scrubber has found above the log start offset. Only reads of these offsets
    /// fail.
    pub fn damaged_ranges(&self) -> Vec<DamagedRange> {
        let log_start = self.log_start_offset();
        self.lock().integrity.ranges_above(log_start).cloned().collect()
    }

    /// Returns the first few MiB of the batches with these offsets, unverified. The result is empty if compaction left
    /// none.
    ///
    /// This also reads an offline log, which may have the only intact copy of these records.
    ///
    /// # Errors
    /// The log ends before these offsets, or cannot be read there.
    pub fn read_for_repair(&self, offsets: Range<i64>) -> Result<Vec<u8>, LogError> {
        integrity::read_for_repair(self, offsets)
    }

    /// Applies the bytes that another replica read for [`Patch::wanted`]. After the last piece, the range is fsynced
    /// and removed from the [corrupt ranges](PartitionLog::damaged_ranges). Blocks on the disk.
    ///
    /// # Errors
    /// The batches are corrupt too or do not match the range, the range is gone, or the write failed. The patch cannot
    /// be used afterwards.
    pub fn apply_patch(self: &Arc<Self>, patch: &mut Patch, bytes: &[u8]) -> Result<(), LogError> {
        integrity::apply_patch(self, patch, bytes)
    }

    /// Durably saves a copy of the written batches from `offset` on, and returns its path. Blocks on disk I/O.
    ///
    /// # Errors
    /// All copies together would exceed a quarter of the free space, or this one cannot be written. If the log is corrupt, the
    /// batches before the damage are saved.
    pub fn save_copy_from(&self, offset: i64) -> Result<PathBuf, LogError> {
        quarantine::save_copy_from(self, offset)
    }

    /// Like [`PartitionLog::save_copy_from`], but the copy never expires.
    ///
    /// # Errors
    /// As there.
    pub fn quarantine_from(
        &self,
        offset: i64,
        topic: Option<KnownTopic>,
        reason: QuarantineReason,
    ) -> Result<PathBuf, LogError> {
        quarantine::quarantine_from(self, offset, topic, reason)
    }
}
