//! The result file of a run: its settings, the machine and all measurements.
//!
//! Each run is one JSON document. Reports and comparisons use only these files, so a file records everything
//! that its figures depend on. Field names include the units, and times are in UTC.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The value of `schema`. Readers reject other versions.
pub const SCHEMA: &str = "chronik-bench/1";

/// One run.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct RunResult {
    /// [`SCHEMA`].
    pub schema: String,
    /// `produce`, `consume`, `e2e`, `mixed`, `saturate` or `connect`.
    pub command: String,
    /// The value of `--label`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// When the run began, such as `2026-11-25T03:10:00Z`.
    pub started_at: String,
    /// Every setting, including defaults, keyed by its option name without the leading dashes.
    pub settings: BTreeMap<String, serde_json::Value>,
    /// The tool itself.
    pub tool: Tool,
    /// What the broker reports about itself.
    pub server: Server,
    /// The machine that the tool ran on.
    pub machine: Machine,
    /// The warm-up time, in seconds.
    pub warmup_seconds: f64,
    /// Whether Ctrl-C ended the run early, in which case the figures are partial.
    pub interrupted: bool,
    /// The measured loads: one for `produce`, several for `mixed`, and the step at the knee for `saturate`.
    pub streams: Vec<Stream>,
    /// The machine's CPU usage during the measurement; absent if the kernel does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub processor_time: Option<ProcessorTime>,
    /// This tool's resource usage during the measurement.
    pub client: ProcessUse,
    /// The resource usage of each process in `--server-pids`.
    pub servers: Vec<ProcessUse>,
    /// The change in the metrics of each URL in `--server-metrics`.
    #[serde(default)]
    pub metrics: Vec<MetricsDelta>,
    /// CPU time of all servers per message, in microseconds; from `servers`, or else from `metrics`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_cpu_us_per_message: Option<f64>,
    /// The result of reading the topic back; absent without `--verify`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<Verification>,
    /// Latency over load; only for `saturate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saturation: Option<Saturation>,
    /// The highest rate that this tool has reached on any broker with these settings
    /// (`--generator-ceiling`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generator_ceiling_messages_per_second: Option<f64>,
    /// Caveats about the figures, such as the client being the bottleneck.
    pub warnings: Vec<String>,
    /// The reasons for exit code 1; empty if no message was lost, corrupt or failed.
    pub failures: Vec<String>,
}

/// Versions of the tool.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct Tool {
    /// Version of chronik-bench.
    pub version: String,
    /// Version of librdkafka.
    pub librdkafka: String,
    /// `release` or `debug`.
    pub build: String,
}

/// Information about the broker.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct Server {
    /// The bootstrap addresses.
    pub bootstrap: String,
    /// The brokers in the cluster's metadata, as HOST:PORT.
    pub brokers: Vec<String>,
    /// The supported APIs: key to minimum and maximum version (ApiVersions).
    pub api_versions: BTreeMap<i16, (i16, i16)>,
    /// Features of the cluster with their levels, such as `metadata.version` (ApiVersions 3, KIP-584).
    pub features: BTreeMap<String, i16>,
    /// The name and version, if the metrics include them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub software: Option<String>,
}

/// Information about the machine.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct Machine {
    /// The CPU model.
    pub cpu: String,
    /// Cores that this process may use.
    pub cores: usize,
    /// Memory, in bytes.
    pub memory_bytes: u64,
    /// Kernel and its version.
    pub kernel: String,
    /// The latency of a small write with fsync; absent with `--no-disk-probe` or if the probe failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_flush: Option<DiskFlush>,
}

/// The latency of a 4 KiB `write` plus `fdatasync`, measured before the load starts.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct DiskFlush {
    /// The directory that was written to (`--disk-probe`).
    pub folder: String,
    /// The number of samples.
    pub count: u64,
    /// Median, in microseconds.
    pub p50_us: f64,
    /// 99th percentile, in microseconds.
    pub p99_us: f64,
    /// Maximum, in microseconds.
    pub max_us: f64,
}

/// Shares of the total CPU time, from 0 to 1.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq)]
pub struct ProcessorTime {
    /// Idle time.
    pub idle_share: f64,
    /// Low-priority (`nice`) work, which yields to other work.
    #[serde(default)]
    pub nice_share: f64,
    /// Time in which the host did not run a runnable virtual CPU (`steal` in `/proc/stat`).
    pub stolen_share: f64,
}

