//! Loads a partition of an internal topic into its coordinator.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{Backoff, Capacity};
use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_log::{ReadError, ReadRequest};
use chronik_partitions::PartitionReader;
use chronik_records::{BatchScanError, Batches, EndTransaction, RecordsError};

use super::{CoordinatorHooks, CoordinatorKind, Coordinators, RecordOrigin, Shard};

/// The size of one read.
const READ_BYTES: Capacity = Capacity::new(1 << 20, 100);
/// The delays between attempts.
const BACKOFF: Backoff = Backoff::from_millis(1_000, 60_000);
/// While followers have not confirmed the log, how often to check that this node still leads the partition.
const COMMIT_WAIT: Duration = Duration::from_millis(500);

/// A failure to load a partition.
#[derive(Debug, thiserror::Error)]
enum ShardLoadError {
    #[error(transparent)]
    Log(#[from] ReadError),
    #[error("the replay task failed: {0}")]
    Task(#[from] tokio::task::JoinError),
    #[error(transparent)]
    Batch(#[from] BatchScanError),
    #[error(transparent)]
    Records(#[from] RecordsError),
}

/// Starts loading a shard. An empty partition is loaded by the time this returns.
pub(super) fn start<K: CoordinatorHooks>(shard: &Arc<Shard<K>>, coordinators: &Arc<Coordinators<K>>) {
    let log = shard.partition.local_log();
    if log.log_start_offset() == log.log_end_offset() && shard.partition.latest().is_ok() {
        return shard.finish_loading(coordinators);
    }
    let weak = Arc::downgrade(coordinators);
    coordinators.runtime.spawn(load(shard.clone(), weak));
}

async fn load<K: CoordinatorHooks>(shard: Arc<Shard<K>>, coordinators: Weak<Coordinators<K>>) {
    // Records that the previous leader had not committed may still be truncated. The committed prefix is known once the
    // high watermark reaches the log end offset from when this node became leader.
    while let Some(strong) = coordinators.upgrade()
        && shard.partition.latest().is_err()
    {
        if shard.partition.led_epoch() != Some(shard.epoch) {
            return;
        }
        let begun_with = shard.partition.epoch_start();
        strong
            .replicas
            .storage()
            .wait_until_flushed(&[(shard.partition.clone(), begun_with)], COMMIT_WAIT)
            .await;
    }
    let attempt = || async {
        // A long load must not keep a stopped broker alive.
        let (reader, limit) = coordinators
            .upgrade()
            .map(|strong| (strong.replicas.reader().clone(), strong.settings.fixed.max_decompressed_bytes))?;
        Some(read(&shard, &reader, limit).await)
    };
    let (topic, partition) = (&shard.partition.topic, shard.partition.index);
    let on_failure = |error: ShardLoadError, retry: Duration| {
        tracing::error!(%topic, partition, state = K::STATE_NAME, retry_s = retry.as_secs(), %error, "failed to load coordinator state; retrying");
        shard.restart_loading();
    };
    let is_led = || shard.partition.led_epoch() == Some(shard.epoch);
    let Some(damaged) = retry_while_led(attempt, is_led, on_failure).await else { return };
    if damaged > 0 {
        tracing::warn!(%topic, partition, damaged, "skipped corrupt records while loading coordinator state");
    }
    if let Some(strong) = coordinators.upgrade() {
        shard.finish_loading(&strong);
    }
}

/// Repeats `attempt` until it succeeds. Returns `None` if the load became obsolete: the attempt returns `None`, or this
/// node no longer leads the partition in the coordinator's epoch.
async fn retry_while_led<E, F: Future<Output = Option<Result<usize, E>>>>(
    attempt: impl Fn() -> F,
    is_led: impl Fn() -> bool,
    on_failure: impl Fn(E, Duration),
) -> Option<usize> {
    let mut backoff = BACKOFF;
    loop {
        match attempt().await.filter(|_| is_led())? {
            Ok(damaged) => return Some(damaged),
            Err(error) => on_failure(error, backoff.delay()),
        }
        tokio::time::sleep(backoff.on_failure()).await;
    }
}

/// Replays every record into the coordinator. Returns the number of unreadable records.
async fn read<K: CoordinatorKind>(
    shard: &Arc<Shard<K>>,
    reader: &PartitionReader,
    max_decompressed: usize,
) -> Result<usize, ShardLoadError> {
    let end = shard.partition.local_log().written_offset();
    let mut offset = shard.partition.local_start();
    let mut damaged = 0;
    while offset < end {
        let request = ReadRequest {
            offset,
            max_bytes: READ_BYTES.get(),
            upper_bound: end,
            at_least_one: true,
            is_committed: false,
            verifies: true,
        };
        let (bytes, next_offset) = reader.read_batches(&shard.partition, request).await?;
        let shard = shard.clone();
        damaged += chronik_tasks::spawn_blocking(move || replay(&shard, &bytes, max_decompressed)).await??;
        if next_offset <= offset {
            // Compaction removed everything between here and the end.
            break;
        }
        offset = next_offset;
    }
    Ok(damaged)
}

/// Replays the batches of one read. Returns the number of unreadable records.
fn replay<K: CoordinatorKind>(
    shard: &Shard<K>,
    bytes: &[u8],
    max_decompressed: usize,
) -> Result<usize, ShardLoadError> {
    let mut damaged = 0;
    for batch in Batches::new(bytes) {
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
    Ok(damaged)
}

/// Decodes a record. The outer `None` means that it is corrupt, and the inner one that its type is unknown.
fn decode<K: CoordinatorKind>(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Option<K::Record>> {
    K::decode(Bytes::copy_from_slice(key?), value.map(Bytes::copy_from_slice)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_load_ends_without_a_retry_once_leadership_is_lost() {
        for result in [Ok(0), Err(())] {
            let loaded = retry_while_led(|| async { Some(result) }, || false, |(), _| panic!("retried"));
            assert_eq!(loaded.await, None);
        }
    }
}
