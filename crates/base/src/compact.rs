//! Sorting, collecting and futures with little machine code.
//!
//! The standard library's sorts take about 4 kB of the binary for each call site, and so does `collect` into a
//! `BTreeMap` or `BTreeSet`, which sorts first. These replacements share their code. They are slower, so they are not
//! for work that is done for each record or for each produce or fetch request.

use std::cmp::Ordering;
use std::pin::Pin;

/// A future that is compiled once. An `async fn` is compiled again in each crate that awaits it.
pub type CompactFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Stable sorts that share one copy of the algorithm.
pub trait CompactSort<T> {
    /// Like [`slice::sort_by`].
    fn compact_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like [`slice::sort`].
    fn compact_sort(&mut self)
    where
        T: Ord,
    {
        self.compact_sort_by(T::cmp);
    }

    /// Like [`slice::sort_by_key`].
    fn compact_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.compact_sort_by(|one, other| key(one).cmp(&key(other)));
    }

    /// Like [`slice::sort_by_cached_key`].
    fn compact_sort_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> CompactSort<T> for [T] {
    fn compact_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let swaps = sorting_swaps(self.len(), &mut |one, other| compare(&self[one], &self[other]));
        apply(self, swaps);
    }

    fn compact_sort_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K) {
        let keys: Vec<K> = self.iter().map(key).collect();
        apply(self, sorting_swaps(keys.len(), &mut |one, other| keys[one].cmp(&keys[other])));
    }
}

/// Returns the pairs of indexes to swap, in order, to sort `length` items. All indexes are below `length`.
#[inline(never)]
fn sorting_swaps(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    let mut sources: Vec<usize> = (0..length).collect();
    sources.sort_by(|one, other| compare(*one, *other));
    let mut swaps = Vec::new();
    for start in 0..length {
        // Follow one cycle of the permutation. A finished position becomes its own source.
        let mut at = start;
        loop {
            let source = std::mem::replace(&mut sources[at], at);
            if source == start {
                break;
            }
            swaps.push((at, source));
            at = source;
        }
    }
    swaps
}

fn apply<T>(items: &mut [T], swaps: Vec<(usize, usize)>) {
    for (one, other) in swaps {
        items.swap(one, other);
    }
}

/// Collects into a `BTreeMap` or `BTreeSet` without a sort.
pub trait CompactCollect: Iterator + Sized {
    /// Like [`Iterator::collect`], but inserts the items one by one. The last value of a repeated key is kept.
    fn compact_collect<C: Default + Extend<Self::Item> + FromIterator<Self::Item>>(self) -> C {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }
}

impl<I: Iterator> CompactCollect for I {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_results_are_those_of_the_standard_library() {
        // Every sequence of up to five keys from 0 to 4, each with its position to reveal instability.
        for length in 0..=5 {
            for digits in 0..5_u32.pow(length) {
                let items: Vec<(u32, u32)> = (0..length).map(|at| (digits / 5_u32.pow(at) % 5, at)).collect();
                let (mut expected, mut by_key, mut cached) = (items.clone(), items.clone(), items.clone());
                expected.sort_by_key(|item| item.0);
                by_key.compact_sort_by_key(|item| item.0);
                cached.compact_sort_by_cached_key(|item| item.0);
                assert_eq!((&by_key, &cached), (&expected, &expected));
                let collected: BTreeMap<_, _> = items.iter().copied().compact_collect();
                assert_eq!(collected, BTreeMap::from_iter(items));
            }
        }
    }
}
