//! Reads the local log for uploads, and applies `remote.copy.lag.ms` and `remote.copy.lag.bytes` (KIP-1241).

use std::ops::Range;
use std::sync::Arc;

use chronik_log::{PartitionLog, ReadError, join_chunks};
use chronik_remote::{AbortedRange, LocalBatches};

use crate::partition::state::Partition;
use crate::partition::tiers::WriteSource;

/// A timestamp counts as in the future if it is this far ahead, which exceeds the skew of synchronized clocks.
const SKEW_MS: i64 = 500;
/// The number of batches with future timestamps that one call passes.
const FUTURE_BATCHES_MAX: usize = 1_000;
/// The size of a read that only counts bytes.
const COUNTED_BYTES: u64 = 64 << 20;

/// Returns the offset up to which the `pending` records may be uploaded, in a segment of `segment_bytes`.
fn eligible_end(
    log: &PartitionLog,
    pending: Range<i64>,
    (lag_ms, lag_bytes): (i64, i64),
    segment_bytes: u64,
    wall_ms: i64,
) -> Result<i64, ReadError> {
    if let Ok(lag_bytes) = u64::try_from(lag_bytes)
        && has_bytes(log, pending.clone(), lag_bytes.saturating_add(segment_bytes))?
    {
        return Ok(pending.end);
    }
    if lag_ms < 0 {
        return Ok(pending.start);
    }
    let end = first_recent(log, pending.clone(), wall_ms.saturating_sub(lag_ms).max(0), wall_ms)?;
    // Only whole batches are uploaded.
    Ok(if log.read(pending.start, 0, end, true)?.bytes > 0 { end } else { pending.start })
}

/// Returns whether the batches of `offsets` have at least `bytes`.
fn has_bytes(log: &PartitionLog, offsets: Range<i64>, bytes: u64) -> Result<bool, ReadError> {
    if log.size() < bytes {
        return Ok(false);
    }
    let (mut next, mut left) = (offsets.start, bytes);
    while left > 0 {
        let plan = log.read(next, left.min(COUNTED_BYTES) as usize, offsets.end, true)?;
        if plan.bytes == 0 {
            return Ok(false);
        }
        (next, left) = (plan.next_offset, left.saturating_sub(plan.bytes as u64));
    }
    Ok(true)
}

/// Returns the first of `offsets` with a timestamp from `recent_ms` on. As in Kafka, one in the future delays nothing.
fn first_recent(
    log: &PartitionLog,
    offsets: Range<i64>,
    recent_ms: i64,
    wall_ms: i64,
) -> Result<i64, ReadError> {
    let mut from = offsets.start;
    for _ in 0..FUTURE_BATCHES_MAX {
        let found = log.offset_for_timestamp_from(recent_ms, from)?;
        let Some(found) = found.filter(|found| found.offset < offsets.end) else { return Ok(offsets.end) };
        if found.timestamp <= wall_ms.saturating_add(SKEW_MS) {
            return Ok(found.offset);
        }
        from = log.read(found.offset, 0, offsets.end, true)?.next_offset;
    }
    Ok(from)
}

/// Reads about `bytes` of the local batches in `from..to`, with their aborted transactions.
///
/// # Errors
/// The read failed, the log changed meanwhile, or this node no longer leads in `epoch`.
pub async fn read_for_upload(
    partition: Arc<Partition>,
    epoch: i32,
    from: i64,
    to: i64,
    bytes: u64,
) -> Result<LocalBatches, String> {
    let read = move || -> Result<LocalBatches, Box<dyn std::error::Error + Send + Sync>> {
        let (log, mut parts, mut next) = (partition.log.clone(), Vec::new(), from);
        let (mut room, compaction) = (usize::try_from(bytes)?, log.cleaned());
        loop {
            let plan = log.read(next, room, to, parts.is_empty())?;
            if plan.bytes == 0 {
                break;
            }
            parts.push(join_chunks(&plan.chunks)?);
            (next, room) = (plan.next_offset, room.saturating_sub(plan.bytes));
        }
        let aborted = log.aborted_with_markers(from, next)?.into_iter();
        let range = |(one, marker): (chronik_log::AbortedTransaction, i64)| AbortedRange {
            producer_id: one.producer_id,
            first: one.first_offset,
            marker,
        };
        // A deletion or a truncation makes the log forget aborted transactions.
        if log.log_start_offset() > from
            || log.cleaned() != compaction
            || partition.led_epoch() != Some(epoch)
        {
            return Err("it changed during the read".into());
        }
        Ok(LocalBatches { parts, aborted: aborted.map(range).collect(), compaction })
    };
    let read = chronik_tasks::spawn_blocking(read).await.unwrap_or_else(|error| Err(error.into()));
    read.map_err(|error| format!("failed to read the local log: {error}"))
}

/// Returns whether a mirror has no batch in `offsets`, which can happen before an open transaction.
async fn is_mirrored_gap(partition: &Partition, offsets: Range<i64>) -> bool {
    if partition.write_source() != WriteSource::Link || offsets.end >= partition.high_watermark() {
        return false;
    }
    let log = partition.log.clone();
    let is_empty = move || log.read(offsets.start, 0, offsets.end, true).is_ok_and(|plan| plan.bytes == 0);
    chronik_tasks::spawn_blocking(is_empty).await.unwrap_or(false)
}

/// Returns the offset up to which `remote.copy.lag.*` lets records be uploaded.
pub async fn uploadable_end(partition: &Partition, from: i64, stable: i64, wall_ms: i64) -> i64 {
    let settings = partition.settings();
    let (lag, segment_bytes) = (settings.copy_lag, settings.tiering.segment_bytes);
    if from < stable && !settings.tiering.is_compacted && is_mirrored_gap(partition, from..stable).await {
        return from;
    }
    if lag.0 == 0 || lag.1 == 0 || from >= stable {
        return stable;
    }
    let log = partition.log.clone();
    let find = move || eligible_end(&log, from..stable, lag, segment_bytes, wall_ms);
    // After an error, the upload's own read reports it.
    chronik_tasks::spawn_blocking(find).await.ok().and_then(Result::ok).unwrap_or(stable)
}
