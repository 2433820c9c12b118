//! What the log tells of itself: at the start, and in figures.

use crate::ids::PartitionKey;

/// What the start found and did.
#[derive(Clone, Debug, Default)]
pub struct RecoverySummary {
    /// True if the last run ended by closing the log, so that nothing had to be checked.
    pub clean: bool,
    /// Partitions on disk.
    pub partitions: usize,
    /// Bytes of journal that were read again.
    pub journal_bytes: u64,
    /// Record batches that were in the journal and not yet known to be in a segment.
    pub batches: u64,
    /// Partitions whose segments had to be read from the start because the checkpoint did not know them.
    pub rebuilt: usize,
    /// What was cut off, one sentence for each place.
    pub cut: Vec<String>,
    /// Partitions that are offline, and why.
    pub offline: Vec<(PartitionKey, String)>,
    /// Milliseconds it took.
    pub elapsed_ms: u64,
}

/// Figures since the start, for metrics.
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
    /// Flushes of the journal.
    pub flushes: u64,
    /// Microseconds spent in them, in all.
    pub flush_us: u64,
    /// The longest flush, in microseconds.
    pub flush_us_max: u64,
    /// Bytes in memory that are appended but not yet written to the journal.
    pub queued_bytes: u64,
    /// Bytes in memory that are not yet in their segment, and the cache of each log's tail.
    pub memory_bytes: u64,
    /// Checkpoints made.
    pub checkpoints: u64,
    /// Producer ids, each counted once for every partition that remembers it.
    pub producer_ids: u64,
    /// Batches that were rejected because of the limit on producer ids.
    pub producer_id_rejections: u64,
    /// Partitions.
    pub partitions: u64,
    /// Partitions that can't be compacted, and are tried again after a while.
    pub uncleanable: u64,
    /// Bytes that the scrubber has read.
    pub scrubbed_bytes: u64,
    /// Completed passes of the scrubber.
    pub scrub_passes: u64,
    /// Damaged ranges that the scrubber has found.
    pub scrub_damaged_ranges: u64,
}
