//! Counts the system calls of a real `chronik standalone` under strace, for fixed sequences of requests.
//!
//! The counts do not depend on optimisation, so a debug build serves. Only calls that the requests determine are
//! counted: not `futex` or `epoll_wait`, for example, which depend on the scheduler.

mod client;
mod trace;

use super::read_limits;
use crate::outcome::Outcome;
use crate::progress::Activity;
use crate::shell;
use crate::test_build::TestBuild;
use anyhow::{Context, Result, ensure};
use chronik_node_launcher::{Node, chronik, free_address, without_settings};
use client::{Connection, RecordBatch, TOPIC, produce_request};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use trace::{Counter, SystemCall};

/// The limits file, with one line per scenario and counter.
const LIMITS: &str = "tools/instruction-counts/system-calls.txt";
/// A new limit is the count times this, plus [`Counter::margin`].
const HEADROOM: f64 = 1.25;
/// A stalled thread can split or hand over work, which adds calls. A regression adds them in every attempt.
const ATTEMPTS: usize = 3;
pub const SUITE: &str = "system call counts";

/// With `-D`, the process that is started becomes the node, and strace ends with it. `-Y` and `-y` name each call's
/// thread and file.
const STRACE_OPTIONS: [&str; 7] = ["-D", "-f", "-Y", "-y", "-qq", "-s", "0"];
/// Makes the node independent of the number of CPUs, and keeps its timers from doing I/O.
const SETTINGS: &str = "--worker-threads 2 --flush-ms 3600000 --checkpoint-interval-ms 3600000";
/// Makes [`FILL_BYTES`] far more than fits into memory, and too little to start a checkpoint. All its batches are
/// direct: by default that depends on when the fsyncs end, and each one in between costs a fetch more calls.
const FETCH_SETTINGS: &str =
    "--journal-memory-bytes 4194304 --journal-segment-bytes 268435456 --journal-direct-bytes 8192";

const PARTITIONS: usize = 6;
/// Round trips of a Produce scenario. Together they are too small to start a checkpoint.
const BURSTS: usize = 100;
/// What a Fetch scenario produces, and with how many requests at a time.
const FILL_BYTES: usize = 24 << 20;
const FILL_IN_FLIGHT: usize = 16;
/// The MiB that a Fetch scenario reads. Its counts are per MiB, so short responses make them worse.
const FETCHES: usize = 16;

#[derive(Clone, Copy)]
enum Scenario {
    /// Bursts of pipelined requests, each burst in one write. Every request has one batch, for the next partition.
    Produce { acks: i16, requests: usize, records: usize },
    /// Sequential reads of batches that were just produced with `acks=all`.
    FetchNew { records: usize },
    /// The same after a restart, so through the index, and from the page cache.
    FetchStored { records: usize },
}

/// With `linger.ms=0` and 128 records in flight, librdkafka sends anything from one record per request to one request
/// per partition. Records have 256 bytes.
const SCENARIOS: [(&str, Scenario); 7] = [
    ("single-acks-1", Scenario::Produce { acks: 1, requests: 128, records: 1 }),
    ("single-acks-all", Scenario::Produce { acks: -1, requests: 128, records: 1 }),
    ("batched-acks-1", Scenario::Produce { acks: 1, requests: PARTITIONS, records: 21 }),
    ("batched-acks-all", Scenario::Produce { acks: -1, requests: PARTITIONS, records: 21 }),
    ("fetch-new-16k", Scenario::FetchNew { records: 61 }),
    ("fetch-new-256k", Scenario::FetchNew { records: 980 }),
    ("fetch-stored-16k", Scenario::FetchStored { records: 61 }),
];

/// One counter of one scenario.
struct CallCount {
    /// `SCENARIO.COUNTER`.
    name: String,
    counter: Counter,
    per_round_trip: f64,
}

impl CallCount {
    fn is_within(&self, limits: &BTreeMap<String, f64>) -> bool {
        limits.get(&self.name).is_some_and(|limit| self.per_round_trip <= *limit)
    }

    fn line(&self, limits: &BTreeMap<String, f64>) -> String {
        let verdict = match limits.get(&self.name) {
            None => format!("no limit in {LIMITS}"),
            Some(limit) if self.per_round_trip > *limit => format!("limit {limit}: EXCEEDED"),
            Some(limit) => format!("limit {limit}"),
        };
        format!("  {:36} {:>8.2}   {verdict}", self.name, self.per_round_trip)
    }
}

/// Runs `cargo xtask guard --system-calls`: checks the counts, or with `set` writes new limits.
pub fn run(broker: Option<&Path>, set: bool) -> Result<()> {
    check_strace()?;
    let broker = match broker {
        Some(given) => given.to_owned(),
        None => TestBuild::run()?.broker()?,
    };
    ensure!(broker.is_file(), "broker binary {} does not exist (--system-calls)", broker.display());
    // A bare file name would be looked up in `PATH`.
    let broker = std::path::absolute(broker)?;
    if set {
        return set_limits(&broker);
    }
    let outcome = check(&broker, true)?;
    ensure!(outcome.failed == 0, "{} scenarios failed:\n{}", outcome.failed, outcome.failures.join("\n"));
    Ok(())
}

