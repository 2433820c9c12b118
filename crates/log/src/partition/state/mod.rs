//! The state guarded by a partition's lock.

mod compaction;
mod read_cache;
mod tail;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::damage::KnownDamage;
use super::epochs::LeaderEpochCache;
use super::manifest::ManifestState;
use super::producer_ids::ProducerIdOwners;
use crate::entry::{JournalPosition, PartitionDefinition};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::index::IndexCursor;
use crate::options::PartitionOptions;
use crate::policy::PartitionLoad;
use crate::producers::PartitionProducers;
use crate::queue::QueueMark;
use crate::segment::Sealed;
pub(crate) use compaction::CleanerProgress;
use compaction::CompactionState;
use read_cache::ReadCache;
pub(crate) use read_cache::{CheckedPart, ReadHint};
use tail::LogTail;
pub(crate) use tail::TailBatch;

/// The segment that the next batch goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ActiveSegment {
    pub(crate) segment: i64,
    /// Where the next batch begins.
    pub(crate) position: u64,
    /// Wall clock time of the segment's first append.
    pub(crate) created_ms: i64,
}

/// How much of the log is stored in segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) struct StoredEnd {
    /// Offset after the last batch that is in its segment.
    pub(crate) end: i64,
    /// That batch's segment, and the segment's size.
    pub(crate) segment: i64,
    pub(crate) position: u64,
    pub(crate) index: IndexCursor,
    /// Total size of the earlier segments.
    pub(crate) sealed_bytes: u64,
    /// The journal position up to which entries are in the segments.
    pub(crate) applied: JournalPosition,
    /// Whether the index lacks the segment's earlier batches and must be rebuilt.
    pub(crate) reindex: bool,
}

/// A truncation in progress. Its entry is in the journal or may still get there, so after an error it must be completed
/// regardless of later requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PendingTruncation {
    /// Truncation to this end offset.
    BackTo(i64),
    /// Discards the log and restarts it at `offset`. `is_first` means that no other truncation was pending.
    Reset { offset: i64, is_first: bool },
}

/// The mutable state of a partition's log.
pub(crate) struct LogState {
    pub(crate) options: Arc<PartitionOptions>,
    /// Whether `options` are the topic's. A recovered log has the defaults at first.
    pub(crate) is_configured: bool,
    pub(crate) offline: Option<Arc<str>>,
    pub(crate) damage: KnownDamage,
    /// See [`PartitionLog::allow_reserve`](super::PartitionLog::allow_reserve).
    pub(crate) uses_reserve: bool,
    pub(crate) deleted: bool,
    /// The pending truncation, which blocks appends until it completes.
    pub(crate) truncating: Option<PendingTruncation>,
    /// Whether the files were truncated since startup, in replay or later, which invalidates the checkpointed lengths.
    pub(crate) files_truncated: bool,
    /// Whether the next batch must start a new segment. The truncated batches are still in the journal, and recovery
    /// could replay them over a direct batch, which the journal does not hold.
    pub(crate) leaves_segment: bool,
    /// Whether a full disk rolled back the log's last journal entries, which may include a new log start or a
    /// truncation.
    pub(crate) rolled_back: bool,
    /// The offset that the log was reset to, while its directory still holds the old files.
    pub(crate) reset_offset: Option<i64>,
    /// Offset that the next record gets.
    pub(crate) end: i64,
    pub(crate) active: ActiveSegment,
    pub(crate) producers: PartitionProducers,
    /// This partition's share of the node's count of producer ids.
    pub(crate) counted_producers: u64,
    /// Boxed, because an idle partition has none.
    pub(crate) producer_owners: Option<Box<ProducerIdOwners>>,
    /// When this node became leader, in wall clock milliseconds, and at which offset. Only set if there may have been a
    /// previous leader.
    pub(crate) led_since: Option<(i64, i64)>,
    pub(crate) epochs: LeaderEpochCache,
    pub(crate) mark: QueueMark,
    pub(crate) load: PartitionLoad,
    pub(crate) stored: StoredEnd,
    /// Its unspilled batches start at `stored.end`.
    pub(crate) tail: LogTail,
    /// The journal position up to which this state is current.
    pub(crate) applied: JournalPosition,
    /// The segments before `stored.segment`, oldest first. Only the newest are known until `listed` is set.
    pub(crate) sealed: Vec<Sealed>,
    pub(crate) listed: bool,
    /// Whether this run has created the directory, so that any older segments are lost.
    pub(crate) has_lost_dir: bool,
    pub(crate) manifest: ManifestState,
    /// The segment files that may exist from `stored.segment` on, so that a roll need not list the directory. Only those
    /// of this run are known until `knows_later_files` is set.
    pub(crate) later_files: BTreeSet<i64>,
    pub(crate) knows_later_files: bool,
    /// Whether the log is listed for the next checkpoint.
    pub(crate) dirty: bool,
    /// Segments written to since the last checkpoint.
    pub(crate) dirty_segments: Vec<i64>,
    /// Segments with data that is not in the journal and may not be durable. Recovery fsyncs them.
    pub(crate) unsettled: Vec<i64>,
    /// New segments, whose directory entries need an fsync too.
    pub(crate) new_segments: Vec<i64>,
    /// Whether the partition directory's own entry was fsynced since startup.
    pub(crate) folder_flushed: bool,
    /// The last checkpoint covers all segments before this one, so recovery never writes to them.
    pub(crate) settled_segment: i64,
    /// The value of `settled_segment` once the checkpoint in progress completes.
    pub(crate) storing_segment: i64,
    pub(crate) reads: ReadCache,
    pub(crate) compaction: CompactionState,
    /// Number of truncations and resets.
    pub(crate) truncations: u64,
    /// See [`PartitionLog::set_uploaded`](super::PartitionLog::set_uploaded).
    pub(crate) uploaded: i64,
}

