//! The local logs of mirror partitions: writing, sealing, and reading the last batch.

use std::mem;
use std::sync::Arc;

use chronik_log::{PartitionKey, ReadRequest};
use chronik_meta::MirrorEnd;
use chronik_partitions::{MirrorPosition, MirrorWriteError, Partition, Replicas};
use chronik_records::BatchHeader;

use super::job::MirrorLogs;
use super::partition::MirrorWrite;
use super::progress::SharedProgress;
use super::response::batch_at;
use super::validation::MirrorSetback;

pub(super) struct HostedMirrorLogs {
    replicas: Arc<Replicas>,
    has_written: bool,
}

impl MirrorLogs for HostedMirrorLogs {
    fn position(&self, key: PartitionKey) -> Option<MirrorPosition> {
        hosted(&self.replicas, key)?.mirror_position()
    }

    fn write(&mut self, key: PartitionKey, write: &MirrorWrite) -> Result<(), MirrorWriteError> {
        if write.batches.is_empty() && write.log_start.is_none() {
            return Ok(());
        }
        let partition = hosted(&self.replicas, key).ok_or(MirrorWriteError::Fenced)?;
        let writer = self.replicas.mirror_writer();
        self.has_written = true;
        if let Some(skipped) = &write.skipped {
            // First, so that no transaction continues across markers that were skipped.
            writer.follow_log_start(&partition, write.leader_epoch, skipped.start)?;
        }
        if !write.batches.is_empty() {
            writer.append(&partition, write.leader_epoch, &write.batches)?;
        }
        if write.skipped_count > 0 {
            tracing::info!(
                topic = &*partition.topic,
                partition = partition.index,
                offsets = write.skipped_count,
                "a mirror skips offsets that the source has deleted"
            );
        }
        write.log_start.map_or(Ok(()), |start| writer.follow_log_start(&partition, write.leader_epoch, start))
    }
}

impl HostedMirrorLogs {
    pub(super) fn new(replicas: Arc<Replicas>) -> Self {
        Self { replicas, has_written: false }
    }

    /// Starts to fsync and replicate the writes since the last call.
    pub(super) fn flush(&mut self) {
        if mem::take(&mut self.has_written) {
            self.replicas.mirror_writer().flush();
        }
    }

    /// Aborts a partition's open transactions. Returns whether it is sealed: until then, markers can be rolled back.
    pub(super) fn seal(&mut self, key: PartitionKey, progress: &SharedProgress) -> bool {
        let Some(partition) = hosted(&self.replicas, key) else { return false };
        let Some(position) = position_of(&partition) else { return false };
        let open = partition.open_transactions(MirrorEnd::ABORTED_MAX);
        let mut problem = None;
        if !open.is_empty() {
            // First, because the markers may be committed and reported at once.
            progress.lock().note_aborted(open);
            self.has_written = true;
            let result = self.replicas.mirror_writer().abort_transactions(&partition, position.leader_epoch);
            problem = result.err().map(|error| format!("its open transactions cannot be aborted: {error}"));
        }
        progress.lock().problem = problem;
        position.sealed_end.is_some()
    }
}

/// Returns the position that decides whether a partition is sealed.
pub(super) fn position_of(partition: &Partition) -> Option<MirrorPosition> {
    partition.mirror_position()
}

fn hosted(replicas: &Replicas, key: PartitionKey) -> Option<Arc<Partition>> {
    replicas.topics().by_id(key.topic_id)?.hosted(key.partition).cloned()
}

/// Reads the batch before `log_end`, unless compaction has removed it.
pub(super) async fn last_batch(
    replicas: &Replicas,
    key: PartitionKey,
    log_end: i64,
) -> Result<Option<BatchHeader>, MirrorSetback> {
    let partition = hosted(replicas, key).ok_or(MirrorSetback::Revalidate)?;
    let offset = log_end - 1;
    if offset >= partition.high_watermark().max(partition.local_log().written_offset()) {
        return Err(MirrorSetback::Revalidate);
    }
    let request = ReadRequest {
        offset,
        max_bytes: 1,
        upper_bound: log_end,
        at_least_one: true,
        is_committed: false,
        verifies: true,
    };
    match replicas.reader().read_batches(&partition, request).await {
        Ok((records, _)) => Ok(batch_at(&records, offset)),
        Err(error) => Err(MirrorSetback::Problem(format!(
            "its last batch cannot be read, to compare it with the source's: {error}"
        ))),
    }
}
