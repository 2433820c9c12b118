//! `cargo xtask bench --replay`: measures MB/s and CPU per MB with `chronik-bench replay`, with the broker on one
//! core and the client on another.

use super::certificates::Certificates;
use super::matrix::{self, Row, Setup};
use super::measures::{Tools, log_bytes};
use super::replay_table::{Measured, ReplayTable, SideRuns};
use super::results::Plan;
use super::run_queue::result_path;
use super::servers::{Nodes, Server};
use super::warmup::Warmup;
use super::{Args, OptionalServer, awake, cpus, tools};
use crate::apache_kafka::{KafkaCluster, KafkaDistribution};
use crate::shell;
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The name, title and options of each row. Rows whose name contains `tls` use TLS.
const ROWS: [(&str, &str, &str); 9] = [
    ("16k", "16 KiB", "--batch-size 16KiB"),
    ("16k-deep", "16 KiB, 256 in flight", "--batch-size 16KiB --max-in-flight 256"),
    ("256k", "256 KiB", "--batch-size 256KiB"),
    ("lz4-256k", "lz4, 256 KiB", "--batch-size 256KiB --compression lz4"),
    ("lz4-16k", "lz4, 16 KiB", "--batch-size 16KiB --compression lz4"),
    ("zstd-16k", "zstd, 16 KiB", "--batch-size 16KiB --compression zstd"),
    ("tls-256k", "TLS, 256 KiB", "--batch-size 256KiB"),
    ("fetch-plain", "fetch", "--batch-size 256KiB --fetch"),
    ("fetch-tls", "fetch, TLS", "--batch-size 256KiB --fetch"),
];
/// How long a server may keep the files of a deleted topic.
const DELETED_WITHIN: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(50);

/// Measures the rows, and prints and writes the tables.
pub fn run(args: &Args, plan: Plan) -> Result<()> {
    let rows = select_rows(&args.rows)?;
    if args.list {
        rows.iter().for_each(|row| shell::line(format_args!("  {:28} {}", row.name, row.title)));
        return Ok(());
    }
    let cores = SeparateCores::choose()?;
    let tools = tools(args)?;
    let home = shell::target_dir()?.join("bench");
    let (data, results) = (home.join("run/replay"), args.results.clone().unwrap_or(home.join("replay")));
    for directory in [&data, &results] {
        fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))?;
    }
    let mut servers = servers(args, &tools.chronik, &data)?;
    if plan.keep_awake {
        awake::keep_awake()?;
    }
    cores.start(&mut servers)?;

    let rounds = if plan.quick { 1 } else { args.rounds };
    let replay = Replay { tools, plan, rounds, data, results };
    let mut table = ReplayTable { plan, rounds, disk_rates: Vec::new(), rows: Vec::new() };
    let measured = rows.iter().try_for_each(|row| replay.measure(row, &servers, &mut table));
    // Write the finished rows even if a later one failed.
    if !table.rows.is_empty() {
        let markdown = table.markdown();
        shell::line(&markdown);
        write(&replay.results.join("replay.md"), &markdown)?;
    }
    // After a failure, the servers' logs are kept.
    measured?;
    servers.iter_mut().try_for_each(|server| server.stop())
}

/// One CPU for the brokers, and another for the client.
pub struct SeparateCores {
    broker: u32,
    client: u32,
}

impl SeparateCores {
    /// Fails if this process may use only one CPU.
    pub fn choose() -> Result<Self> {
        let cores = cpus::allowed()?;
        let [client, .., broker] = cores[..] else {
            bail!("a replay needs one CPU for the broker and one for the client, but may only use {cores:?}");
        };
        Ok(Self { broker, client })
    }

    /// Starts the servers on their core, so that they size their thread pools for it. Every process that this thread
    /// starts afterwards runs on the client's core.
    pub fn start(&self, servers: &mut [Box<dyn Server>]) -> Result<()> {
        cpus::pin(self.broker).context("a replay needs taskset (util-linux)")?;
        servers.iter_mut().try_for_each(|server| server.start(false).map(drop))?;
        cpus::pin(self.client)
    }
}

/// Returns the rows whose names start with one of `names`, or all rows if it is empty.
fn select_rows(names: &[String]) -> Result<Vec<Row>> {
    if let Some(name) = names.iter().find(|name| !ROWS.iter().any(|row| row.0.starts_with(name.as_str()))) {
        bail!("no row name starts with {name}; see --replay --list");
    }
    let is_selected = |row: &str| names.is_empty() || names.iter().any(|name| row.starts_with(name.as_str()));
    let rows = ROWS.into_iter().filter(|row| is_selected(row.0)).map(|(name, title, options)| Row {
        tls: name.contains("tls"),
        ..matrix::row(Setup::Secured, name, title, options)
    });
    Ok(rows.collect())
}

