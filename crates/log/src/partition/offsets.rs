//! The offsets of a log that readers load without its lock.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

/// All but `flushed` change under the log's lock, or during recovery.
pub(super) struct PublishedOffsets {
    start: AtomicI64,
    end: AtomicI64,
    written: AtomicI64,
    flushed: AtomicI64,
    size: AtomicU64,
}

impl PublishedOffsets {
    pub(super) fn new(start: i64, end: i64, size: u64) -> Self {
        let [start, end, written, flushed] = [start, end, end, end].map(AtomicI64::new);
        Self { start, end, written, flushed, size: AtomicU64::new(size) }
    }

    #[inline]
    pub(super) fn start(&self) -> i64 {
        self.start.load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn end(&self) -> i64 {
        self.end.load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn written(&self) -> i64 {
        self.written.load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn flushed(&self) -> i64 {
        self.flushed.load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn size(&self) -> u64 {
        self.size.load(Ordering::Relaxed)
    }

    pub(super) fn set_size(&self, size: u64) {
        self.size.store(size, Ordering::Relaxed);
    }

    /// Returns whether the log start offset was lower.
    pub(super) fn advance_start(&self, start: i64) -> bool {
        self.start.fetch_max(start, Ordering::AcqRel) < start
    }

    #[inline]
    pub(super) fn on_append(&self, end: i64, bytes: u64) {
        self.end.store(end, Ordering::Release);
        self.size.fetch_add(bytes, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn on_written(&self, end: i64) {
        self.written.store(end, Ordering::Release);
    }

    #[inline]
    pub(super) fn on_flushed(&self, end: i64) {
        self.flushed.fetch_max(end, Ordering::AcqRel);
    }

    /// Takes back appends that were not written.
    pub(super) fn on_rollback(&self, end: i64) {
        self.end.store(end, Ordering::Release);
    }

    /// Sets the end of a log whose batches are all on disk.
    pub(super) fn set_durable_end(&self, end: i64) {
        for offset in [&self.end, &self.written, &self.flushed] {
            offset.store(end, Ordering::Release);
        }
    }

    pub(super) fn truncate(&self, end: i64) {
        self.end.store(end, Ordering::Release);
        self.written.fetch_min(end, Ordering::AcqRel);
        self.flushed.fetch_min(end, Ordering::AcqRel);
    }

    /// Lowers the log start offset to at most `offset`, and returns the previous one.
    pub(super) fn lower_start(&self, offset: i64) -> i64 {
        self.start.fetch_min(offset, Ordering::AcqRel)
    }

    pub(super) fn reset(&self, offset: i64) {
        self.start.store(offset, Ordering::Release);
        self.set_durable_end(offset);
    }
}
