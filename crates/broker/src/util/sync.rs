//! Synchronization helpers: a waker slot, and locks that ignore poisoning.

use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock};
use std::task::Waker;

use crossbeam_utils::sync::ShardedLock;

/// [`Mutex::lock`] without poisoning: every holder leaves the data consistent wherever it could panic.
pub(crate) trait Hold<T> {
    fn hold(&self) -> MutexGuard<'_, T>;
}

impl<T> Hold<T> for Mutex<T> {
    fn hold(&self) -> MutexGuard<'_, T> {
        self.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Locks a reader-writer lock without poisoning.
pub(crate) trait RwLockExt<T> {
    fn shared(&self) -> impl Deref<Target = T>;
    fn exclusive(&self) -> impl DerefMut<Target = T>;
}

impl<T> RwLockExt<T> for RwLock<T> {
    fn shared(&self) -> impl Deref<Target = T> {
        self.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn exclusive(&self) -> impl DerefMut<Target = T> {
        self.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> RwLockExt<T> for ShardedLock<T> {
    fn shared(&self) -> impl Deref<Target = T> {
        self.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn exclusive(&self) -> impl DerefMut<Target = T> {
        self.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The waker of a single waiting task.
#[derive(Debug, Default)]
pub(crate) struct WakerSlot(Mutex<Option<Waker>>);

impl WakerSlot {
    /// Stores the waker. The caller must recheck its condition afterwards.
    pub(crate) fn set(&self, waker: &Waker) {
        let mut slot = self.0.hold();
        match &mut *slot {
            Some(old) => old.clone_from(waker),
            None => *slot = Some(waker.clone()),
        }
    }

    /// Takes the waker.
    pub(crate) fn take(&self) -> Option<Waker> {
        self.0.hold().take()
    }
}
