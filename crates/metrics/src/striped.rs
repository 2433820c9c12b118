//! Striped counters. Writing to a cache line that another CPU has just written is slow, so each thread gets its own
//! stripe while there are enough.

use std::num::NonZero;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread::available_parallelism;

/// The maximum number of stripes per counter.
const STRIPES_MAX: usize = 16;

/// Returns the number of stripes, a power of two: one per CPU, up to [`STRIPES_MAX`].
fn stripe_count() -> usize {
    static STRIPES: OnceLock<usize> = OnceLock::new();
    *STRIPES
        .get_or_init(|| available_parallelism().map_or(1, NonZero::get).next_power_of_two().min(STRIPES_MAX))
}

thread_local! {
    static THREAD: usize = {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        NEXT.fetch_add(1, Ordering::Relaxed)
    };
}

/// Padding against false sharing: CPUs prefetch pairs of 64-byte cache lines.
#[derive(Debug, Default)]
#[repr(align(128))]
struct CachePadded<T>(T);

/// One `T` per stripe, allocated on first use.
#[derive(Debug)]
pub(crate) struct Striped<T>(OnceLock<Box<[CachePadded<T>]>>);

impl<T> Default for Striped<T> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

impl<T: Default> Striped<T> {
    /// Returns the current thread's stripe.
    pub(crate) fn own(&self) -> Option<&T> {
        let all = self.0.get_or_init(|| (0..stripe_count()).map(|_| CachePadded::default()).collect());
        all.get(THREAD.with(|thread| thread & (all.len() - 1))).map(|alone| &alone.0)
    }
}

impl<T> Striped<T> {
    /// Iterates over all stripes.
    pub(crate) fn all(&self) -> impl Iterator<Item = &T> {
        self.0.get().into_iter().flatten().map(|alone| &alone.0)
    }
}

/// A counter for frequent updates from many threads.
#[derive(Debug, Default)]
pub struct BusyCounter(Striped<AtomicU64>);

impl BusyCounter {
    /// Adds one.
    pub fn inc(&self) {
        self.inc_by(1);
    }

    /// Adds `count`.
    pub fn inc_by(&self, count: u64) {
        if let Some(own) = self.0.own() {
            own.fetch_add(count, Ordering::Relaxed);
        }
    }

    /// Returns the current total.
    pub fn get(&self) -> u64 {
        self.0.all().map(|one| one.load(Ordering::Relaxed)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_many_threads_count_is_added_up() {
        let counter = BusyCounter::default();
        std::thread::scope(|scope| {
            for _ in 0..2 * STRIPES_MAX {
                scope.spawn(|| (1..=100).for_each(|count| counter.inc_by(count)));
            }
        });
        assert_eq!(counter.get(), 2 * STRIPES_MAX as u64 * 5_050);
    }
}
