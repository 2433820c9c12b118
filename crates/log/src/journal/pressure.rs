//! Memory that waits for the disk, and how connections are kept from bringing more.

use std::sync::atomic::{AtomicBool, Ordering};

use super::Journal;

/// With more bytes than this in the queue, the writer has a backlog: 256 KiB.
const BACKLOG_BYTES: u64 = 256 << 10;

impl Journal {
    /// Bytes that may wait in memory for their segments.
    pub(crate) fn memory_limit(&self) -> u64 {
        self.shared.options.journal_memory_bytes.min(self.storage.min_free_bytes()).max(64 << 10)
    }

    /// True while connections should read no further. Not while the storage takes no writes: then nothing that
    /// they bring stays in memory, and they may ask for what makes room.
    pub(crate) fn pressure(&self) -> bool {
        let pressed = self.waiting() > self.memory_limit() && self.takes_writes();
        if pressed {
            self.pressed.store(true, Ordering::SeqCst);
            self.shared.requests.request_spill();
        }
        pressed
    }

    /// True while so much of what replicas copied waits for its flush that no more of it should be read. Flushes that
    /// others wait for would come behind it, and what the system can keep in memory would be used up.
    pub(crate) fn copy_pressure(&self) -> bool {
        let pressed = self.flush.copied_bytes() > self.memory_limit() && self.takes_writes();
        if pressed {
            self.copy_pressed.store(true, Ordering::SeqCst);
            // Nobody else may ask for it.
            self.request_flush();
            self.flush.kick();
        }
        pressed
    }

    /// True while much is queued and neighbours are expected. Bulk then waits for the next write.
    pub(crate) fn has_backlog(&self) -> bool {
        let is_behind = || self.shared.queue.bytes() > BACKLOG_BYTES && self.takes_writes();
        if !is_behind() || !self.mixed_load.is_active(self.shared.clock.monotonic_ms()) {
            return false;
        }
        self.backlog_pressed.store(true, Ordering::SeqCst);
        // The writer may have finished before it could see that.
        is_behind()
    }

    /// Tells the listener if the pressure is over.
    pub(crate) fn check_relief(&self) {
        let is_over = |waiting: u64| waiting <= self.memory_limit() / 4 * 3 || !self.takes_writes();
        let ends = |pressed: &AtomicBool, waiting: u64| {
            pressed.load(Ordering::SeqCst) && is_over(waiting) && pressed.swap(false, Ordering::SeqCst)
        };
        let of_memory = ends(&self.pressed, self.waiting());
        let of_copies = ends(&self.copy_pressed, self.flush.copied_bytes());
        // Bulk goes on however much is still queued. Small writes could otherwise keep it waiting for ever.
        let of_backlog =
            self.backlog_pressed.load(Ordering::SeqCst) && self.backlog_pressed.swap(false, Ordering::SeqCst);
        if of_memory || of_copies || of_backlog {
            self.listener.on_pressure_relieved();
        }
    }

    /// Bytes in memory that wait for the journal or for their segments.
    fn waiting(&self) -> u64 {
        self.shared.queue.bytes() + self.shared.counters.unspilled.load(Ordering::Relaxed)
    }

    fn takes_writes(&self) -> bool {
        !self.storage.is_full() && !self.storage.is_poisoned()
    }
}