/// Configures one node of each server, with Chronik first. All accept both TLS and plaintext.
fn servers(args: &Args, chronik: &Path, data: &Path) -> Result<Vec<Box<dyn Server>>> {
    let certificates = Certificates::make(chronik, &data.join("certificates"))?;
    let node = |side, binary| Nodes::chronik(side, Setup::Secured, binary, data, Some(&certificates));
    let mut servers: Vec<Box<dyn Server>> = vec![Box::new(node("chronik", chronik)?)];
    if let Some(binary) = &args.previous {
        ensure!(binary.is_file(), "broker binary {} does not exist (--previous)", binary.display());
        servers.push(Box::new(node("previous", binary)?));
    }
    if !args.without.contains(&OptionalServer::Kafka) {
        let distribution = KafkaDistribution::fetch(args.kafka.as_deref())
            .context("Apache Kafka is unavailable (--without kafka skips it)")?;
        let kafka = KafkaCluster::new(distribution, 1, data)?
            .with_tls(&certificates.both, &certificates.authority)
            // By default, Kafka deletes no files in its first 30 seconds.
            .with_settings(["log.initial.task.delay.ms=1000".to_owned()]);
        servers.push(Box::new(kafka));
    }
    Ok(servers)
}

/// State shared by all rows.
struct Replay {
    tools: Tools,
    plan: Plan,
    rounds: u32,
    /// The parent of the servers' data directories.
    data: PathBuf,
    /// The directory for the result of each run.
    results: PathBuf,
}

impl Replay {
    /// Measures the disk, warms up Kafka, and alternates between the servers in each round.
    fn measure(&self, row: &Row, servers: &[Box<dyn Server>], table: &mut ReplayTable) -> Result<()> {
        let is_fetch = row.arguments.iter().any(|argument| argument == "--fetch");
        if !is_fetch {
            table.disk_rates.push(self.disk_rate()?);
        }
        let mut sides = Vec::new();
        for server in servers {
            let warmup = Warmup::new(table.rows.is_empty().into(), self.plan.quick);
            let is_steady = server.side() != "kafka"
                || warmup.until_steady(|number| {
                    Ok(rate(&self.load(row, &**server, &format!("warm-up-{number}"))?))
                })?;
            sides.push(SideRuns { side: server.side(), is_steady, runs: Vec::new() });
        }
        for round in 1..=self.rounds {
            for (server, side) in servers.iter().zip(&mut sides) {
                let result = self.load(row, &**server, &format!("round-{round}"))?;
                write(&result_path(&self.results, &row.name, Some(side.side), round), &result.to_string())?;
                side.runs.push(result);
            }
        }
        table.rows.push(Measured { title: row.title.clone(), is_fetch, sides });
        Ok(())
    }

    fn disk_rate(&self) -> Result<Value> {
        let printed = shell::output(Command::new(&self.tools.generator).arg("disk-rate").arg(&self.data))?;
        let result = serde_json::from_str(&printed)?;
        shell::note(format_args!("disk: {:.0} MB/s", rate(&result).unwrap_or_default()));
        shell::output(&mut Command::new("sync"))?;
        Ok(result)
    }

    /// Runs a row's load for the duration of the plan.
    fn load(&self, row: &Row, server: &dyn Server, run: &str) -> Result<Value> {
        let mut command = command(&self.tools, row, server, run);
        command.args(["--warmup", &format!("{:.0}ms", self.plan.warmup_seconds * 1000.0)]);
        command.args(["--duration", &format!("{}s", self.plan.seconds)]);
        let result = execute(&mut command, server)?;
        let rate = rate(&result).unwrap_or_default();
        shell::note(format_args!("{:12} {:9} {run:11} {rate:.0} MB/s", row.name, server.side()));
        Ok(result)
    }
}

/// Returns the `chronik-bench replay` command of a row. `run` makes the name of its topic unique.
pub fn command(tools: &Tools, row: &Row, server: &dyn Server, run: &str) -> Command {
    let mut command = tools.command("replay", row, server);
    command.args(&row.arguments).args(["--topic", &format!("{}-{run}", row.name)]);
    for pid in server.pids() {
        command.args(["--server-pids", &pid.to_string()]);
    }
    command
}

/// Runs a replay, waits until the server has deleted its data, and returns its result.
pub fn execute(command: &mut Command, server: &dyn Server) -> Result<Value> {
    let result = serde_json::from_str(&shell::output(command)?)?;
    let (started, data) = (Instant::now(), server.data_dir(1));
    while log_bytes(&data) > 0 {
        ensure!(
            started.elapsed() < DELETED_WITHIN,
            "{} still has segments {DELETED_WITHIN:?} after their topic was deleted",
            data.display()
        );
        std::thread::sleep(POLL);
    }
    // Finish this server's I/O before the next one runs.
    shell::output(&mut Command::new("sync"))?;
    Ok(result)
}

/// Returns the MB/s of a result.
pub fn rate(printed: &Value) -> Option<f64> {
    printed.get("megabytes_per_second")?.as_f64()
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, format!("{text}\n")).with_context(|| format!("writing {}", path.display()))
}
