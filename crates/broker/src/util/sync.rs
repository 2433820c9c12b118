//! A slot for the waker of a single task.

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
