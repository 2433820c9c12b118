//! What a partition's lock protects.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::damage::KnownDamage;
use super::epochs::LeaderEpochCache;
use super::verify::CheckedPart;
use crate::entry::{JournalPosition, PartitionDefinition};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::index::IndexCursor;
use crate::options::PartitionOptions;
use crate::producers::PartitionProducers;
use crate::queue::QueueMark;
use crate::segment::Sealed;

/// Memory that a batch of the tail takes beside its bytes.
pub(crate) const TAIL_OVERHEAD: u64 = 96;

/// The segment that the next batch goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ActiveSegment {
    pub(crate) segment: i64,
    /// Where the next batch begins.
    pub(crate) position: u64,
    /// Wall clock time of the segment's first append.
    pub(crate) created_ms: i64,
}

/// How far the log is in its segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) struct StoredEnd {
    /// Offset after the last batch that is in its segment.
    pub(crate) end: i64,
    /// That batch's segment, and the bytes in it.
    pub(crate) segment: i64,
    pub(crate) position: u64,
    pub(crate) index: IndexCursor,
    /// Bytes in the segments before it.
    pub(crate) sealed_bytes: u64,
    /// The journal up to here is in the segments.
    pub(crate) applied: JournalPosition,
    /// The index lacks what the segment held before; it is to be made again.
    pub(crate) reindex: bool,
}

/// A batch in memory, or one after such a batch that is in its segment already.
#[derive(Clone, Debug)]
pub(crate) struct TailBatch {
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) segment: i64,
    pub(crate) position: u64,
    pub(crate) max_timestamp: i64,
    pub(crate) size: u32,
    /// Empty if it went straight to its segment.
    pub(crate) bytes: Bytes,
}

impl TailBatch {
    pub(crate) fn memory(&self) -> u64 {
        self.bytes.len() as u64 + TAIL_OVERHEAD
    }

    pub(crate) fn end_position(&self) -> u64 {
        self.position + u64::from(self.size)
    }
}

/// Where a sequential reader comes back to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadHint {
    pub(crate) offset: i64,
    pub(crate) segment: i64,
    pub(crate) position: u64,
}

/// How a log is being cut. What was begun stands in the journal, or may still get there; so after an error it
/// has to be done, whatever else is wanted by then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PendingTruncation {
    /// Back to this end.
    BackTo(i64),
    /// Everything is thrown away, and it begins anew at `offset`. With `is_first`, no cut back was unfinished
    /// before.
    Reset { offset: i64, is_first: bool },
}

