//! A few threads that write or fsync several segments at once.

use std::sync::Arc;

use chronik_base::sync::{Mutex, Sender, channel};

type Job = Box<dyn FnOnce() + Send>;

/// Threads that assist one caller. They start on first use, and end when the pool is dropped.
pub(crate) struct IoPool {
    name: &'static str,
    size: usize,
    threads: Mutex<Vec<Sender<Job>>>,
}

impl IoPool {
    pub(crate) fn new(name: &'static str, size: usize) -> Self {
        Self { name, size, threads: Mutex::default() }
    }

    /// Runs `work` on the items, in this thread and up to `threads` others. Returns the results in any order, or `None`
    /// if another thread panicked.
    pub(crate) fn run<T: Send + 'static, R: Send + 'static>(
        &self,
        items: Vec<T>,
        threads: usize,
        work: fn(T) -> R,
    ) -> Option<Vec<R>> {
        let (count, wanted) = (items.len(), threads.min(self.size));
        let (items, (sender, results)) = (Arc::new(Mutex::new(items)), channel());
        let mut threads = self.threads.lock();
        while threads.len() < wanted {
            let (thread, jobs) = channel::<Job>();
            if chronik_base::thread::spawn(self.name, move || jobs.iter().for_each(|job| job())).is_err() {
                break;
            }
            threads.push(thread);
        }
        for thread in threads.iter().take(wanted) {
            let (items, sender) = (items.clone(), sender.clone());
            let _ = thread.send(Box::new(move || {
                while let Some(item) = next(&items) {
                    let _ = sender.send(work(item));
                }
            }));
        }
        drop((threads, sender));
        let mut done: Vec<R> = std::iter::from_fn(|| next(&items)).map(work).collect();
        done.extend(results.iter().take(count - done.len()));
        (done.len() == count).then_some(done)
    }
}

fn next<T>(items: &Mutex<Vec<T>>) -> Option<T> {
    items.lock().pop()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn each_item_is_processed_once_with_any_number_of_threads() {
        let pool = IoPool::new("test", 3);
        for threads in [0, 1, 3, 100] {
            let mut done = pool.run((0..50).collect(), threads, |item: u32| item * 2).unwrap();
            done.sort_unstable();
            assert_eq!(done, Vec::from_iter((0..100).step_by(2)));
        }
        assert_eq!(pool.threads.lock().len(), 3);
    }

    #[test]
    fn the_threads_and_the_caller_work_at_the_same_time() {
        let all = Arc::new(Barrier::new(4));
        let items = vec![all; 4];
        let done = IoPool::new("test", 3).run(items, 3, |all| all.wait().is_leader()).unwrap();
        assert_eq!(done.into_iter().filter(|is_leader| *is_leader).count(), 1);
    }

    #[test]
    fn a_panic_is_reported_and_later_work_completes() {
        let pool = IoPool::new("test", 1);
        let both = Arc::new(Barrier::new(2));
        let results = pool.run(vec![both; 2], 1, |both| {
            both.wait();
            assert_ne!(std::thread::current().name(), Some("test"));
        });
        assert_eq!(results, None);
        assert_eq!(pool.run(vec![1, 2], 1, |item: u32| item).map(|done| done.len()), Some(2));
    }
}
