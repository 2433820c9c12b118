//! Requests from the other storage threads to the checkpointer.

use std::sync::{Condvar, Mutex};
use std::time::Duration;

use crate::sync::{Lock, wait_for};

/// The work requested since the checkpointer last woke.
#[derive(Clone, Copy, Default)]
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
        let mut pending = self.pending.hold();
        update(&mut pending);
        self.wake.notify_all();
    }

    /// Waits for a request, for at most `timeout`.
    pub(crate) fn wait(&self, timeout: Duration) -> CheckpointerWork {
        let mut pending = self.pending.hold();
        if !pending.spill && !pending.checkpoint && !pending.stop {
            pending = wait_for(&self.wake, pending, timeout);
        }
        let taken = *pending;
        *pending = CheckpointerWork { stop: taken.stop, ..CheckpointerWork::default() };
        taken
    }
}
