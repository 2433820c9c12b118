//! The known and the suspected damage in a log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use super::segments::{LogSegments, StoredSegment};
use crate::error::LogError;

/// Maximum number of corrupt ranges tracked per log. Reads treat further ones as undiscovered.
pub(crate) const RANGES_MAX: usize = 1_024;
/// How long a failed read is reported, unless another one fails.
const READ_FAILURE_MS: u64 = 30_000;
/// Reads count as failing after this many inspections in a row have found no cause.
const UNEXPLAINED_MAX: u8 = 3;
/// How long the result of [`LogIntegrity::full_check`] holds.
const CONFIRMED_MS: u64 = 60_000;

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

/// The progress of [`LogIntegrity::full_check`].
#[derive(Clone, Default)]
enum FullCheck {
    #[default]
    None,
    /// The segments with these base offsets remain.
    Running(Box<std::ops::Range<i64>>),
    ValidUntil(u64),
}

/// The result of [`LogIntegrity::full_check`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FullCheckStatus {
    /// The scrubber must be notified.
    Started,
    /// Segments still wait for their inspection.
    Running,
    /// All segments were inspected recently.
    Complete,
}

/// The repairs of one segment. A scan that overlaps one sees half-written ranges.
#[derive(Default)]
struct SegmentRepairs {
    completed: u64,
    /// Alive while a repair has written a part of its range.
    writer: Weak<()>,
}

/// What makes a log, or a part of it, unreadable.
#[derive(Default)]
pub(crate) struct LogIntegrity {
    /// Why the whole log is offline. A thin pointer, because every partition has one.
    offline: Option<Arc<String>>,
    /// Ordered by offset.
    ranges: Vec<DamagedRange>,
    /// Incremented when segments are truncated or rewritten, which invalidates earlier scans.
    generation: u64,
    /// By base offset.
    repairs: BTreeMap<i64, SegmentRepairs>,
    /// The segments that wait for an inspection, by base offset. Their reads are verified meanwhile.
    suspects: BTreeSet<i64>,
    /// The latest failed read, and until when it is reported.
    read_failure: Option<Box<(String, u64)>>,
    /// The number of consecutive inspections that found nothing, and when the count expires.
    unexplained: (u8, u64),
    full_check: FullCheck,
    /// Whether no other replica can repair the ranges.
    is_unrepairable: bool,
}

impl LogIntegrity {
    /// Segments were truncated or rewritten. Forgets the ranges for which `is_gone` is true.
    pub(crate) fn on_rewrite(&mut self, is_gone: impl Fn(&DamagedRange) -> bool) {
        self.ranges.retain(|range| !is_gone(range));
        self.generation += 1;
    }

    /// Invalidates scans of a segment for as long as `writer` is alive.
    pub(crate) fn on_repair_write(&mut self, segment: i64, writer: Weak<()>) {
        self.repairs.entry(segment).or_default().writer = writer;
    }

    /// Forgets a range that was repaired, and invalidates earlier scans of its segment.
    pub(crate) fn on_repair(&mut self, repaired: &DamagedRange) {
        self.ranges.retain(|range| range != repaired);
        let repairs = self.repairs.entry(repaired.segment).or_default();
        *repairs = SegmentRepairs { completed: repairs.completed + 1, writer: Weak::new() };
    }

    /// Returns a number that rises when a segment is truncated, rewritten or repaired.
    pub(crate) fn generation_of(&self, segment: i64) -> u64 {
        self.generation + self.repairs.get(&segment).map_or(0, |repairs| repairs.completed)
    }

    pub(crate) fn is_unchanged_since(&self, segment: i64, generation: u64) -> bool {
        self.generation_of(segment) == generation
            && self.repairs.get(&segment).is_none_or(|repairs| repairs.writer.strong_count() == 0)
    }

    pub(crate) fn needs_inspection(&self) -> bool {
        !self.suspects.is_empty() || matches!(self.full_check, FullCheck::Running(_))
    }

    pub(crate) fn is_suspect(&self, segment: i64) -> bool {
        self.suspects.contains(&segment)
    }

    /// Returns whether a segment is suspect or has corrupt ranges.
    pub(crate) fn concerns(&self, segment: i64) -> bool {
        self.is_suspect(segment) || self.ranges.iter().any(|range| range.segment == segment)
    }

    /// Returns whether a segment has a corrupt range with records from `log_start` on.
    pub(crate) fn has_live_damage(&self, segment: i64, log_start: i64) -> bool {
        self.ranges.iter().any(|range| range.segment == segment && range.next_offset > log_start)
    }

