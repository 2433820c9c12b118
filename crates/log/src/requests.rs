//! What the other threads of the log ask of the one that keeps house.

use std::sync::{Condvar, Mutex};
use std::time::Duration;

use crate::sync::{Lock, wait_for};

/// What was asked for since the keeper last looked.
#[derive(Clone, Copy, Default)]
pub(crate) struct CheckpointerWork {
    /// To move batches from memory to their segments.
    pub(crate) spill: bool,
    pub(crate) checkpoint: bool,
    /// To end, which is never taken back.
    pub(crate) stop: bool,
}

/// Where it is asked.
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

    /// Waits until something is asked for, at most so long.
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
