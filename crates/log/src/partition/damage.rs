//! Corruption that the scrubber has found in a log. Reads avoid it, so that only the corrupt batches are lost.

use std::path::PathBuf;

use super::{LogState, PartitionLog, StoredSegment};
use crate::error::LogError;

/// Maximum number of corrupt ranges tracked per log. Reads treat further ones as undiscovered.
pub(crate) const RANGES_MAX: usize = 1_024;

/// Consecutive batches of a segment that can't be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedRange {
    /// The segment's file.
    pub path: PathBuf,
    /// The first corrupt offset.
    pub first_offset: i64,
    /// The first offset after the corrupt range.
    pub next_offset: i64,
    /// Base offset of the segment.
    pub(crate) segment: i64,
    /// The bytes in the file.
    pub(crate) bytes: std::ops::Range<u64>,
}

impl DamagedRange {
    fn error(&self) -> LogError {
        LogError::Corrupt { path: self.path.clone(), first: self.first_offset, next: self.next_offset }
    }
}

/// The known corruption in a log. It is not persisted: the scrubber finds it again after a restart.
#[derive(Default)]
pub(crate) struct KnownDamage {
    /// Ordered by offset.
    ranges: Vec<DamagedRange>,
    /// Incremented when segments are truncated or rewritten, which invalidates earlier scans.
    generation: u64,
}

impl KnownDamage {
    /// Segments were truncated or rewritten. Forgets the ranges for which `is_gone` is true.
    pub(crate) fn on_rewrite(&mut self, is_gone: impl Fn(&DamagedRange) -> bool) {
        self.ranges.retain(|range| !is_gone(range));
        self.generation += 1;
    }

    /// Forgets a range that was repaired. The generation stays, so that the scan of another segment still counts.
    pub(crate) fn on_repair(&mut self, repaired: &DamagedRange) {
        self.ranges.retain(|range| range != repaired);
    }

    pub(crate) fn contains(&self, range: &DamagedRange) -> bool {
        self.ranges.contains(range)
    }

    /// Forgets the ranges in segments before `segment`, which were removed.
    pub(crate) fn forget_before(&mut self, segment: i64) {
        self.ranges.retain(|range| range.segment >= segment);
    }

    /// Returns the intact part of `segment` that holds `offset`: the segment up to the next corrupt range, and the
    /// part's start position.
    pub(crate) fn intact_part(
        &self,
        mut segment: StoredSegment,
        offset: i64,
    ) -> Result<(StoredSegment, u64), LogError> {
        let (base, mut begin) = (segment.base, 0);
        for range in self.ranges.iter().filter(|range| range.segment == base) {
            if offset < range.first_offset {
                (segment.size, segment.end) = (range.bytes.start, range.first_offset);
                break;
            }
            if offset < range.next_offset {
                return Err(range.error());
            }
            begin = range.bytes.end;
        }
        Ok((segment, begin))
    }

    /// Returns the error to report instead of `error`, if that concerns known corruption.
    pub(crate) fn explain(&self, error: &LogError) -> Option<LogError> {
        let LogError::Damaged { path, position, .. } = error else { return None };
        let is_it = |range: &&DamagedRange| range.path == *path && range.bytes.contains(position);
        self.ranges.iter().find(is_it).map(DamagedRange::error)
    }
}

impl LogState {
    /// Returns the first stored segment with a base offset of at least `base`.
    fn stored_from(&self, base: i64) -> Option<StoredSegment> {
        let active = Some(self.stored_active()).filter(|active| active.base >= base && active.size > 0);
        self.stored_sealed(self.sealed.partition_point(|sealed| sealed.base < base)).or(active)
    }
}

impl PartitionLog {
    /// Returns the corrupt ranges that the scrubber has found above the log start offset. Only reads of these offsets
    /// fail.
    pub fn damaged_ranges(&self) -> Vec<DamagedRange> {
        let log_start = self.log_start_offset();
        self.lock().damage.ranges.iter().filter(|range| range.next_offset > log_start).cloned().collect()
    }

    /// Returns whether the log is offline or has [corrupt ranges](PartitionLog::damaged_ranges).
    pub fn is_damaged(&self) -> bool {
        let log_start = self.log_start_offset();
        let state = self.lock();
        state.offline.is_some() || state.damage.ranges.iter().any(|range| range.next_offset > log_start)
    }

    /// Returns the first segment to scrub from base offset `base` on, and the generation to pass to
    /// [`PartitionLog::record_scrub`].
    pub(crate) fn segment_to_scrub(&self, base: i64) -> Result<Option<(StoredSegment, u64)>, LogError> {
        self.lock().usable()?;
        self.ensure_listed()?;
        let state = self.lock();
        Ok(state.stored_from(base).map(|segment| (segment, state.damage.generation)))
    }

    /// Replaces a segment's known corrupt ranges with those that a scan has `found`. Returns false if the segment
    /// changed during the scan.
    pub(crate) fn record_scrub(&self, segment: i64, generation: u64, found: &[DamagedRange]) -> bool {
        // Wait for any file change in progress.
        let _io = self.lock_io();
        let mut state = self.lock();
        let is_there = state.stored_from(segment).is_some_and(|stored| stored.base == segment);
        if !is_there || state.deleted || state.truncating.is_some() || state.damage.generation != generation {
            return false;
        }
        let ranges = &mut state.damage.ranges;
        ranges.retain(|range| range.segment != segment);
        ranges.extend(found.iter().take(RANGES_MAX.saturating_sub(ranges.len())).cloned());
        ranges.sort_by_key(|range| range.first_offset);
        true
    }
}
