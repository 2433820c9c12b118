//! Log reset: a follower that no longer overlaps with its leader discards its log.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::PartitionLog;

use crate::error::{AppendError, LogError, OffsetOutOfRange};
use crate::fault::StorageFault;
use crate::producers::PartitionProducers;
use crate::producers::snapshot::ProducerSnapshot;
use crate::queue::QueueItem;
use crate::segment::parse_log_name;

/// At most 2.6 MB.
const EXPORTED_PRODUCERS_MAX: usize = 10_000;

impl PartitionLog {
    /// Discards the whole log and restarts it, empty, at `offset`.
    ///
    /// This is for a follower whose log ends before the leader's starts, or that must copy everything again. It also
    /// brings a corrupt log back online. Blocks until in-flight appends are written and the reset is durable.
    ///
    /// # Errors
    /// `offset` is negative, the partition was deleted, or storage is rejecting writes. In the last case, appends are
    /// rejected until a later call succeeds.
    pub fn reset_to(self: &Arc<Self>, offset: i64) -> Result<(), AppendError> {
        if offset < 0 {
            let (log_start, log_end) = (self.log_start_offset(), self.log_end_offset());
            return Err(AppendError::OutOfRange(OffsetOutOfRange { offset, log_start, log_end }));
        }
        let _one_at_a_time = self.truncations.lock();
        {
            let mut state = self.lock();
            if state.deleted {
                return Err(LogError::Deleted.into());
            }
            state.head.request_reset(offset);
        }
        self.reset_log(offset)?;
        self.lock().head.finish_truncation();
        Ok(())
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
    pub fn import_producers(self: &Arc<Self>, mut bytes: &[u8]) -> Result<(), AppendError> {
        let snapshot = ProducerSnapshot::read(&mut bytes, false).ok_or_else(|| LogError::Undecodable {
            partition: self.key,
            what: "the producer state is malformed".to_owned(),
        })?;
        {
            let mut state = self.lock();
            if snapshot == ProducerSnapshot::default() || state.head.producers.len() > 0 || self.size() > 0 {
                return Ok(());
            }
            state.head.producers = PartitionProducers::restore(&snapshot, Default::default());
            self.count_producers(&mut state);
            self.mark_dirty(&mut state);
        }
        Ok(self.shared.housekeeper()?.checkpoint_one(self)?)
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

    pub(super) fn reset_log(self: &Arc<Self>, offset: i64) -> Result<(), AppendError> {
        let failed = || AppendError::Storage(StorageFault::Unwritten);
        let housekeeper = self.shared.housekeeper()?;
        if !housekeeper.write_and_wait() {
            return Err(failed());
        }
        let io = self.lock_io();
        self.unlist_segments(..)?;
        self.queue(&mut self.lock(), &QueueItem::Reset(offset))?;
        // Remove files only once the entry is durable. Otherwise a power loss could leave a log with missing files.
        if !housekeeper.flush_and_wait() || self.lock().journal.is_rolled_back() {
            return Err(failed());
        }
        self.wipe(offset);
        self.mark_dirty(&mut self.lock());
        self.remove_everything().map_err(LogError::io("remove the files in", self.dir()))?;
        drop(io);
        // New appends may reuse the positions of old batches, which recovery must not replay over them.
        Ok(housekeeper.checkpoint_one(self)?)
    }

    /// Resets the in-memory state to an empty log at `offset`, without touching the files.
    pub(crate) fn wipe(&self, offset: i64) {
        let mut state = self.lock();
        state.reset(offset, &self.shared.counters);
        for location in [&self.log_start, &self.log_end, &self.written, &self.flushed] {
            location.store(offset, Ordering::Release);
        }
        self.publish_unstable(&mut state);
        self.recount(&state);
    }

    /// Durably removes all files. The caller holds the I/O lock, and the files hold no live data.
    fn remove_everything(&self) -> std::io::Result<()> {
        let (disk, dir) = (&*self.shared.disk, self.dir());
        if disk.exists(&dir)? {
            for name in disk.list(&dir)? {
                disk.remove(&dir.join(name))?;
            }
            self.shared.files.forget_partition(self.serial);
            disk.sync_dir(&dir)?;
        }
        self.lock().segments.finish_reset();
        Ok(())
    }

    /// During recovery, removes the segments of a reset that the last run did not finish.
    pub(crate) fn remove_reset_segments(&self) -> std::io::Result<()> {
        let Some(offset) = self.lock().segments.unfinished_reset() else { return Ok(()) };
        let (disk, dir) = (&*self.shared.disk, self.dir());
        if disk.exists(&dir)? {
            crate::swap::finish_swaps(disk, &dir)?;
            self.remove_aborted_files()?;
            for base in disk.list(&dir)?.iter().filter_map(|n| parse_log_name(n)) {
                if base < offset {
                    self.remove_segment(base)?;
                }
            }
            disk.sync_dir(&dir)?;
        }
        self.lock().segments.finish_reset();
        Ok(())
    }
}
