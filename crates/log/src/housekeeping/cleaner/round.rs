//! What a round of compaction keeps of a log. Decisions only: no I/O and no clock.

use bytes::Bytes;
use chronik_records::{
    Attributes, Batch, BatchHeader, FilterError, FilterOptions, Filtered, NO_PRODUCER_ID, NO_TIMESTAMP,
    Record, empty_batch, filter_batch,
};

use super::keys::OffsetMap;
use super::transactions::OngoingTransactions;
use crate::partition::{AbortedRanges, ProducerAnchor};

/// Tombstones that a replica is still to get are looked at again after that time, in milliseconds.
const RECHECK_MS: i64 = 30_000;

/// What a round knows when it begins.
pub(super) struct Round {
    /// Where each key was last.
    pub(super) keys: OffsetMap,
    /// Wall clock time, in milliseconds since the Unix epoch.
    pub(super) now_ms: i64,
    /// Tombstones that are met for the first time go after that time (`delete.retention.ms` from now).
    pub(super) horizon_ms: i64,
    /// Tombstones from there on stay although their time is over: a replica is still to get them.
    pub(super) copied_from: i64,
    /// Records below it are deleted.
    pub(super) log_start: i64,
    /// Offset after the last one that may be cleaned.
    pub(super) end: i64,
    /// What tells of each idempotent producer how it goes on, below `end`: what is above may be taken back.
    pub(super) producers: Vec<(i64, ProducerAnchor)>,
    /// What the records of a batch may decompress to, in bytes.
    pub(super) max_decompressed_bytes: usize,
}

/// What stays of a batch.
pub(super) struct CleanedBatch {
    pub(super) filtered: Filtered,
    /// When the tombstones that stay in it may go; `None` if there are none.
    pub(super) horizon_ms: Option<i64>,
    /// Offset of the last tombstone that goes because its time is over: nothing in the log says any more that
    /// its key was deleted.
    pub(super) last_deletion: Option<i64>,
    /// Offset of a marker of whose transaction nothing else is left.
    pub(super) lone_marker: Option<i64>,
}

impl CleanedBatch {
    /// Nothing.
    pub(super) fn removed() -> Self {
        Self { filtered: Filtered::Removed, horizon_ms: None, last_deletion: None, lone_marker: None }
    }
}

impl Round {
    /// Decides what stays of a batch.
    pub(super) fn keep(
        &self,
        batch: &Batch<'_>,
        aborted: &AbortedRanges,
        met: &mut OngoingTransactions,
    ) -> Result<CleanedBatch, FilterError> {
        let header = batch.header();
        if header.base_offset >= self.keys.end {
            // The key map has not seen these records, so the values that their tombstones delete are still in
            // the log. A later pass cleans them.
            return Ok(CleanedBatch { filtered: Filtered::Unchanged, ..CleanedBatch::removed() });
        }
        if header.attributes.is_control() {
            return self.keep_marker(batch, met);
        }
        met.batch(header);
        let is_aborted = aborted.contain(header);
        // A delete horizon applies to all tombstones of a batch, so it waits until the key map covers them all.
        let is_covered = header.next_offset() <= self.keys.end;
        let options = FilterOptions {
            delete_horizon: is_covered.then_some(self.horizon_ms),
            retain_empty: self.is_needed_empty(header),
            max_decompressed_bytes: self.max_decompressed_bytes,
        };
        let horizon = header.delete_horizon();
        let is_over = horizon.is_some_and(|horizon| horizon <= self.now_ms);
        let (mut horizon_ms, mut last_deletion) = (None, None);
        let filtered = filter_batch(batch, &options, |record: &Record<'_>| {
            if is_aborted || record.offset < self.log_start || !self.keys.is_latest(record) {
                return false;
            }
            if record.value.is_some() || !is_covered {
                return true;
            }
            if is_over && record.offset < self.copied_from {
                last_deletion = Some(record.offset);
                return false;
            }
            horizon_ms = Some(if is_over { self.recheck_ms() } else { horizon.unwrap_or(self.horizon_ms) });
            true
        })?;
        Ok(CleanedBatch { filtered, horizon_ms, last_deletion, lone_marker: None })
    }

    /// When to look again at what only stays because a replica is still to get it.
    pub(super) fn recheck_ms(&self) -> i64 {
        self.now_ms.saturating_add(RECHECK_MS)
    }

    /// Whether a batch stays even if none of its records does. The round's last one does, so that the log's
    /// last offset stays within the reach of readers and of followers. So does the last one of each producer:
    /// whoever builds the log from its batches knows by it which sequence comes next. Where a marker began
    /// the producer's epoch, and nothing came since, it is the marker that tells of it.
    pub(super) fn is_needed_empty(&self, header: &BatchHeader) -> bool {
        header.next_offset() == self.end || ProducerAnchor::is_in(&self.producers, header)
    }

    /// A batch without records from offset `from` to the round's end. It is missing where a build that kept
    /// no last batch has compacted the log.
    pub(super) fn last_batch(&self, from: i64, leader_epoch: i32) -> Option<Bytes> {
        let header = BatchHeader {
            base_offset: from,
            batch_length: 0,
            partition_leader_epoch: leader_epoch,
            crc: 0,
            attributes: Attributes::default(),
            last_offset_delta: i32::try_from(self.end - 1 - from).ok().filter(|delta| *delta >= 0)?,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            producer_id: NO_PRODUCER_ID,
            producer_epoch: -1,
            base_sequence: -1,
            record_count: 0,
        };
        empty_batch(&header).ok()
    }
}
