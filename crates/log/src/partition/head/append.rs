//! The append path. Under the log's lock, a batch is checked according to its origin, and then `push` places it and
//! enqueues it for the journal. No I/O.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chronik_base::invariant;
use chronik_records::{Batch, BatchHeader, EndTransaction};

use crate::entry::MAX_PAYLOAD;
use crate::error::AppendError;
use crate::fault::StorageFault;
use crate::options::TimestampType;
use crate::partition::log::PartitionLog;
use crate::partition::producer_ids::PrincipalLookup;
use crate::partition::state::LogState;
use crate::policy::AppendBacklog;
use crate::producers::SequenceVerdict;
use crate::producers::guards::VerificationGuard;
use crate::producers::transactions::TransactionMarker;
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

/// Each leader epoch takes memory, and space in every checkpoint.
const MIRRORED_EPOCHS_MAX: usize = 100_000;

/// The owner of the producer ids that cluster links mirror from their sources' own clients.
const LINKS: &str = "cluster links";

/// See [`PartitionLog::append`].
#[inline]
pub(crate) fn append(
    log: &Arc<PartitionLog>,
    batches: Bytes,
    origin: BatchOrigin<'_>,
) -> Result<LogAppendInfo, AppendError> {
    match origin {
        BatchOrigin::Producer(produced) => append_produced(log, &batches, produced),
        BatchOrigin::Leader { epoch, is_history } => append_replicated(log, batches, epoch, is_history),
        BatchOrigin::Link { header, log_end, now_ms } => {
            append_mirrored(log, header, &batches, log_end, now_ms)
        }
    }
}