impl LogState {
    /// Creates the state of an empty log that starts at `start`.
    pub(crate) fn empty(options: Arc<PartitionOptions>, start: i64) -> Self {
        Self {
            options,
            is_configured: false,
            offline: None,
            damage: KnownDamage::default(),
            uses_reserve: false,
            deleted: false,
            truncating: None,
            files_truncated: false,
            leaves_segment: false,
            rolled_back: false,
            reset_offset: None,
            end: start,
            active: ActiveSegment { segment: start, position: 0, created_ms: 0 },
            producers: PartitionProducers::default(),
            counted_producers: 0,
            producer_owners: None,
            led_since: None,
            epochs: LeaderEpochCache::default(),
            mark: QueueMark::default(),
            load: PartitionLoad::default(),
            stored: StoredEnd { end: start, segment: start, ..StoredEnd::default() },
            tail: LogTail::default(),
            applied: JournalPosition::default(),
            sealed: Vec::new(),
            listed: true,
            has_lost_dir: false,
            manifest: ManifestState::Absent,
            later_files: BTreeSet::new(),
            knows_later_files: false,
            dirty: false,
            dirty_segments: Vec::new(),
            unsettled: Vec::new(),
            new_segments: Vec::new(),
            folder_flushed: false,
            settled_segment: i64::MIN,
            storing_segment: i64::MIN,
            reads: ReadCache::default(),
            compaction: CompactionState::new(start),
            truncations: 0,
            uploaded: 0,
        }
    }

    /// Fails if the log can't be used.
    pub(crate) fn usable(&self) -> Result<(), LogError> {
        if self.deleted {
            return Err(LogError::Deleted);
        }
        match &self.offline {
            Some(why) => Err(LogError::Offline(why.to_string())),
            None => Ok(()),
        }
    }

    /// Returns the log's definition for the journal.
    pub(crate) fn definition(&self, key: PartitionKey, log_start: i64) -> PartitionDefinition {
        PartitionDefinition {
            key,
            log_start,
            end_offset: self.end,
            active_base: self.active.segment,
            active_position: self.active.position,
            active_created_ms: self.active.created_ms,
            sealed_bytes: self.stored.sealed_bytes,
        }
    }

    /// Returns the offset after the last written batch, and the location of the next one.
    pub(crate) fn written(&self) -> (i64, i64, u64) {
        // A stored batch may still be cached, but its segment may have been sealed since.
        match self.tail.unspilled().next_back() {
            Some(last) => (last.last_offset + 1, last.segment, last.end_position()),
            None => (self.stored.end, self.stored.segment, self.stored.position),
        }
    }

    /// Marks a segment as written to.
    pub(crate) fn note_dirty_segment(&mut self, segment: i64) {
        if !self.dirty_segments.contains(&segment) {
            self.dirty_segments.push(segment);
        }
    }

    /// Marks a segment as written to with data that exists only in its file.
    pub(crate) fn note_unsettled(&mut self, segment: i64) {
        self.note_dirty_segment(segment);
        if !self.unsettled.contains(&segment) {
            self.unsettled.push(segment);
        }
    }
}