/// Runs the check on a `chronik` binary, as a suite of `cargo xtask test`. Each scenario is one test.
pub fn suite(broker: &Path) -> Result<Outcome> {
    let _activity = Activity::start(SUITE);
    match check_strace() {
        Ok(()) => check(broker, false),
        Err(error) => Ok(Outcome::all_skipped(SUITE, &error.to_string())),
    }
}

fn check_strace() -> Result<()> {
    ensure!(shell::is_installed("strace"), "needs strace; run `sudo apt-get install strace`");
    let trial = Command::new("strace").args(STRACE_OPTIONS).args(["-o", "/dev/null", "true"]).output()?;
    let printed = String::from_utf8_lossy(&trial.stderr);
    ensure!(
        trial.status.success() && !printed.contains("not permitted"),
        "needs strace 5.15 or later, and permission to use ptrace ({})",
        printed.lines().next().unwrap_or("strace failed")
    );
    Ok(())
}

fn check(broker: &Path, prints_counts: bool) -> Result<Outcome> {
    let limits: BTreeMap<String, f64> = read_limits(LIMITS)?;
    let mut outcome = Outcome { name: SUITE.to_owned(), ..Outcome::default() };
    for (name, scenario) in SCENARIOS {
        let mut counts = count(broker, name, scenario);
        for _ in 1..ATTEMPTS {
            if counts.as_ref().is_ok_and(|counts| counts.iter().any(|count| !count.is_within(&limits))) {
                counts = count(broker, name, scenario);
            }
        }
        let failures: Vec<String> = match counts {
            Ok(counts) => {
                if prints_counts {
                    counts.iter().for_each(|count| shell::line(count.line(&limits)));
                }
                counts
                    .iter()
                    .filter(|count| !count.is_within(&limits))
                    .map(|count| count.line(&limits))
                    .collect()
            }
            Err(error) => vec![format!("  {name} could not run: {error:#}")],
        };
        outcome.passed += u64::from(failures.is_empty());
        outcome.failed += u64::from(!failures.is_empty());
        outcome.failures.extend(failures);
    }
    if outcome.failed > 0 {
        outcome.failures.push(format!(
            "  find the cause in the traces in {}, or run `cargo xtask guard --system-calls --set` if the increase \
             is intended",
            home()?.display()
        ));
    }
    Ok(outcome)
}

fn set_limits(broker: &Path) -> Result<()> {
    let mut text = String::from(
        "# System call limits per round trip: a burst of Produce requests, or a Fetch of 1 MiB.\n# `cargo xtask guard \
         --system-calls` checks the limits; with `--set` it writes this file.\n",
    );
    for (name, scenario) in SCENARIOS {
        text.push('\n');
        for CallCount { name, counter, per_round_trip } in count(broker, name, scenario)? {
            let limit = ((per_round_trip * HEADROOM + counter.margin()) * 10.0).ceil() / 10.0;
            shell::line(format_args!("  {name:36} {per_round_trip:>8.2}   limit {limit}"));
            writeln!(text, "{name:36} {limit}")?;
        }
    }
    let path = shell::root()?.join(LIMITS);
    std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
    shell::line(format_args!("limits written to {LIMITS}"));
    Ok(())
}

/// Returns the directory for data, logs and traces. The temporary directory may be in memory, and lack direct I/O.
fn home() -> Result<PathBuf> {
    Ok(shell::target_dir()?.join("system-calls"))
}

/// Runs a scenario on a new node.
fn count(broker: &Path, name: &str, scenario: Scenario) -> Result<Vec<CallCount>> {
    let (settings, round_trips) = match scenario {
        Scenario::Produce { .. } => ("", BURSTS),
        Scenario::FetchNew { .. } | Scenario::FetchStored { .. } => (FETCH_SETTINGS, FETCHES),
    };
    let mut traced = TracedNode::start(broker, &home()?.join(name), settings)?;
    let (text, disk_read_bytes) = scenario.run(&mut traced)?;
    traced.node.kill()?;
    traced.node.wipe()?;
    let calls: Vec<SystemCall<'_>> = text.lines().filter_map(SystemCall::parse).collect();
    // A trace in another format must not pass as one without calls.
    ensure!(
        Counter::SocketReads.total(&calls, 0) >= round_trips as f64,
        "{} lacks the socket reads of {round_trips} round trips",
        traced.trace.display()
    );
    let counts = scenario.counters().iter().map(|&counter| CallCount {
        name: format!("{name}.{}", counter.name()),
        counter,
        per_round_trip: counter.total(&calls, disk_read_bytes) / round_trips as f64,
    });
    Ok(counts.collect())
}

