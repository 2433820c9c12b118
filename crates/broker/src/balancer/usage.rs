//! A node's report to the balancer: its disk, and the size and traffic of each replica.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use chronik_context::Node;
use chronik_log::{PartitionKey, StorageState};
use chronik_partitions::Replicas;
use serde::{Deserialize, Serialize};

/// Traffic is averaged over this many intervals, and a changed partition is left alone for as long.
pub(super) const WINDOW_INTERVALS: u64 = 10;

/// A rate is reported once it covers this many intervals.
const WARM_UP_INTERVALS: f64 = 2.0;

/// A node's report.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct NodeUsage {
    /// The size of the file systems; 0 if it is unknown.
    pub(super) disk_bytes: u64,
    pub(super) disk_used_bytes: u64,
    /// The used and total bytes of each disk that may get a new replica. Earlier releases do not report them.
    pub(super) target_disks: Vec<(u64, u64)>,
    pub(super) rejects_writes: bool,
    /// The replicas, by topic id.
    pub(super) topics: Vec<([u8; 16], Vec<ReplicaUsage>)>,
}

/// A replica's partition index, its size, and the bytes per second that are appended to it and fetched from it.
pub(super) type ReplicaUsage = (i32, u64, Option<(u64, u64)>);

/// The counters of one replica at one moment.
#[derive(Clone, Copy, Default)]
struct Sample {
    at_ms: u64,
    end_offset: i64,
    fetched_bytes: u64,
}

/// Exponentially weighted sums of one replica's traffic, and of the time that they cover.
#[derive(Default)]
struct Meter {
    last: Sample,
    appended: f64,
    fetched: f64,
    covered_ms: f64,
}

impl Meter {
    /// Appended bytes are estimated from the offsets, which a follower has too.
    fn add(&mut self, now: Sample, record_bytes: f64, interval_ms: u64) {
        let last = std::mem::replace(&mut self.last, now);
        let elapsed_ms = now.at_ms.saturating_sub(last.at_ms) as f64;
        let decay = (-elapsed_ms / interval_ms.max(1).saturating_mul(WINDOW_INTERVALS) as f64).exp();
        let records = now.end_offset.saturating_sub(last.end_offset).max(0) as f64;
        self.appended = self.appended * decay + records * record_bytes;
        self.fetched = self.fetched * decay + now.fetched_bytes.saturating_sub(last.fetched_bytes) as f64;
        self.covered_ms = self.covered_ms * decay + elapsed_ms;
    }

    fn rates(&self, interval_ms: u64) -> Option<(u64, u64)> {
        let rate = |bytes: f64| (bytes * 1_000.0 / self.covered_ms).round() as u64;
        let is_warm = self.covered_ms >= interval_ms.max(1) as f64 * WARM_UP_INTERVALS;
        is_warm.then(|| (rate(self.appended), rate(self.fetched)))
    }
}

/// The meters of this node's replicas. They advance only when the metadata leader requests a report.
#[derive(Default)]
pub(super) struct Meters(HashMap<PartitionKey, Meter>);

impl Meters {
    pub(super) fn read(&mut self, node: &Node, replicas: &Replicas, interval_ms: u64) -> NodeUsage {
        replicas.balancing().count_fetches(true);
        let (at_ms, mut before) = (node.now_ms(), std::mem::take(&mut self.0));
        let mut topics = Vec::new();
        for topic in replicas.topics().all() {
            let mut usages = Vec::new();
            for partition in topic.partitions() {
                let (size, end_offset) =
                    (partition.local_log().size(), partition.local_log().log_end_offset());
                let records = end_offset.saturating_sub(partition.local_log().log_start_offset());
                let record_bytes = if records > 0 { size as f64 / records as f64 } else { 0.0 };
                let fetched_bytes = partition.fetched_bytes.load(Ordering::Relaxed);
                let now = Sample { at_ms, end_offset, fetched_bytes };
                let mut meter =
                    before.remove(&partition.key()).unwrap_or(Meter { last: now, ..Meter::default() });
                meter.add(now, record_bytes, interval_ms);
                usages.push((partition.index, size, meter.rates(interval_ms)));
                self.0.insert(partition.key(), meter);
            }
            if !usages.is_empty() {
                topics.push((topic.id.0, usages));
            }
        }
        let (disk_used_bytes, disk_bytes) = replicas.storage().disk_usage();
        let rejects_writes = replicas.storage().state() != StorageState::Writable;
        NodeUsage {
            disk_bytes,
            disk_used_bytes,
            target_disks: replicas.moves().target_disks(),
            rejects_writes,
            topics,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_right_after_the_warm_up_and_decay_when_traffic_ends() {
        let mut meter = Meter::default();
        let mut rates_at = |second: u64| {
            let busy = second.min(30);
            let now =
                Sample { at_ms: second * 1_000, end_offset: busy as i64 * 10, fetched_bytes: busy * 3_000 };
            meter.add(now, 100.0, 1_000);
            meter.rates(1_000)
        };
        let rates: Vec<_> = (1..=90).map(&mut rates_at).collect();
        assert_eq!((rates[0], rates[2], rates[29]), (None, Some((1_000, 3_000)), Some((1_000, 3_000))));
        assert!(rates[30].unwrap().0 > 850 && rates[89].unwrap().0 < 5, "{rates:?}");
    }
}
