//! The state guarded by a partition's lock.

mod compaction;
mod epochs;
mod fsyncs;
mod head;
mod integrity;
mod journal;
mod read_cache;
mod segments;
mod tail;
mod uploads;

use std::sync::Arc;

use chronik_records::BatchHeader;

use super::producer_ids::CountedProducerIds;
use crate::counters::LogCounters;
use crate::entry::{JournalPosition, PartitionDefinition, TruncationPoint};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::options::PartitionOptions;
use crate::queue::SegmentLocation;
pub(crate) use compaction::CleanerProgress;
use compaction::CompactionState;
pub(crate) use epochs::LeaderEpochCache;
pub(crate) use head::{ActiveSegment, LogHead, PendingTruncation};
pub use integrity::DamagedRange;
use integrity::LogIntegrity;
pub(crate) use integrity::{FullCheckStatus, RANGES_MAX};
use journal::JournalProgress;
use read_cache::ReadCache;
pub(crate) use read_cache::{CheckedPart, ReadHint};
pub(crate) use segments::{LogSegments, ManifestState, StoredEnd, StoredSegment};
pub(crate) use tail::TailBatch;

/// The mutable state of a partition's log.
pub(crate) struct LogState {
    pub(crate) options: Arc<PartitionOptions>,
    /// Whether `options` are the topic's. A recovered log has the defaults at first.
    pub(crate) is_configured: bool,
    /// Whether appends continue on a full disk, for as long as the reserve lasts.
    pub(crate) uses_reserve: bool,
    pub(crate) deleted: bool,
    pub(crate) head: LogHead,
    pub(crate) segments: LogSegments,
    pub(crate) integrity: LogIntegrity,
    pub(crate) journal: JournalProgress,
    pub(crate) producer_ids: CountedProducerIds,
    pub(crate) reads: ReadCache,
    pub(crate) compaction: CompactionState,
}

impl LogState {
    /// Creates the state of an empty log that starts at `start`.
    pub(crate) fn empty(options: Arc<PartitionOptions>, start: i64) -> Self {
        Self {
            options,
            is_configured: false,
            uses_reserve: false,
            deleted: false,
            head: LogHead::new(start, ActiveSegment::at(start)),
            segments: LogSegments::new(StoredEnd::at(start, 0, JournalPosition::default())),
            integrity: LogIntegrity::default(),
            journal: JournalProgress::default(),
            producer_ids: CountedProducerIds::default(),
            reads: ReadCache::default(),
            compaction: CompactionState::new(start),
        }
    }

    /// Fails if the log can't be used.
    pub(crate) fn usable(&self) -> Result<(), LogError> {
        if self.deleted {
            return Err(LogError::Deleted);
        }
        match self.integrity.offline() {
            Some(why) => Err(LogError::Offline(why.to_owned())),
            None => Ok(()),
        }
    }

    /// Returns the log's definition for the journal.
    pub(crate) fn definition(&self, key: PartitionKey, log_start: i64) -> PartitionDefinition {
        PartitionDefinition {
            key,
            log_start,
            end_offset: self.head.end(),
            active_base: self.head.active().segment,
            active_position: self.head.active().position,
            active_created_ms: self.head.active().created_ms,
            sealed_bytes: self.segments.stored().sealed_bytes,
        }
    }

    /// Returns the offset after the last written batch, and the location of the next one.
    pub(crate) fn written(&self) -> TruncationPoint {
        // A stored batch may still be cached, but its segment may have been sealed since.
        match self.head.tail.unspilled().next_back() {
            Some(last) => TruncationPoint {
                end: last.last_offset + 1,
                segment: last.segment,
                position: last.end_position(),
            },
            None => {
                let StoredEnd { end, segment, position, .. } = *self.segments.stored();
                TruncationPoint { end, segment, position }
            }
        }
    }

    /// Returns whether the log was never compacted.
    pub(crate) fn is_contiguous(&self) -> bool {
        self.is_configured
            && !self.options.cleanup.compact
            && !self.options.may_have_gaps
            && self.compaction.cleaned().to == 0
    }

    pub(crate) fn is_manifest_due(&self) -> bool {
        let count = self.segments.settled().len();
        count > 0
            && self.segments.manifest() != ManifestState::Lists(count)
            && !self.head.is_truncating()
            && self.usable().is_ok()
    }

    /// Returns whether the last segment or the tail holds batches, and all of them are below `log_start`.
    pub(crate) fn is_emptied(&self, log_start: i64) -> bool {
        let has_batches = self.segments.stored().position > 0 || self.head.tail.has_unspilled();
        has_batches
            && self.head.end() <= log_start
            && self.written().end == self.head.end()
            && !self.head.is_truncating()
    }

    /// Returns whether the truncated batches are only in memory and the journal, and none of them started a segment,
    /// whose name the next segment could reuse.
    pub(crate) fn is_in_memory_alone(&self, point: TruncationPoint) -> bool {
        let mut gone = self.head.tail.batches().rev().take_while(|batch| batch.base_offset >= point.end);
        // A direct batch has no bytes here.
        point.position > 0
            && self.segments.stored().end <= point.end
            && gone.all(|batch| batch.segment == point.segment && !batch.bytes.is_empty())
    }

    /// Advances past an appended batch. Only the `bytes` of a control batch are read.
    #[inline]
    pub(crate) fn advance(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        location: SegmentLocation,
        now_ms: i64,
    ) {
        if location.position == 0 {
            // Even if the file exists: a crashed run may have created it without fsyncing the directory.
            self.segments.fsyncs.note_directory_change(location.segment);
        }
        self.head.advance(header, bytes, location, now_ms);
    }

    /// Truncates everything but the stored segments. Returns the segments that held truncated unspilled direct batches.
    pub(crate) fn truncate_memory(
        &mut self,
        point: TruncationPoint,
        log_start: i64,
        counters: &LogCounters,
    ) -> Vec<i64> {
        let (freed, segments) = self.head.tail.truncate(point.end);
        freed.uncount(counters);
        if self.segments.stored().end > point.end {
            // The remainder only caches stored batches.
            self.head.tail.clear().uncount(counters);
        }
        self.head.truncate(point, log_start);
        self.segments.forget_files_after(point.segment);
        self.compaction.on_truncation(point.end);
        self.integrity.on_rewrite(|range| range.next_offset > point.end);
        self.reads.invalidate();
        segments
    }

    /// Makes this the state of an empty log at `offset`, whose old files still exist.
    pub(crate) fn reset(&mut self, offset: i64, counters: &LogCounters) {
        self.head.tail.clear().uncount(counters);
        self.head.reset(offset);
        self.segments.reset(offset, self.journal.applied());
        self.compaction.on_reset(offset);
        self.integrity.on_reset();
        self.reads.invalidate();
    }
}
