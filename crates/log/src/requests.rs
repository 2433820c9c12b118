//! Requests from the other storage threads to the checkpointer.

use std::time::Duration;

use chronik_base::sync::{Condvar, Mutex};

/// The work requested since the checkpointer last woke.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct CheckpointerWork {
    /// Spill batches from memory to their segments.
    pub(crate) spill: bool,
    pub(crate) checkpoint: bool,
    /// Stop. This flag is never cleared.
    pub(crate) stop: bool,
}

/// The checkpointer's mailbox.
#[derive(Default)]
pub(crate) struct CheckpointerRequests {
    pending: Mutex<CheckpointerWork>,
    wake: Condvar,
}

impl CheckpointerRequests {
    pub(crate) fn request_spill(&self) {
        self.update(|pending| pending.spill = true);
    }

    pub(crate) fn request_checkpoint(&self) {
        self.update(|pending| pending.checkpoint = true);
    }

    pub(crate) fn stop(&self) {
        self.update(|pending| pending.stop = true);
    }

    fn update(&self, update: impl FnOnce(&mut CheckpointerWork)) {
        let mut pending = self.pending.lock();
        let before = *pending;
        update(&mut pending);
        // Every journal write repeats its request until the checkpointer has caught up.
        if *pending != before {
            self.wake.notify_all();
        }
    }

    /// Waits for a request, for at most `timeout`.
    pub(crate) fn wait(&self, timeout: Duration) -> CheckpointerWork {
        let mut pending = self.pending.lock();
        if !pending.spill && !pending.checkpoint && !pending.stop {
            pending = self.wake.wait_for(pending, timeout);
        }
        let taken = *pending;
        *pending = CheckpointerWork { stop: taken.stop, ..CheckpointerWork::default() };
        taken
    }
}
