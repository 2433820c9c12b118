//! Measurements that need more than a load: idle memory, startup, follower catch-up and failover.

use super::growth::PARTITIONS_OF_TOPIC;
use super::matrix::{Row, RowKind};
use super::servers::Server;
use crate::shell;
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The node that catches up.
const FOLLOWER: usize = 3;
/// Number of 4 KiB messages: 512 MiB on each node.
const CAUGHT_UP: u64 = 131_072;
/// Number of 4 KiB messages: 5 GB.
const BEFORE_RESTART: u64 = 1_250_000;
/// Messages per second during a failover.
pub const STEADY_RATE: u32 = 2_000;
/// Partitions of the load during a failover.
pub const FAILOVER_PARTITIONS: u32 = 100;
const WITHIN: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(10);

/// The binaries that perform the measurements.
pub struct Tools {
    /// chronik-bench.
    pub generator: PathBuf,
    /// chronik, used here only for its admin commands.
    pub chronik: PathBuf,
    /// Use small data sets.
    pub quick: bool,
}

impl Tools {
    /// Returns a chronik-bench command that connects to `server` as the row's clients do.
    pub fn client(&self, subcommand: &str, row: &Row, server: &dyn Server) -> Command {
        let mut command = chronik_node_launcher::without_settings(Command::new(&self.generator));
        command.arg(subcommand);
        match server.tls().filter(|_| row.tls) {
            Some((address, authority)) => {
                command.args(["--bootstrap-server", &address, "--ca"]).arg(authority);
            }
            None => drop(command.args(["--bootstrap-server", &server.bootstrap()])),
        }
        command
    }

    /// Returns the command for a load, with a replica of each partition on every node.
    pub fn command(&self, subcommand: &str, row: &Row, server: &dyn Server) -> Command {
        let mut command = self.client(subcommand, row, server);
        command.args(["--json", "--replication-factor", &row.setup.nodes().to_string()]);
        command
    }

    /// Measures a row on a new server, which is running if the row has a warm-up load. It may be left running.
    pub fn measure(
        &self,
        row: &Row,
        server: &mut dyn Server,
        round: u32,
    ) -> Result<Vec<(&'static str, f64)>> {
        match row.kind {
            RowKind::Idle => {
                server.start(false)?;
                Ok(vec![("resident_mib", resident_at_rest(server)?)])
            }
            RowKind::Growth { topics } => {
                server.start(false)?;
                let began = Instant::now();
                self.make_large_topics(row, server, topics)?;
                let made_ms = began.elapsed().as_secs_f64() * 1000.0;
                Ok(vec![("made_ms", made_ms), ("resident_mib", resident_at_rest(server)?)])
            }
            RowKind::Start => self.first_write(row, server, 1, false),
            RowKind::Restart => {
                const PARTITIONS: u32 = 1000;
                server.start(false)?;
                self.fill(
                    row,
                    server,
                    PARTITIONS,
                    if self.quick { BEFORE_RESTART / 50 } else { BEFORE_RESTART },
                )?;
                server.kill()?;
                self.first_write(row, server, PARTITIONS, true)
            }
            RowKind::CatchUp => self.catch_up(row, server),
            RowKind::Failover { beside } => {
                self.make_large_topics(row, server, beside)?;
                self.failover(row, server, round)
            }
            RowKind::Load | RowKind::Killed | RowKind::Beside { .. } | RowKind::PartOf { .. } => {
                bail!("{} is a load", row.name)
            }
            RowKind::Handshakes | RowKind::Greedy => bail!("{} requires a running server", row.name),
        }
    }

    /// Creates the row's topic and fills it with 4 KiB messages.
    pub fn fill(&self, row: &Row, server: &dyn Server, partitions: u32, messages: u64) -> Result<()> {
        let mut command = self.command("fill", row, server);
        command.args(["--topic", &row.name, "--partitions", &partitions.to_string()]);
        command.args(["--message-size", "4096", "--messages", &messages.to_string()]);
        shell::output(&mut command).map(drop)
    }

    /// Creates `count` empty topics, with a replica of each partition on every node.
    fn make_large_topics(&self, row: &Row, server: &dyn Server, count: u32) -> Result<()> {
        let partitions = if self.quick { PARTITIONS_OF_TOPIC / 10 } else { PARTITIONS_OF_TOPIC };
        for number in 0..count {
            let mut command = chronik_node_launcher::chronik(&self.chronik);
            command.args(["topic", "create", &format!("large-{number}"), "-p", &partitions.to_string()]);
            command.args(["-r", &row.setup.nodes().to_string(), "--bootstrap-server", &server.bootstrap()]);
            chronik_node_launcher::output(&mut command)?;
        }
        Ok(())
    }

