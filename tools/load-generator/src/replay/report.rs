//! The result of a replay. MB are 10⁶ bytes of record batches before compression, unless stated otherwise.

use super::ReplayArgs;
use super::device::DeviceUse;
use super::disk::DiskRate;
use crate::result::{Latency, ProcessUse, ProcessorTime};
use serde::Serialize;
use std::collections::BTreeMap;

/// Identifies the format of the result.
pub const SCHEMA: &str = "chronik-replay/1";
/// Identifies the format of the result of `--once`.
const SINGLE_PASS_SCHEMA: &str = "chronik-replay-once/1";
/// The number of thread names in the table.
const THREADS_SHOWN: usize = 8;

/// The requests of a load.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReplayKind {
    Produce,
    Fetch,
}

impl ReplayKind {
    /// Returns the value of `kind` in a result.
    pub fn name(self) -> &'static str {
        match self {
            Self::Produce => "produce",
            Self::Fetch => "fetch",
        }
    }
}

/// What `replay` prints.
#[derive(Serialize)]
#[serde(untagged)]
pub enum ReplayOutput {
    Timed(Box<ReplayResult>),
    SinglePass(Box<SinglePassResult>),
}

impl ReplayOutput {
    /// Formats the output for a terminal.
    pub fn table(&self) -> String {
        match self {
            Self::Timed(result) => result.table(),
            Self::SinglePass(result) => result.table(),
        }
    }
}

/// The result of `--once`. The servers' usage in each phase includes the half second after it.
#[derive(Serialize)]
pub struct SinglePassResult {
    /// [`SINGLE_PASS_SCHEMA`].
    pub schema: &'static str,
    /// The rate at which data is both produced and fetched, one phase after the other.
    pub megabytes_per_second: f64,
    /// The servers' CPU time to produce and fetch a MB. Absent without `--server-pids`.
    pub cpu_ms_per_megabyte: Option<f64>,
    /// Producing the data.
    pub produce: ReplayResult,
    /// Reading it for the first time.
    pub fetch: ReplayResult,
}

impl SinglePassResult {
    /// Adds up the two phases.
    pub fn of(produce: ReplayResult, fetch: ReplayResult) -> Self {
        let cpu = |phase: &ReplayResult| phase.server.as_ref().map(|server| server.cpu_ms_per_megabyte);
        let seconds_per_megabyte = produce.megabytes_per_second.recip() + fetch.megabytes_per_second.recip();
        Self {
            schema: SINGLE_PASS_SCHEMA,
            megabytes_per_second: seconds_per_megabyte.recip(),
            cpu_ms_per_megabyte: cpu(&produce).zip(cpu(&fetch)).map(|(produce, fetch)| produce + fetch),
            produce,
            fetch,
        }
    }

    fn table(&self) -> String {
        let cpu = self.cpu_ms_per_megabyte.map(|ms| format!("   {ms:.2} ms CPU/MB")).unwrap_or_default();
        let (produce, fetch, rate) = (self.produce.table(), self.fetch.table(), self.megabytes_per_second);
        format!("{produce}\n{fetch}\ntogether: {rate:.1} MB/s before compression{cpu}")
    }
}

/// The figures of the measured interval.
#[derive(Serialize)]
pub struct ReplayResult {
    /// [`SCHEMA`].
    pub schema: &'static str,
    /// `produce` or `fetch`.
    pub kind: &'static str,
    /// The arguments.
    pub settings: ReplayArgs,
    /// True if a signal ended the run early.
    pub interrupted: bool,
    /// The length of the interval.
    pub seconds: f64,
    /// Requests that completed in it.
    pub requests: u64,
    /// Records in those requests.
    pub records: u64,
    /// The rate before compression.
    pub megabytes_per_second: f64,
    /// The rate after compression, without the framing of requests and of TLS.
    pub wire_megabytes_per_second: f64,
    /// From the start of sending a request, or with `--rate` from its scheduled time, to the end of its response.
    pub latency: Latency,
    /// Absent without `--server-pids`.
    pub server: Option<ServerCost>,
    /// The CPU time of this tool, as an average number of busy cores.
    pub client_cores_busy: f64,
    /// How the machine's CPU time was spent.
    pub processor_time: Option<ProcessorTime>,
    /// Absent without `--disk-rate`.
    pub disk: Option<DiskRate>,
    /// With `--rate`: requests that were due at the end but not sent. More than a few mean that the rate is too high.
    pub unsent_requests: Option<u64>,
    /// Absent without `--device`. Includes a sync after the interval.
    pub device: Option<DeviceUse>,
    /// Absent without `--groups`.
    pub groups: Option<TailResult>,
    /// Absent without `--backlog`.
    pub backlog: Option<BacklogResult>,
    /// The fraction of the topic's records that retention had deleted at the end. Absent with `--fetch`.
    pub deleted_fraction: Option<f64>,
    /// Empty without `--series`.
    pub series: Vec<SeriesPoint>,
}

