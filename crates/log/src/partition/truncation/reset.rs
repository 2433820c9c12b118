//! Log reset: a follower that no longer overlaps with its leader discards its log.

use std::sync::Arc;

use crate::error::{AppendError, LogError, OffsetOutOfRange};
use crate::fault::StorageFault;
use crate::partition::log::PartitionLog;
use crate::partition::segments::unlist_segments;
use crate::producers::PartitionProducers;
use crate::producers::snapshot::ProducerSnapshot;
use crate::queue::QueueItem;

/// At most 2.6 MB.
pub(crate) const EXPORTED_PRODUCERS_MAX: usize = 10_000;

/// See [`PartitionLog::reset_to`].
pub(crate) fn reset_to(log: &Arc<PartitionLog>, offset: i64) -> Result<(), AppendError> {
    if offset < 0 {
        let (log_start, log_end) = (log.log_start_offset(), log.log_end_offset());
        return Err(AppendError::OutOfRange(OffsetOutOfRange { offset, log_start, log_end }));
    }
    let _one_at_a_time = log.truncations.lock();
    {
        let mut state = log.lock();
        if state.deleted {
            return Err(LogError::Deleted.into());
        }
        state.head.request_reset(offset);
    }
    reset_log(log, offset)?;
    log.lock().head.finish_truncation();
    Ok(())
}

/// See [`PartitionLog::import_producers`].
pub(crate) fn import_producers(log: &Arc<PartitionLog>, mut bytes: &[u8]) -> Result<(), AppendError> {
    let snapshot = ProducerSnapshot::read(&mut bytes, false).ok_or_else(|| LogError::Undecodable {
        partition: log.key,
        what: "the producer state is malformed".to_owned(),
    })?;
    {
        let mut state = log.lock();
        if snapshot == ProducerSnapshot::default() || state.head.producers.len() > 0 || log.size() > 0 {
            return Ok(());
        }
        state.head.producers = PartitionProducers::restore(&snapshot, Default::default());
        log.count_producers(&mut state);
        log.mark_dirty(&mut state);
    }
    Ok(log.shared.housekeeper()?.checkpoint_one(log)?)
}

pub(super) fn reset_log(log: &Arc<PartitionLog>, offset: i64) -> Result<(), AppendError> {
    let failed = || AppendError::Storage(StorageFault::Unwritten);
    let housekeeper = log.shared.housekeeper()?;
    if !housekeeper.write_and_wait() {
        return Err(failed());
    }
    let io = log.lock_io();
    unlist_segments(log, ..)?;
    log.queue(&mut log.lock(), &QueueItem::Reset(offset))?;
    // Remove files only once the entry is durable. Otherwise a power loss could leave a log with missing files.
    if !housekeeper.flush_and_wait() || log.lock().journal.is_rolled_back() {
        return Err(failed());
    }
    wipe(log, offset);
    log.mark_dirty(&mut log.lock());
    remove_everything(log).map_err(LogError::io("remove the files in", log.dir()))?;
    drop(io);
    // New appends may reuse the positions of old batches, which recovery must not replay over them.
    Ok(housekeeper.checkpoint_one(log)?)
}

/// Resets the in-memory state to an empty log at `offset`, without touching the files.
pub(crate) fn wipe(log: &PartitionLog, offset: i64) {
    let mut state = log.lock();
    state.reset(offset, &log.shared.counters);
    log.offsets.reset(offset);
    log.publish_unstable(&mut state);
    log.recount(&state);
}

/// Durably removes all files. The caller holds the I/O lock, and the files hold no live data.
fn remove_everything(log: &PartitionLog) -> std::io::Result<()> {
    let (disk, dir) = (&*log.shared.disk, log.dir());
    if disk.exists(&dir)? {
        for name in disk.list(&dir)? {
            disk.remove(&dir.join(name))?;
        }
        log.shared.files.forget_partition(log.serial);
        disk.sync_dir(&dir)?;
    }
    log.lock().segments.finish_reset();
    Ok(())
}
