//! `cargo xtask bench`: runs the benchmark matrix on Chronik in each mode, on Apache Kafka and on the
//! baseline server, and generates the report.
//!
//! Each run writes one result file. chronik-bench builds the report from these files alone, and decides which
//! server is ahead. An interrupted benchmark resumes where it stopped.

mod against;
mod against_table;
mod awake;
mod certificates;
mod cpus;
mod growth;
mod interference;
mod kafka;
mod matrix;
mod measures;
mod replay;
mod replay_table;
mod results;
#[path = "../../tools/load-generator/src/run_queue.rs"]
mod run_queue;
mod runner;
mod security;
mod servers;
mod transactions;
mod warmup;

use crate::apache_kafka::KafkaDistribution;
use crate::shell;
use anyhow::{Context, Result, ensure};
use clap::builder::ArgPredicate;
use matrix::{RUN_ORDER, Row, Setup, sections};
use measures::Tools;
use results::{Plan, Results, select_rows};
use run_queue::RunQueue;
use runner::{AvailableServers, Runner};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

#[derive(clap::Args)]
pub struct Args {
    /// Runs part of the matrix for a second each, as a smoke test. The report goes to the target directory.
    #[arg(long)]
    quick: bool,
    /// Runs the `chronik-bench replay` rows instead of the matrix, with the broker on one core, and prints tables
    /// of MB/s and CPU per MB. The results go to the target directory.
    #[arg(long, conflicts_with_all = ["fresh", "report_only", "minutes", "baseline"])]
    replay: bool,
    /// With --replay: an earlier broker binary to compare with.
    #[arg(long, requires = "replay", value_name = "PATH")]
    previous: Option<PathBuf>,
    /// Runs the headline workloads instead of the matrix, alternating between this build and another Chronik binary,
    /// and prints the ratios. Takes about ten minutes: the defaults are 6 rounds of 4 s, after a warm-up of 1 s.
    #[arg(long, value_name = "PATH")]
    #[arg(conflicts_with_all = ["quick", "replay", "fresh", "report_only", "minutes", "baseline", "without", "results"])]
    against: Option<PathBuf>,
    /// With --against: prints JSON instead of a table.
    #[arg(long, requires = "against")]
    json: bool,
    /// Runs only the rows whose names start with NAME (see --list).
    #[arg(long = "row", value_delimiter = ',', value_name = "NAME")]
    rows: Vec<String>,
    /// Lists the rows and exits.
    #[arg(long)]
    list: bool,
    /// Number of runs of each row on each server.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(default_value_if("against", ArgPredicate::IsPresent, "6"))]
    rounds: u32,
    /// Measured duration of each run, in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(default_value_if("against", ArgPredicate::IsPresent, "4"))]
    seconds: u64,
    /// Warm-up before each run, in seconds.
    #[arg(long, default_value_t = 3.0, default_value_if("against", ArgPredicate::IsPresent, "1"))]
    warmup: f64,
    /// Keeps the CPUs from idling, for virtual machines whose host is slow to reschedule them.
    #[arg(long)]
    keep_awake: bool,
    /// Starts no new run after this many minutes. Run the same command again to resume.
    #[arg(long)]
    minutes: Option<u64>,
    /// Servers to skip.
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    without: Vec<OptionalServer>,
    /// Directory for result files (default: benchmarks/results, or the target directory with --quick).
    #[arg(long, value_name = "DIR")]
    results: Option<PathBuf>,
    /// Removes all existing results first.
    #[arg(long, conflicts_with = "rows")]
    fresh: bool,
    /// Generates the report from the existing results, without running anything.
    #[arg(long, conflicts_with = "fresh")]
    report_only: bool,
    /// Directory that Apache Kafka is downloaded to (default: kafka in the target directory).
    #[arg(long, env = "CHRONIK_KAFKA")]
    kafka: Option<PathBuf>,
    /// The baseline server binary (default: built from tools/baseline-server).
    #[arg(long, alias = "floor", value_name = "PATH")]
    baseline: Option<PathBuf>,
    /// The broker binary (default: built from this workspace).
    #[arg(long, visible_alias = "binary", value_name = "PATH")]
    broker: Option<PathBuf>,
    /// The chronik-bench binary (default: built from this workspace).
    #[arg(long, value_name = "PATH")]
    generator: Option<PathBuf>,
}

