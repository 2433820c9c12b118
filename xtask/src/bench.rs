//! `cargo xtask bench`: one matrix of everything that is measured, on Chronik in each mode, on Apache Kafka
//! and on the floor, and its report.
//!
//! Every run is one result file; chronik-bench makes the report of these files alone, and judges who is
//! ahead. A run that is cut short goes on where it was.

mod awake;
mod certificates;
mod growth;
mod kafka;
mod matrix;
mod measures;
mod neighbours;
mod results;
#[path = "../../tools/load-generator/src/run_queue.rs"]
mod run_queue;
mod runner;
mod security;
mod servers;
mod transactions;

use crate::apache_kafka::KafkaDistribution;
use crate::shell;
use anyhow::{Context, Result, ensure};
use matrix::{Row, Setup, TURNS, sections};
use measures::Tools;
use results::{Plan, Results, wanted};
use run_queue::RunQueue;
use runner::{Contenders, Runner};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

#[derive(clap::Args)]
pub struct Args {
    /// A small part of the matrix, in seconds each: says whether it works, not how fast. The report stays in
    /// the target folder.
    #[arg(long)]
    quick: bool,
    /// Only the rows whose names begin so; --list names them.
    #[arg(long = "row", value_delimiter = ',', value_name = "NAME")]
    rows: Vec<String>,
    /// Names the rows and ends.
    #[arg(long)]
    list: bool,
    /// Runs of each row on each server.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Measured seconds of each run.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Seconds of load before.
    #[arg(long, default_value_t = 3.0)]
    warmup: f64,
    /// Keeps the cores from sleeping, for a virtual machine whose host is slow to give them back.
    #[arg(long)]
    keep_awake: bool,
    /// Begins no further run after so many minutes; the same command goes on later.
    #[arg(long)]
    minutes: Option<u64>,
    /// Servers to skip.
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    without: Vec<OptionalServer>,
    /// Where result files are kept (default: benchmarks/results, with --quick in the target folder).
    #[arg(long, value_name = "DIR")]
    results: Option<PathBuf>,
    /// Removes all results that are there, and begins anew.
    #[arg(long, conflicts_with = "rows")]
    fresh: bool,
    /// Measures nothing: writes the report of what is there.
    #[arg(long, conflicts_with = "fresh")]
    report_only: bool,
    /// Directory that Apache Kafka is downloaded to (default: kafka in the target directory).
    #[arg(long, env = "CHRONIK_KAFKA")]
    kafka: Option<PathBuf>,
    /// The baseline server binary (default: built from tools/baseline-server).
    #[arg(long, alias = "floor", value_name = "PATH")]
    baseline: Option<PathBuf>,
    /// The broker binary (default: built here).
    #[arg(long)]
    broker: Option<PathBuf>,
    /// The binary of chronik-bench (default: built here).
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
    "Made by `cargo xtask bench` from the result files in `benchmarks/results/` alone; nothing here is written by hand. The same with series that can be \
     switched on and off: `benchmarks/report.html`. Figures are medians of the rounds, with the smallest and the largest in brackets; totals and failures are sums over \
     the rounds, the maximum is the largest of all. Servers take turns, round after round. Rows of the first report stand beside ours as `first report`: they were measured \
     on another machine, so they say nothing about who is faster.",
    "**What flushes and what does not.** Chronik answers `acks=all` after a flush to disk on every in-sync replica, and `acks=1` once the leader has written it to the \
     operating system. Apache Kafka, with the settings of its distribution, flushes for neither: its answers mean page caches. So where both say `acks=all`, Chronik's \
     answer promises more. Throughput counts acknowledged messages of the measured time only; latency of a closed loop counts from sending, that of a rate from when a \
     message was due, so a stall shows in full.",
];

const CLOSING: &[&str] = &[
    "To repeat it on your machine, with nothing else running (docs/benchmarks/running.md has the rest):",
    "    cargo xtask bench --fresh",
];