    /// Measures from the start of the first process to the acknowledgement of a write by a client that polls
    /// the port. The topic is created only once enough nodes are up.
    fn first_write(
        &self,
        row: &Row,
        server: &mut dyn Server,
        partitions: u32,
        keep: bool,
    ) -> Result<Vec<(&'static str, f64)>> {
        let mut command = self.command("first-write", row, server);
        command.args(["--topic", &row.name, "--partitions", &partitions.to_string()]);
        let client = command.stdout(Stdio::piped()).spawn();
        let mut client = client.context("starting chronik-bench first-write")?;
        let started = server.start(keep).inspect_err(|_| drop(client.kill()))?;
        let acknowledged = printed(client)?.get("acknowledged_epoch_ms").and_then(Value::as_f64);
        Ok(vec![(
            "start_ms",
            acknowledged.context("chronik-bench first-write printed no timestamp")? - started,
        )])
    }

    /// Wipes one node and measures how fast it replicates the data again.
    fn catch_up(&self, row: &Row, server: &mut dyn Server) -> Result<Vec<(&'static str, f64)>> {
        let messages = if self.quick { CAUGHT_UP / 16 } else { CAUGHT_UP };
        self.fill(row, server, 6, messages)?;
        server.kill_node(FOLLOWER)?;
        self.wait_for_isr(row, server, "the killed node leaves the ISR", |isr| !isr.contains(&FOLLOWER))?;
        server.start_node_empty(FOLLOWER)?;
        let started = Instant::now();
        let data = server.data_dir(FOLLOWER);
        while log_bytes(&data) == 0 {
            ensure!(
                started.elapsed() < WITHIN,
                "no data was replicated within {WITHIN:?}: {}",
                data.display()
            );
            std::thread::sleep(POLL);
        }
        let first_byte = Instant::now();
        self.wait_for_isr(row, server, "the empty node is in the ISR again", |isr| isr.len() == 3)?;
        let seconds = first_byte.elapsed().as_secs_f64();
        Ok(vec![
            ("megabytes_per_second", (messages * 4096) as f64 / 1e6 / seconds),
            ("lag_seconds", seconds),
            ("seconds_from_start", started.elapsed().as_secs_f64()),
        ])
    }

    /// Kills a different node in each round, under a steady load on 100 partitions.
    fn failover(&self, row: &Row, server: &mut dyn Server, round: u32) -> Result<Vec<(&'static str, f64)>> {
        const KILL_AFTER: Duration = Duration::from_millis(1500);
        // A gap is capped at the duration of the load. Apache Kafka waits 9 s for a heartbeat before it
        // elects a new leader.
        let seconds = if server.side() == "kafka" { 20 } else { 6 };
        self.fill(row, server, FAILOVER_PARTITIONS, FAILOVER_PARTITIONS.into())?;
        // Run a first load, so that one-time initialization is not measured as part of the gap.
        printed(self.steady(row, server, 1)?)?;
        self.wait_for_isr(row, server, "every node is in sync before the kill", |isr| isr.len() == 3)?;
        let load = self.steady(row, server, seconds)?;
        // By then the warm-up is over, and enough of the load remains after the kill.
        std::thread::sleep(KILL_AFTER);
        server.kill_node((round as usize - 1) % 3 + 1)?;
        let visible = Duration::from_secs(1 + seconds) - KILL_AFTER;
        let printed = printed(load)?;
        let stream = printed.pointer("/streams/0").context("chronik-bench produce printed no stream")?;
        let figure = |name: &str| stream.pointer(name).and_then(Value::as_f64).unwrap_or_default();
        // A message that was unacknowledged at the end has waited at least for the rest of the load.
        let all_acknowledged = figure("/messages_per_second") > 0.95 * f64::from(STEADY_RATE);
        let at_least = if all_acknowledged { 0.0 } else { visible.as_secs_f64() * 1000.0 };
        let errors = stream.get("errors").and_then(Value::as_object);
        let failed: u64 =
            errors.into_iter().flat_map(|errors| errors.values()).filter_map(Value::as_u64).sum();
        Ok(vec![("gap_ms", figure("/latency/max_ms").max(at_least)), ("failed", failed as f64)])
    }

    /// Starts a fixed-rate load with acks=all on the row's topic. The first second, in which the client
    /// connects, is not measured.
    fn steady(&self, row: &Row, server: &dyn Server, seconds: u64) -> Result<Child> {
        let mut command = self.command("produce", row, server);
        command.args(["--topic", &row.name, "--use-existing", "--acks", "all"]);
        // librdkafka's defaults, which chronik-bench otherwise shortens.
        command.args(["-X", "reconnect.backoff.ms=100", "-X", "reconnect.backoff.max.ms=10000"]);
        command.args(["--rate", &STEADY_RATE.to_string(), "--warmup", "1s"]);
        command.args(["--duration", &format!("{seconds}s")]);
        command.stdout(Stdio::piped()).spawn().context("starting chronik-bench produce")
    }

