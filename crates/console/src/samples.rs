//! A node's metrics for the last hour, sampled every ten seconds and kept in memory, and the rates derived from them.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use chronik_base::TopicId;
use chronik_base::sync::Mutex;
use serde::{Deserialize, Serialize};

/// The sampling interval.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// How long samples are retained.
const KEPT: Duration = Duration::from_secs(3600);

/// How often nodes sample the lag of groups.
pub const LAG_INTERVAL: Duration = Duration::from_secs(30);

/// One sample: the node's counters since startup, and its current gauges. Nodes exchange it, so fields are only added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MetricsSample {
    /// Records appended.
    pub records_in: u64,
    /// Bytes of record batches appended.
    pub bytes_in: u64,
    /// Bytes of record batches sent to consumers.
    pub bytes_out: u64,
    /// Acknowledged produce requests with `acks=all`, and their total latency in microseconds.
    pub acknowledged: u64,
    /// See [`MetricsSample::acknowledged`].
    pub acknowledged_us: u64,
    /// The used and total bytes of the data directory's file system.
    pub disk: (u64, u64),
}

/// A sample's age in milliseconds, and the sample. Ages do not depend on the nodes' clocks agreeing.
pub(crate) type AgedSample = (u64, MetricsSample);

/// The partitions of a topic that this node leads.
#[derive(Clone, Debug)]
pub struct LedTopic {
    /// The topic name.
    pub name: String,
    /// The topic id.
    pub id: TopicId,
    /// The time since the topic was created.
    pub age: Duration,
    /// Each partition's index, and the offsets of its committed records.
    pub partitions: Vec<(i32, Range<i64>)>,
}

/// The size and throughput of a topic's partitions on one leader, or on all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TopicActivity {
    /// The partitions that the figures cover.
    pub(crate) partitions: usize,
    /// The sum of the distances between start and end offsets.
    pub(crate) records: u64,
    pub(crate) records_per_second: f64,
}

/// The end offsets of the partitions that this node led at one time.
type EndOffsets = (Instant, HashMap<(TopicId, i32), i64>);

/// The samples of the last hour.
#[derive(Debug, Default)]
pub struct MetricsHistory {
    samples: Mutex<VecDeque<(Instant, MetricsSample)>>,
    /// The last two samples. Topic throughput is derived from them, so that the produce path counts nothing per topic.
    offsets: Mutex<VecDeque<EndOffsets>>,
}

impl MetricsHistory {
    /// Adds a new sample.
    pub fn add(&self, figures: MetricsSample) {
        let now = Instant::now();
        let mut samples = self.samples.lock();
        while samples.front().is_some_and(|(at, _)| now.duration_since(*at) > KEPT) {
            samples.pop_front();
        }
        samples.push_back((now, figures));
    }

    /// Adds a sample of end offsets.
    pub fn add_offsets(&self, topics: &[LedTopic]) {
        let ends = topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|(index, offsets)| ((topic.id, *index), offsets.end))
        });
        let ends = (Instant::now(), ends.collect());
        let mut offsets = self.offsets.lock();
        offsets.push_back(ends);
        if offsets.len() > 2 {
            offsets.pop_front();
        }
    }

    /// Returns the samples, oldest first, and then the `current` one.
    pub(crate) fn until(&self, current: MetricsSample) -> Vec<AgedSample> {
        let samples = self.samples.lock();
        let age = |at: &Instant| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut aged: Vec<AgedSample> = samples.iter().map(|(at, sample)| (age(at), *sample)).collect();
        // A rate over a short interval would be mostly noise.
        let is_recent = |(age, _): &AgedSample| u128::from(*age) < SAMPLE_INTERVAL.as_millis() / 2;
        if aged.len() > 1 && aged.last().is_some_and(is_recent) {
            aged.pop();
        }
        aged.push((0, current));
        aged
    }

    /// Returns a topic's size, and its throughput since the older sample of end offsets.
    pub(crate) fn activity(&self, topic: &LedTopic, now: Instant) -> TopicActivity {
        let samples = self.offsets.lock();
        let mut activity = TopicActivity { partitions: topic.partitions.len(), ..TopicActivity::default() };
        for (index, offsets) in &topic.partitions {
            let records = u64::try_from(offsets.end.saturating_sub(offsets.start)).unwrap_or(0);
            activity.records = activity.records.saturating_add(records);
            let baseline = samples.iter().find_map(|(at, ends)| {
                let elapsed = now.saturating_duration_since(*at);
                let end = ends.get(&(topic.id, *index)).copied().or((topic.age <= elapsed).then_some(0))?;
                Some((end, elapsed.as_secs_f64().max(1.0)))
            });
            // A partition that has just moved here has no baseline.
            if let Some((end, seconds)) = baseline {
                activity.records_per_second += offsets.end.saturating_sub(end).max(0) as f64 / seconds;
            }
        }
        activity
    }
}

/// The per-second rates of one node or several, over one sampling interval.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Rates {
    pub(crate) records_in: f64,
    pub(crate) bytes_in: f64,
    pub(crate) bytes_out: f64,
    acknowledged: f64,
    acknowledged_us: f64,
    /// The usage of the fullest disk.
    pub(crate) disk_percent: f64,
}

