//! Log truncation: for a follower that diverged from its leader, or a recovery that finds less than was appended.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::state::PendingTruncation;
use super::{LogState, PartitionLog};
use crate::disk::OpenMode;
use crate::entry::TruncationPoint;
use crate::error::{AppendError, LogError};
use crate::fault::StorageFault;
use crate::queue::QueueItem;
use crate::segment::Scanner;

impl PartitionLog {
    /// Truncates the log to `end`, for a follower that diverged from its leader. Blocks until in-flight appends are
    /// written and the truncation is flushed.
    ///
    /// A batch that spans `end` is removed entirely. Leader epochs and producer state are truncated too. Truncating
    /// below the log start offset leaves an empty log that starts at its end.
    ///
    /// # Errors
    /// Storage is rejecting writes, or the log cannot be read. Appends are rejected until a later truncation succeeds:
    /// see [`PartitionLog::is_truncation_pending`].
    pub fn truncate_to(self: &Arc<Self>, end: i64) -> Result<(), AppendError> {
        self.truncate_end(end, false)
    }

    /// Truncates a log that producers are waiting for. If none of the removed batches is in a segment, this waits for
    /// one shared flush instead of a checkpoint, and the log continues in a new segment.
    ///
    /// # Errors
    /// As [`PartitionLog::truncate_to`].
    pub fn truncate_quickly(self: &Arc<Self>, end: i64) -> Result<(), AppendError> {
        self.truncate_end(end, true)
    }

    fn truncate_end(self: &Arc<Self>, end: i64, is_urgent: bool) -> Result<(), AppendError> {
        let _one_at_a_time = self.truncations.lock();
        let (truncating, is_begun) = {
            let mut state = self.lock();
            state.usable()?;
            let is_begun = state.head.is_truncating();
            let Some(truncating) = state.head.request_truncation(end) else { return Ok(()) };
            (truncating, is_begun)
        };
        match truncating {
            PendingTruncation::BackTo(end) => self.truncate(end, is_urgent && !is_begun)?,
            PendingTruncation::Reset { offset, .. } => self.reset_log(offset)?,
        }
        self.lock().head.finish_truncation();
        self.update_manifest();
        Ok(())
    }

    /// Returns whether a truncation is in progress or has failed midway. The next truncation completes it, even one
    /// that would otherwise be a no-op. Until then, appends are rejected.
    pub fn is_truncation_pending(&self) -> bool {
        self.lock().head.is_truncating()
    }

    /// Truncates the log. With `may_leave_segment`, the next batch starts a new segment if that avoids a checkpoint.
    fn truncate(self: &Arc<Self>, end: i64, may_leave_segment: bool) -> Result<(), AppendError> {
        let failed = || AppendError::Storage(StorageFault::Unwritten);
        let housekeeper = self.shared.housekeeper()?;
        if !housekeeper.write_and_wait() {
            return Err(failed());
        }
        let io = self.lock_io();
        if self.leaves_no_segment(end)? {
            drop(io);
            return self.reset_log(end);
        }
        let point = self.find_truncation_point(end)?.before_gap();
        if point.segment < self.lock().segments.stored().segment {
            self.unlist_segments(point.segment..)?;
        }
        let leaves_segment = {
            let mut state = self.lock();
            self.queue(&mut state, &QueueItem::Truncate(point))?;
            may_leave_segment && state.is_in_memory_alone(point)
        };
        // Remove files only once the entry is durable. Otherwise a power loss could leave a log with missing files.
        if !housekeeper.flush_and_wait() || self.lock().journal.is_rolled_back() {
            return Err(failed());
        }
        for segment in self.apply_truncation(point)? {
            self.remove_segment(segment).map_err(LogError::io("remove", self.segment_path(segment)))?;
        }
        let path = self.segment_path(point.segment);
        if self.shared.disk.exists(&path).map_err(LogError::io("stat", &path))? {
            self.truncate_segment(point.segment, point.position).map_err(LogError::io("truncate", path))?;
        }
        if leaves_segment {
            self.lock().head.leave_segment();
        }
        drop(io);
        self.reindex()?;
        self.relearn_transactions()?;
        if leaves_segment {
            // No append will reuse the positions of truncated batches.
            return Ok(());
        }
        // New appends may reuse the positions of old batches, which recovery must not replay over them.
        Ok(housekeeper.checkpoint_one(self)?)
    }

    /// Returns whether `end` precedes all segments, for example because retention removed its segment. Memory and the
    /// journal may still hold batches of that segment, but a truncation entry must not refer to it. The caller holds
    /// the I/O lock.
    fn leaves_no_segment(&self, end: i64) -> Result<bool, LogError> {
        self.ensure_listed_locked()?;
        let state = self.lock();
        // An expired segment counts as removed: a power loss may have restored an incomplete file.
        let log_start = self.log_start_offset();
        let first = state.segments.all_sealed().find(|segment| segment.end > log_start);
        let first = first.map_or(state.segments.stored().segment, |segment| segment.base);
        // Or such a truncation failed while removing the files.
        Ok(end < first.min(log_start)
            || (state.segments.unfinished_reset().is_some() && state.head.end() == end))
    }