/// A server that `--without` can skip.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq)]
enum OptionalServer {
    Kafka,
    #[value(alias = "floor")]
    Baseline,
}

const INTRO: &[&str] = &[
    "`cargo xtask bench` generates this page from the files in `benchmarks/results/`. It also writes an interactive version to \
     `target/bench/report/report.html`. Figures are medians of the rounds, with the minimum and maximum in parentheses. Totals and failures are sums over the \
     rounds, and `max ms` is the highest of any round. The servers alternate within each round.",
    "**Durability differs.** Chronik acknowledges `acks=all` after an fsync on every in-sync replica, and `acks=1` once the leader has written to the page \
     cache. Apache Kafka, with its default settings, acknowledges both from the page cache, as does `Chronik, flush=os`. The baseline server does only the \
     minimum that a Produce request needs: read the frame, verify the checksum, append, optionally fsync, and respond.",
    "**Throughput and latency.** Throughput counts the messages acknowledged in the measured interval. In a closed loop, latency starts when a message is sent. \
     At a fixed rate, it starts at the scheduled send time, so stalls are included in full.",
    "**† marks rows in which Apache Kafka had not warmed up.** These rows can understate Kafka by orders of magnitude (see \"Kafka's warm-up\" in \
     `performance.md`). Do not use them to compare the servers. They are excluded from every count of wins.",
];

const CLOSING: &[&str] = &[
    "To reproduce this report, run the following on an idle machine (see `running.md`):",
    "    cargo xtask bench --fresh",
];

/// Performs the runs that have no result yet, and writes the report.
pub fn run(args: &Args) -> Result<()> {
    let plan = Plan {
        seconds: if args.quick { args.seconds.min(1) } else { args.seconds },
        warmup_seconds: if args.quick { args.warmup.min(0.5) } else { args.warmup },
        quick: args.quick,
        keep_awake: args.keep_awake,
    };
    if args.replay {
        return replay::run(args, plan);
    }
    if let Some(other) = &args.against {
        return against::run(args, other, plan);
    }
    let sections = sections();
    if args.list {
        for section in &sections {
            shell::line(section.title);
            for row in &section.rows {
                shell::line(format_args!(
                    "  {:28} {}{}",
                    row.name,
                    row.title,
                    if row.quick { "   (quick)" } else { "" }
                ));
            }
        }
        return Ok(());
    }
    let home = shell::target_dir()?.join("bench");
    let root = shell::root()?;
    let kept = root.join("benchmarks/results");
    let directory = match &args.results {
        Some(directory) => directory.clone(),
        None if args.quick => home.join("results"),
        None => kept.clone(),
    };
    // A smoke test checks the current code, so earlier results are discarded.
    let is_trial = args.quick && !args.report_only;
    let results = Results::open(&directory, (!args.report_only).then_some(plan), args.fresh || is_trial)?;
    let mut rows =
        if args.report_only { Vec::new() } else { select_rows(&sections, &args.rows, args.quick)? };
    let generator = match &args.generator {
        Some(given) => given.clone(),
        None => build_generator(&mut rows)?,
    };
    let measured = if args.report_only { Ok(()) } else { measure(args, &rows, &results, plan, &generator) };
    // Write the report even if some runs failed.
    let published = directory == kept;
    let docs = if published { root.join("docs/benchmarks") } else { home.join("report") };
    let page = home.join("report/report.html");
    results.write_layout(&sections, CLOSING, INTRO)?;
    report(&generator, &directory, &docs, &page)?;
    measured
}

/// Builds chronik-bench, with TLS if any row needs it. Drops those rows if OpenSSL is missing.
fn build_generator(rows: &mut Vec<Row>) -> Result<PathBuf> {
    let wants_tls = rows.iter().any(|row| row.setup == Setup::Secured);
    let has_openssl = || {
        let found = Command::new("pkg-config").args(["--exists", "openssl"]).status();
        found.is_ok_and(|status| status.success()) || std::env::var_os("OPENSSL_DIR").is_some()
    };
    let options: &[&str] =
        if wants_tls && has_openssl() { &["--features", "chronik-bench/tls"] } else { &[] };
    if wants_tls && options.is_empty() {
        shell::step("skipping the TLS rows: pkg-config cannot find OpenSSL (install libssl-dev)");
        rows.retain(|row| row.setup != Setup::Secured);
    }
    Ok(shell::build_release_with(&["chronik-bench"], options)?.join("chronik-bench"))
}

