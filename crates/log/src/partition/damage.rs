//! Damage in a log. A read that meets corruption marks its segment as suspect, and the scrubber determines the extent at once.
//! Reads then avoid the corrupt ranges, and the rest of the log stays online.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Weak;

use super::{PartitionLog, StoredSegment};
use crate::error::LogError;
use crate::files::FileKind;
use crate::segment::parse_log_name;

/// Maximum number of corrupt ranges tracked per log. Reads treat further ones as undiscovered.
pub(crate) const RANGES_MAX: usize = 1_024;
/// How long a failed read is reported, unless another one fails.
const READ_FAILURE_MS: u64 = 30_000;
/// Reads count as failing after this many inspections in a row have found no cause.
const UNEXPLAINED_MAX: u8 = 3;
/// How long the result of [`PartitionLog::confirm_intact`] holds.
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

/// The progress of [`PartitionLog::confirm_intact`].
#[derive(Clone, Default)]
enum FullCheck {
    #[default]
    None,
    /// The segments with these base offsets remain.
    Running(Box<std::ops::Range<i64>>),
    ValidUntil(u64),
}

/// The repairs of one segment. A scan that overlaps one sees half-written ranges.
#[derive(Default)]
struct SegmentRepairs {
    completed: u64,
    /// Alive while a repair has written a part of its range.
    writer: Weak<()>,
}

/// The known and the suspected damage in a log.
#[derive(Default)]
pub(crate) struct KnownDamage {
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
    /// See [`PartitionLog::set_repairable`].
    is_unrepairable: bool,
}

impl KnownDamage {
    /// Segments were truncated or rewritten. Forgets the ranges for which `is_gone` is true.
    pub(crate) fn on_rewrite(&mut self, is_gone: impl Fn(&DamagedRange) -> bool) {
        self.ranges.retain(|range| !is_gone(range));
        self.generation += 1;
    }

    /// Invalidates scans of a segment for as long as `writer` is alive.
    pub(super) fn on_repair_write(&mut self, segment: i64, writer: Weak<()>) {
        self.repairs.entry(segment).or_default().writer = writer;
    }

    /// Forgets a range that was repaired, and invalidates earlier scans of its segment.
    pub(crate) fn on_repair(&mut self, repaired: &DamagedRange) {
        self.ranges.retain(|range| range != repaired);
        let repairs = self.repairs.entry(repaired.segment).or_default();
        *repairs = SegmentRepairs { completed: repairs.completed + 1, writer: Weak::new() };
    }

    fn generation_of(&self, segment: i64) -> u64 {
        self.generation + self.repairs.get(&segment).map_or(0, |repairs| repairs.completed)
    }

    fn is_unchanged_since(&self, segment: i64, generation: u64) -> bool {
        self.generation_of(segment) == generation
            && self.repairs.get(&segment).is_none_or(|repairs| repairs.writer.strong_count() == 0)
    }

    fn needs_inspection(&self) -> bool {
        !self.suspects.is_empty() || matches!(self.full_check, FullCheck::Running(_))
    }

    pub(super) fn is_suspect(&self, segment: i64) -> bool {
        self.suspects.contains(&segment)
    }

    /// Returns whether a segment is suspect or has corrupt ranges.
    pub(crate) fn concerns(&self, segment: i64) -> bool {
        self.is_suspect(segment) || self.ranges.iter().any(|range| range.segment == segment)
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
    fn explain(&self, segment: i64, position: u64) -> Option<LogError> {
        let is_it = |range: &&DamagedRange| range.segment == segment && range.bytes.contains(&position);
        self.ranges.iter().find(is_it).map(|range| self.error(range))
    }
}

impl PartitionLog {
    /// Handles the failure of a read, and returns the error to report.
    pub(crate) fn damage(&self, error: LogError) -> LogError {
        let (path, position) = match &error {
            LogError::Damaged { path, position, .. } => (path, Some(*position)),
            LogError::Io { path, source, .. } if source.kind() == io::ErrorKind::NotFound => (path, Some(0)),
            LogError::Io { path, action: "open" | "read" | "stat" | "list", .. } if !error.is_full() => {
                (path, None)
            }
            _ => return error,
        };
        let segment = path.file_name().and_then(|name| parse_log_name(name.to_str()?));
        let state = self.lock();
        if let Some(known) = segment.zip(position).and_then(|(base, at)| state.damage.explain(base, at)) {
            return known;
        }
        let (count, until_ms) = state.damage.unexplained;
        drop(state);
        if position.is_none() || (count >= UNEXPLAINED_MAX && self.shared.clock.monotonic_ms() < until_ms) {
            self.note_read_failure(&error.to_string());
        }
        if let Some(base) = segment {
            self.suspect(base);
        }
        error
    }

