//! Requests from the other storage threads to the checkpointer and the spiller.

use std::time::Duration;

use chronik_base::sync::{Condvar, Mutex};

/// The work requested since its thread last woke.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct RequestedWork {
    /// Spill batches from memory to their segments.
    spill: bool,
    /// Whether spilling has been allowed. This flag is never cleared.
    may_spill: bool,
    /// Check whether the journal is due for a checkpoint, and whether logs were deleted.
    has_news: bool,
    /// Write a paced checkpoint, after any that is in progress.
    pub(crate) paced_checkpoint: bool,
    /// Write a checkpoint at once.
    pub(crate) checkpoint: bool,
    /// Apply retention soon.
    pub(crate) retention: bool,
    /// Stop. This flag is never cleared.
    pub(crate) stop: bool,
}

/// The mailbox of both threads.
#[derive(Default)]
pub(crate) struct BackgroundRequests {
    pending: Mutex<RequestedWork>,
    checkpointer: Condvar,
    spiller: Condvar,
}

impl BackgroundRequests {
    pub(crate) fn request_spill(&self) {
        self.update(&self.spiller, |pending| pending.spill = true);
    }

    pub(crate) fn allow_spills(&self) {
        self.update(&self.spiller, |pending| pending.may_spill = true);
    }

    pub(crate) fn wake_checkpointer(&self) {
        self.update(&self.checkpointer, |pending| pending.has_news = true);
    }

    pub(crate) fn request_paced_checkpoint(&self) {
        self.update(&self.checkpointer, |pending| pending.paced_checkpoint = true);
    }

    pub(crate) fn request_checkpoint(&self) {
        self.update(&self.checkpointer, |pending| pending.checkpoint = true);
    }

    /// The checkpointer finds this request at its next tick.
    pub(crate) fn request_retention(&self) {
        self.pending.lock().retention = true;
    }

    pub(crate) fn stop(&self) {
        self.update(&self.checkpointer, |pending| pending.stop = true);
        self.spiller.notify_all();
    }

    fn update(&self, thread: &Condvar, update: impl FnOnce(&mut RequestedWork)) {
        let mut pending = self.pending.lock();
        let before = *pending;
        update(&mut pending);
        // Every journal write repeats its request until the thread has caught up.
        if *pending != before {
            thread.notify_all();
        }
    }

    /// Returns the requests without taking them.
    pub(crate) fn pending(&self) -> RequestedWork {
        *self.pending.lock()
    }

    /// Waits for a request to the checkpointer, for at most `timeout`.
    pub(crate) fn wait(&self, timeout: Duration) -> RequestedWork {
        let mut pending = self.pending.lock();
        if !(pending.has_news || pending.paced_checkpoint || pending.checkpoint || pending.stop) {
            pending = self.checkpointer.wait_for(pending, timeout);
        }
        let taken = *pending;
        // Only the spiller's requests and the stop remain.
        *pending = RequestedWork {
            spill: taken.spill,
            may_spill: taken.may_spill,
            stop: taken.stop,
            ..RequestedWork::default()
        };
        taken
    }

    /// Waits for a request to spill. Returns false when stopped.
    pub(crate) fn wait_for_spill(&self) -> bool {
        let mut pending = self.pending.lock();
        while !(pending.stop || (pending.spill && pending.may_spill)) {
            pending = self.spiller.wait(pending);
        }
        pending.spill = false;
        !pending.stop
    }
}
