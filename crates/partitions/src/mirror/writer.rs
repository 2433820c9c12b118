//! The interface through which a link writes.

use std::sync::Arc;

use super::appends::MirrorWriteError;
use super::batches::SourceBatches;
use crate::context::ReplicaContext;
use crate::leader::timeouts::TimeoutSweeper;
use crate::partition::state::Partition;

/// Writes to mirror partitions. Each write is fenced by the local leader epoch from [`Partition::mirror_position`], and
/// [`MirrorWriter::flush`] must follow it.
pub struct MirrorWriter {
    pub(crate) context: Arc<ReplicaContext>,
    pub(crate) timeouts: Arc<TimeoutSweeper>,
}

impl MirrorWriter {
    /// Completes when storage can accept more batches.
    pub async fn ready(&self) {
        std::future::poll_fn(|cx| self.context.storage.poll_unpressured(cx)).await;
    }

    /// Appends the source's batches with their offsets and leader epochs. An epoch that is missing, or below the
    /// previous batch's, is replaced with that one. The topic's limits for producers do not apply.
    ///
    /// # Errors
    /// See [`MirrorWriteError`].
    pub fn append(
        &self,
        partition: &Arc<Partition>,
        epoch: i32,
        batches: &SourceBatches,
    ) -> Result<(), MirrorWriteError> {
        let (node, counters) = (&self.context.node, &self.context.counters);
        let outcome = partition.append_mirrored(epoch, batches, node.wall_ms(), node.now_ms());
        self.timeouts.add(partition);
        outcome?;
        let records: u64 =
            batches.headers().map(|header| u64::from(header.record_count.unsigned_abs())).sum();
        counters.appended_batches.inc_by(batches.batches.len() as u64);
        counters.appended_records.inc_by(records);
        counters.appended_bytes.inc_by(batches.bytes() as u64);
        partition.traffic.add_in(batches.bytes() as u64, records);
        Ok(())
    }

    /// Deletes the records below the source's log start offset once they are committed: here, on the followers and in
    /// the remote log. An offset beyond the log end is ignored, because the mirror then has the only copy.
    ///
    /// # Errors
    /// [`MirrorWriteError::Fenced`].
    pub fn follow_log_start(
        &self,
        partition: &Arc<Partition>,
        epoch: i32,
        source_start: i64,
    ) -> Result<(), MirrorWriteError> {
        partition.set_source_start(epoch, source_start)?;
        // Its ticks apply the rest, and notify the followers.
        self.timeouts.add(partition);
        Ok(())
    }

    /// Appends an abort marker for each open transaction of a partition that is being sealed.
    ///
    /// # Errors
    /// [`MirrorWriteError::Fenced`], or the log rejected a marker.
    pub fn abort_transactions(&self, partition: &Arc<Partition>, epoch: i32) -> Result<(), MirrorWriteError> {
        let outcome =
            partition.abort_mirrored(epoch, self.context.node.wall_ms(), self.context.node.now_ms());
        self.timeouts.add(partition);
        outcome
    }

    /// Starts writing, replicating and fsyncing the pending writes of all partitions.
    pub fn flush(&self) {
        self.context.storage.request_flush();
        self.context.storage.write();
    }
}
