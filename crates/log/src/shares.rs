//! Work on many partitions that mostly waits for the disk.

use std::thread::Builder;

use chronik_base::Capacity;

use crate::error::LogError;

/// Fewer are not worth a thread.
const SHARE_MIN: Capacity = Capacity::new(8, 1);

/// Does `work` with each of up to `threads` shares of `all` on a thread of its own; gives what came of each,
/// in order. For flushes: the file system takes those that come together for one.
pub(crate) fn in_shares<T: Sync, R: Send>(
    all: &[T],
    threads: usize,
    work: impl Fn(&[T]) -> Result<R, LogError> + Sync,
) -> Result<Vec<R>, LogError> {
    let share = all.len().div_ceil(threads.max(1)).max(SHARE_MIN.get());
    let work = &work;
    std::thread::scope(|scope| {
        let mut helpers = Vec::with_capacity(threads);
        for some in all.chunks(share) {
            let do_it = move || work(some);
            helpers.push(Builder::new().spawn_scoped(scope, do_it).map_err(|_| do_it));
        }
        let ended = || LogError::Refused("a segment fsync thread panicked".to_owned());
        let results = helpers.into_iter().map(|helper| match helper {
            Ok(helper) => helper.join().unwrap_or_else(|_| Err(ended())),
            // The system gives no more threads.
            Err(do_it) => do_it(),
        });
        results.collect()
    })
}
