//! Lock helpers that ignore poisoning.

use std::sync::{Condvar, Mutex, MutexGuard, TryLockError};
use std::time::Duration;

/// [`Mutex::lock`] that ignores poisoning: every holder leaves the data consistent between statements that
/// can panic.
pub(crate) trait Lock<T> {
    fn hold(&self) -> MutexGuard<'_, T>;

    /// Like `hold`, but returns `None` if the lock is held.
    fn try_hold(&self) -> Option<MutexGuard<'_, T>>;
}

impl<T> Lock<T> for Mutex<T> {
    fn hold(&self) -> MutexGuard<'_, T> {
        self.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    fn try_hold(&self) -> Option<MutexGuard<'_, T>> {
        match self.try_lock() {
            Ok(held) => Some(held),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }
}

pub(crate) fn wait<'a, T>(condition: &Condvar, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
    condition.wait(guard).unwrap_or_else(|poisoned| poisoned.into_inner())
}

pub(crate) fn wait_for<'a, T>(
    condition: &Condvar,
    guard: MutexGuard<'a, T>,
    timeout: Duration,
) -> MutexGuard<'a, T> {
    condition.wait_timeout(guard, timeout).unwrap_or_else(|poisoned| poisoned.into_inner()).0
}
