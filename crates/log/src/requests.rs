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
    asked: Mutex<CheckpointerWork>,
    wake: Condvar,
}

impl CheckpointerRequests {
    pub(crate) fn ask_for_spill(&self) {
        self.ask(|asked| asked.spill = true);
    }

    pub(crate) fn ask_for_checkpoint(&self) {
        self.ask(|asked| asked.checkpoint = true);
    }

    pub(crate) fn stop(&self) {
        self.ask(|asked| asked.stop = true);
    }

    fn ask(&self, ask: impl FnOnce(&mut CheckpointerWork)) {
        let mut asked = self.asked.hold();
        ask(&mut asked);
        self.wake.notify_all();
    }

    /// Waits until something is asked for, at most so long.
    pub(crate) fn wait(&self, timeout: Duration) -> CheckpointerWork {
        let mut asked = self.asked.hold();
        if !asked.spill && !asked.checkpoint && !asked.stop {
            asked = wait_for(&self.wake, asked, timeout);
        }
        let taken = *asked;
        *asked = CheckpointerWork { stop: taken.stop, ..CheckpointerWork::default() };
        taken
    }
}