/// See the module's description.
pub(crate) struct LogState {
    pub(crate) options: Arc<PartitionOptions>,
    pub(crate) offline: Option<Arc<str>>,
    pub(crate) damage: KnownDamage,
    /// See [`PartitionLog::allow_reserve`](super::PartitionLog::allow_reserve).
    pub(crate) uses_reserve: bool,
    pub(crate) deleted: bool,
    /// A cut that was begun: appends have to wait for the end of it.
    pub(crate) truncating: Option<PendingTruncation>,
    /// The log's files were cut since the node started, in a replay or later: what a checkpoint said of their
    /// lengths before no longer holds.
    pub(crate) files_truncated: bool,
    /// The next batch begins a segment. What was cut off behind the last one is in the journal still, and a start may
    /// write it there again, over a large batch that no journal holds.
    pub(crate) leaves_segment: bool,
    /// The disk had no room for what the journal was last to get of the log, which may have been where it
    /// begins, or is cut.
    pub(crate) rolled_back: bool,
    /// The log was thrown away and began anew at this offset, and its folder still holds what was before.
    pub(crate) reset_offset: Option<i64>,
    /// Offset that the next record gets.
    pub(crate) end: i64,
    pub(crate) active: ActiveSegment,
    pub(crate) producers: PartitionProducers,
    /// This partition's share of the node's count of producer ids.
    pub(crate) counted_producers: u64,
    /// Since when this node leads the partition, if another one may have done so before, and from which
    /// offset on; in milliseconds of the wall clock.
    pub(crate) led_since: Option<(i64, i64)>,
    pub(crate) epochs: LeaderEpochCache,
    pub(crate) mark: QueueMark,
    pub(crate) stored: StoredEnd,
    /// Batches from `stored.end` on, and before them a cache of the last ones that are stored.
    pub(crate) tail: VecDeque<TailBatch>,
    /// So many batches of the tail are stored.
    pub(crate) spilled: usize,
    /// The journal up to here is in this state.
    pub(crate) applied: JournalPosition,
    /// Segments before `stored.segment`, the oldest first; only the newest until `listed`.
    pub(crate) sealed: Vec<Sealed>,
    pub(crate) listed: bool,
    /// It is on the list of what the next checkpoint takes up.
    pub(crate) dirty: bool,
    /// Segments written to since the last checkpoint.
    pub(crate) dirty_segments: Vec<i64>,
    /// Segments with something that no journal holds and that may not be on the disk yet: a start flushes
    /// them.
    pub(crate) unsettled: Vec<i64>,
    /// Segments whose file is new, so that its name is to be flushed, too.
    pub(crate) new_segments: Vec<i64>,
    /// The name of the partition's folder was flushed since the node started.
    pub(crate) folder_flushed: bool,
    /// The segments before this one are whole by the last checkpoint: no start writes to them any more.
    pub(crate) settled_segment: i64,
    /// The same by the checkpoint that is being made.
    pub(crate) storing_segment: i64,
    /// Rises when the segments' files are exchanged or cut.
    pub(crate) version: u64,
    /// What readers checked of segments, by base offset.
    pub(crate) checked: BTreeMap<i64, Vec<CheckedPart>>,
    /// Where readers of segments were last, the latest one last.
    pub(crate) hints: Vec<ReadHint>,
    /// When the cleaner was last through, and up to which offset.
    pub(crate) cleaned: super::compact::CleanerProgress,
    /// The cleaner could not do its work, and leaves the log alone until then, in milliseconds of the wall
    /// clock.
    pub(crate) set_aside_until_ms: i64,
    /// How often the log's end was cut back, or the log thrown away.
    pub(crate) truncations: u64,
    /// See [`PartitionLog::deletions_forgotten_to`](super::PartitionLog::deletions_forgotten_to).
    pub(crate) deletions_forgotten_to: i64,
    /// The last batch was seen to reach to the log's end when that was here.
    pub(crate) whole_to: i64,
}

impl LogState {
    /// An empty log that begins at offset `start`.
    pub(crate) fn empty(options: Arc<PartitionOptions>, start: i64) -> Self {
        Self {
            options,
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
            led_since: None,
            epochs: LeaderEpochCache::default(),
            mark: QueueMark::default(),
            stored: StoredEnd { end: start, segment: start, ..StoredEnd::default() },
            tail: VecDeque::new(),
            spilled: 0,
            applied: JournalPosition::default(),
            sealed: Vec::new(),
            listed: true,
            dirty: false,
            dirty_segments: Vec::new(),
            unsettled: Vec::new(),
            new_segments: Vec::new(),
            folder_flushed: false,
            settled_segment: i64::MIN,
            storing_segment: i64::MIN,
            version: 0,
            checked: BTreeMap::new(),
            hints: Vec::new(),
            cleaned: super::compact::CleanerProgress::default(),
            set_aside_until_ms: i64::MIN,
            truncations: 0,
            deletions_forgotten_to: i64::MIN,
            whole_to: start,
        }
    }

    /// Below `offset` a tombstone may be missing, with nothing else in the log that says so.
    pub(crate) fn forget_deletions(&mut self, offset: i64) {
        self.deletions_forgotten_to = self.deletions_forgotten_to.max(offset);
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

    /// How the log stands, for the journal.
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

    /// Offset after the last batch that is written, and where the next one would go.
    pub(crate) fn written(&self) -> (i64, i64, u64) {
        // A batch that is stored may still be in memory, but the segment that it is in may have ended since.
        match self.tail.back().filter(|_| self.spilled < self.tail.len()) {
            Some(last) => (last.last_offset + 1, last.segment, last.end_position()),
            None => (self.stored.end, self.stored.segment, self.stored.position),
        }
    }

    /// Notes that a segment's file was written to.
    pub(crate) fn note_dirty_segment(&mut self, segment: i64) {
        if !self.dirty_segments.contains(&segment) {
            self.dirty_segments.push(segment);
        }
    }

    /// Notes that a segment's file was written to, and that nothing but the file has what was written.
    pub(crate) fn note_unsettled(&mut self, segment: i64) {
        self.note_dirty_segment(segment);
        if !self.unsettled.contains(&segment) {
            self.unsettled.push(segment);
        }
    }
}
