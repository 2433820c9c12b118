//! A node frozen right after startup: the checkpointer is blocked before its first checkpoint.

use std::path::Path;
use std::sync::Arc;

use chronik_log::{
    LogError, LogManager, LogOptions, PartitionLog, PartitionOptions, RecoverySummary, StorageState,
};
use chronik_simulated_disk::{Crash, SimulatedDisk};

use super::{BY_SIZE, topic, try_open_on, until};

/// Sizes of a record that goes through the journal, and of one that is written directly.
pub const SMALL: usize = 5_000;
pub const LARGE: usize = 7_000;

/// A running node.
pub struct Node {
    pub manager: Arc<LogManager>,
    pub logs: Vec<Arc<PartitionLog>>,
    disk: SimulatedDisk,
}

impl Node {
    /// Starts a node without `logs`. Its memory limit makes it spill after about seven batches of [`SMALL`] bytes.
    pub fn start(disk: &SimulatedDisk) -> Result<(Self, RecoverySummary), LogError> {
        let options = LogOptions {
            direct_bytes: 6_000,
            without: BY_SIZE,
            journal_segment_bytes: 256 << 10,
            journal_memory_bytes: 0,
            flush_ms: 600_000,
            checkpoint_interval_ms: 600_000,
            ..LogOptions::default()
        };
        disk.hold_thread(Some("log-checkpoint"));
        let (manager, summary, _) = try_open_on(Arc::new(disk.clone()), Path::new("/data"), options)?;
        Ok((Self { manager, logs: Vec::new(), disk: disk.clone() }, summary))
    }

    /// Makes retention remove all segments of a log, including the last one.
    pub fn expire(&self, n: usize) {
        self.flush();
        let (log, options) = (&self.logs[n], self.logs[n].options());
        log.set_options(topic(PartitionOptions { retention_bytes: 0, ..(*options).clone() }));
        // The first pass may only spill batches to the segment.
        (0..2).for_each(|_| self.manager.maintain(0));
        log.set_options(options);
    }

    pub fn has_failed(&self) -> bool {
        self.disk.is_stopped() || matches!(self.manager.state(), StorageState::Poisoned(_))
    }

    pub fn write(&self) {
        self.manager.kick();
        let is_written = |log: &Arc<PartitionLog>| log.written_offset() == log.log_end_offset();
        until("written", || self.logs.iter().all(is_written) || self.has_failed());
    }

    pub fn flush(&self) {
        self.manager.request_flush();
        self.manager.kick();
        let is_flushed = |log: &Arc<PartitionLog>| log.flushed_offset() == log.log_end_offset();
        until("flushed", || self.logs.iter().all(is_flushed) || self.has_failed());
    }
}

impl Drop for Node {
    /// Stops the disk and unblocks the checkpointer.
    fn drop(&mut self) {
        self.disk.crash(Crash::Kill);
    }
}
