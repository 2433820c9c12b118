//! Backpressure: limits the memory that waits for the disk.

use std::sync::atomic::Ordering;

use chronik_base::Capacity;

use super::watchdog::CONGESTED_AFTER_MS;
use super::{Backpressure, Journal};

/// The most that waits for a spill to begin, whatever the memory limit.
const SPILL_BYTES_MAX: Capacity<u64> = Capacity::new(32 << 20, 32 << 10);

impl Journal {
    /// Returns the limit on unspilled bytes.
    pub(crate) fn memory_limit(&self) -> u64 {
        self.shared.options.journal_memory_bytes.min(self.storage.min_free_bytes()).max(64 << 10)
    }

    /// Returns whether memory usage requires a spill. Batches that a checkpoint has already spilled count too, because
    /// they stay in the tails until evicted.
    pub(crate) fn needs_spill(&self) -> bool {
        let (counters, limit) = (&self.shared.counters, self.memory_limit());
        counters.unspilled.load(Ordering::Relaxed) > (limit / 2).min(SPILL_BYTES_MAX.get())
            || counters.tail_bytes.load(Ordering::Relaxed) > limit
    }

    /// Returns whether so much memory waits for the disk that spilling must not pause.
    pub(crate) fn is_spill_urgent(&self) -> bool {
        self.is_over(Backpressure::Memory, 3)
    }

    /// Returns whether connections should stop reading.
    pub(crate) fn pressure(&self) -> bool {
        let pressed = self.is_pressed(Backpressure::Memory);
        if pressed {
            self.shared.requests.request_spill();
        }
        pressed
    }

    /// Returns whether no more history should be read.
    pub(crate) fn copy_pressure(&self) -> bool {
        let pressed = self.is_pressed(Backpressure::History);
        if pressed || self.is_over(Backpressure::History, 1) {
            // No other caller may request this flush, which overlaps the copying.
            self.request_flush();
            self.flush.kick();
        }
        pressed
    }

    /// Returns whether bulk producers should wait for the next write.
    pub(crate) fn has_backlog(&self) -> bool {
        self.is_pressed(Backpressure::Backlog)
    }

    /// Returns whether `kind` applies. If so, the listener is notified of its end.
    fn is_pressed(&self, kind: Backpressure) -> bool {
        if !self.exceeds(kind, 4) {
            return false;
        }
        self.pressed[kind as usize].store(true, Ordering::SeqCst);
        // The pressure may have ended before the flag was visible.
        self.exceeds(kind, 4)
    }

    /// Notifies the listener if backpressure has ended.
    pub(crate) fn check_relief(&self) {
        let mut has_ended = false;
        for (kind, pressed) in Backpressure::ALL.into_iter().zip(&self.pressed) {
            // Resume bulk producers regardless of the queue length, or small writes could starve them.
            has_ended |= pressed.load(Ordering::SeqCst)
                && (kind == Backpressure::Backlog || !self.exceeds(kind, 3))
                && pressed.swap(false, Ordering::SeqCst);
        }
        if has_ended {
            self.listener.on_pressure_relieved();
        }
    }

    /// Returns whether `kind` exceeds this many quarters of its limit. Never true while storage rejects writes: requests
    /// then occupy no memory, and may be the deletions that free space.
    fn exceeds(&self, kind: Backpressure, quarters: u64) -> bool {
        self.is_over(kind, quarters) && self.takes_writes()
    }

    /// Returns whether any backpressure that waits for a slow disk may be in effect.
    pub(super) fn is_over_any_limit(&self) -> bool {
        [Backpressure::Memory, Backpressure::History].into_iter().any(|kind| self.is_over(kind, 3))
    }

    fn is_over(&self, kind: Backpressure, quarters: u64) -> bool {
        let (shared, limit) = (&self.shared, || self.memory_limit() / 4 * quarters);
        match kind {
            Backpressure::Memory => {
                shared.queue.bytes() + shared.counters.unspilled.load(Ordering::Relaxed) > limit()
            }
            Backpressure::History => self.flush.copied_bytes() > limit(),
            Backpressure::Backlog => {
                shared.policy.has_backlog(shared.queue.bytes()) && !shared.monitor.exceeds(CONGESTED_AFTER_MS)
            }
        }
    }

    fn takes_writes(&self) -> bool {
        !self.storage.is_full()
            && !self.storage.is_poisoned()
            && !self.shared.monitor.rejects_producers.load(Ordering::SeqCst)
    }
}