    /// Waits until the ISR of every partition of the row's topic satisfies the condition.
    fn wait_for_isr(
        &self,
        row: &Row,
        server: &dyn Server,
        what: &str,
        wanted: impl Fn(&[usize]) -> bool,
    ) -> Result<()> {
        let started = Instant::now();
        loop {
            let mut command = chronik_node_launcher::chronik(&self.chronik);
            command.args(["topic", "describe", &row.name, "--json", "--timeout", "5"]);
            command.args(["--bootstrap-server", &server.bootstrap()]);
            // The request may go to the node that was just killed; the loop retries.
            let printed = chronik_node_launcher::output(&mut command).unwrap_or_default();
            let mut all = Vec::new();
            collect_isrs(&serde_json::from_str(&printed).unwrap_or_default(), &mut all);
            if !all.is_empty() && all.iter().all(|isr| wanted(isr)) {
                return Ok(());
            }
            ensure!(
                started.elapsed() < WITHIN,
                "timed out after {WITHIN:?} waiting until {what}; ISRs {all:?}"
            );
            std::thread::sleep(POLL);
        }
    }
}

/// Waits for chronik-bench and parses its output. Exit code 1 is accepted: it means that messages failed, and
/// the output has their count.
pub fn printed(client: Child) -> Result<Value> {
    let output = client.wait_with_output().context("waiting for chronik-bench")?;
    ensure!(matches!(output.status.code(), Some(0 | 1)), "chronik-bench ended with {}", output.status);
    serde_json::from_slice(&output.stdout).context("parsing the output of chronik-bench")
}

/// Collects every `isr` from the output of `chronik topic describe --json`.
fn collect_isrs(printed: &Value, found: &mut Vec<Vec<usize>>) {
    match printed {
        Value::Array(items) => items.iter().for_each(|item| collect_isrs(item, found)),
        Value::Object(fields) => {
            for (name, value) in fields {
                match (name.as_str(), value.as_array()) {
                    ("isr", Some(nodes)) => {
                        found.push(nodes.iter().filter_map(|node| node.as_u64()?.try_into().ok()).collect())
                    }
                    _ => collect_isrs(value, found),
                }
            }
        }
        _ => {}
    }
}

/// Returns the size of the log segments under a directory, excluding internal topics.
pub fn log_bytes(directory: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(directory) else { return 0 };
    let sizes = entries.flatten().map(|entry| {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() && !name.starts_with("__") => log_bytes(&entry.path()),
            Ok(metadata) if metadata.is_file() && is_segment(&name) => metadata.len(),
            _ => 0,
        }
    });
    sizes.sum()
}

/// Both servers name segments by their base offset, in twenty digits.
fn is_segment(name: &str) -> bool {
    name.strip_suffix(".log").is_some_and(|base| base.len() == 20 && base.bytes().all(|b| b.is_ascii_digit()))
}

/// Waits two seconds, then returns the resident memory of all nodes in MiB.
fn resident_at_rest(server: &dyn Server) -> Result<f64> {
    std::thread::sleep(Duration::from_secs(2));
    server.pids().into_iter().map(resident_mib).sum()
}

fn resident_mib(pid: u32) -> Result<f64> {
    let path = format!("/proc/{pid}/status");
    let status = std::fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = resident.and_then(|rest| rest.split_ascii_whitespace().next()?.parse::<f64>().ok());
    Ok(kib.with_context(|| format!("{path} has no VmRSS"))? / 1024.0)
}

/// Opens a connection that sends ApiVersions, as every client does first, and then stays idle.
pub fn idle_connection(bootstrap: &str) -> Result<TcpStream> {
    // ApiVersions version 0: length, key 18, version 0, correlation 1, no client id.
    const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
    let mut stream = TcpStream::connect(bootstrap).context("opening an idle connection")?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(&REQUEST).context("sending ApiVersions on an idle connection")?;
    let mut length = [0u8; 4];
    stream.read_exact(&mut length).context("waiting for the response on an idle connection")?;
    let mut response = vec![0u8; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).context("reading the response on an idle connection")?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isrs_are_found_in_what_describe_prints() {
        let printed = serde_json::json!([{"name": "t", "partitions": [
            {"partition": 0, "replicas": [1, 2, 3], "isr": [1, 2]},
            {"partition": 1, "replicas": [1, 2, 3], "isr": [3]},
        ]}]);
        let mut found = Vec::new();
        collect_isrs(&printed, &mut found);
        assert_eq!(found, [vec![1, 2], vec![3]]);
    }

    #[test]
    fn only_segments_of_topics_count() {
        assert!(is_segment("00000000000000000042.log"));
        assert!(!is_segment("00000000000000000042.index"));
        assert!(!is_segment("server.log"));
    }
}
