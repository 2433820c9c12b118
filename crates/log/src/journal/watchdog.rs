//! Reacts to a disk that does not respond. Backpressure pauses whole connections, so it must not wait for such a disk.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use super::Journal;

const TICK_MS: u64 = 100;
/// How long one disk operation may pause the connections to leaders, which also carry heartbeat responses.
pub(super) const CONGESTED_AFTER_MS: u64 = 200;
/// How long one disk operation may delay work for the node's other log directories.
const ISOLATED_AFTER_MS: u64 = 1_000;

impl Journal {
    /// Like [`Journal::flush_and_wait`], but gives up if the disk stops responding.
    pub(crate) fn flush_if_responsive(&self) -> bool {
        self.flush_unless(|| self.shared.monitor.exceeds(ISOLATED_AFTER_MS))
    }

    /// Watches the disk until the flushers are stopped.
    pub(crate) fn run_watchdog(&self) {
        let Some(timeout_ms) = self.shared.options.io_timeout_ms else { return };
        while self.flush.sleep(Duration::from_millis(TICK_MS)) {
            self.check_disk(timeout_ms);
        }
    }

    /// Runs one tick. Does no I/O.
    fn check_disk(&self, timeout_ms: u64) {
        let monitor = &self.shared.monitor;
        monitor.tick(TICK_MS);
        let (waiting_ms, is_stalled) = (monitor.waiting_ms(), monitor.exceeds(timeout_ms));
        let is_congested = is_stalled || (waiting_ms >= CONGESTED_AFTER_MS && self.is_over_any_limit());
        let delays_others = self.shared.options.other_dirs > 0 && waiting_ms >= ISOLATED_AFTER_MS;
        monitor.is_slow.store(is_stalled || waiting_ms >= ISOLATED_AFTER_MS, SeqCst);
        monitor.is_congested.store(is_congested, SeqCst);
        monitor.rejects_producers.store(is_stalled || (is_congested && delays_others), SeqCst);
        if is_congested || monitor.exceeds(CONGESTED_AFTER_MS) {
            self.listener.on_pressure_relieved();
        }
        if waiting_ms >= ISOLATED_AFTER_MS {
            self.flush.interrupt_waiters();
        }
        if monitor.is_stalled.swap(is_stalled, SeqCst) == is_stalled {
            return;
        }
        let path = self.shared.root.display();
        if is_stalled {
            let journal = self.storage.linked_journal().map(|dir| tracing::field::display(dir.display()));
            tracing::error!(%path, journal, timeout_ms, "the disk has not responded within log.dir.io.timeout.ms; rejecting writes until it does");
        } else {
            tracing::info!(%path, "the disk is responding again");
        }
        self.storage.notify(|state| self.listener.on_state(state));
    }
}