impl Rates {
    /// Returns the average acknowledgement latency in milliseconds, if anything was acknowledged.
    pub(crate) fn latency_ms(&self) -> Option<f64> {
        (self.acknowledged > 0.0).then(|| self.acknowledged_us / 1e3 / self.acknowledged)
    }

    /// Returns a node's rates `age_ms` ago, or `None` if its samples are younger.
    pub(crate) fn at(samples: &[AgedSample], age_ms: u64) -> Option<Self> {
        let next = samples.partition_point(|(age, _)| *age > age_ms);
        let ((older, before), (newer, after)) = (samples.get(next.checked_sub(1)?)?, samples.get(next)?);
        let seconds = (older.saturating_sub(*newer) as f64 / 1e3).max(1.0);
        let rate = |counter: fn(&MetricsSample) -> u64| {
            counter(after).saturating_sub(counter(before)) as f64 / seconds
        };
        Some(Self {
            records_in: rate(|sample| sample.records_in),
            bytes_in: rate(|sample| sample.bytes_in),
            bytes_out: rate(|sample| sample.bytes_out),
            acknowledged: rate(|sample| sample.acknowledged),
            acknowledged_us: rate(|sample| sample.acknowledged_us),
            disk_percent: after.disk.0 as f64 / after.disk.1.max(1) as f64 * 100.0,
        })
    }

    fn plus(self, other: Self) -> Self {
        Self {
            records_in: self.records_in + other.records_in,
            bytes_in: self.bytes_in + other.bytes_in,
            bytes_out: self.bytes_out + other.bytes_out,
            acknowledged: self.acknowledged + other.acknowledged,
            acknowledged_us: self.acknowledged_us + other.acknowledged_us,
            disk_percent: self.disk_percent.max(other.disk_percent),
        }
    }
}

/// Sums the rates of nodes, whose samples need not be simultaneous. Returns (age in seconds, rates), oldest first.
pub(crate) fn timeline(nodes: &[&[AgedSample]]) -> Vec<(f64, Rates)> {
    let step = SAMPLE_INTERVAL.as_secs();
    let point = |seconds: u64| {
        let rates = nodes.iter().filter_map(|samples| Rates::at(samples, seconds * 1_000));
        Some((seconds as f64, rates.reduce(Rates::plus)?))
    };
    let mut points: Vec<_> =
        (0..KEPT.as_secs() / step).rev().filter_map(|index| point(index * step)).collect();
    // A node that has just started has one point. Its rates apply since the first sample, which makes it a line.
    if let ([(_, rates)], Some((age_ms, _))) =
        (&points[..], nodes.iter().filter_map(|samples| samples.first()).max_by_key(|first| first.0))
    {
        points.insert(0, (*age_ms as f64 / 1e3, *rates));
    }
    points
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(counts: &[(u64, u64)]) -> Vec<AgedSample> {
        let sample = |records_in| MetricsSample { records_in, ..MetricsSample::default() };
        counts.iter().map(|(seconds, records)| (seconds * 1_000, sample(*records))).collect()
    }

    #[test]
    fn rates_are_summed_over_nodes_that_sample_at_different_times() {
        let one = samples(&[(27, 0), (17, 1_000), (7, 3_000), (0, 3_700)]);
        let restarted = samples(&[(12, 0), (0, 60)]);
        let points = timeline(&[&one, &restarted, &samples(&[(0, 9)]), &[]]);
        let records: Vec<_> = points.iter().map(|(age, rates)| (*age, rates.records_in)).collect();
        assert_eq!(records, [(20.0, 100.0), (10.0, 205.0), (0.0, 105.0)]);
        assert_eq!(points[0].1.latency_ms(), None);
        let started = timeline(&[&samples(&[(4, 0), (0, 8)])]);
        assert_eq!(
            started.iter().map(|(age, rates)| (*age, rates.records_in)).collect::<Vec<_>>(),
            [(4.0, 2.0), (0.0, 2.0)]
        );
    }

    #[test]
    fn topic_throughput_counts_only_new_records() {
        let topic = |id, age, partitions| LedTopic {
            name: String::new(),
            id: chronik_base::Uuid([id; 16]),
            age: Duration::from_secs(age),
            partitions,
        };
        let history = MetricsHistory::default();
        history.add_offsets(&[topic(1, 900, vec![(0, 0..1_000)])]);
        let now = history.offsets.lock()[0].0 + Duration::from_secs(20);
        // Partition 1 has moved here with its old records.
        let old = history.activity(&topic(1, 920, vec![(0, 400..1_200), (1, 0..5_000)]), now);
        assert_eq!(old, TopicActivity { partitions: 2, records: 5_800, records_per_second: 10.0 });
        let new = history.activity(&topic(2, 5, vec![(0, 0..60)]), now);
        assert_eq!(new, TopicActivity { partitions: 1, records: 60, records_per_second: 3.0 });
    }
}
