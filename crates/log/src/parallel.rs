//! Runs I/O-bound work on many partitions in parallel.

use chronik_base::{Capacity, thread};

use crate::error::LogError;

/// Minimum number of items that justifies a thread.
const CHUNK_MIN: Capacity = Capacity::new(8, 1);

/// Splits `all` into up to `threads` chunks and runs `work` on them in parallel. Returns the results in order.
/// Used for fsyncs, because the file system merges concurrent ones.
pub(crate) fn map_chunks<T: Sync, R: Send>(
    all: &[T],
    threads: usize,
    work: impl Fn(&[T]) -> Result<R, LogError> + Sync,
) -> Result<Vec<R>, LogError> {
    let size = all.len().div_ceil(threads.max(1)).max(CHUNK_MIN.get());
    thread::map_parallel("log-segment-io", all.chunks(size), work).into_iter().collect()
}
