//! Time- and size-based retention.

use std::sync::Arc;

use super::state::TailBatch;
use super::{LogState, PartitionLog};
use crate::error::{AppendError, LogError};
use crate::producers::idle::forget_producers;
use crate::queue::QueueItem;

impl PartitionLog {
    /// Records that tiered storage has the records below `offset`, so that local retention may delete them.
    pub fn set_uploaded(&self, offset: i64) {
        self.lock().segments.set_uploaded(offset);
    }

    /// Returns the last value passed to [`PartitionLog::set_uploaded`].
    pub fn uploaded(&self) -> i64 {
        self.lock().segments.uploaded()
    }

    /// Returns the size of the known segments that start at or above `offset`: a lower bound of the bytes from there.
    pub fn segment_bytes_from(&self, offset: i64) -> u64 {
        let state = self.lock();
        let sealed = state.segments.sealed().iter().rev().take_while(|segment| segment.base >= offset);
        let active =
            if state.segments.stored().segment >= offset { state.segments.stored().position } else { 0 };
        sealed.map(|segment| segment.size).sum::<u64>() + active
    }

    /// Estimates the size of the records from `from` to `to`, by the average in the segments that hold them. Cheap.
    pub fn estimated_bytes(&self, from: i64, to: i64) -> u64 {
        let state = self.lock();
        let (mut base, mut bytes) = (
            state.segments.stored().segment,
            self.size().saturating_sub(state.segments.stored().sealed_bytes),
        );
        for segment in state.segments.sealed().iter().rev() {
            if base <= from {
                break;
            }
            (base, bytes) = (segment.base, bytes + segment.size);
        }
        if base > from {
            (base, bytes) = (self.log_start_offset(), self.size());
        }
        (bytes as f64 * to.saturating_sub(from) as f64 / state.head.end().saturating_sub(base).max(1) as f64)
            as u64
    }

    /// Advances the log start offset according to `retention.ms` and `retention.bytes`. Returns whether segments can be
    /// removed once that is flushed. With `is_disk_full`, nothing is written to segments.
    pub(crate) fn expire(self: &Arc<Self>, now_ms: i64, is_disk_full: bool) -> Result<bool, LogError> {
        let (options, sealed_bytes, active_bytes, is_emptied) = {
            let mut state = self.lock();
            if state.deleted || state.integrity.offline().is_some() {
                return Ok(false);
            }
            forget_producers(
                &mut state.head.producers,
                now_ms,
                self.shared.options.producer_id_expiration_ms,
            );
            self.count_producers(&mut state);
            let is_emptied = state.is_emptied(self.log_start_offset());
            (
                state.options.clone(),
                state.segments.stored().sealed_bytes,
                state.segments.stored().position,
                is_emptied,
            )
        };
        // Most partitions have at most one segment, so avoid touching their files.
        let by_time = options.cleanup.delete && options.retention_ms >= 0;
        let nothing_stays = options.cleanup.delete && options.retention_bytes == 0;
        let active_may_expire = (active_bytes > 0 || is_disk_full) && (by_time || nothing_stays)
            || active_bytes > 0 && options.local_retention.is_some();
        if sealed_bytes == 0 && !active_may_expire && !is_emptied {
            return Ok(false);
        }
        let settled = self.settled_offset();
        let log_start = self.log_start_offset();
        let uploaded = self.uploaded();
        let mut start = log_start;
        let mut size = self.size();
        for segment in self.stored_segments()?.0 {
            if segment.end > settled {
                break;
            }
            if segment.end <= log_start {
                size = size.saturating_sub(segment.size);
                continue;
            }
            let total = options.cleanup.delete.then_some((options.retention_ms, options.retention_bytes));
            let local = options.local_retention.filter(|_| segment.end <= uploaded);
            if self.lock().integrity.concerns(segment.base) && self.max_timestamp_of(&segment).is_err() {
                // Its age is unknown, so it expires with the next segment.
                size = size.saturating_sub(segment.size);
                continue;
            }
            let mut has_expired = false;
            for (limits, is_local) in [(total, false), (local, true)] {
                let Some((most_ms, most_bytes)) = limits else { continue };
                let is_over = u64::try_from(most_bytes).is_ok_and(|most| {
                    (segment.sealed || most == 0) && size.saturating_sub(segment.size) >= most
                });
                has_expired |=
                    is_over || (most_ms >= 0 && self.is_old(&segment, now_ms, most_ms, is_local)?);
            }
            if !has_expired {
                break;
            }
            if !segment.sealed && !is_disk_full {
                match self.roll() {
                    Ok(true) => {}
                    Ok(false) => break,
                    // Removing the earlier segments frees space.
                    Err(e) if e.is_full() => break,
                    Err(e) => return Err(e),
                }
            }
            size = size.saturating_sub(segment.size);
            start = segment.end;
        }
        if is_disk_full && (by_time || nothing_stays) {
            // On a full disk, unspilled batches may never reach a segment.
            let is_expired = |batch: &TailBatch| {
                let age = now_ms.saturating_sub(batch.max_timestamp);
                nothing_stays || (batch.max_timestamp >= 0 && age > options.retention_ms)
            };
            let state = self.lock();
            let mut unspilled = state.head.tail.unspilled();
            if start >= state.segments.stored().end
                && state.head.end() <= settled
                && unspilled.all(is_expired)
            {
                start = state.head.end();
            }
        }
        if start > log_start {
            match self.delete_records(start) {
                Ok(_) => {
                    tracing::debug!(partition = %self.key, from = log_start, to = start, "retention advanced the log start offset")
                }
                // Storage is rejecting writes. The next pass retries.
                Err(AppendError::Log(e)) => return Err(e),
                Err(_) => return Ok(false),
            }
        }
        let mut state = self.lock();
        let log_start = self.log_start_offset();
        // During a truncation, the journal must not record the log's previous state.
        let has_old_segments = state.segments.all_sealed().next().is_some_and(|first| first.end <= log_start);
        if state.head.is_truncating() || !(has_old_segments || state.is_emptied(log_start)) {
            return Ok(false);
        }
        Ok(!state.journal.is_rolled_back() || self.queue(&mut state, &QueueItem::LogStart(log_start)).is_ok())
    }