    /// Like `damage`, for a read of the files at `version`. If they have changed since, the error is no evidence.
    pub(crate) fn damage_since(&self, version: u64, error: LogError) -> LogError {
        if !matches!(error, LogError::Damaged { .. } | LogError::Io { .. }) || error.is_full() {
            return error;
        }
        if self.changed_since(version) {
            let source = io::Error::other("segments were replaced during the read; retry");
            return LogError::Io { action: "use", path: self.dir(), source };
        }
        self.damage(error)
    }

    /// Takes the log offline if `error` is damage. This is for reads without which the log's state is unknown.
    pub(super) fn offline_if_damaged(&self, error: LogError) -> LogError {
        let error = match error {
            LogError::Io { path, source, .. } if source.kind() == io::ErrorKind::NotFound => {
                LogError::Damaged { path, position: 0, what: "the file is missing".to_owned() }
            }
            error => error,
        };
        if matches!(error, LogError::Damaged { .. }) {
            self.take_offline(&error.to_string());
        }
        error
    }

    /// Has the scrubber inspect a segment now.
    pub(crate) fn suspect(&self, segment: i64) {
        let is_new = self.lock().damage.suspects.insert(segment);
        if is_new && let Ok(housekeeper) = self.shared.housekeeper() {
            housekeeper.inspect(self.key);
        }
    }

    pub(crate) fn note_read_failure(&self, error: &str) {
        let is_new = self.read_failure().is_none();
        let until_ms = self.shared.clock.monotonic_ms() + READ_FAILURE_MS;
        self.lock().damage.read_failure = Some(Box::new((error.into(), until_ms)));
        if is_new && let Ok(housekeeper) = self.shared.housekeeper() {
            tracing::error!(partition = %self.key, error, "failed to read the log; check the disk");
            housekeeper.on_damage(self.key);
        }
    }

    /// Returns the error of a read that the disk has failed recently.
    pub fn read_failure(&self) -> Option<String> {
        let state = self.lock();
        let (error, until_ms) = state.damage.read_failure.as_deref()?;
        (self.shared.clock.monotonic_ms() < *until_ms).then(|| error.clone())
    }

    /// States whether another replica may yet repair the corrupt ranges. If so, reading them is a retriable error.
    pub fn set_repairable(&self, is_repairable: bool) {
        self.lock().damage.is_unrepairable = !is_repairable;
    }

    /// Returns whether the whole log was verified recently and has no damage, so that another replica may discard its
    /// copy. Otherwise starts the verification if necessary; call again later. Never blocks on the disk.
    pub fn confirm_intact(&self) -> bool {
        if self.is_damaged() {
            return false;
        }
        let mut state = self.lock();
        match state.damage.full_check {
            FullCheck::Running(_) => return false,
            FullCheck::ValidUntil(until_ms) if self.shared.clock.monotonic_ms() < until_ms => {
                let has_suspects = !state.damage.suspects.is_empty();
                drop(state);
                return !has_suspects && !self.is_damaged();
            }
            _ => state.damage.full_check = FullCheck::Running(Box::new(i64::MIN..state.head.end())),
        }
        drop(state);
        if let Ok(housekeeper) = self.shared.housekeeper() {
            housekeeper.inspect(self.key);
        }
        false
    }

