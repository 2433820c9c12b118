//! Runs I/O-bound work on many partitions in parallel.

use std::thread::Builder;

use chronik_base::Capacity;

use crate::error::LogError;
use crate::fault::StorageFault;

/// Minimum number of items that justifies a thread.
const SHARE_MIN: Capacity = Capacity::new(8, 1);

/// Splits `all` into up to `threads` shares and runs `work` on each in its own thread. Returns the results in order.
/// Used for fsyncs, because the file system merges concurrent ones.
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
        let ended = || LogError::Storage(StorageFault::Failed("a segment fsync thread panicked".into()));
        let results = helpers.into_iter().map(|helper| match helper {
            Ok(helper) => helper.join().unwrap_or_else(|_| Err(ended())),
            // The thread could not be spawned.
            Err(do_it) => do_it(),
        });
        results.collect()
    })
}