/// One load of a run.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct Stream {
    /// `produce`, `consume` or `e2e`. Mixed runs use `acks=1`, `acks=all` and `consume`; two passes use
    /// `cold` and `warm`.
    pub name: String,
    /// `produce` (send to acknowledgement), `consume` (arrivals), `e2e` (send to receipt) or `connect`, where
    /// each message is a connection that was opened.
    pub kind: String,
    /// How messages were sent: `closed` (a fixed number in flight), `rate` (open loop on a fixed schedule),
    /// `queue` (as fast as a bounded queue accepts) or `transactions`; `read` for consumers.
    pub loop_kind: String,
    /// Where latency starts: `intended send time` (open loop), `send` (closed loop and queue) or `none`.
    pub latency_from: String,
    /// The `acks` setting: `0`, `1` or `all`; empty for consumers.
    pub acks: String,
    /// The acknowledged (or received) messages whose operation started after the warm-up.
    pub messages: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
    /// The measured time: from the end of the warm-up to the end of the measurement, or to the last measured
    /// response if that is later. For consumers, from the first message to the last.
    pub seconds: f64,
    /// `messages / seconds`.
    pub messages_per_second: f64,
    /// Megabytes (10⁶ bytes) of keys and values per second.
    pub megabytes_per_second: f64,
    /// The target rate of an open loop, in messages per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_rate: Option<f64>,
    /// Operations of the measurement that were sent, acknowledged, failed, or never sent.
    pub counts: Counts,
    /// The same over the whole run, warm-up included.
    pub whole_run: Counts,
    /// Latency of the measured messages; absent with acks=0 and when reading old messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency: Option<Latency>,
    /// The transactions that these messages were in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transactions: Option<Transactions>,
    /// Failed messages by reason, over the whole run.
    pub errors: BTreeMap<String, u64>,
    /// One entry for each second, warm-up included.
    pub series: Vec<Second>,
    /// For consumers: the slowest member's time to its first message, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_message_ms: Option<f64>,
    /// For consumers: the result of verifying the received messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub integrity: Option<Integrity>,
    /// For fixed-rate loads: the p99 of how late the sender was although the queue had room, in milliseconds.
    /// Latency includes this delay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sender_lag_p99_ms: Option<f64>,
}

/// Committed transactions that began in the measurement.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct Transactions {
    /// Commits per second.
    pub commits_per_second: f64,
    /// The time from the start of a transaction to its commit response.
    pub latency: Latency,
}

/// Operations by outcome. `sent = acknowledged + failed`; `unsent` operations never entered the queue.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Handed to the client library.
    pub sent: u64,
    /// Acknowledged (acks=0: written to the socket).
    pub acknowledged: u64,
    /// Failed with an error or timed out.
    pub failed: u64,
    /// Due, but never handed over, because the queue stayed full to the end.
    pub unsent: u64,
}

/// A latency distribution in milliseconds, with its histogram.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct Latency {
    /// Samples; equals `messages` of the stream.
    pub count: u64,
    /// Mean.
    pub mean_ms: f64,
    /// Median.
    pub p50_ms: f64,
    /// 90th percentile.
    pub p90_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// 99.9th percentile.
    pub p999_ms: f64,
    /// 99.99th percentile.
    pub p9999_ms: f64,
    /// Maximum.
    pub max_ms: f64,
    /// The whole histogram in microseconds, three significant digits: HdrHistogram V2, deflated, base64 (as
    /// in `.hlog`).
    pub histogram: String,
}

/// One second. `second` counts from the end of the warm-up, so it is negative in the warm-up.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq)]
pub struct Second {
    /// Start of this second.
    pub second: i64,
    /// Messages acknowledged (or received) in this second, regardless of when they were sent.
    pub messages: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
    /// Messages that failed in this second.
    pub failed: u64,
    /// Median latency of the messages acknowledged in this second, in milliseconds; 0 if there were none.
    pub p50_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// Maximum.
    pub max_ms: f64,
}