fn report(generator: &Path, directory: &Path, docs: &Path, page: &Path) -> Result<()> {
    let charts = docs.join("charts");
    if charts.is_dir() {
        // Remove the charts of rows that no longer exist.
        std::fs::remove_dir_all(&charts).with_context(|| format!("removing {}", charts.display()))?;
    }
    let markdown = docs.join("report.md");
    let mut command = Command::new(generator);
    command.arg("report").arg(directory).arg("--markdown").arg(&markdown);
    command.arg("--charts").arg(&charts).arg("--html").arg(page);
    shell::run(&mut command)
}

/// Returns the broker to measure, and builds it unless `--broker` names one.
fn broker_binary(args: &Args) -> Result<PathBuf> {
    let chronik = match &args.broker {
        Some(given) => given.clone(),
        None => shell::build_broker()?.join("chronik"),
    };
    ensure!(chronik.is_file(), "broker binary {} does not exist (--broker)", chronik.display());
    Ok(chronik)
}

/// Returns the broker and a chronik-bench without TLS, and builds those that the arguments do not name.
fn tools(args: &Args) -> Result<Tools> {
    let generator = args.generator.clone().map_or_else(|| build_generator(&mut Vec::new()), Ok)?;
    ensure!(generator.is_file(), "chronik-bench binary {} does not exist (--generator)", generator.display());
    Ok(Tools { generator, chronik: broker_binary(args)?, quick: args.quick })
}

fn measure(args: &Args, rows: &[Row], results: &Results, plan: Plan, generator: &Path) -> Result<()> {
    let is_needed = |server, side: &str| {
        !args.without.contains(&server)
            && rows.iter().flat_map(|row| row.sides).any(|name| name.starts_with(side))
    };
    let chronik = broker_binary(args)?;
    let kafka =
        is_needed(OptionalServer::Kafka, "kafka").then(|| KafkaDistribution::fetch(args.kafka.as_deref()));
    let kafka = kafka.transpose().context("Apache Kafka is unavailable (--without kafka skips it)")?;
    let baseline = match (is_needed(OptionalServer::Baseline, "floor"), &args.baseline) {
        (false, _) => None,
        (true, Some(given)) => Some(given.clone()),
        (true, None) => {
            Some(shell::build_release(&["chronik-baseline-server"])?.join("chronik-baseline-server"))
        }
    };
    let run = shell::target_dir()?.join("bench/run");
    std::fs::create_dir_all(&run).with_context(|| format!("creating {}", run.display()))?;
    let there = |row: &Row| {
        let is_there = |side: &&&str| match **side {
            "kafka" => kafka.is_some(),
            "floor" | "floor-flush" => baseline.is_some(),
            _ => true,
        };
        row.sides.iter().filter(is_there).count()
    };
    let rounds = if args.quick { 1 } else { args.rounds };
    let mut queue =
        RunQueue::new(rows.iter().map(there).sum::<usize>() * rounds as usize, |line| shell::note(line));
    queue.deadline = args.minutes.map(|minutes| Instant::now() + Duration::from_secs(minutes * 60));
    let mut runner = Runner {
        results,
        plan,
        rounds,
        tools: Tools { generator: generator.to_owned(), chronik: chronik.clone(), quick: plan.quick },
        run: run.clone(),
        missed: 0,
    };
    let servers = AvailableServers { chronik, kafka, baseline };
    if plan.keep_awake {
        awake::keep_awake()?;
    }
    for turn in RUN_ORDER {
        let rows: Vec<&Row> = rows.iter().filter(|row| (row.setup, row.sweep) == turn).collect();
        if !rows.is_empty() {
            runner.measure(&mut queue, &rows, servers.sides(turn.0, &run)?)?;
        }
    }
    ensure!(runner.missed == 0, "{} Chronik runs could not run; see the errors above", runner.missed);
    Ok(())
}
