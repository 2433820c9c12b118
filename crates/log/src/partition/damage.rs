//! Damage in a log. A read that meets corruption marks its segment as suspect, and the scrubber determines the extent at once.
//! Reads then avoid the corrupt ranges, and the rest of the log stays online.

use std::io;

use super::state::FullCheckStatus;
use super::{DamagedRange, PartitionLog, StoredSegment};
use crate::error::LogError;
use crate::files::FileKind;
use crate::segment::parse_log_name;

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
        if let Some(known) = segment.zip(position).and_then(|(base, at)| state.integrity.explain(base, at)) {
            return known;
        }
        let is_failing =
            position.is_none() || state.integrity.has_unexplained_failures(self.shared.clock.monotonic_ms());
        drop(state);
        if is_failing {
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
        let is_new = self.lock().integrity.suspect(segment);
        if is_new && let Ok(housekeeper) = self.shared.housekeeper() {
            housekeeper.inspect(self.key);
        }
    }

    pub(crate) fn note_read_failure(&self, error: &str) {
        let is_new = self.lock().integrity.note_read_failure(error, self.shared.clock.monotonic_ms());
        if is_new && let Ok(housekeeper) = self.shared.housekeeper() {
            tracing::error!(partition = %self.key, error, "failed to read the log; check the disk");
            housekeeper.on_damage(self.key);
        }
    }

    /// Returns the error of a read that the disk has failed recently.
    pub fn read_failure(&self) -> Option<String> {
        self.lock().integrity.read_failure(|| self.shared.clock.monotonic_ms()).map(str::to_owned)
    }

    /// States whether another replica may yet repair the corrupt ranges. If so, reading them is a retriable error.
    pub fn set_repairable(&self, is_repairable: bool) {
        self.lock().integrity.set_repairable(is_repairable);
    }

    /// Returns whether the whole log was verified recently and has no damage, so that another replica may discard its
    /// copy. Otherwise starts the verification if necessary; call again later. Never blocks on the disk.
    pub fn confirm_intact(&self) -> bool {
        if self.is_damaged() {
            return false;
        }
        let status = {
            let state = &mut *self.lock();
            state.integrity.full_check(state.head.end(), self.shared.clock.monotonic_ms())
        };
        if status == FullCheckStatus::Started
            && let Ok(housekeeper) = self.shared.housekeeper()
        {
            housekeeper.inspect(self.key);
        }
        status == FullCheckStatus::Complete && !self.is_damaged()
    }

    /// Returns the next segment to inspect, like [`PartitionLog::segment_to_scrub`].
    pub(crate) fn segment_to_inspect(&self) -> Result<Option<(StoredSegment, u64)>, LogError> {
        self.lock().usable()?;
        self.ensure_listed()?;
        self.update_manifest();
        if !self.lock().integrity.needs_inspection() {
            return Ok(None);
        }
        // Direct batches are in their files, but only spilled ones count as stored.
        if let Err(error) = self.spill().map_err(LogError::io("write segments of", self.dir()))
            && !error.is_full()
        {
            self.shared.housekeeper()?.storage_failed(&error.to_string());
        }
        let state = &mut *self.lock();
        let next = state.integrity.next_inspection(
            &state.segments,
            self.log_start_offset(),
            self.shared.clock.monotonic_ms(),
        );
        Ok(next.map(|segment| (segment, state.integrity.generation_of(segment.base))))
    }

    /// Completes the inspection of a segment, whose result is recorded.
    pub(crate) fn finish_inspection(&self, segment: &StoredSegment, is_intact: bool) {
        if segment.sealed {
            // An operator may have replaced the file.
            self.shared.files.forget(self.file_key(segment.base, FileKind::Log));
        }
        self.lock().integrity.finish_inspection(segment.base, is_intact, self.shared.clock.monotonic_ms());
    }

    /// Returns the corrupt ranges that the scrubber has found above the log start offset. Only reads of these offsets
    /// fail.
    pub fn damaged_ranges(&self) -> Vec<DamagedRange> {
        let log_start = self.log_start_offset();
        self.lock().integrity.ranges_above(log_start).cloned().collect()
    }

    /// Returns whether the log is offline, [fails reads](PartitionLog::read_failure), or has [corrupt
    /// ranges](PartitionLog::damaged_ranges).
    pub fn is_damaged(&self) -> bool {
        if self.read_failure().is_some() {
            return true;
        }
        let log_start = self.log_start_offset();
        let state = self.lock();
        state.integrity.offline().is_some() || state.integrity.ranges_above(log_start).next().is_some()
    }

    /// Returns the first segment to scrub from base offset `base` on, and the generation to pass to
    /// [`PartitionLog::record_scrub`].
    pub(crate) fn segment_to_scrub(&self, base: i64) -> Result<Option<(StoredSegment, u64)>, LogError> {
        self.lock().usable()?;
        self.ensure_listed()?;
        let state = self.lock();
        Ok(state
            .segments
            .first_from(base)
            .map(|segment| (segment, state.integrity.generation_of(segment.base))))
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
            || !state.integrity.is_unchanged_since(segment, generation)
        {
            return false;
        }
        state.integrity.record_scan(segment, found, self.shared.options.is_replicated);
        drop(state);
        if let Some(last) = found.last() {
            // Reads through the tail would not avoid the ranges.
            self.evict(last.next_offset);
        }
        true
    }
}