    /// Returns the next segment to inspect, like [`PartitionLog::segment_to_scrub`].
    pub(crate) fn segment_to_inspect(&self) -> Result<Option<(StoredSegment, u64)>, LogError> {
        self.lock().usable()?;
        self.ensure_listed()?;
        self.update_manifest();
        if !self.lock().damage.needs_inspection() {
            return Ok(None);
        }
        // Direct batches are in their files, but only spilled ones count as stored.
        if let Err(error) = self.spill().map_err(LogError::io("write segments of", self.dir()))
            && !error.is_full()
        {
            self.shared.housekeeper()?.storage_failed(&error.to_string());
        }
        let (mut state, log_start) = (self.lock(), self.log_start_offset());
        while let Some(&base) = state.damage.suspects.first() {
            match state.segments.first_from(base).filter(|found| found.base == base && found.end > log_start)
            {
                Some(segment) => return Ok(Some((segment, state.damage.generation_of(segment.base)))),
                None => state.damage.suspects.remove(&base),
            };
        }
        let FullCheck::Running(bases) = state.damage.full_check.clone() else { return Ok(None) };
        let next = state.segments.first_from(bases.start).filter(|segment| segment.base < bases.end);
        if next.is_none() {
            state.damage.full_check = FullCheck::ValidUntil(self.shared.clock.monotonic_ms() + CONFIRMED_MS);
        }
        Ok(next.map(|segment| (segment, state.damage.generation_of(segment.base))))
    }

    /// Completes the inspection of a segment, whose result is recorded.
    pub(crate) fn finish_inspection(&self, segment: &StoredSegment, is_intact: bool) {
        if segment.sealed {
            // An operator may have replaced the file.
            self.shared.files.forget(self.file_key(segment.base, FileKind::Log));
        }
        let now_ms = self.shared.clock.monotonic_ms();
        let damage = &mut self.lock().damage;
        if damage.suspects.remove(&segment.base) {
            let earlier = if now_ms < damage.unexplained.1 { damage.unexplained.0 } else { 0 };
            damage.unexplained =
                (if is_intact { earlier.saturating_add(1) } else { 0 }, now_ms + READ_FAILURE_MS);
        } else if let FullCheck::Running(bases) = &mut damage.full_check {
            bases.start = segment.base + 1;
        }
    }

    /// Returns the corrupt ranges that the scrubber has found above the log start offset. Only reads of these offsets
    /// fail.
    pub fn damaged_ranges(&self) -> Vec<DamagedRange> {
        let log_start = self.log_start_offset();
        self.lock().damage.ranges.iter().filter(|range| range.next_offset > log_start).cloned().collect()
    }

    /// Returns whether the log is offline, [fails reads](PartitionLog::read_failure), or has [corrupt
    /// ranges](PartitionLog::damaged_ranges).
    pub fn is_damaged(&self) -> bool {
        if self.read_failure().is_some() {
            return true;
        }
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
        Ok(state.segments.first_from(base).map(|segment| (segment, state.damage.generation_of(segment.base))))
    }

    /// Replaces a segment's known corrupt ranges with those that a scan has `found`. Returns false if the segment
    /// changed during the scan.
    pub(crate) fn record_scrub(&self, segment: i64, generation: u64, found: &[DamagedRange]) -> bool {
        // Wait for any file change in progress.
        let _io = self.lock_io();
        let mut state = self.lock();
        let is_there = state.segments.first_from(segment).is_some_and(|stored| stored.base == segment);
        if !is_there
            || state.deleted
            || state.head.is_truncating()
            || !state.damage.is_unchanged_since(segment, generation)
        {
            return false;
        }
        if state.damage.ranges.is_empty() {
            state.damage.is_unrepairable = !self.shared.options.is_replicated;
        }
        let ranges = &mut state.damage.ranges;
        ranges.retain(|range| range.segment != segment);
        ranges.extend(found.iter().take(RANGES_MAX.saturating_sub(ranges.len())).cloned());
        ranges.sort_by_key(|range| range.first_offset);
        drop(state);
        if let Some(last) = found.last() {
            // Reads through the tail would not avoid the ranges.
            self.evict(last.next_offset);
        }
        true
    }
}
