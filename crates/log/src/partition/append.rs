//! The append path: updates offsets, producers and epochs under the partition lock, then enqueues the batch. No I/O.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chronik_base::{ErrorCode, invariant};
use chronik_records::{Batch, BatchHeader, TimestampType};

use super::{LogState, PartitionLog, PrincipalLookup};
use crate::entry::MAX_PAYLOAD;
use crate::error::{AppendError, OffsetOutOfRange};
use crate::fault::StorageFault;
use crate::policy::AppendBacklog;
use crate::producers::SequenceVerdict;
use crate::producers::guards::VerificationGuard;
use crate::queue::{QueueItem, WritePath};

/// Where the batches of an append come from. That determines who assigns their offsets, and what is checked.
#[derive(Clone, Copy)]
pub enum BatchOrigin<'a> {
    /// One validated batch (format v2) of a producer or of a coordinator. It gets the next offsets, unless it is a
    /// duplicate.
    Producer(ProducedBatch<'a>),
    /// Whole batches exactly as the partition's leader stored them, including offsets, epochs and compaction gaps. Each
    /// CRC is checked.
    Leader {
        /// The leader's epoch. A batch with a later one is rejected.
        epoch: i32,
        /// Whether they were committed without this replica. History can be large and no request waits for its flush, so
        /// even small batches are written directly to their segments instead of twice.
        is_history: bool,
    },
    /// One verified batch of a cluster link's source.
    Link {
        /// The batch's header, with the offsets and the leader epoch to store.
        header: &'a BatchHeader,
        /// Where the log must end. Without that condition, batches that a full disk has rolled back would become a gap.
        log_end: i64,
        /// The wall clock time.
        now_ms: i64,
    },
}

/// The circumstances of a producer's batch.
#[derive(Clone, Copy)]
pub struct ProducedBatch<'a> {
    /// The epoch in which this node leads the partition.
    pub leader_epoch: i32,
    /// The wall clock time.
    pub now_ms: i64,
    /// A batch that opens a transaction in this partition needs one from [`PartitionLog::begin_verification`].
    pub guard: Option<VerificationGuard>,
    /// A producer id that is new to the partition counts for this principal.
    pub principal: PrincipalLookup<'a>,
}

impl BatchOrigin<'_> {
    /// Returns the origin of a batch that has no principal and opens no transaction.
    pub fn producer(leader_epoch: i32, now_ms: i64) -> Self {
        Self::Producer(ProducedBatch { leader_epoch, now_ms, guard: None, principal: &|| None })
    }

    /// Returns the origin of batches from another copy of the log, which may have any leader epoch.
    pub fn copy(is_history: bool) -> Self {
        Self::Leader { epoch: i32::MAX, is_history }
    }
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogAppendInfo {
    /// Offset of the first record. For a duplicate, the originally assigned offset.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// The broker's timestamp with `message.timestamp.type=LogAppendTime`; otherwise -1.
    pub log_append_time: i64,
    /// The log start offset at that time.
    pub log_start_offset: i64,
    /// Whether the batch is a duplicate, in which case nothing was appended.
    pub duplicate: bool,
}

impl LogAppendInfo {
    /// Returns the result of appending the batch with this header, without a timestamp of the broker.
    #[inline]
    pub(super) fn new(header: &BatchHeader, log_start_offset: i64) -> Self {
        let (base_offset, last_offset) = (header.base_offset, header.last_offset());
        Self { base_offset, last_offset, log_append_time: -1, log_start_offset, duplicate: false }
    }
}