fn append_produced(
    log: &Arc<PartitionLog>,
    batch: &Bytes,
    ProducedBatch { leader_epoch, now_ms, guard, principal }: ProducedBatch<'_>,
) -> Result<LogAppendInfo, AppendError> {
    let header = BatchHeader::parse(batch)?;
    let mut state = log.lock();
    state.usable()?;
    let expire = log.shared.options.producer_id_expiration_ms;
    let log_start_offset = log.log_start_offset();
    let log_append_time = match header.attributes.timestamp_type() {
        chronik_records::TimestampType::LogAppendTime => header.max_timestamp,
        chronik_records::TimestampType::CreateTime => -1,
    };
    let high_watermark = log.high_watermark();
    let judged = state.head.producers.judge(&header, state.head.led_since(), high_watermark, now_ms, expire);
    match judged? {
        SequenceVerdict::Append => {}
        SequenceVerdict::Duplicate { base_offset, last_offset } => {
            if base_offset < log_start_offset || state.options.cleanup.compact {
                // An abort is forgotten with its records.
                state.head.producers.check_not_ended(&header)?;
            }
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
    check_producer_limit(log, &state, &header, principal)?;
    // Followers skip this check: they accept the leader's batches regardless of the current limit.
    let (size, limit) = (batch.len() as u64, state.options.segment_bytes);
    if size > limit {
        return Err(AppendError::LargerThanSegment { size, limit });
    }
    let header = header.with_position(state.head.end(), leader_epoch);
    let producers_before = state.producer_ids.count();
    let pushed = match log.shared.monitor.rejects_producers.load(Ordering::Relaxed) {
        true => Err(StorageFault::TimedOut.into()),
        false => push(log, &mut state, &header, batch, now_ms, false),
    };
    if let Err(error) = pushed {
        state.head.producers.refuse(&header, error.error_code(), now_ms);
        return Err(error);
    }
    if state.producer_ids.count() > producers_before
        && let Some(principal) = principal()
    {
        state.producer_ids.assign(&log.shared.producer_id_limits, header.producer_id, &principal);
    }
    Ok(LogAppendInfo { log_append_time, ..LogAppendInfo::new(&header, log_start_offset) })
}

fn append_replicated(
    log: &Arc<PartitionLog>,
    batches: Bytes,
    leader_epoch: i32,
    is_history: bool,
) -> Result<LogAppendInfo, AppendError> {
    let now_ms = log.shared.clock.wall_ms();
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
        let mut state = log.lock();
        state.usable()?;
        if header.base_offset < state.head.end() {
            return Err(AppendError::NotContiguous { expected: state.head.end(), found: header.base_offset });
        }
        let follows_gap = header.base_offset > state.head.end();
        push(log, &mut state, &header, &bytes, now_ms, is_history)?;
        if header.lacks_records() {
            state.compaction.forget_deletions(header.next_offset());
        } else if follows_gap {
            state.compaction.forget_deletions(header.base_offset);
        }
        let base_offset = appended.map_or(header.base_offset, |first| first.base_offset);
        appended = Some(LogAppendInfo { base_offset, ..LogAppendInfo::new(&header, log.log_start_offset()) });
    }
    appended.ok_or(AppendError::Empty)
}

fn append_mirrored(
    log: &Arc<PartitionLog>,
    header: &BatchHeader,
    batch: &Bytes,
    log_end: i64,
    now_ms: i64,
) -> Result<LogAppendInfo, AppendError> {
    let mut state = log.lock();
    state.usable()?;
    if state.head.end() != log_end || header.base_offset < state.head.end() {
        return Err(AppendError::NotContiguous { expected: state.head.end(), found: header.base_offset });
    }
    let is_new_epoch = state.head.epochs().latest() < Some(header.partition_leader_epoch);
    if is_new_epoch && state.head.epochs().entries().len() >= MIRRORED_EPOCHS_MAX {
        return Err(AppendError::TooManyEpochs { limit: MIRRORED_EPOCHS_MAX });
    }
    let owner = admit_mirrored_producer(log, &mut state, header)?;
    push(log, &mut state, header, batch, now_ms, false)?;
    if let Some(owner) = owner.filter(|_| state.head.producers.contains(header.producer_id)) {
        state.producer_ids.assign(&log.shared.producer_id_limits, header.producer_id, &owner);
    }
    Ok(LogAppendInfo::new(header, log.log_start_offset()))
}

/// Returns the owner of a mirrored batch's producer id, if that is new to this partition. A forwarded one was
/// admitted already: rejecting it now would stop the mirror.
fn admit_mirrored_producer(
    log: &PartitionLog,
    state: &mut LogState,
    header: &BatchHeader,
) -> Result<Option<Arc<str>>, AppendError> {
    if !header.has_producer_id() || state.head.producers.contains(header.producer_id) {
        return Ok(None);
    }
    if let Some(principal) = state.producer_ids.take_forwarded(header.producer_id) {
        return Ok(Some(principal));
    }
    let owner = || Some(Arc::from(LINKS));
    // Only this cluster's coordinators are exempt for having no sequence.
    check_producer_limit(log, state, &BatchHeader { base_sequence: 0, ..*header }, &owner)?;
    Ok(owner())
}

/// See [`PartitionLog::check_forwarded`].
pub(crate) fn check_forwarded(
    log: &PartitionLog,
    header: &BatchHeader,
    now_ms: i64,
    principal: PrincipalLookup<'_>,
) -> Result<Option<i64>, AppendError> {
    let mut state = log.lock();
    let led_since_ms = state.head.led_since().map(|(since_ms, _)| since_ms);
    let expire_ms = log.shared.options.producer_id_expiration_ms;
    match state.head.producers.judge_forwarded(
        header,
        led_since_ms,
        log.high_watermark(),
        now_ms,
        expire_ms,
    )? {
        SequenceVerdict::Append => {
            check_producer_limit(log, &state, header, principal)?;
            if header.has_producer_id()
                && !state.head.producers.contains(header.producer_id)
                && let Some(principal) = principal()
            {
                state.producer_ids.note_forwarded(header.producer_id, principal);
            }
            Ok(None)
        }
        SequenceVerdict::Duplicate { base_offset, .. } => Ok(Some(base_offset)),
    }
}

/// See [`PartitionLog::append_marker`].
pub(crate) fn append_marker(
    log: &Arc<PartitionLog>,
    marker: &TransactionMarker,
    leader_epoch: i32,
    now_ms: i64,
) -> Result<Option<LogAppendInfo>, AppendError> {
    let mut state = log.lock();
    state.usable()?;
    log.check_responsive()?;
    if !state.head.producers.check_marker(marker)? {
        return Ok(None);
    }
    let (timestamp_type, log_append_time) = match state.options.timestamp_type {
        TimestampType::CreateTime => (chronik_records::TimestampType::CreateTime, -1),
        TimestampType::LogAppendTime => (chronik_records::TimestampType::LogAppendTime, now_ms),
    };
    let batch = EndTransaction { commit: marker.commit, coordinator_epoch: marker.coordinator_epoch }
        .to_batch(marker.producer_id, marker.producer_epoch, now_ms, timestamp_type)
        .map_err(|e| log.undecodable(&e))?;
    let header = BatchHeader::parse(&batch)?.with_position(state.head.end(), leader_epoch);
    push(log, &mut state, &header, &batch, now_ms, false)?;
    Ok(Some(LogAppendInfo { log_append_time, ..LogAppendInfo::new(&header, log.log_start_offset()) }))
}

/// Rejects a client's batch if it would add a producer id while the node or the principal is at its limit.
#[inline]
fn check_producer_limit(
    log: &PartitionLog,
    state: &LogState,
    header: &BatchHeader,
    principal: PrincipalLookup<'_>,
) -> Result<(), AppendError> {
    let shared = &*log.shared;
    shared.producer_id_limits.check(
        &shared.counters,
        &*shared.clock,
        &state.head.producers,
        header,
        principal,
    )
}

/// Assigns a batch its location, enqueues it, and advances the log end. For `is_history`, see
/// [`BatchOrigin::Leader`].
fn push(
    log: &Arc<PartitionLog>,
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
        let offsets = u64::try_from(header.base_offset.saturating_sub(log.flushed_offset())).unwrap_or(0);
        AppendBacklog {
            // Estimated from this batch's bytes per offset.
            unflushed: offsets.saturating_mul(size)
                / (u64::from(header.last_offset_delta.unsigned_abs()) + 1),
            unwritten: log.shared.queue.bytes(),
            expects_fsync: log.expects_fsync(),
        }
    };
    // Recovery reads the contents of control batches from the journal.
    let way = if header.attributes.is_control() && bytes.len() < MAX_PAYLOAD / 2 {
        WritePath::Journal
    } else if is_history {
        WritePath::Copied
    } else if log.shared.policy.is_direct(size, backlog, &mut state.journal.load) {
        WritePath::Direct
    } else {
        WritePath::Journal
    };
    log.queue(state, &QueueItem::Batch { header, bytes, location, way })?;
    state.advance(header, bytes, location, now_ms);
    if header.attributes.is_transactional() || header.attributes.is_control() {
        log.publish_unstable(state);
    } else if header.has_producer_id() {
        log.count_producers(state);
    }
    log.offsets.on_append(state.head.end(), size);
    Ok(())
}
