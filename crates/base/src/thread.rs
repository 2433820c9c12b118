//! Threads of the operating system, or of a simulation's [scheduler].

use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::thread::Builder;
use std::time::Duration;

use crate::scheduler::{self, WakeOnDrop, key_of};
use crate::sync::Mutex;

/// A thread. It keeps running if this is dropped.
pub struct JoinHandle(ThreadKind);

enum ThreadKind {
    System(std::thread::JoinHandle<()>),
    /// The thread's id, which it owns until it ends.
    Scheduled(Weak<OnceLock<usize>>),
}

/// Starts a named thread.
///
/// # Errors
/// The operating system cannot start it.
pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle> {
    let Some(scheduler) = scheduler::current() else {
        return Ok(JoinHandle(ThreadKind::System(Builder::new().name(name.to_owned()).spawn(work)?)));
    };
    let id = Arc::new(OnceLock::new());
    let handle = JoinHandle(ThreadKind::Scheduled(Arc::downgrade(&id)));
    let run = move || {
        let _ended = WakeOnDrop(key_of(&*id));
        scheduler::current().map(|scheduler| id.set(scheduler.thread_id()));
        work();
    };
    scheduler.spawn(name, Box::new(run));
    Ok(handle)
}

impl JoinHandle {
    /// Returns whether the thread has ended.
    pub fn is_finished(&self) -> bool {
        match &self.0 {
            ThreadKind::System(thread) => thread.is_finished(),
            ThreadKind::Scheduled(id) => id.strong_count() == 0,
        }
    }

    /// Waits for the thread to end, unless it is the calling one. Returns false if it panicked.
    pub fn join(self) -> bool {
        match self.0 {
            ThreadKind::System(thread) => {
                thread.thread().id() == std::thread::current().id() || thread.join().is_ok()
            }
            ThreadKind::Scheduled(id) => {
                while let Some(scheduler) = scheduler::current()
                    && id.upgrade().is_some_and(|id| id.get() != Some(&scheduler.thread_id()))
                {
                    scheduler.wait(id.as_ptr().addr(), None);
                }
                true
            }
        }
    }
}

/// Blocks the calling thread.
pub fn sleep(duration: Duration) {
    match scheduler::current() {
        Some(scheduler) => scheduler.wait(0, Some(duration)),
        None => std::thread::sleep(duration),
    }
}

/// Runs `work` on each item, and returns the results in order. The items after the first get a thread each, except in a
/// simulation. The caller handles those for which none can be started.
pub fn map_parallel<T: Send, R: Send>(
    name: &str,
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    if scheduler::current().is_some() {
        return items.into_iter().map(work).collect();
    }
    let slots: Vec<_> = items.into_iter().map(|item| Mutex::new((Some(item), None))).collect();
    let run = |slot: &Mutex<(Option<T>, Option<R>)>| {
        let (item, result) = &mut *slot.lock();
        *result = item.take().map(&work);
    };
    std::thread::scope(|scope| {
        for slot in slots.iter().skip(1) {
            if Builder::new().name(name.to_owned()).spawn_scoped(scope, || run(slot)).is_err() {
                run(slot);
            }
        }
        slots.first().map(run);
    });
    slots.iter().filter_map(|slot| slot.lock().1.take()).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn items_run_at_once_and_results_keep_their_order() {
        let barrier = std::sync::Barrier::new(3);
        assert_eq!(super::map_parallel("test", [1, 2, 3], |item| (barrier.wait(), item * 2).1), [2, 4, 6]);
    }
}