/// Measures what is not measured yet, and writes the report.
pub fn run(args: &Args) -> Result<()> {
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
    let folder = match &args.results {
        Some(folder) => folder.clone(),
        None if args.quick => home.join("results"),
        None => kept.clone(),
    };
    let plan = Plan {
        seconds: if args.quick { args.seconds.min(1) } else { args.seconds },
        warmup_seconds: if args.quick { args.warmup.min(0.5) } else { args.warmup },
        quick: args.quick,
        keep_awake: args.keep_awake,
    };
    // A trial of what is there now; what an earlier one found says nothing about it.
    let is_trial = args.quick && !args.report_only;
    let results = Results::open(&folder, (!args.report_only).then_some(plan), args.fresh || is_trial)?;
    let mut rows = if args.report_only { Vec::new() } else { wanted(&sections, &args.rows, args.quick)? };
    let generator = match &args.generator {
        Some(given) => given.clone(),
        None => build_generator(&mut rows)?,
    };
    let measured = if args.report_only { Ok(()) } else { measure(args, &rows, &results, plan, &generator) };
    // What there is makes a report, also where something went wrong on the way.
    let published = folder == kept;
    let (docs, page) = match published {
        true => (root.join("docs"), root.join("benchmarks/report.html")),
        false => (home.join("report"), home.join("report/report.html")),
    };
    results.write_layout(&sections, CLOSING, INTRO)?;
    report(&generator, &folder, &docs, &page)?;
    measured
}

/// Builds chronik-bench, with TLS where rows want it. Without OpenSSL these rows are left out.
fn build_generator(rows: &mut Vec<Row>) -> Result<PathBuf> {
    let wants_tls = rows.iter().any(|row| row.setup == Setup::Secured);
    let has_openssl = || {
        let found = Command::new("pkg-config").args(["--exists", "openssl"]).status();
        found.is_ok_and(|status| status.success()) || std::env::var_os("OPENSSL_DIR").is_some()
    };
    let options: &[&str] =
        if wants_tls && has_openssl() { &["--features", "chronik-bench/tls"] } else { &[] };
    if wants_tls && options.is_empty() {
        shell::step("without the rows with TLS: pkg-config finds no OpenSSL (libssl-dev)");
        rows.retain(|row| row.setup != Setup::Secured);
    }
    Ok(shell::build_release_with(&["chronik-bench"], options)?.join("chronik-bench"))
}

fn report(generator: &Path, folder: &Path, docs: &Path, page: &Path) -> Result<()> {
    let charts = docs.join("benchmark-charts");
    if charts.is_dir() {
        // Charts of rows that are gone would stay.
        std::fs::remove_dir_all(&charts).with_context(|| format!("emptying {}", charts.display()))?;
    }
    let markdown = docs.join("benchmark-report.md");
    let mut command = Command::new(generator);
    command.arg("report").arg(folder).arg("--markdown").arg(&markdown);
    command.arg("--charts").arg(&charts).arg("--html").arg(page);
    shell::run(&mut command)
}

fn measure(args: &Args, rows: &[Row], results: &Results, plan: Plan, generator: &Path) -> Result<()> {
    let is_needed = |server, side: &str| {
        !args.without.contains(&server)
            && rows.iter().flat_map(|row| row.sides).any(|name| name.starts_with(side))
    };
    let chronik = match &args.broker {
        Some(given) => given.clone(),
        None => shell::build_release(&["chronik-cli"])?.join("chronik"),
    };
    ensure!(chronik.is_file(), "there is no broker binary {} (--broker)", chronik.display());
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
    std::fs::create_dir_all(&run).with_context(|| format!("making {}", run.display()))?;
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
    let contenders = Contenders { chronik, kafka, baseline };
    if plan.keep_awake {
        awake::keep_awake()?;
    }
    for turn in TURNS {
        let rows: Vec<&Row> = rows.iter().filter(|row| (row.setup, row.sweep) == turn).collect();
        if !rows.is_empty() {
            runner.measure(&mut queue, &rows, contenders.sides(turn.0, &run)?)?;
        }
    }
    ensure!(runner.missed == 0, "{} runs of Chronik could not be made: the reasons are above", runner.missed);
    Ok(())
}
