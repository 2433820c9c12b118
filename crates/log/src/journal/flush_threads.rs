//! The threads that fsync the journal, and the directly written segments.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Journal;
use super::dirty::{DirtySegment, sync_names};
use super::flusher::PendingFlush;
use crate::counters::count;
use crate::listener::LogProgress;
use crate::options::FlushMode;

/// The error for appends left unflushed by a failure that was already reported.
const EARLIER: &str = "an earlier fsync failed";

impl Journal {
    /// Flushes until stopped.
    pub(crate) fn run_flusher(&self) {
        let os = self.shared.options.flush == FlushMode::Os;
        let flush_ms = self.shared.options.flush_ms.max(1);
        while let Some(mut unflushed) = self.flush.take(flush_ms, os) {
            if os {
                self.flush.finish(&unflushed, None);
                continue;
            }
            let began = self.shared.clock.instant();
            let mut synced = self.sync(&unflushed);
            let took = self.shared.clock.instant().duration_since(began);
            if !self.flush.defer(&mut unflushed) {
                synced = synced.and(Err(EARLIER.to_owned()));
            }
            if let Err(what) = synced {
                // The data of this flush is not durable either.
                self.flush.put_back(unflushed);
                self.flush_failed(&what);
                return;
            }
            self.count_flush(took);
            // Notify the listener first: a thread that waits for the flush to truncate a log must not have the old log
            // end reported afterwards.
            self.notify_flushed(&unflushed.progress);
            self.flush.finish(&unflushed, Some(took));
        }
    }

    /// Reports that everything below these offsets is flushed.
    pub(crate) fn notify_flushed(&self, progress: &[LogProgress]) {
        for (partition, end) in progress {
            partition.note_flushed(*end);
        }
        self.listener.on_flushed(progress);
    }

    pub(crate) fn count_flush(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        count(&self.shared.counters.flushes, 1);
        self.shared.counters.flushed_at_ms.store(self.shared.clock.monotonic_ms(), Ordering::Relaxed);
        count(&self.shared.counters.flush_us, micros);
        self.shared.counters.flush_us_max.fetch_max(micros, Ordering::Relaxed);
    }

    /// Handles a failed fsync: rejects all further writes, and never reports the pending data as flushed.
    pub(crate) fn flush_failed(&self, what: &str) {
        self.poison(what);
        // If another thread poisoned the storage first, it did not fail the appends of this flush.
        let late: Vec<LogProgress> =
            self.flush.fail().into_iter().map(|(p, _)| (p.clone(), p.flushed_offset())).collect();
        if !late.is_empty() {
            self.listener.on_failed(&late, EARLIER);
        }
    }

    /// Fsyncs the journal.
    fn sync(&self, unflushed: &PendingFlush) -> Result<(), String> {
        unflushed.journals.iter().try_for_each(|(number, file)| {
            file.sync_data()
                .map_err(|e| format!("fsync of journal file {} failed: {e}", self.path(*number).display()))?;
            if self.flush.is_new_journal(*number) {
                sync_names(&self.flush.is_over, || self.shared.disk.sync_dir(&self.dir())).map_err(|e| {
                    format!("fsync of the journal directory {} failed: {e}", self.dir().display())
                })?;
                self.note_newest(*number);
            }
            Ok(())
        })
    }

    /// Fsyncs segments with bulk writes until stopped.
    pub(crate) fn run_bulk_flusher(&self) {
        while let Some(segments) = self.flush.take_bulk() {
            let began = self.shared.clock.instant();
            if let Err(what) = self.sync_segments(segments) {
                self.flush_failed(&what);
                return;
            }
            self.count_flush(self.shared.clock.instant().duration_since(began));
            // More progress may be added to this flush while it is being reported.
            while let Some(progress) = self.flush.end_bulk() {
                self.notify_flushed(&progress);
            }
            self.check_relief();
        }
    }

    /// Fsyncs segments in parallel, because the file system merges concurrent fsyncs.
    fn sync_segments(&self, segments: Vec<DirtySegment>) -> Result<(), String> {
        let threads = segments.len().saturating_sub(1);
        let segments = segments.into_iter().map(|segment| (segment, self.flush.is_over.clone())).collect();
        let results =
            self.segment_flushers.run(segments, threads, |(segment, is_over)| segment.sync(&is_over));
        results.ok_or("an fsync thread panicked")?.into_iter().collect()
    }
}