/// What the tailing consumer groups did together.
#[derive(Serialize)]
pub struct TailResult {
    /// Records that were fetched.
    pub records: u64,
    /// The producers' rate times the number of groups, if they keep up.
    pub megabytes_per_second: f64,
    /// One sample per OffsetCommit request.
    pub commit_latency: Latency,
}

/// The reading of the backlog.
#[derive(Serialize)]
pub struct BacklogResult {
    /// Records that were fetched.
    pub records: u64,
    /// The rate before compression.
    pub megabytes_per_second: f64,
    /// False if the run ended first.
    pub drained: bool,
    /// True if it lasted under a second, which makes all rates unreliable.
    pub too_short: bool,
}

/// The Produce responses since the previous point.
#[derive(Serialize)]
pub struct SeriesPoint {
    /// The time since the start of the measurement.
    pub seconds: f64,
    /// The rate before compression.
    pub megabytes_per_second: f64,
    /// The median latency.
    pub p50_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
    /// The maximum.
    pub max_ms: f64,
    /// Absent without `--device`.
    pub device: Option<DeviceUse>,
}

/// What the server processes used together. The kernel's background writeback is not included.
#[derive(Serialize)]
pub struct ServerCost {
    /// User and system time per MB.
    pub cpu_ms_per_megabyte: f64,
    /// The same for each thread name, without its number. Threads that have exited are missing.
    pub thread_cpu_ms_per_megabyte: BTreeMap<String, f64>,
    /// The CPU time as an average number of busy cores.
    pub cores_busy: f64,
    /// Bytes passed to write calls per byte of batches on the wire, which can include responses and replication.
    /// Absent for Fetch, or if the kernel has no count.
    pub written_bytes_per_byte_received: Option<f64>,
    /// The same for the kernel's count of disk writes. That is an upper bound: it counts a whole page cache folio,
    /// of up to 2 MiB, whenever a write dirties a part of it.
    pub disk_bytes_per_byte_received: Option<f64>,
}

impl ServerCost {
    /// Relates the usage to the amount of data. `threads` has CPU seconds by name, and `written` counts write calls' bytes.
    pub fn of(
        processes: &[ProcessUse],
        threads: BTreeMap<String, f64>,
        written: Option<u64>,
        megabytes: f64,
        received: Option<u64>,
    ) -> Option<Self> {
        let per_megabyte = |seconds: f64| seconds * 1000.0 / megabytes;
        let threads = threads.into_iter().map(|(name, seconds)| (name, per_megabyte(seconds)));
        let per_byte = |bytes: Option<u64>| Some(bytes? as f64 / received? as f64);
        let to_disk: Option<u64> = processes.iter().map(|process| process.disk_written_bytes).sum();
        (!processes.is_empty()).then(|| Self {
            cpu_ms_per_megabyte: per_megabyte(processes.iter().map(|process| process.cpu_seconds).sum()),
            thread_cpu_ms_per_megabyte: threads.collect(),
            cores_busy: processes.iter().map(|process| process.cores_busy).sum(),
            written_bytes_per_byte_received: per_byte(written),
            disk_bytes_per_byte_received: per_byte(to_disk),
        })
    }
}

