//! Counts the traffic of partitions and topics. A request only adds to the counters of a partition that it holds; a
//! topic's figures are summed when they are read.

use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Amounts of produce and fetch traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficCounts {
    /// Bytes of record batches appended.
    pub bytes_in: u64,
    /// Records appended.
    pub records_in: u64,
    /// Bytes of record batches fetched.
    pub bytes_out: u64,
    /// Offsets fetched, including those of transaction markers and compacted records.
    pub records_out: u64,
    /// Partitions with an error in a Produce response.
    pub produce_errors: u64,
    /// Partitions with an error in a Fetch or ShareFetch response.
    pub fetch_errors: u64,
}

impl TrafficCounts {
    /// Returns whether nothing was counted.
    pub fn is_zero(&self) -> bool {
        *self == Self::default()
    }

    /// Returns a key that orders by bytes, and then by errors.
    pub fn volume(&self) -> (u64, u64) {
        (self.bytes_in.saturating_add(self.bytes_out), self.produce_errors.saturating_add(self.fetch_errors))
    }

    fn combine(self, other: Self, with: fn(u64, u64) -> u64) -> Self {
        Self {
            bytes_in: with(self.bytes_in, other.bytes_in),
            records_in: with(self.records_in, other.records_in),
            bytes_out: with(self.bytes_out, other.bytes_out),
            records_out: with(self.records_out, other.records_out),
            produce_errors: with(self.produce_errors, other.produce_errors),
            fetch_errors: with(self.fetch_errors, other.fetch_errors),
        }
    }
}

impl AddAssign for TrafficCounts {
    fn add_assign(&mut self, other: Self) {
        *self = self.combine(other, u64::saturating_add);
    }
}

/// The traffic of one partition or connection.
#[derive(Debug, Default)]
pub struct TrafficCounters {
    bytes_in: AtomicU64,
    records_in: AtomicU64,
    bytes_out: AtomicU64,
    records_out: AtomicU64,
    produce_errors: AtomicU64,
    fetch_errors: AtomicU64,
    /// The totals at the last [`TrafficCounters::take_new`].
    taken: chronik_base::sync::Mutex<TrafficCounts>,
}

impl TrafficCounters {
    /// Counts produced batches.
    #[inline]
    pub fn add_in(&self, bytes: u64, records: u64) {
        self.bytes_in.fetch_add(bytes, Ordering::Relaxed);
        self.records_in.fetch_add(records, Ordering::Relaxed);
    }

    /// Counts fetched batches.
    #[inline]
    pub fn add_out(&self, bytes: u64, records: u64) {
        self.bytes_out.fetch_add(bytes, Ordering::Relaxed);
        self.records_out.fetch_add(records, Ordering::Relaxed);
    }

    /// Counts a partition's error in a Produce response.
    pub fn add_produce_error(&self) {
        self.produce_errors.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a partition's error in a Fetch or ShareFetch response.
    pub fn add_fetch_error(&self) {
        self.fetch_errors.fetch_add(1, Ordering::Relaxed);
    }

    fn total(&self) -> TrafficCounts {
        TrafficCounts {
            bytes_in: self.bytes_in.load(Ordering::Relaxed),
            records_in: self.records_in.load(Ordering::Relaxed),
            bytes_out: self.bytes_out.load(Ordering::Relaxed),
            records_out: self.records_out.load(Ordering::Relaxed),
            produce_errors: self.produce_errors.load(Ordering::Relaxed),
            fetch_errors: self.fetch_errors.load(Ordering::Relaxed),
        }
    }

    /// Returns what was counted since the last call. The totals are unaffected.
    pub fn take_new(&self) -> TrafficCounts {
        let mut taken = self.taken.lock();
        let total = self.total();
        total.combine(std::mem::replace(&mut *taken, total), u64::wrapping_sub)
    }
}

/// A topic's traffic on this node. Clones share their counters.
#[derive(Clone, Debug, Default)]
pub struct TopicTraffic {
    /// By index. The counters of a replica stay when it leaves the node, so that the topic's totals never decrease.
    partitions: Vec<Option<Arc<TrafficCounters>>>,
    /// The errors for partitions that do not exist, or never had a replica here.
    unhosted: Arc<TrafficCounters>,
}

impl TopicTraffic {
    /// Returns the counters for a new local replica.
    pub(crate) fn host(&mut self, index: i32) -> Arc<TrafficCounters> {
        let Ok(index) = usize::try_from(index) else { return self.unhosted.clone() };
        if self.partitions.len() <= index {
            self.partitions.resize(index + 1, None);
        }
        self.partitions.get_mut(index).map_or(&self.unhosted, |slot| slot.get_or_insert_default()).clone()
    }

    /// Returns the counters for a partition that a request names, which need not exist.
    pub fn of(&self, index: i32) -> &TrafficCounters {
        let hosted = usize::try_from(index).ok().and_then(|index| self.partitions.get(index)?.as_ref());
        hosted.unwrap_or(&self.unhosted)
    }

    /// Returns all counters, each with its partition unless that is not hosted.
    pub fn counters(&self) -> impl Iterator<Item = (Option<i32>, &TrafficCounters)> {
        let hosted =
            (0..).zip(&self.partitions).filter_map(|(index, slot)| Some((Some(index), slot.as_deref()?)));
        hosted.chain([(None, &*self.unhosted)])
    }

    /// Returns the traffic since the node started, or the topic was created.
    pub fn total(&self) -> TrafficCounts {
        let mut sum = TrafficCounts::default();
        self.counters().for_each(|(_, counters)| sum += counters.total());
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_keeps_the_traffic_of_a_replica_that_leaves_and_returns() {
        let mut before = TopicTraffic::default();
        let replica = before.host(2);
        replica.add_in(100, 1);
        let mut after = before.clone();
        // A request may still hold the replica after it has left.
        replica.add_out(40, 2);
        drop((before, replica));
        after.host(2).add_in(10, 1);
        after.host(0).add_in(1, 1);
        for missing in [-1, 1, 3] {
            after.of(missing).add_produce_error();
        }
        after.of(2).add_fetch_error();
        let expected = TrafficCounts {
            bytes_in: 111,
            records_in: 3,
            bytes_out: 40,
            records_out: 2,
            produce_errors: 3,
            fetch_errors: 1,
        };
        assert_eq!(after.total(), expected);
        assert_eq!(Vec::from_iter(after.counters().map(|(index, _)| index)), [Some(0), Some(2), None]);
    }

    #[test]
    fn new_traffic_is_taken_once_and_stays_in_the_total() {
        let counters = TrafficCounters::default();
        counters.add_in(100, 1);
        assert_eq!(counters.take_new().bytes_in, 100);
        assert!(counters.take_new().is_zero());
        counters.add_in(5, 1);
        assert_eq!((counters.take_new().bytes_in, counters.total().bytes_in), (5, 105));
    }
}
