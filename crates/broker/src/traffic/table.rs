//! Traffic by a key that clients choose, in bounded memory.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;

use chronik_partitions::TrafficCounts;

/// The number of keys that a full table keeps. It is full at twice as many, so that making room costs little per key.
pub(super) const KEPT_KEYS: usize = 2_000;

/// A table that makes room by dropping the keys with the least traffic, so that many small sources cannot hide a large
/// one.
pub(super) struct BoundedTable<K> {
    counts: HashMap<K, TrafficCounts>,
    has_dropped: bool,
}

impl<K> Default for BoundedTable<K> {
    fn default() -> Self {
        Self { counts: HashMap::new(), has_dropped: false }
    }
}

impl<K: Clone + Eq + Hash> BoundedTable<K> {
    pub(super) fn add(&mut self, key: &K, counts: TrafficCounts) {
        *self.counts.entry(key.clone()).or_default() += counts;
        if self.counts.len() >= 2 * KEPT_KEYS {
            let mut all = Vec::from_iter(self.counts.drain());
            all.select_nth_unstable_by_key(KEPT_KEYS, |(_, counts)| Reverse(counts.volume()));
            self.counts.extend(all.into_iter().take(KEPT_KEYS));
            self.has_dropped = true;
        }
    }

    pub(super) fn add_all(&mut self, other: &Self) {
        other.iter().for_each(|(key, counts)| self.add(key, *counts));
        self.has_dropped |= other.has_dropped;
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &TrafficCounts)> {
        self.counts.iter()
    }

    /// Returns whether traffic was dropped to make room.
    pub(super) fn has_dropped(&self) -> bool {
        self.has_dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_source_is_found_among_any_number_of_small_ones() {
        let bytes = |bytes_in| TrafficCounts { bytes_in, ..TrafficCounts::default() };
        let mut table = BoundedTable::default();
        for key in 1..=10 * KEPT_KEYS {
            assert_eq!(table.has_dropped(), key > 2 * KEPT_KEYS);
            table.add(&key, bytes(1));
            if key > 5 * KEPT_KEYS {
                table.add(&0, bytes(2));
            }
            assert!(table.counts.len() < 2 * KEPT_KEYS);
        }
        let mut sum = BoundedTable::default();
        sum.add_all(&table);
        assert_eq!(sum.counts.get(&0), Some(&bytes(10 * KEPT_KEYS as u64)));
        assert!(sum.has_dropped());
    }
}