impl ReplayResult {
    /// Formats the result for a terminal.
    pub fn table(&self) -> String {
        let Self { kind, requests, seconds, megabytes_per_second, wire_megabytes_per_second, .. } = self;
        let Latency { p50_ms, p90_ms, p99_ms, p999_ms, max_ms, .. } = self.latency;
        let note = if self.interrupted { ", interrupted" } else { "" };
        let mut lines = vec![
            format!("{kind}: {requests} requests in {seconds:.1} s{note}"),
            format!(
                "  throughput   {megabytes_per_second:.1} MB/s before compression   \
                 {wire_megabytes_per_second:.1} MB/s on the wire"
            ),
            format!(
                "  latency ms   p50 {p50_ms:.2}   p90 {p90_ms:.2}   p99 {p99_ms:.2}   p99.9 {p999_ms:.2}   \
                 max {max_ms:.2}"
            ),
        ];
        if let Some(unsent @ 1..) = self.unsent_requests {
            lines.push(format!("  unsent       {unsent} requests were behind schedule at the end"));
        }
        if let Some(TailResult { megabytes_per_second, commit_latency, .. }) = &self.groups {
            let Latency { count, p99_ms, .. } = commit_latency;
            lines.push(format!(
                "  groups       {megabytes_per_second:.1} MB/s   {count} commits, p99 {p99_ms:.2} ms"
            ));
        }
        if let Some(BacklogResult { megabytes_per_second, drained, too_short, .. }) = self.backlog {
            let note = if too_short {
                "   too short for reliable rates; raise --backlog"
            } else if drained {
                ""
            } else {
                "   not drained"
            };
            lines.push(format!("  backlog      {megabytes_per_second:.1} MB/s{note}"));
        }
        if let Some(fraction) = self.deleted_fraction.filter(|fraction| *fraction > 0.0) {
            lines.push(format!("  retention    {:.0}% of the records deleted", fraction * 100.0));
        }
        if let Some(device) = &self.device {
            lines.push(format!(
                "  device       {:.2} bytes per byte received   {:.0} writes/s   {:.0} flushes/s   {:.1} MB/s read",
                device.written_bytes_per_byte_received.unwrap_or_default(),
                device.writes_per_second,
                device.flushes_per_second,
                device.read_megabytes_per_second
            ));
        }
        if let Some(server) = &self.server {
            let ServerCost { cpu_ms_per_megabyte, cores_busy, .. } = server;
            lines.push(format!("  server       {cpu_ms_per_megabyte:.2} ms CPU/MB   {cores_busy:.2} cores"));
            let mut threads: Vec<_> = server.thread_cpu_ms_per_megabyte.iter().collect();
            threads.sort_by(|a, b| b.1.total_cmp(a.1));
            let busiest = threads.into_iter().take(THREADS_SHOWN);
            lines.extend(busiest.map(|(name, ms)| format!("               {ms:.2} {name}")));
            let ratios = server.written_bytes_per_byte_received.zip(server.disk_bytes_per_byte_received);
            if let Some((written, disk)) = ratios {
                lines.push(format!(
                    "  writes       {written:.2} bytes per byte received   at most {disk:.2} to disk"
                ));
            }
        }
        lines.push(format!("  client       {:.2} cores", self.client_cores_busy));
        if let Some(disk) = &self.disk {
            let direct = disk.direct_megabytes_per_second;
            lines.push(format!(
                "  disk         {:.0} MB/s   buffered {:.0}   direct {}   {}",
                disk.megabytes_per_second,
                disk.buffered_megabytes_per_second,
                direct.map_or("unsupported".to_owned(), |rate| format!("{rate:.0}")),
                disk.directory
            ));
        }
        for SeriesPoint { seconds, megabytes_per_second: rate, p50_ms, p99_ms, max_ms, .. } in &self.series {
            lines.push(format!(
                "  {seconds:8.1} s   {rate:.1} MB/s   p50 {p50_ms:.2}   p99 {p99_ms:.2}   max {max_ms:.2}"
            ));
        }
        lines.join("\n")
    }
}
