//! Loads a partition of an internal topic into its coordinator.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::Capacity;
use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_log::ReadError;
use chronik_records::{BatchScanError, Batches, EndTransaction, RecordsError};

use super::{CoordinatorKind, Coordinators, RecordOrigin, Shard};
use crate::util::chunks::join_chunks;

/// The size of one read.
const READ_BYTES: Capacity = Capacity::new(1 << 20, 100);
/// The initial backoff after a failure. It doubles with each retry.
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_MOST: Duration = Duration::from_secs(60);
/// While followers have not confirmed the log, how often to check that this node still leads the partition.
const COMMIT_WAIT: Duration = Duration::from_millis(500);

/// A failure to load a partition.
#[derive(Debug, thiserror::Error)]
enum ShardLoadError {
    #[error(transparent)]
    Log(#[from] ReadError),
    #[error("failed to read a segment file: {0}")]
    File(#[from] io::Error),
    #[error(transparent)]
    Batch(#[from] BatchScanError),
    #[error(transparent)]
    Records(#[from] RecordsError),
}

/// Starts loading a shard. An empty partition is loaded by the time this returns.
pub(super) fn start<K: CoordinatorKind>(shard: &Arc<Shard<K>>, coordinators: &Arc<Coordinators<K>>) {
    let log = &shard.partition.log;
    if log.log_start_offset() == log.log_end_offset() && shard.partition.latest().is_ok() {
        return shard.finish_loading(coordinators);
    }
    let weak = Arc::downgrade(coordinators);
    coordinators.runtime.spawn(load(shard.clone(), weak));
}

async fn load<K: CoordinatorKind>(shard: Arc<Shard<K>>, coordinators: Weak<Coordinators<K>>) {
    // Records that the previous leader had not committed may still be truncated. The committed prefix is known once the
    // high watermark reaches the log end offset from when this node became leader.
    while let Some(strong) = coordinators.upgrade()
        && shard.partition.latest().is_err()
    {
        if shard.partition.led_epoch() != Some(shard.epoch) {
            return;
        }
        let begun_with = shard.partition.epoch_start();
        strong.replicas.wait_until_flushed(&[(shard.partition.clone(), begun_with)], COMMIT_WAIT).await;
    }
    let limit = coordinators.upgrade().map(|strong| strong.settings.fixed.max_decompressed_bytes);
    if let Some(limit) = limit
        && read_with_retries(&shard, limit, || coordinators.strong_count() > 0).await
        && let Some(strong) = coordinators.upgrade()
    {
        shard.finish_loading(&strong);
    }
}

/// Loads the partition into its coordinator, retrying until it succeeds. Returns false if the load became obsolete:
/// `is_wanted` returns false, or this node no longer leads the partition in the coordinator's epoch.
async fn read_with_retries<K: CoordinatorKind>(
    shard: &Arc<Shard<K>>,
    max_decompressed: usize,
    is_wanted: impl Fn() -> bool,
) -> bool {
    let mut retry = RETRY_FIRST;
    while is_wanted() {
        let reader = shard.clone();
        let read = chronik_tasks::spawn_blocking(move || read(&reader, max_decompressed)).await;
        // Retrying cannot help if the partition has moved to another node.
        if shard.partition.led_epoch() != Some(shard.epoch) {
            return false;
        }
        match read {
            Ok(Ok(damaged)) => {
                if damaged > 0 {
                    tracing::warn!(topic = %shard.partition.topic, partition = shard.partition.index, damaged, "skipped corrupt records while loading coordinator state");
                }
                return true;
            }
            Ok(Err(error)) => {
                tracing::error!(topic = %shard.partition.topic, partition = shard.partition.index, state = K::STATE_NAME, retry_s = retry.as_secs(), %error, "failed to load coordinator state; retrying");
            }
            Err(error) => {
                tracing::error!(partition = shard.partition.index, state = K::STATE_NAME, %error, "coordinator load task failed");
            }
        }
        shard.restart_loading();
        tokio::time::sleep(retry).await;
        retry = (retry * 2).min(RETRY_MOST);
    }
    false
}

/// Replays every record into the coordinator. Returns the number of unreadable records.
fn read<K: CoordinatorKind>(shard: &Shard<K>, max_decompressed: usize) -> Result<usize, ShardLoadError> {
    let log = &shard.partition.log;
    let end = log.written_offset();
    let mut offset = log.log_start_offset();
    let mut damaged = 0;
    while offset < end {
        let plan = log.read(offset, READ_BYTES.get(), end, true)?;
        let bytes = join_chunks(&plan.chunks)?;
        for batch in Batches::new(&bytes) {
            let batch = batch?;
            let header = *batch.header();
            if header.attributes.is_control() {
                if let Some(end) = EndTransaction::read(&batch) {
                    shard.load_end(header.producer_id, end.commit);
                }
                continue;
            }
            let mut records = Vec::new();
            for record in &batch.records(max_decompressed)? {
                let record = record?;
                match decode::<K>(record.key, record.value) {
                    Some(decoded) => records.extend(decoded),
                    None => damaged += 1,
                }
            }
            let writer = match header.attributes.is_transactional() {
                true => RecordOrigin::Transaction(ProducerIdAndEpoch {
                    id: header.producer_id,
                    epoch: header.producer_epoch,
                }),
                false => RecordOrigin::Plain,
            };
            shard.load_records(writer, records);
        }
        if plan.next_offset <= offset {
            // Compaction removed everything between here and the end.
            break;
        }
        offset = plan.next_offset;
    }
    Ok(damaged)
}

/// Decodes a record. The outer `None` means that it is corrupt, and the inner one that its type is unknown.
fn decode<K: CoordinatorKind>(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Option<K::Record>> {
    K::decode(Bytes::copy_from_slice(key?), value.map(Bytes::copy_from_slice)).ok()
}

#[cfg(test)]
mod tests {
    use chronik_coordinator::{CoordinatorConfig, GroupCoordinator};

    use super::*;
    use crate::groups::ConsumerGroups;
    use crate::replicas::World;

    #[tokio::test]
    async fn a_partition_that_moved_away_is_not_read_for_ever() {
        let world = World::moved_away();
        let machine = GroupCoordinator::new(CoordinatorConfig::default());
        let shard = Shard::<ConsumerGroups>::new(world.partition.clone(), 1, machine);
        let reading = read_with_retries(&shard, 1 << 20, || true);
        let is_read = tokio::time::timeout(Duration::from_secs(20), reading).await;
        assert_eq!(is_read, Ok(false));
    }
}
