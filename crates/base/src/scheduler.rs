//! Lets a simulation run the code of all threads on one, in an order that its seed decides.
//!
//! [`sync`](crate::sync) and [`thread`](crate::thread) call the scheduler only in builds with `--cfg simulation`.

use std::cell::Cell;
use std::time::Duration;

/// Runs threads one at a time. It switches to another only within [`Scheduler::wait`] and [`Scheduler::preempt`], and
/// during I/O.
pub trait Scheduler {
    /// Starts a thread.
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>);

    /// Identifies the calling thread.
    fn thread_id(&self) -> usize;

    /// Blocks until a [`Scheduler::wake`] with the same key, or until the timeout.
    fn wait(&self, key: usize, timeout: Option<Duration>);

    /// Wakes up to `threads` of those that wait for `key`.
    fn wake(&self, key: usize, threads: usize);

    /// May run other threads first.
    fn preempt(&self);

    /// Sets whether the calling task may block, because another thread has taken over its worker.
    fn allow_blocking(&self, _is_allowed: bool) {}
}

thread_local!(static CURRENT: Cell<Option<&'static dyn Scheduler>> = const { Cell::new(None) });

/// Hands the calling thread, and all that it starts, to a scheduler.
pub fn install(scheduler: &'static dyn Scheduler) {
    CURRENT.set(Some(scheduler));
}

/// Returns the simulation's scheduler. In the product, this is the constant `None`.
#[inline(always)]
pub fn current() -> Option<&'static dyn Scheduler> {
    if cfg!(simulation) { CURRENT.get() } else { None }
}

/// Returns the key under which threads wait for `object`.
pub(crate) fn key_of<T: ?Sized>(object: &T) -> usize {
    std::ptr::from_ref(object).addr()
}

/// Wakes all threads that wait for its key, when it is dropped.
pub(crate) struct WakeOnDrop(pub(crate) usize);

impl Drop for WakeOnDrop {
    #[inline]
    fn drop(&mut self) {
        if let Some(scheduler) = current() {
            scheduler.wake(self.0, usize::MAX);
        }
    }
}
