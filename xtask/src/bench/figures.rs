//! The figures of a run, and their statistics over rounds.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// With fewer rounds, ranges say too little about the noise.
const ROUNDS_FOR_VERDICT: usize = 3;

/// A measured quantity. Tables list figures in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Figure {
    MessagesPerSecond,
    MegabytesPerSecond,
    P50Ms,
    P99Ms,
    P999Ms,
    CpuUsPerMessage,
    CpuMsPerMegabyte,
    DeviceBytesPerByte,
    DeviceWritesPerSecond,
    DeviceFlushesPerSecond,
    GroupMegabytesPerSecond,
    BacklogMegabytesPerSecond,
    DeletedFraction,
    GapMs,
    IndexedPerSecond,
    SelectiveQueryMs,
    BroadQueryMs,
    AggregationMs,
}

pub type Figures = BTreeMap<Figure, f64>;

/// Where chronik-bench prints each figure.
const POINTERS: &[(Figure, &str)] = &[
    (Figure::MessagesPerSecond, "/messages_per_second"),
    (Figure::MegabytesPerSecond, "/megabytes_per_second"),
    (Figure::P50Ms, "/latency/p50_ms"),
    (Figure::P99Ms, "/latency/p99_ms"),
    (Figure::P999Ms, "/latency/p999_ms"),
    (Figure::CpuUsPerMessage, "/server_cpu_us_per_message"),
    (Figure::CpuMsPerMegabyte, "/server/cpu_ms_per_megabyte"),
    (Figure::DeviceBytesPerByte, "/device/written_bytes_per_byte_received"),
    (Figure::DeviceWritesPerSecond, "/device/writes_per_second"),
    (Figure::DeviceFlushesPerSecond, "/device/flushes_per_second"),
    (Figure::GroupMegabytesPerSecond, "/groups/megabytes_per_second"),
    (Figure::BacklogMegabytesPerSecond, "/backlog/megabytes_per_second"),
];

impl Figure {
    pub fn title(self) -> &'static str {
        match self {
            Self::MessagesPerSecond => "msg/s",
            Self::MegabytesPerSecond => "MB/s",
            Self::P50Ms => "p50 ms",
            Self::P99Ms => "p99 ms",
            Self::P999Ms => "p99.9 ms",
            Self::CpuUsPerMessage => "CPU µs/msg",
            Self::CpuMsPerMegabyte => "CPU ms/MB",
            Self::DeviceBytesPerByte => "bytes written per byte",
            Self::DeviceWritesPerSecond => "writes/s",
            Self::DeviceFlushesPerSecond => "flushes/s",
            Self::GroupMegabytesPerSecond => "groups' MB/s",
            Self::BacklogMegabytesPerSecond => "backlog MB/s",
            Self::DeletedFraction => "fraction deleted",
            Self::GapMs => "gap ms",
            Self::IndexedPerSecond => "records indexed/s",
            Self::SelectiveQueryMs => "selective query p50 ms",
            Self::BroadQueryMs => "broad query p50 ms",
            Self::AggregationMs => "terms aggregation p50 ms",
        }
    }

    pub fn is_throughput(self) -> bool {
        matches!(
            self,
            Self::MessagesPerSecond
                | Self::MegabytesPerSecond
                | Self::GroupMegabytesPerSecond
                | Self::BacklogMegabytesPerSecond
                | Self::IndexedPerSecond
        )
    }

    /// Returns the factor by which `ours` is better than `theirs`, or `None` if neither direction is better.
    pub fn advantage(self, ours: f64, theirs: f64) -> Option<f64> {
        match self {
            Self::DeviceWritesPerSecond | Self::DeviceFlushesPerSecond | Self::DeletedFraction => None,
            _ if self.is_throughput() => Some(ours / theirs),
            _ => Some(theirs / ours),
        }
    }
}

/// Extracts the figures from the output of chronik-bench.
///
/// Of a librdkafka load's streams, the consumers count if there are any. Their rates add up, and the highest
/// latency counts.
pub fn extract(output: &Value) -> Figures {
    let found =
        POINTERS.iter().filter_map(|&(figure, pointer)| Some((figure, output.pointer(pointer)?.as_f64()?)));
    let mut figures: Figures = found.collect();
    let streams = output["streams"].as_array().into_iter().flatten();
    let (producers, consumers): (Vec<_>, Vec<_>) = streams.partition(|stream| stream["kind"] == "produce");
    let streams = if consumers.is_empty() { producers } else { consumers };
    for (figure, value) in streams.into_iter().flat_map(extract) {
        if figure != Figure::MegabytesPerSecond {
            let total = figures.entry(figure).or_default();
            *total = if figure.is_throughput() { *total + value } else { total.max(value) };
        }
    }
    figures
}

/// A figure over several rounds.
#[derive(Clone, Copy)]
pub struct RoundRange {
    rounds: usize,
    pub min: f64,
    pub median: f64,
    pub max: f64,
}

impl RoundRange {
    /// Returns `None` if there are no values.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values = Vec::from_iter(values);
        values.sort_by(f64::total_cmp);
        let rounds = values.len();
        let median = values.get(rounds / 2)?.midpoint(*values.get((rounds - 1) / 2)?);
        Some(Self { rounds, min: *values.first()?, median, max: *values.last()? })
    }

    /// Returns whether there are enough rounds, and the ranges do not overlap.
    pub fn differs_from(self, other: Self) -> bool {
        self.rounds.min(other.rounds) >= ROUNDS_FOR_VERDICT && (self.min > other.max || self.max < other.min)
    }
}

impl std::fmt::Display for RoundRange {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [min, median, max] = [self.min, self.median, self.max].map(number);
        if min == max { write!(out, "{median}") } else { write!(out, "{median} ({min}–{max})") }
    }
}

/// Rounds to a number of significant digits.
pub fn rounded(value: f64, digits: usize) -> f64 {
    format!("{value:.*e}", digits.saturating_sub(1)).parse().unwrap_or(value)
}

/// Formats a figure with up to three significant digits.
pub fn number(value: f64) -> String {
    let value = rounded(value, if value < 1.0 { 2 } else { 3 });
    let mut text = value.to_string();
    if value >= 1000.0 {
        (1..text.len().saturating_sub(2)).rev().step_by(3).for_each(|at| text.insert(at, ','));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn ranges_have_three_digits() {
        let range = RoundRange::of([1_234_567.0, 0.123, 999.0, 1001.0]).unwrap();
        assert_eq!(range.to_string(), "1,000 (0.12–1,230,000)");
        assert_eq!(number(123_456.0), "123,000");
        assert!(RoundRange::of([]).is_none());
    }

    #[test]
    fn producers_add_up_unless_there_is_a_consumer() {
        let stream =
            |kind, rate, p99| json!({"kind": kind, "messages_per_second": rate, "latency": {"p99_ms": p99}});
        let values = |second| {
            let output = json!({"streams": [stream("produce", 10, 3), stream(second, 5, 2)]});
            Vec::from_iter(extract(&output).into_values())
        };
        assert_eq!(values("produce"), [15.0, 3.0]);
        assert_eq!(values("consume"), [5.0, 2.0]);
    }
}