    /// Finds the truncation point that removes everything at or above `end`. The whole log must be written.
    fn find_truncation_point(&self, end: i64) -> Result<TruncationPoint, LogError> {
        self.ensure_listed_locked()?;
        let segments = {
            let state = self.lock();
            if state.head.end() <= end {
                // An earlier truncation got this far and then failed. The last batches may be only in memory, so the
                // next batch goes after them and not at the end of the files.
                let active = state.head.active();
                return Ok(TruncationPoint {
                    end: state.head.end(),
                    segment: active.segment,
                    position: active.position,
                });
            }
            let in_memory = state.head.tail.reaches_back_to(end);
            let found = state.head.tail.batches().find(|b| b.last_offset >= end);
            if let Some(batch) = found.filter(|_| in_memory) {
                let (segment, position) = (batch.segment, batch.position);
                return Ok(TruncationPoint { end: end.min(batch.base_offset), segment, position });
            }
            let mut segments: Vec<(i64, u64)> =
                state.segments.sealed().iter().map(|s| (s.base, s.size)).collect();
            segments.push((state.segments.stored().segment, state.segments.stored().position));
            segments
        };
        let after = segments.partition_point(|(base, _)| *base <= end);
        let Some((base, size)) = segments.get(after.saturating_sub(1)).copied() else {
            return Ok(TruncationPoint { end, segment: end, position: 0 });
        };
        let path = self.segment_path(base);
        if size > 0 {
            let file = self
                .segment_file(base, OpenMode::Read)
                .map_err(|e| self.offline_if_damaged(LogError::io("open", &path)(e)))?;
            let mut scanner = Scanner::new(&*file, 0, size);
            while let Some((position, header)) =
                scanner.next_header().map_err(|f| self.offline_if_damaged(f.into_error(&path)))?
            {
                if header.last_offset() >= end {
                    return Ok(TruncationPoint { end: end.min(header.base_offset), segment: base, position });
                }
            }
        }
        // The end falls into a compaction gap after the segment's last batch.
        Ok(TruncationPoint { end, segment: base, position: size })
    }

    /// Removes everything after `point` from the log's state. Returns the segments whose files are obsolete.
    ///
    /// The caller holds the I/O lock or has exclusive access, and calls [`PartitionLog::reindex`] afterwards: during
    /// replay, the segment may not match its state at the truncation until the replay completes.
    pub(crate) fn apply_truncation(&self, point: TruncationPoint) -> Result<Vec<i64>, LogError> {
        let (is_in_files, mut gone) = {
            let mut state = self.lock();
            let is_in_files = state.segments.stored().end > point.end;
            let segments = state.truncate_memory(point, self.log_start_offset(), &self.shared.counters);
            self.settle(&mut state, point.end);
            (is_in_files, segments)
        };
        gone.retain(|base| *base > point.segment);
        if !is_in_files {
            return Ok(gone);
        }
        self.ensure_listed_locked()?;
        let mut state = self.lock();
        state.segments.truncate(point, &mut gone);
        // A read that started since `settle` still has the old sizes, and must not report the shorter file as corrupt.
        state.reads.invalidate();
        self.recount(&state);
        Ok(gone)
    }

    /// Publishes the offsets of a truncated log.
    fn settle(&self, state: &mut LogState, end: i64) {
        self.log_end.store(end, Ordering::Release);
        self.written.fetch_min(end, Ordering::AcqRel);
        self.flushed.fetch_min(end, Ordering::AcqRel);
        self.publish_unstable(state);
        let start = self.log_start.fetch_min(end, Ordering::AcqRel);
        if start > end {
            tracing::warn!(partition = %self.key, offset = end, log_start = start, "truncating log below its log start offset");
        }
        self.recount(state);
    }
}

impl LogState {
    /// Returns whether the truncated batches are only in memory and the journal, and none of them started a segment,
    /// whose name the next segment could reuse.
    fn is_in_memory_alone(&self, point: TruncationPoint) -> bool {
        let mut gone = self.head.tail.batches().rev().take_while(|batch| batch.base_offset >= point.end);
        // A direct batch has no bytes here.
        point.position > 0
            && self.segments.stored().end <= point.end
            && gone.all(|batch| batch.segment == point.segment && !batch.bytes.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use chronik_records::{BatchBuilder, BatchOptions};

    use crate::manager::tests::a_log;

    /// As when the disk was full during the truncation's checkpoint.
    #[test]
    fn a_resumed_truncation_keeps_unspilled_batches() {
        let (_folder, manager, log) = a_log();
        let append = || {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            batch.append(1, None, Some(b"value"), &[]).unwrap();
            log.append(batch.finish().unwrap(), crate::BatchOrigin::producer(0, 0)).unwrap();
        };
        (0..3).for_each(|_| append());
        manager.checkpoint().unwrap();
        (0..6).for_each(|_| append());
        assert!(log.shared.housekeeper().unwrap().write_and_wait());
        assert!(log.lock().head.request_truncation(8).is_some());
        log.apply_truncation(log.find_truncation_point(8).unwrap()).unwrap();
        log.truncate_to(8).unwrap();
        append();
        manager.checkpoint().unwrap();
        log.evict(9);
        assert_eq!(log.log_end_offset(), 9);
        for offset in 0..9 {
            let plan = log.read(offset, 1, 9, true).unwrap();
            assert_eq!(plan.next_offset, offset + 1, "record {offset} is lost");
        }
        manager.close().unwrap();
    }
}