impl PartitionLog {
    /// States whether the following appends are acknowledged only after an fsync, as with `acks=all`. If so, the caller
    /// requests that fsync.
    #[inline]
    pub fn expect_fsync(&self, is_expected: bool) {
        self.expects_fsync.store(is_expected, Ordering::Relaxed);
    }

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
        match origin {
            BatchOrigin::Producer(produced) => self.append_produced(&batches, produced),
            BatchOrigin::Leader { epoch, is_history } => self.append_replicated(batches, epoch, is_history),
            BatchOrigin::Link { header, log_end, now_ms } => {
                self.append_mirrored(header, &batches, log_end, now_ms)
            }
        }
    }

    fn append_produced(
        self: &Arc<Self>,
        batch: &Bytes,
        ProducedBatch { leader_epoch, now_ms, guard, principal }: ProducedBatch<'_>,
    ) -> Result<LogAppendInfo, AppendError> {
        let header = BatchHeader::parse(batch)?;
        let mut state = self.lock();
        state.usable()?;
        let expire = self.shared.options.producer_id_expiration_ms;
        let log_start_offset = self.log_start_offset();
        let log_append_time = match header.attributes.timestamp_type() {
            TimestampType::LogAppendTime => header.max_timestamp,
            TimestampType::CreateTime => -1,
        };
        let high_watermark = self.high_watermark.load(Ordering::Acquire);
        let judged =
            state.head.producers.judge(&header, state.head.led_since(), high_watermark, now_ms, expire);
        match judged? {
            SequenceVerdict::Append => {}
            SequenceVerdict::Duplicate { base_offset, last_offset } => {
                return Ok(LogAppendInfo {
                    base_offset,
                    last_offset,
                    log_append_time,
                    log_start_offset,
                    duplicate: true,
                });
            }
        }
        if header.attributes.is_transactional() || state.head.producers.transactions.is_any_open() {
            state.head.producers.check_transaction(&header, guard)?;
        }
        self.check_producer_limit(&state, &header, principal)?;
        // Followers skip this check: they accept the leader's batches regardless of the current limit.
        let (size, limit) = (batch.len() as u64, state.options.segment_bytes);
        if size > limit {
            return Err(AppendError::LargerThanSegment { size, limit });
        }
        let header = header.with_position(state.head.end(), leader_epoch);
        let producers_before = state.producer_ids.count();
        let pushed = match self.shared.monitor.rejects_producers.load(Ordering::Relaxed) {
            true => Err(StorageFault::TimedOut.into()),
            false => self.push(&mut state, &header, batch, now_ms, false),
        };
        if let Err(error) = pushed {
            state.head.producers.refuse(&header, error.error_code(), now_ms);
            return Err(error);
        }
        if state.producer_ids.count() > producers_before
            && let Some(principal) = principal()
        {
            state.producer_ids.assign(&self.shared.producer_id_limits, header.producer_id, &principal);
        }
        Ok(LogAppendInfo { log_append_time, ..LogAppendInfo::new(&header, log_start_offset) })
    }

    /// Rejects a client's batch if it would add a producer id while the node or the principal is at its limit.
    #[inline]
    pub(super) fn check_producer_limit(
        &self,
        state: &LogState,
        header: &BatchHeader,
        principal: PrincipalLookup<'_>,
    ) -> Result<(), AppendError> {
        let shared = &*self.shared;
        shared.producer_id_limits.check(
            &shared.counters,
            &*shared.clock,
            &state.head.producers,
            header,
            principal,
        )
    }

    /// Records that a batch was rejected with the retriable error `code`. The producer's later in-flight batches then
    /// get the same error instead of an out-of-order error. `now_ms` is wall clock time.
    pub fn note_rejected(&self, batch: &Bytes, code: ErrorCode, now_ms: i64) {
        if let Ok(header) = BatchHeader::parse(batch) {
            self.lock().head.producers.refuse(&header, code, now_ms);
        }
    }

    fn append_replicated(
        self: &Arc<Self>,
        batches: Bytes,
        leader_epoch: i32,
        is_history: bool,
    ) -> Result<LogAppendInfo, AppendError> {
        let now_ms = self.shared.clock.wall_ms();
        let mut appended: Option<LogAppendInfo> = None;
        let mut rest = batches;
        while !rest.is_empty() {
            let header = {
                let batch = Batch::parse(&rest)?;
                let header = *batch.header();
                if header.partition_leader_epoch > leader_epoch {
                    return Err(AppendError::LaterEpoch {
                        base_offset: header.base_offset,
                        found: header.partition_leader_epoch,
                        leaders: leader_epoch,
                    });
                }
                batch.verify_crc()?;
                header
            };
            let bytes = rest.split_to(header.total_size().min(rest.len()));
            let mut state = self.lock();
            state.usable()?;
            if header.base_offset < state.head.end() {
                return Err(AppendError::NotContiguous {
                    expected: state.head.end(),
                    found: header.base_offset,
                });
            }
            let lacks_records = header.base_offset > state.head.end()
                || i64::from(header.record_count) <= i64::from(header.last_offset_delta);
            self.push(&mut state, &header, &bytes, now_ms, is_history)?;
            if lacks_records {
                state.compaction.forget_deletions(header.next_offset());
            }
            let base_offset = appended.map_or(header.base_offset, |first| first.base_offset);
            appended =
                Some(LogAppendInfo { base_offset, ..LogAppendInfo::new(&header, self.log_start_offset()) });
        }
        appended.ok_or(AppendError::Empty)
    }

    /// Advances the log start offset to `before`, at most the log end offset, and returns the new start. Followers use
    /// this for the leader's log start offset too (KIP-107). Does nothing if the log already starts there or later.
    /// [`PartitionLog::flush_log_starts`] makes the new start durable.
    ///
    /// # Errors
    /// `before` exceeds the log end offset (a follower then uses [`PartitionLog::reset_to`]), a truncation is in
    /// progress, or storage has failed. A full disk is not an error, because this frees space.
    pub fn delete_records(self: &Arc<Self>, before: i64) -> Result<i64, AppendError> {
        let mut state = self.lock();
        state.usable()?;
        let log_start = self.log_start_offset();
        if before > state.head.end() {
            return Err(AppendError::OutOfRange(OffsetOutOfRange {
                offset: before,
                log_start,
                log_end: state.head.end(),
            }));
        }
        if before > log_start {
            state.head.check_not_truncating()?;
            self.queue(&mut state, &QueueItem::LogStart(before))?;
            self.log_start.store(before, Ordering::Release);
            state.head.advance_start(before);
            self.publish_unstable(&mut state);
        }
        Ok(self.log_start_offset())
    }

    /// Blocks until the log start offsets of `logs`, all of one node, are durable. Returns the partitions for which
    /// that failed because the disk is full or has failed: a restart may restore their deleted records.
    pub fn flush_log_starts(logs: &[Arc<Self>]) -> Vec<crate::ids::PartitionKey> {
        /// An attempt can fail just because it shares a write with records that don't fit.
        const ATTEMPTS: usize = 3;
        let unwritten = || {
            logs.first()?.check_responsive().ok()?;
            let housekeeper = logs.first()?.shared.housekeeper().ok()?;
            let mut unwritten = logs.to_vec();
            for _ in 0..ATTEMPTS {
                unwritten.iter().for_each(Self::requeue_log_start);
                if unwritten.is_empty() || !housekeeper.write_and_wait() {
                    break;
                }
                unwritten.retain(|log| log.lock().journal.is_rolled_back());
            }
            housekeeper.flush_and_wait().then_some(unwritten)
        };
        unwritten().as_deref().unwrap_or(logs).iter().map(|log| log.key).collect()
    }

    /// Queues the log start offset again if the journal had no room for this log's last entries.
    fn requeue_log_start(self: &Arc<Self>) {
        let mut state = self.lock();
        if state.journal.is_rolled_back()
            && state.usable().is_ok()
            && state.head.check_not_truncating().is_ok()
        {
            // If the entry is rejected, `rolled_back` stays set.
            let _ = self.queue(&mut state, &QueueItem::LogStart(self.log_start_offset()));
        }
    }

    /// Enqueues a journal entry for this partition.
    pub(crate) fn queue(
        self: &Arc<Self>,
        state: &mut LogState,
        item: &QueueItem<'_>,
    ) -> Result<(), StorageFault> {
        // Recovery would recreate the log for an entry that follows its deletion.
        if state.deleted {
            return Err(StorageFault::Closed);
        }
        let mut mark = state.journal.mark;
        let end = match item {
            QueueItem::Batch { header, .. } => header.next_offset(),
            _ => state.head.end(),
        };
        let define = || state.definition(self.key, self.log_start_offset());
        let pushed = self.shared.queue.push(self, &mut mark, end, define, item, || state.uses_reserve);
        state.journal.mark = mark;
        pushed
    }

    /// Assigns a batch its location, enqueues it, and advances the log end. For `is_history`, see
    /// [`BatchOrigin::Leader`].
    pub(super) fn push(
        self: &Arc<Self>,
        state: &mut LogState,
        header: &BatchHeader,
        bytes: &Bytes,
        now_ms: i64,
        is_history: bool,
    ) -> Result<(), AppendError> {
        state.head.check_not_truncating()?;
        let size = bytes.len() as u64;
        if size != header.total_size() as u64 {
            return Err(AppendError::Length { stated: header.total_size(), found: bytes.len() });
        }
        invariant(header.base_offset >= state.head.end(), "an append begins at or after the log end offset");
        let location = state.head.location(header, size, now_ms, &state.options);
        let backlog = || {
            let offsets =
                u64::try_from(header.base_offset.saturating_sub(self.flushed_offset())).unwrap_or(0);
            AppendBacklog {
                // Estimated from this batch's bytes per offset.
                unflushed: offsets.saturating_mul(size)
                    / (u64::from(header.last_offset_delta.unsigned_abs()) + 1),
                unwritten: self.shared.queue.bytes(),
                expects_fsync: self.expects_fsync.load(Ordering::Relaxed),
            }
        };
        // Recovery reads the contents of control batches from the journal.
        let way = if header.attributes.is_control() && bytes.len() < MAX_PAYLOAD / 2 {
            WritePath::Journal
        } else if is_history {
            WritePath::Copied
        } else if self.shared.policy.is_direct(size, backlog, &mut state.journal.load) {
            WritePath::Direct
        } else {
            WritePath::Journal
        };
        self.queue(state, &QueueItem::Batch { header, bytes, location, way })?;
        state.advance(header, bytes, location, now_ms);
        if header.attributes.is_transactional() || header.attributes.is_control() {
            self.publish_unstable(state);
        } else if header.has_producer_id() {
            self.count_producers(state);
        }
        self.log_end.store(state.head.end(), Ordering::Release);
        self.size.fetch_add(size, Ordering::Relaxed);
        Ok(())
    }
}
