//! Advances the log start offset.

use std::sync::Arc;

use crate::error::{AppendError, OffsetOutOfRange};

use crate::partition::log::PartitionLog;
use crate::queue::QueueItem;

/// See [`PartitionLog::delete_records`].
pub(crate) fn delete_records(log: &Arc<PartitionLog>, before: i64) -> Result<i64, AppendError> {
    let mut state = log.lock();
    state.usable()?;
    let log_start = log.log_start_offset();
    if before > state.head.end() {
        return Err(AppendError::OutOfRange(OffsetOutOfRange {
            offset: before,
            log_start,
            log_end: state.head.end(),
        }));
    }
    if before > log_start {
        state.head.check_not_truncating()?;
        log.queue(&mut state, &QueueItem::LogStart(before))?;
        log.offsets.advance_start(before);
        state.head.advance_start(before);
        log.publish_unstable(&mut state);
    }
    Ok(log.log_start_offset())
}

/// See [`PartitionLog::flush_log_starts`].
pub(crate) fn flush_log_starts(logs: &[Arc<PartitionLog>]) -> Vec<crate::ids::PartitionKey> {
    /// An attempt can fail just because it shares a write with records that don't fit.
    const ATTEMPTS: usize = 3;
    let unwritten = || {
        logs.first()?.check_responsive().ok()?;
        let housekeeper = logs.first()?.shared.housekeeper().ok()?;
        let mut unwritten = logs.to_vec();
        for _ in 0..ATTEMPTS {
            unwritten.iter().for_each(requeue_log_start);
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
fn requeue_log_start(log: &Arc<PartitionLog>) {
    let mut state = log.lock();
    if state.journal.is_rolled_back() && state.usable().is_ok() && state.head.check_not_truncating().is_ok() {
        // If the entry is rejected, `rolled_back` stays set.
        let _ = log.queue(&mut state, &QueueItem::LogStart(log.log_start_offset()));
    }
}
