//! The state guarded by a partition's lock.

mod compaction;
mod fsyncs;
mod read_cache;
mod segments;
mod tail;

use std::sync::Arc;

use super::damage::KnownDamage;
use super::epochs::LeaderEpochCache;
use super::producer_ids::ProducerIdOwners;
use crate::entry::{JournalPosition, PartitionDefinition};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;
use crate::policy::PartitionLoad;
use crate::producers::PartitionProducers;
use crate::queue::QueueMark;

pub(crate) use compaction::CleanerProgress;
use compaction::CompactionState;
use read_cache::ReadCache;
pub(crate) use read_cache::{CheckedPart, ReadHint};
pub(crate) use segments::{LogSegments, ManifestState, StoredEnd, StoredSegment};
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
    /// Whether the next batch must start a new segment. The truncated batches are still in the journal, and recovery
    /// could replay them over a direct batch, which the journal does not hold.
    pub(crate) leaves_segment: bool,
    /// Whether a full disk rolled back the log's last journal entries, which may include a new log start or a
    /// truncation.
    pub(crate) rolled_back: bool,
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
    pub(crate) segments: LogSegments,
    /// Its unspilled batches start at `stored.end`.
    pub(crate) tail: LogTail,
    /// The journal position up to which this state is current.
    pub(crate) applied: JournalPosition,
    /// Whether the log is listed for the next checkpoint.
    pub(crate) dirty: bool,
    pub(crate) reads: ReadCache,
    pub(crate) compaction: CompactionState,
    /// Number of truncations and resets.
    pub(crate) truncations: u64,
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
            leaves_segment: false,
            rolled_back: false,
            end: start,
            active: ActiveSegment { segment: start, position: 0, created_ms: 0 },
            producers: PartitionProducers::default(),
            counted_producers: 0,
            producer_owners: None,
            led_since: None,
            epochs: LeaderEpochCache::default(),
            mark: QueueMark::default(),
            load: PartitionLoad::default(),
            segments: LogSegments::new(StoredEnd::at(start, 0, JournalPosition::default())),
            tail: LogTail::default(),
            applied: JournalPosition::default(),
            dirty: false,
            reads: ReadCache::default(),
            compaction: CompactionState::new(start),
            truncations: 0,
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
            sealed_bytes: self.segments.stored().sealed_bytes,
        }
    }

    /// Returns the offset after the last written batch, and the location of the next one.
    pub(crate) fn written(&self) -> (i64, i64, u64) {
        // A stored batch may still be cached, but its segment may have been sealed since.
        match self.tail.unspilled().next_back() {
            Some(last) => (last.last_offset + 1, last.segment, last.end_position()),
            None => {
                (self.segments.stored().end, self.segments.stored().segment, self.segments.stored().position)
            }
        }
    }
}
