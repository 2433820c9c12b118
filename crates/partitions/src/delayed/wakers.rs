//! Stores the wakers of waiting tasks, and wakes each task once per burst of events.

use std::task::Waker;

use chronik_base::sync::Mutex;

/// The waker of a single waiting task.
#[derive(Debug, Default)]
pub(crate) struct WakerSlot(Mutex<Option<Waker>>);

impl WakerSlot {
    /// Stores the waker. The caller must recheck its condition afterwards.
    pub(crate) fn set(&self, waker: &Waker) {
        let mut slot = self.0.lock();
        match &mut *slot {
            Some(old) => old.clone_from(waker),
            None => *slot = Some(waker.clone()),
        }
    }

    /// Takes the waker.
    pub(crate) fn take(&self) -> Option<Waker> {
        self.0.lock().take()
    }
}

/// The wakers of a burst, one per task.
#[derive(Debug, Default)]
pub struct Wakers(Vec<Waker>);

impl Wakers {
    /// Adds a waker, unless one of the last few wakes the same task.
    #[inline]
    pub fn add(&mut self, waker: Option<Waker>) {
        if let Some(waker) = waker
            && !self.0.iter().rev().take(8).any(|other| other.will_wake(&waker))
        {
            self.0.push(waker);
        }
    }

    /// Wakes the tasks.
    pub fn wake_all(&mut self) {
        self.0.drain(..).for_each(Waker::wake);
    }
}