    fn error(&self, range: &DamagedRange) -> LogError {
        let (path, first, next) = (range.path.clone(), range.first_offset, range.next_offset);
        LogError::Corrupt { path, first, next, is_repairing: !self.is_unrepairable }
    }

    pub(crate) fn contains(&self, range: &DamagedRange) -> bool {
        self.ranges.contains(range)
    }

    /// Forgets the ranges in segments before `segment`, which were removed.
    pub(crate) fn forget_before(&mut self, segment: i64) {
        self.ranges.retain(|range| range.segment >= segment);
        self.repairs.retain(|base, _| *base >= segment);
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
                return Err(self.error(range));
            }
            begin = range.bytes.end;
        }
        Ok((segment, begin))
    }

    /// Returns the error for a position in a known corrupt range.
    pub(crate) fn explain(&self, segment: i64, position: u64) -> Option<LogError> {
        let is_it = |range: &&DamagedRange| range.segment == segment && range.bytes.contains(&position);
        self.ranges.iter().find(is_it).map(|range| self.error(range))
    }

    /// Returns the corrupt ranges that end above `log_start`.
    pub(crate) fn ranges_above(&self, log_start: i64) -> impl Iterator<Item = &DamagedRange> {
        self.ranges.iter().filter(move |range| range.next_offset > log_start)
    }

    /// Returns the position in a segment after its last corrupt range below `log_start`, or 0. Such a range is never
    /// repaired.
    pub(crate) fn end_of_deleted_damage(&self, segment: i64, log_start: i64) -> u64 {
        let is_deleted = |range: &&DamagedRange| range.segment == segment && range.next_offset <= log_start;
        self.ranges.iter().rfind(is_deleted).map_or(0, |range| range.bytes.end)
    }

    /// Replaces a segment's corrupt ranges with those that a scan has `found`. A log's first ones count as repairable if
    /// it `is_replicated`.
    pub(crate) fn record_scan(&mut self, segment: i64, found: &[DamagedRange], is_replicated: bool) {
        if self.ranges.is_empty() {
            self.is_unrepairable = !is_replicated;
        }
        self.ranges.retain(|range| range.segment != segment);
        self.ranges.extend(found.iter().take(RANGES_MAX.saturating_sub(self.ranges.len())).cloned());
        self.ranges.sort_by_key(|range| range.first_offset);
    }

    pub(crate) fn set_repairable(&mut self, is_repairable: bool) {
        self.is_unrepairable = !is_repairable;
    }

    #[inline]
    pub(crate) fn offline(&self) -> Option<&str> {
        self.offline.as_deref().map(String::as_str)
    }

    pub(crate) fn take_offline(&mut self, why: &str) {
        self.offline = Some(Arc::new(why.to_owned()));
    }

    /// Forgets all damage, because the log was discarded.
    pub(super) fn on_reset(&mut self) {
        self.offline = None;
        self.on_rewrite(|_| true);
    }

    /// Returns the error of a read that the disk has failed recently. `now_ms` is monotonic, here and below.
    pub(crate) fn read_failure(&self, now_ms: impl FnOnce() -> u64) -> Option<&str> {
        let (error, until_ms) = self.read_failure.as_deref()?;
        (now_ms() < *until_ms).then_some(error)
    }

    /// Returns whether no earlier failure is still reported.
    pub(crate) fn note_read_failure(&mut self, error: &str, now_ms: u64) -> bool {
        let is_new = self.read_failure(|| now_ms).is_none();
        self.read_failure = Some(Box::new((error.into(), now_ms + READ_FAILURE_MS)));
        is_new
    }

    /// Returns whether reads keep failing although the inspections find nothing.
    pub(crate) fn has_unexplained_failures(&self, now_ms: u64) -> bool {
        self.unexplained.0 >= UNEXPLAINED_MAX && now_ms < self.unexplained.1
    }

    /// Returns whether the segment was not waiting for an inspection yet.
    pub(crate) fn suspect(&mut self, segment: i64) -> bool {
        self.suspects.insert(segment)
    }

    /// Starts an inspection of all segments below `end`, unless one is running or recent.
    pub(crate) fn full_check(&mut self, end: i64, now_ms: u64) -> FullCheckStatus {
        match self.full_check {
            FullCheck::Running(_) => FullCheckStatus::Running,
            FullCheck::ValidUntil(until_ms) if now_ms < until_ms && self.suspects.is_empty() => {
                FullCheckStatus::Complete
            }
            FullCheck::ValidUntil(until_ms) if now_ms < until_ms => FullCheckStatus::Running,
            _ => {
                self.full_check = FullCheck::Running(Box::new(i64::MIN..end));
                FullCheckStatus::Started
            }
        }
    }

    /// Returns the next segment to inspect: a suspect one, or else the next of a full check.
    pub(crate) fn next_inspection(
        &mut self,
        segments: &LogSegments,
        log_start: i64,
        now_ms: u64,
    ) -> Option<StoredSegment> {
        while let Some(&base) = self.suspects.first() {
            match segments.first_from(base).filter(|found| found.base == base && found.end > log_start) {
                Some(segment) => return Some(segment),
                None => self.suspects.remove(&base),
            };
        }
        let FullCheck::Running(bases) = &self.full_check else { return None };
        let next = segments.first_from(bases.start).filter(|segment| segment.base < bases.end);
        if next.is_none() {
            self.full_check = FullCheck::ValidUntil(now_ms + CONFIRMED_MS);
        }
        next
    }

    pub(crate) fn finish_inspection(&mut self, segment: i64, is_intact: bool, now_ms: u64) {
        if self.suspects.remove(&segment) {
            let earlier = if now_ms < self.unexplained.1 { self.unexplained.0 } else { 0 };
            self.unexplained =
                (if is_intact { earlier.saturating_add(1) } else { 0 }, now_ms + READ_FAILURE_MS);
        } else if let FullCheck::Running(bases) = &mut self.full_check {
            bases.start = segment + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::segments::StoredEnd;
    use super::*;
    use crate::segment::Sealed;

    /// Returns segments at the offsets 0 and 10, with ten bytes for each offset.
    fn segments() -> LogSegments {
        let stored =
            StoredEnd { end: 20, segment: 10, position: 100, sealed_bytes: 100, ..StoredEnd::default() };
        let mut segments = LogSegments::new(stored);
        segments.on_listed(vec![Sealed { base: 0, size: 100, max_timestamp: None }]);
        segments
    }

    #[test]
    fn reads_stop_before_a_corrupt_range_and_resume_after_it() {
        let (mut integrity, first) = (LogIntegrity::default(), segments().find(0).unwrap());
        let range =
            DamagedRange { path: PathBuf::new(), first_offset: 3, next_offset: 5, segment: 0, bytes: 30..50 };
        integrity.record_scan(0, std::slice::from_ref(&range), true);
        assert_eq!(
            integrity.intact_part(first, 2).unwrap(),
            (StoredSegment { size: 30, end: 3, ..first }, 0)
        );
        assert!(matches!(integrity.intact_part(first, 4), Err(LogError::Corrupt { is_repairing: true, .. })));
        assert_eq!(integrity.intact_part(first, 5).unwrap(), (first, 50));
        let generation = integrity.generation_of(0);
        integrity.on_repair(&range);
        assert!(!integrity.concerns(0) && !integrity.is_unchanged_since(0, generation));
    }

    #[test]
    fn a_full_check_visits_every_segment_after_the_suspects_and_expires() {
        let (mut integrity, segments, mut visited) = (LogIntegrity::default(), segments(), Vec::new());
        assert_eq!(integrity.full_check(20, 0), FullCheckStatus::Started);
        // No segment starts at offset 5.
        assert!(integrity.suspect(5) && integrity.suspect(10) && !integrity.suspect(10));
        while let Some(segment) = integrity.next_inspection(&segments, 0, 0) {
            assert_eq!(integrity.full_check(20, 0), FullCheckStatus::Running);
            integrity.finish_inspection(segment.base, true, 0);
            visited.push(segment.base);
        }
        assert_eq!(visited, [10, 0, 10]);
        assert_eq!(integrity.full_check(20, CONFIRMED_MS - 1), FullCheckStatus::Complete);
        assert_eq!(integrity.full_check(20, CONFIRMED_MS), FullCheckStatus::Started);
    }

    #[test]
    fn failures_without_a_cause_count_only_in_a_row() {
        let mut integrity = LogIntegrity::default();
        let failing = [true, true, false, true, true, true].map(|is_intact| {
            integrity.suspect(0);
            integrity.finish_inspection(0, is_intact, 0);
            integrity.has_unexplained_failures(0)
        });
        assert_eq!(failing, [false, false, false, false, false, true]);
        assert!(!integrity.has_unexplained_failures(READ_FAILURE_MS));
    }
}
