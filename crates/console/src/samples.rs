//! The node's metrics for the last hour, sampled every ten seconds and kept in memory.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use chronik_charts::Series;
use parking_lot::Mutex;

/// The sampling interval.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// How long samples are retained.
const KEPT: Duration = Duration::from_secs(3600);

/// One sample: the node's counters since startup, and its current gauges.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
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

/// The samples of the last hour.
#[derive(Debug, Default)]
pub struct MetricsHistory {
    samples: Mutex<VecDeque<(Instant, MetricsSample)>>,
}

/// A chart series: its name, and a function of two samples and the seconds between them.
type SeriesSpec = (&'static str, fn(&MetricsSample, &MetricsSample, f64) -> Option<f64>);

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

    /// Computes series from the differences between consecutive samples.
    pub(crate) fn lines(&self, lines: &[SeriesSpec]) -> Vec<Series> {
        let samples = self.samples.lock();
        let now = Instant::now();
        let pairs = || samples.iter().zip(samples.iter().skip(1));
        let line = |(name, value): &SeriesSpec| {
            let points = pairs().filter_map(|((before, one), (at, other))| {
                let seconds = at.duration_since(*before).as_secs_f64().max(0.001);
                Some((now.duration_since(*at).as_secs_f64(), value(one, other, seconds)?))
            });
            Series { name: (*name).to_owned(), points: points.collect() }
        };
        lines.iter().map(line).collect()
    }

    /// Returns the last two samples, and the seconds between them.
    pub(crate) fn latest(&self) -> Option<(MetricsSample, MetricsSample, f64)> {
        let samples = self.samples.lock();
        let mut latest = samples.iter().rev();
        let ((at, now), (before, then)) = (latest.next()?, latest.next()?);
        Some((*then, *now, at.duration_since(*before).as_secs_f64().max(0.001)))
    }
}

/// Returns the per-second rate of a counter.
pub(crate) fn rate(before: u64, now: u64, seconds: f64) -> f64 {
    now.saturating_sub(before) as f64 / seconds
}

/// Returns the average acknowledgement latency in milliseconds, if anything was acknowledged.
pub(crate) fn average_wait_ms(before: &MetricsSample, now: &MetricsSample) -> Option<f64> {
    let count = now.acknowledged.saturating_sub(before.acknowledged);
    (count > 0)
        .then(|| now.acknowledged_us.saturating_sub(before.acknowledged_us) as f64 / 1e3 / count as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_show_what_changed() {
        let history = MetricsHistory::default();
        history.add(MetricsSample { records_in: 100, ..MetricsSample::default() });
        std::thread::sleep(Duration::from_millis(20));
        history.add(MetricsSample { records_in: 300, ..MetricsSample::default() });
        let lines = history.lines(&[("records", |a, b, s| Some(rate(a.records_in, b.records_in, s) * s))]);
        assert_eq!(lines[0].points.len(), 1);
        assert!((lines[0].points[0].1 - 200.0).abs() < 1e-6);
        assert_eq!(average_wait_ms(&MetricsSample::default(), &MetricsSample::default()), None);
    }
}
