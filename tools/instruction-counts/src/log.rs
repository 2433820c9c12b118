//! A log on an in-memory disk.

use anyhow::Result;
use bytes::Bytes;
use chronik_base::{ManualClock, Uuid};
use chronik_log::{
    DataDir, LogListener, LogManager, LogOptions, LogProgress, PartitionKey, PartitionLog, PartitionOptions,
};
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_simulated_disk::SimulatedDisk;
use std::sync::Arc;

/// The fixed wall clock time, in milliseconds.
pub const NOW_MS: i64 = 1_700_000_000_000;
/// The leader epoch that batches are appended in.
pub const EPOCH: i32 = 1;
/// Bytes of a record's value.
pub const VALUE: usize = 256;

/// A log with one partition.
pub struct Log {
    /// Dropping it closes the log.
    _manager: Arc<LogManager>,
    pub partition: Arc<PartitionLog>,
}

struct Listener;

impl LogListener for Listener {
    fn on_written(&self, _: &[LogProgress]) {}

    fn on_flushed(&self, _: &[LogProgress]) {}

    fn on_failed(&self, _: &[LogProgress], _: &str) {}
}

impl Log {
    /// Opens an empty log. It writes only on request, so its threads sleep while instructions are counted.
    pub fn open() -> Result<Self> {
        let options = LogOptions {
            flush_ms: 3_600_000,
            checkpoint_interval_ms: 3_600_000,
            retention_check_ms: 3_600_000,
            ..LogOptions::default()
        };
        let (manager, _) = LogManager::open(
            DataDir::unlocked("/guard"),
            Arc::new(SimulatedDisk::default()),
            Arc::new(ManualClock::new(NOW_MS)),
            options,
            Arc::new(Listener),
        )?;
        let key = PartitionKey { topic_id: Uuid([7; 16]), partition: 0 };
        let partition = manager.create_partition(key, Arc::new(PartitionOptions::default()))?;
        Ok(Self { _manager: manager, partition })
    }
}

/// Returns a one-record batch as a producer sends it.
pub fn batch() -> Result<Bytes> {
    batch_at(BatchOptions::default())
}

/// Returns a one-record batch as a leader stores it.
pub fn stored_batch(offset: i64) -> Result<Bytes> {
    batch_at(BatchOptions { base_offset: offset, partition_leader_epoch: EPOCH, ..BatchOptions::default() })
}

fn batch_at(options: BatchOptions) -> Result<Bytes> {
    let mut builder = BatchBuilder::new(options);
    builder.append(NOW_MS, None, Some(&[b'x'; VALUE]), &[])?;
    Ok(builder.finish()?)
}