    /// Returns whether a segment's newest record is older than `retention_ms`. Without timestamps this uses the file's
    /// modification time, which on a follower may be later than on the leader. Local retention also uses it for a
    /// timestamp in the future, which would keep all later segments on the disk.
    fn is_old(
        &self,
        segment: &super::StoredSegment,
        now_ms: i64,
        retention_ms: i64,
        is_local: bool,
    ) -> Result<bool, LogError> {
        let mut newest = self.max_timestamp_of(segment)?;
        if newest < 0 || (is_local && newest > now_ms) {
            let path = self.segment_path(segment.base);
            newest = self.shared.disk.modified_ms(&path).map_err(LogError::io("stat", path))?;
        }
        Ok(now_ms.saturating_sub(newest) > retention_ms)
    }

    /// Removes the segments that are entirely below both the log start offset and `flushed`, the start that the caller
    /// knows to be durable. They stay if a full disk rejected the new start.
    pub(crate) fn remove_old_segments(self: &Arc<Self>, flushed: i64) -> Result<usize, LogError> {
        let io = self.lock_io();
        self.ensure_listed_locked()?;
        // The log may have been reset to a lower offset.
        let log_start = self.log_start_offset().min(flushed);
        let last_gone = {
            let state = self.lock();
            state.segments.all_sealed().take_while(|segment| segment.end <= log_start).last()
        };
        if let Some(last) = last_gone {
            self.unlist_segments(..=last.base)?;
        }
        let gone = {
            let mut state = self.lock();
            state.usable()?;
            if state.journal.is_rolled_back() {
                return Ok(0);
            }
            if state.is_emptied(log_start) {
                self.seal_deleted(&mut state);
            }
            let gone = state.segments.remove_below(log_start);
            if !gone.is_empty() {
                state.reads.invalidate();
                let first = state.segments.first_base();
                state.integrity.forget_before(first);
            }
            self.recount(&state);
            gone
        };
        self.remove_old_aborted_files(log_start)?;
        for segment in &gone {
            let path = self.segment_path(segment.base);
            self.remove_segment(segment.base).map_err(LogError::io("remove", path))?;
        }
        drop(io);
        self.update_manifest();
        Ok(gone.len())
    }

    /// Seals the segments of a log whose records are all deleted, so that they can be removed. Unlike
    /// [`PartitionLog::roll`], this writes nothing and drops the batches in memory. The caller holds the I/O lock.
    fn seal_deleted(self: &Arc<Self>, state: &mut LogState) {
        let (end, unspilled) = (state.head.end(), state.head.tail.unspilled().map(|batch| batch.segment));
        state.segments.seal_deleted(unspilled, end, state.journal.applied());
        state.head.tail.clear().uncount(&self.shared.counters);
        state.head.start_segment();
        self.mark_dirty(state);
    }

    /// Rolls the active segment if it is non-empty and fully stored. Returns whether it rolled.
    pub(crate) fn roll(self: &Arc<Self>) -> Result<bool, LogError> {
        let io = self.lock_io();
        if let Err(e) = self.spill_locked() {
            drop(io);
            let error = LogError::io("write segments of", self.dir())(e);
            if !error.is_full() {
                self.shared.housekeeper()?.storage_failed(&error.to_string());
            }
            return Err(error);
        }
        let stored = {
            let state = self.lock();
            state.usable()?;
            if state.segments.stored().position == 0 || state.segments.stored().end != state.head.end() {
                return Ok(false);
            }
            *state.segments.stored()
        };
        self.seal_stored(stored).map_err(LogError::io("seal a segment of", self.dir()))
    }
}

impl LogState {
    /// Returns whether the last segment or the tail holds batches, and all of them are below `log_start`.
    fn is_emptied(&self, log_start: i64) -> bool {
        let has_batches = self.segments.stored().position > 0 || self.head.tail.has_unspilled();
        has_batches
            && self.head.end() <= log_start
            && self.written().end == self.head.end()
            && !self.head.is_truncating()
    }
}
