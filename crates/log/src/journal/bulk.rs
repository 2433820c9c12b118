//! Segments that were written to in bulk are flushed apart from the journal, on a thread of their own: a disk
//! takes long for many megabytes, and who waits for a few records in the journal, of other partitions, is not
//! to wait for them.
//!
//! Each flush has a number, from 1 on. A partition's progress is told when the last flush is done that has a
//! segment of it: its records are in both, and may be told of in their order only.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use super::Journal;
use super::flusher::DirtySegment;
use crate::entry::JournalPosition;
use crate::listener::Progress;

/// How far everything is flushed: entries up to this number, and the journal up to here.
pub(crate) type FlushPoint = (u64, JournalPosition);

/// The flushes that are not done: at most one is under way, and one collects.
#[derive(Default)]
pub(crate) struct BulkFlushes {
    /// Flushes that are done.
    done: u64,
    /// What the flush that collects has.
    segments: Vec<DirtySegment>,
    /// Bytes of it that replicas copied.
    copied: u64,
    /// The one before is under way.
    busy: bool,
    /// The same of that one.
    copied_before: u64,
    /// The last flush with a segment of a partition, by the partition's serial number, unless it is done.
    needs: HashMap<u64, u64>,
    /// What is told after a flush, by its number and the partition.
    progress: HashMap<(u64, u64), Progress>,
    /// How far everything is flushed once the one under way is done.
    covers: FlushPoint,
}

impl BulkFlushes {
    /// True if no segment waits for its flush.
    pub(crate) fn is_idle(&self) -> bool {
        self.needs.is_empty()
    }

    /// The number of the flush that collects.
    fn collecting(&self) -> u64 {
        self.done + 1 + u64::from(self.busy)
    }

    /// These segments are to be flushed, in which replicas copied so many bytes. What is told of their partitions must
    /// come by [`BulkFlushes::defer`].
    pub(crate) fn add(&mut self, segments: Vec<DirtySegment>, copied: u64) {
        let flush = self.collecting();
        self.copied += copied;
        for segment in segments {
            self.needs.insert(segment.partition.serial(), flush);
            if !self.segments.iter().any(|s| Arc::ptr_eq(&s.file, &segment.file)) {
                self.segments.push(segment);
            }
        }
    }

    /// Keeps what must wait for segments, and leaves what can be told now, since the journal is flushed.
    pub(crate) fn defer(&mut self, progress: &mut Vec<Progress>) {
        if self.needs.is_empty() {
            return;
        }
        progress.retain(|(partition, end)| {
            let serial = partition.serial();
            let Some(flush) = self.needs.get(&serial) else { return true };
            self.progress.insert((*flush, serial), (partition.clone(), *end));
            false
        });
    }

    /// Begins to flush what collected; `covered` is how far the journal is flushed.
    pub(crate) fn begin(&mut self, covered: FlushPoint) -> Option<Vec<DirtySegment>> {
        if self.busy || self.segments.is_empty() {
            return None;
        }
        self.busy = true;
        self.copied_before = std::mem::take(&mut self.copied);
        self.covers = covered;
        Some(std::mem::take(&mut self.segments))
    }

    /// What is to be told before the flush under way, which the disk has done, can count as done.
    pub(crate) fn due(&mut self) -> Vec<Progress> {
        let flush = self.done + 1;
        self.progress.extract_if(|(needed, _), _| *needed <= flush).map(|(_, progress)| progress).collect()
    }

    /// Bytes that replicas copied, and that the flush under way had.
    pub(crate) fn take_copied(&mut self) -> u64 {
        std::mem::take(&mut self.copied_before)
    }

    /// The flush under way is done, and everything was told. Gives how far everything is flushed, if the
    /// journal is up to `covered`.
    pub(crate) fn end(&mut self, covered: FlushPoint) -> FlushPoint {
        self.done += 1;
        self.busy = false;
        let done = self.done;
        self.needs.retain(|_, flush| *flush > done);
        if self.needs.is_empty() { covered } else { self.covers }
    }

    /// Lets go of everything; gives what was not told.
    pub(crate) fn clear(&mut self) -> Vec<Progress> {
        self.segments.clear();
        self.needs.clear();
        self.progress.drain().map(|(_, progress)| progress).collect()
    }
}

impl Journal {
    /// Flushes segments that were written to in bulk, until stopped.
    pub(crate) fn run_bulk_flusher(&self) {
        while let Some(segments) = self.flush.take_bulk() {
            let began = Instant::now();
            if let Err(what) = self.sync_segments(&segments, || Ok(())) {
                self.flush_failed(&what);
                return;
            }
            self.count_flush(began.elapsed());
            // More may have come for this flush while it was told.
            while let Some(progress) = self.flush.end_bulk() {
                self.notify_flushed(&progress);
            }
            self.check_relief();
        }
    }
}
