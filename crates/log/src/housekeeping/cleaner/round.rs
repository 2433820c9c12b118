//! Decides which records a compaction round retains. Pure logic: no I/O and no clock.
//!
//! Aborted records (KIP-98) are removed and supersede nothing. A marker is retained while a pass finds batches of its
//! transaction, and then for `delete.retention.ms`, because a consumer may already have read some of them.

use std::collections::HashSet;

use bytes::Bytes;
use chronik_records::{
    Attributes, Batch, BatchHeader, EndTransaction, FilterError, FilterOptions, FilteredBatch,
    NO_PRODUCER_ID, NO_TIMESTAMP, Record, delete_later, empty_batch, filter_batch,
};

use super::keys::OffsetMap;
use crate::partition::{AbortedRanges, ProducerAnchor};

/// Delay before rechecking tombstones that a replica has yet to copy, in milliseconds.
const RECHECK_MS: i64 = 30_000;

/// The inputs of a compaction round.
pub(super) struct Round {
    /// The latest offset of each key.
    pub(super) keys: OffsetMap,
    /// Wall clock time, in milliseconds since the Unix epoch.
    pub(super) now_ms: i64,
    /// The delete horizon for newly seen tombstones: now plus `delete.retention.ms`.
    pub(super) horizon_ms: i64,
    /// Expired tombstones from this offset on are retained, because a replica has yet to copy them.
    pub(super) copied_from: i64,
    /// The log start offset. Records below it are deleted.
    pub(super) log_start: i64,
    /// Offset after the last one that may be cleaned.
    pub(super) end: i64,
    /// The batch that holds each idempotent producer's state below `end`. Later batches may still be truncated.
    pub(super) producers: Vec<(i64, ProducerAnchor)>,
    /// The offsets at which leader epochs start, in ascending order.
    pub(super) epoch_starts: Vec<i64>,
    /// Maximum decompressed size of a batch, in bytes.
    pub(super) max_decompressed_bytes: usize,
}

/// The result of cleaning a batch.
pub(super) struct CleanedBatch {
    pub(super) filtered: FilteredBatch,
    /// When the retained tombstones may be removed; `None` if there are none.
    pub(super) horizon_ms: Option<i64>,
    /// Offset of the last expired tombstone removed. The log no longer records the deletion of its key.
    pub(super) last_deletion: Option<i64>,
    /// Offset of a marker whose transaction has no records left.
    pub(super) lone_marker: Option<i64>,
}

impl CleanedBatch {
    /// Returns the result for a batch that is removed entirely.
    pub(super) fn removed() -> Self {
        Self { filtered: FilteredBatch::Removed, horizon_ms: None, last_deletion: None, lone_marker: None }
    }
}

/// The producers whose batches the pass has seen since their last marker. A pass begins at the log start.
#[derive(Default)]
pub(super) struct OngoingTransactions(HashSet<i64>);

impl OngoingTransactions {
    /// Records a data batch.
    pub(super) fn batch(&mut self, header: &BatchHeader) {
        if header.attributes.is_transactional() {
            self.0.insert(header.producer_id);
        }
    }
}

impl Round {
    /// Decides which records of a batch to retain.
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
            return Ok(CleanedBatch { filtered: FilteredBatch::Unchanged, ..CleanedBatch::removed() });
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

    /// Returns when to recheck records that are only retained for a lagging replica.
    pub(super) fn recheck_ms(&self) -> i64 {
        self.now_ms.saturating_add(RECHECK_MS)
    }

    /// Returns whether a batch must be retained even without records. This applies to:
    ///
    /// - the round's last batch, so that consumers and followers can reach the log's last offset;
    /// - each leader epoch's last batch, from which a copy of the log learns where the epoch ends;
    /// - each producer's last batch, from which its next sequence is rebuilt;
    /// - the marker that began a producer's epoch, if no batch followed it.
    pub(super) fn is_needed_empty(&self, header: &BatchHeader) -> bool {
        header.next_offset() == self.end
            || self.epoch_starts.binary_search(&header.next_offset()).is_ok()
            || ProducerAnchor::is_in(&self.producers, header)
    }

    /// Builds an empty batch from offset `from` to the round's end. It is needed if an older version, which did not
    /// retain the last batch, compacted the log.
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

    /// Decides whether to retain a control batch.
    fn keep_marker(
        &self,
        batch: &Batch<'_>,
        met: &mut OngoingTransactions,
    ) -> Result<CleanedBatch, FilterError> {
        let header = batch.header();
        let as_it_is = |horizon_ms| CleanedBatch {
            filtered: FilteredBatch::Unchanged,
            horizon_ms,
            ..CleanedBatch::removed()
        };
        let is_empty = header.record_count == 0;
        if !is_empty && (EndTransaction::read(batch).is_none() || met.0.remove(&header.producer_id)) {
            return Ok(as_it_is(None));
        }
        if is_empty {
            return Ok(if self.is_needed_empty(header) { as_it_is(None) } else { CleanedBatch::removed() });
        }
        let offset = header.last_offset();
        let kept = match header.delete_horizon() {
            None => {
                let filtered = FilteredBatch::Rewritten(delete_later(batch, self.horizon_ms)?);
                CleanedBatch { filtered, horizon_ms: Some(self.horizon_ms), ..CleanedBatch::removed() }
            }
            Some(horizon) if horizon > self.now_ms => as_it_is(Some(horizon)),
            Some(_) if offset >= self.copied_from => as_it_is(Some(self.recheck_ms())),
            Some(_) => {
                let filtered = if self.is_needed_empty(header) {
                    let emptied = empty_batch(header);
                    FilteredBatch::Rewritten(emptied.map_err(|error| FilterError::new(header, error))?)
                } else {
                    FilteredBatch::Removed
                };
                // A replica that has batches of the transaction would wait for this marker forever.
                CleanedBatch { filtered, last_deletion: Some(offset), ..CleanedBatch::removed() }
            }
        };
        Ok(CleanedBatch { lone_marker: Some(offset), ..kept })
    }
}
