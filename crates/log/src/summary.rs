//! The recovery summary and storage statistics.

use std::path::PathBuf;

use crate::ids::PartitionKey;

/// The outcome of recovery.
#[derive(Clone, Debug, Default)]
pub struct RecoverySummary {
    /// Whether the last run shut down cleanly, so that nothing had to be checked.
    pub clean: bool,
    /// Partitions on disk.
    pub partitions: usize,
    /// Journal bytes replayed.
    pub journal_bytes: u64,
    /// Record batches that were in the journal and not yet known to be in a segment.
    pub batches: u64,
    /// Partitions that were rebuilt from their segments because the checkpoint did not have them.
    pub rebuilt: usize,
    /// A description of each truncation.
    pub cut: Vec<String>,
    /// Partitions that were truncated at a corrupt batch, from which on their records are in the quarantine.
    pub quarantined: Vec<PartitionKey>,
    /// Partitions that are offline, and why.
    pub offline: Vec<(PartitionKey, String)>,
    /// A marker file for each directory that has lost a journal file. It stays until it is removed.
    pub lost_journals: Vec<PathBuf>,
    /// Duration in milliseconds.
    pub elapsed_ms: u64,
}

/// Statistics since startup, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    /// Bytes of record batches appended.
    pub appended_bytes: u64,
    /// Bytes written to the journal.
    pub journal_bytes: u64,
    /// Bytes written to segments and indexes.
    pub segment_bytes: u64,
    /// Bytes written to checkpoints.
    pub checkpoint_bytes: u64,
    /// Groups written to the journal.
    pub groups: u64,
    /// Journal fsyncs.
    pub flushes: u64,
    /// Total duration of those fsyncs, in microseconds.
    pub flush_us: u64,
    /// The longest fsync, in microseconds.
    pub flush_us_max: u64,
    /// Bytes in memory that are appended but not yet written to the journal.
    pub queued_bytes: u64,
    /// Bytes in memory that are not yet in their segment, and the cache of each log's tail.
    pub memory_bytes: u64,
    /// Checkpoints written.
    pub checkpoints: u64,
    /// Producer ids, each counted once for every partition that remembers it.
    pub producer_ids: u64,
    /// Batches that were rejected because of the limit on producer ids.
    pub producer_id_rejections: u64,
    /// Partitions.
    pub partitions: u64,
    /// Partitions whose compaction failed and will be retried.
    pub uncleanable: u64,
    /// Bytes that the scrubber has read.
    pub scrubbed_bytes: u64,
    /// Completed passes of the scrubber.
    pub scrub_passes: u64,
    /// Corrupt ranges that the scrubber has found.
    pub scrub_damaged_ranges: u64,
}