impl Scenario {
    fn counters(self) -> &'static [Counter] {
        match self {
            Self::Produce { .. } => &Counter::OF_PRODUCE,
            Self::FetchNew { .. } | Self::FetchStored { .. } => &Counter::OF_FETCH,
        }
    }

    /// Prepares the node, and returns what [`TracedNode::observe`] does for the round trips.
    fn run(self, traced: &mut TracedNode) -> Result<(String, u64)> {
        let mut connection = Connection::open(traced.node.address())?;
        let burst = |acks: i16, requests: usize, partitions: usize, batch: &RecordBatch| -> Vec<Vec<u8>> {
            (0..requests).map(|request| produce_request(acks, request % partitions, batch)).collect()
        };
        // The first writes create files.
        connection.produce(&burst(-1, PARTITIONS, PARTITIONS, &RecordBatch::new(1)))?;
        match self {
            Self::Produce { acks, requests, records } => {
                let requests = burst(acks, requests, PARTITIONS, &RecordBatch::new(records));
                traced.observe(|| (0..BURSTS).try_for_each(|_| connection.produce(&requests)))
            }
            Self::FetchNew { records } | Self::FetchStored { records } => {
                let batch = RecordBatch::new(records);
                let requests = burst(-1, FILL_IN_FLIGHT, 1, &batch);
                for _ in 0..FILL_BYTES.div_ceil(FILL_IN_FLIGHT * batch.size()) {
                    connection.produce(&requests)?;
                }
                // The first write took offset 0.
                let read = |connection: &mut Connection| -> Result<()> {
                    read_all(1, FETCHES * batch.records_per_fetch(), |offset| {
                        connection.fetch(offset, &batch)
                    })
                };
                if matches!(self, Self::FetchStored { .. }) {
                    drop(connection);
                    traced.node.stop()?;
                    traced.node.start()?;
                    connection = Connection::open(traced.node.address())?;
                    read(&mut connection)?;
                }
                traced.observe(|| read(&mut connection))
            }
        }
    }
}

/// Fetches until `records` from `offset` on are read. `fetch` returns the next offset.
///
/// A response can be short, as in Kafka at the end of a segment: one read never spans a segment and the in-memory
/// tail, and where they meet depends on how far spilling has come.
fn read_all(mut offset: i64, records: usize, mut fetch: impl FnMut(i64) -> Result<i64>) -> Result<()> {
    let end = offset + records as i64;
    while offset < end {
        let next = fetch(offset)?;
        ensure!(next > offset, "a fetch at offset {offset} returned no batch");
        offset = next;
    }
    Ok(())
}

/// A node under strace, with the topic [`TOPIC`].
struct TracedNode {
    node: Node,
    trace: PathBuf,
}

impl TracedNode {
    fn start(broker: &Path, home: &Path, settings: &str) -> Result<Self> {
        shell::remove_directory(home)?;
        let trace = home.join("trace.txt");
        let mut command = without_settings(Command::new("strace"));
        // The previous strace may still be writing when a node restarts, so each appends.
        command.args(STRACE_OPTIONS).arg("-A").arg("-o").arg(&trace).arg(broker).arg("standalone");
        command.args(SETTINGS.split_whitespace()).args(settings.split_whitespace());
        let mut node = Node::new(&command, &free_address()?, home)?;
        node.start()?;
        let mut create = chronik(broker);
        create.args(["topic", "create", TOPIC, "-p", &PARTITIONS.to_string()]);
        chronik_node_launcher::output(create.args(["--bootstrap-server", node.address()]))?;
        Ok(Self { node, trace })
    }

    /// Returns the trace of the calls that began during `requests`, and the bytes that were read from the disk.
    fn observe(&self, requests: impl FnOnce() -> Result<()>) -> Result<(String, u64)> {
        let what = || format!("reading {}", self.trace.display());
        // strace writes the start of a line before it lets the call proceed.
        let start = std::fs::metadata(&self.trace).with_context(what)?.len();
        let read_before = self.disk_read_bytes()?;
        requests()?;
        let read = self.disk_read_bytes()?.saturating_sub(read_before);
        let trace = std::fs::read(&self.trace).with_context(what)?;
        Ok((String::from_utf8_lossy(trace.get(start as usize..).unwrap_or_default()).into_owned(), read))
    }

    fn disk_read_bytes(&self) -> Result<u64> {
        let path = format!("/proc/{}/io", self.node.pid().context("the node is not running")?);
        let text = std::fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
        let bytes = text.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse::<u64>().ok());
        bytes.with_context(|| format!("{path} has no read_bytes"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_response_costs_another_fetch() {
        let mut offsets = Vec::new();
        let fetch = |offset| {
            offsets.push(offset);
            Ok(offset + if offset == 65 { 22 } else { 64 })
        };
        read_all(1, 3 * 64, fetch).unwrap();
        assert_eq!(offsets, [1, 65, 87, 151]);
        assert!(read_all(1, 64, Ok).is_err());
    }

    #[test]
    fn every_counter_of_every_scenario_has_a_limit() {
        let limits: BTreeMap<String, f64> = read_limits(LIMITS).unwrap();
        let mut names = Vec::new();
        for (name, scenario) in SCENARIOS {
            names.extend(scenario.counters().iter().map(|counter| format!("{name}.{}", counter.name())));
        }
        names.sort();
        assert_eq!(limits.into_keys().collect::<Vec<_>>(), names);
    }
}
