//! The loads in progress and their results, for local and remote reads alike.
//!
//! A read that cannot be served at once is loaded in the background, and its caller is woken to repeat it. The result is
//! kept for a while, so the repetition succeeds even if the data cannot be cached, and even if it comes with the
//! client's next request. Each tier has its own instance, so that remote reads neither evict nor lock out local ones.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::delayed::fetch::{FetchWait, Watchers};
use crate::delayed::wakers::Wakers;

/// The maximum memory of the kept results, apart from the newest one.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// The limits of one tier.
pub(crate) struct CacheLimits {
    /// The number of queued and running loads of one partition.
    pub(crate) partition_loads: usize,
    /// The number of kept results.
    pub(crate) kept_reads: usize,
    /// The age at which [`ReadCache::expire`] drops a result.
    pub(crate) age: Duration,
}

/// Loads by partition `K`, and their results `T`.
pub(crate) struct ReadCache<K, T> {
    limits: CacheLimits,
    pending: HashMap<K, PendingLoads>,
    /// Oldest first.
    kept: VecDeque<KeptRead<T>>,
}

/// The queued and running loads of one partition.
#[derive(Default)]
struct PendingLoads {
    offsets: Vec<i64>,
    /// Woken when any of the loads completes.
    watchers: Watchers,
}

struct KeptRead<T> {
    read: T,
    /// The size of the batches that are in memory.
    bytes: usize,
    loaded_at: Instant,
}

impl<K: Eq + Hash, T> ReadCache<K, T> {
    pub(crate) fn new(limits: CacheLimits) -> Self {
        Self { limits, pending: HashMap::new(), kept: VecDeque::new() }
    }

    /// Returns the kept results, oldest first.
    pub(crate) fn kept(&self) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        self.kept.iter().map(|kept| &kept.read)
    }

    /// Removes the result at an index of [`ReadCache::kept`].
    pub(crate) fn remove(&mut self, index: usize) -> Option<T> {
        self.kept.remove(index).map(|kept| kept.read)
    }

    /// Keeps a result that holds `bytes` of memory, and evicts the oldest ones beyond the limits.
    pub(crate) fn keep(&mut self, read: T, bytes: usize) {
        let mut total: usize = self.kept.iter().map(|kept| kept.bytes).sum();
        while (total > KEPT_BYTES_MAX || self.kept.len() >= self.limits.kept_reads)
            && let Some(oldest) = self.kept.pop_front()
        {
            total -= oldest.bytes;
        }
        self.kept.push_back(KeptRead { read, bytes, loaded_at: Instant::now() });
    }

    pub(crate) fn expire(&mut self) {
        self.kept.retain(|kept| kept.loaded_at.elapsed() < self.limits.age);
    }

    pub(crate) fn is_loading(&self, partition: &K, offset: i64) -> bool {
        self.pending.get(partition).is_some_and(|pending| pending.offsets.contains(&offset))
    }

    /// Registers `wait` for the partition's next completed load. Returns whether the caller must load `offset`, and then
    /// call [`ReadCache::finish_load`].
    pub(crate) fn begin_load(&mut self, partition: K, offset: i64, wait: Option<&Arc<FetchWait>>) -> bool {
        let pending = self.pending.entry(partition).or_default();
        if let Some(wait) = wait {
            pending.watchers.add(wait);
        }
        let begins =
            !pending.offsets.contains(&offset) && pending.offsets.len() < self.limits.partition_loads;
        if begins {
            pending.offsets.push(offset);
        }
        begins
    }

    pub(crate) fn finish_load(&mut self, partition: &K, offset: i64, wakers: &mut Wakers) {
        let Some(pending) = self.pending.get_mut(partition) else { return };
        pending.watchers.fire(wakers);
        pending.offsets.retain(|other| *other != offset);
        if pending.offsets.is_empty() {
            self.pending.remove(partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache() -> ReadCache<u8, u8> {
        ReadCache::new(CacheLimits { partition_loads: 2, kept_reads: 3, age: Duration::ZERO })
    }

    #[test]
    fn loads_are_deduplicated_limited_by_partition_and_forgotten() {
        let mut cache = cache();
        assert_eq!([5, 5, 6, 7].map(|offset| cache.begin_load(0, offset, None)), [true, false, true, false]);
        assert!(cache.begin_load(1, 7, None));
        for (partition, offset) in [(0, 5), (0, 6), (1, 7)] {
            cache.finish_load(&partition, offset, &mut Wakers::default());
        }
        assert!(cache.pending.is_empty());
    }

    #[test]
    fn results_are_evicted_by_count_size_and_age() {
        let mut cache = cache();
        (0..4).for_each(|read| cache.keep(read, 1));
        cache.keep(4, KEPT_BYTES_MAX + 1);
        assert!(cache.kept().eq(&[2, 3, 4]));
        cache.keep(5, 1);
        assert!(cache.kept().eq(&[5]));
        cache.expire();
        assert_eq!(cache.kept().len(), 0);
    }
}