/// The resource usage of a process during the measurement.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct ProcessUse {
    /// The process id; 0 stands for all processes of this tool.
    pub pid: u32,
    /// User and system time, in seconds.
    pub cpu_seconds: f64,
    /// The CPU time as an average number of busy cores.
    pub cores_busy: f64,
    /// The busiest thread's share of one core, from 0 to 1; only for the client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub busiest_thread: Option<f64>,
    /// Highest resident memory during the measurement, in KiB.
    pub peak_rss_kib: u64,
    /// Resident memory at the end, in KiB.
    pub rss_kib: u64,
    /// Bytes that the process caused to be written to disk; absent if the kernel does not report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_written_bytes: Option<u64>,
    /// Context switches because a thread blocked.
    pub voluntary_switches: u64,
    /// Context switches because the kernel preempted a thread.
    pub involuntary_switches: u64,
}

/// The change in a server's Prometheus metrics during the measurement.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct MetricsDelta {
    /// The scraped URL.
    pub url: String,
    /// CPU time used (`process_cpu_seconds_total`), in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_seconds: Option<f64>,
    /// Resident memory at the end (`process_resident_memory_bytes`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resident_bytes: Option<f64>,
    /// The increase of each counter (`…_total`, `…_count`, `…_sum`), summed over its labels. Unchanged
    /// counters are omitted.
    pub counters: BTreeMap<String, f64>,
}

/// The result of verifying received messages.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Integrity {
    /// Messages that were checked.
    pub checked: u64,
    /// Sequence numbers that are missing although later ones from the same producer arrived.
    pub lost: u64,
    /// Messages received more than once.
    pub duplicated: u64,
    /// Messages received after a later message of the same producer and partition.
    pub reordered: u64,
    /// Messages with a wrong checksum or format.
    pub corrupt: u64,
    /// Messages from another tool or another run.
    pub foreign: u64,
}

/// The result of reading the topic back at the end of the run.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct Verification {
    /// Whether every acknowledged message was read back intact.
    pub passed: bool,
    /// Messages acknowledged over the whole run.
    pub acknowledged: u64,
    /// Acknowledged messages that were read back.
    pub found: u64,
    /// Acknowledged messages that could not be read.
    pub lost: u64,
    /// Messages with a wrong checksum or format.
    pub corrupt: u64,
    /// Messages that were stored more than once.
    pub duplicated: u64,
    /// Messages stored after a later one of the same producer and partition.
    pub reordered: u64,
    /// Messages of this run that were stored but not acknowledged, which is not an error.
    pub unacknowledged: u64,
    /// Messages from other producers, in a topic that this run did not create.
    pub foreign: u64,
    /// How long reading back took, in seconds.
    pub seconds: f64,
    /// Up to ten examples, such as `producer 0 sequence 17 of partition 3 is lost`.
    pub examples: Vec<String>,
}

/// Latency over load.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct Saturation {
    /// The p99 limit, in milliseconds.
    pub p99_limit_ms: f64,
    /// The highest rate within the limit, in messages per second; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub knee_messages_per_second: Option<f64>,
    /// Every rate tried, in order. A rate that exceeded the limit appears twice.
    pub steps: Vec<SaturationStep>,
}

/// One rate of a saturation run.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct SaturationStep {
    /// The target rate, in messages per second.
    pub target_rate: f64,
    /// Acknowledged messages per second.
    pub messages_per_second: f64,
    /// True when p99 was within the limit, the rate was reached, and nothing failed.
    pub within: bool,
    /// Median, in milliseconds.
    pub p50_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// 99.9th percentile.
    pub p999_ms: f64,
    /// Maximum.
    pub max_ms: f64,
    /// Failed and unsent messages.
    pub failed: u64,
    /// The histogram, as in [`Latency`].
    pub histogram: String,
    /// Server CPU time per message, in microseconds; absent without `--server-pids`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_cpu_us_per_message: Option<f64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_survives_its_file() {
        let mut result =
            RunResult { schema: SCHEMA.to_owned(), command: "produce".to_owned(), ..RunResult::default() };
        result.server.api_versions.insert(0, (3, 13));
        result.streams.push(Stream { latency: Some(Latency::default()), ..Stream::default() });
        result.verification = Some(Verification::default());
        result.saturation =
            Some(Saturation { steps: vec![SaturationStep::default()], ..Saturation::default() });
        let text = serde_json::to_string(&result).unwrap();
        assert_eq!(serde_json::from_str::<RunResult>(&text).unwrap(), result);
    }
}
