//! Fsyncs directly written segments, apart from the journal.
//!
//! An fsync of many megabytes is slow, and must not delay small appends to other partitions that only need the journal.
//!
//! Bulk flushes are numbered from 1. A partition's progress is reported only when the last bulk flush with one of its
//! segments is done, because its records span the journal and the segments and must be reported in order.

use std::collections::HashMap;

use super::dirty::{DirtySegment, DirtySegments};
use crate::entry::JournalPosition;
use crate::listener::LogProgress;

/// How far everything is flushed: an entry sequence number and a journal position.
pub(crate) type FlushPoint = (u64, JournalPosition);

/// The pending bulk flushes: at most one in progress, and one collecting segments.
#[derive(Default)]
pub(crate) struct BulkFlushes {
    /// Number of completed flushes.
    done: u64,
    /// The segments of the collecting flush.
    segments: DirtySegments,
    /// Bytes of copied history in the collecting flush.
    copied: u64,
    /// Whether the previous flush is in progress.
    busy: bool,
    /// Bytes of copied history in the flush in progress.
    copied_before: u64,
    /// The last pending flush that contains a segment of each partition, by partition serial number.
    needs: HashMap<u64, u64>,
    /// Progress to report after a flush, by flush number and partition.
    progress: HashMap<(u64, u64), LogProgress>,
    /// How far everything is flushed once the flush in progress completes.
    covers: FlushPoint,
}

impl BulkFlushes {
    /// Returns whether no segment is waiting for an fsync.
    pub(crate) fn is_idle(&self) -> bool {
        self.needs.is_empty()
    }

    /// Returns the number of the collecting flush.
    fn collecting(&self) -> u64 {
        self.done + 1 + u64::from(self.busy)
    }

    /// Adds segments to fsync, which hold `copied` bytes of copied history. Their partitions' progress must go through
    /// [`BulkFlushes::defer`].
    pub(crate) fn add(&mut self, segments: DirtySegments, copied: u64) {
        let flush = self.collecting();
        self.copied += copied;
        self.needs.extend(segments.keys().map(|(serial, _)| (*serial, flush)));
        self.segments.extend(segments);
    }

    /// Called after a journal fsync. Takes the progress that must wait for segments, and leaves what can be reported
    /// now.
    pub(crate) fn defer(&mut self, progress: &mut Vec<LogProgress>) {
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

    /// Starts the collecting flush. `covered` is how far the journal is flushed.
    pub(crate) fn begin(&mut self, covered: FlushPoint) -> Option<Vec<DirtySegment>> {
        if self.busy || self.segments.is_empty() {
            return None;
        }
        self.busy = true;
        self.copied_before = std::mem::take(&mut self.copied);
        self.covers = covered;
        Some(std::mem::take(&mut self.segments).into_values().collect())
    }

    /// Returns the progress to report before the flush in progress, whose fsyncs have finished, counts as complete.
    pub(crate) fn due(&mut self) -> Vec<LogProgress> {
        let flush = self.done + 1;
        self.progress.extract_if(|(needed, _), _| *needed <= flush).map(|(_, progress)| progress).collect()
    }

    /// Takes the bytes of copied history in the flush in progress.
    pub(crate) fn take_copied(&mut self) -> u64 {
        std::mem::take(&mut self.copied_before)
    }

    /// Completes the flush in progress, after its progress was reported. Returns how far everything is flushed, given
    /// that the journal is flushed up to `covered`.
    pub(crate) fn end(&mut self, covered: FlushPoint) -> FlushPoint {
        self.done += 1;
        self.busy = false;
        let done = self.done;
        self.needs.retain(|_, flush| *flush > done);
        if self.needs.is_empty() { covered } else { self.covers }
    }

    /// Drops all pending flushes. Returns the unreported progress.
    pub(crate) fn clear(&mut self) -> Vec<LogProgress> {
        self.segments.clear();
        self.needs.clear();
        self.progress.drain().map(|(_, progress)| progress).collect()
    }
}
