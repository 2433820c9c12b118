//! Backpressure: limits the memory that waits for the disk.

use std::sync::atomic::{AtomicBool, Ordering};

use super::Journal;

/// Queue size above which the writer has a backlog: 256 KiB.
const BACKLOG_BYTES: u64 = 256 << 10;

impl Journal {
    /// Returns the limit on unspilled bytes.
    pub(crate) fn memory_limit(&self) -> u64 {
        self.shared.options.journal_memory_bytes.min(self.storage.min_free_bytes()).max(64 << 10)
    }

    /// Returns whether connections should stop reading. Never true while storage rejects writes: requests then occupy
    /// no memory, and may be the deletions that free space.
    pub(crate) fn pressure(&self) -> bool {
        let pressed = self.waiting() > self.memory_limit() && self.takes_writes();
        if pressed {
            self.pressed.store(true, Ordering::SeqCst);
            self.shared.requests.request_spill();
        }
        pressed
    }

    /// Returns whether so much copied history is unflushed that no more should be read. More would delay the fsyncs
    /// that requests wait for, and exhaust the page cache.
    pub(crate) fn copy_pressure(&self) -> bool {
        let pressed = self.flush.copied_bytes() > self.memory_limit() && self.takes_writes();
        if pressed {
            self.copy_pressed.store(true, Ordering::SeqCst);
            // No other caller may request this flush.
            self.request_flush();
            self.flush.kick();
        }
        pressed
    }

    /// Returns whether the queue is long and the load is mixed. Bulk producers then wait for the next write.
    pub(crate) fn has_backlog(&self) -> bool {
        let is_behind = || self.shared.queue.bytes() > BACKLOG_BYTES && self.takes_writes();
        if !is_behind() || !self.mixed_load.is_active(self.shared.clock.monotonic_ms()) {
            return false;
        }
        self.backlog_pressed.store(true, Ordering::SeqCst);
        // The writer may have finished before it saw the flag.
        is_behind()
    }

    /// Notifies the listener if the backpressure has ended.
    pub(crate) fn check_relief(&self) {
        let is_over = |waiting: u64| waiting <= self.memory_limit() / 4 * 3 || !self.takes_writes();
        let ends = |pressed: &AtomicBool, waiting: u64| {
            pressed.load(Ordering::SeqCst) && is_over(waiting) && pressed.swap(false, Ordering::SeqCst)
        };
        let of_memory = ends(&self.pressed, self.waiting());
        let of_copies = ends(&self.copy_pressed, self.flush.copied_bytes());
        // Resume bulk producers regardless of the queue length, or small writes could starve them.
        let of_backlog =
            self.backlog_pressed.load(Ordering::SeqCst) && self.backlog_pressed.swap(false, Ordering::SeqCst);
        if of_memory || of_copies || of_backlog {
            self.listener.on_pressure_relieved();
        }
    }

    /// Returns the bytes in memory that wait for the journal or for their segments.
    fn waiting(&self) -> u64 {
        self.shared.queue.bytes() + self.shared.counters.unspilled.load(Ordering::Relaxed)
    }

    fn takes_writes(&self) -> bool {
        !self.storage.is_full() && !self.storage.is_poisoned()
    }
}
