//! `cargo xtask bench --against`: runs the headline workloads on this build and on another Chronik binary,
//! alternating, and prints the ratios.

use super::against_table::{self, Figure, FigureComparison};
use super::matrix::{self, Row, Setup};
use super::replay::{self, SeparateCores};
use super::results::{Plan, Results};
use super::run_queue::RunQueue;
use super::runner::{Runner, Side};
use super::servers::{Nodes, Server};
use super::{Args, awake, tools};
use crate::shell;
use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use std::path::Path;

const SCHEMA: &str = "chronik-against/1";
/// The names of this build and of the other binary, in progress lines and result files.
const THIS: &str = "this";
const OTHER: &str = "other";

const SMALL_ACKS_1: &str = "produce --acks 1 --message-size 256 --concurrency 128 --linger 0ms";
const SMALL_ACKS_ALL: &str = "produce --acks all --message-size 256 --concurrency 128 --linger 0ms";
/// The same producer as [`SMALL_ACKS_1`], and one consumer.
const TAIL: &str = "mixed --share 1=100 --message-size 256 --concurrency 128 --linger 0ms --no-group";

/// What a workload runs, which also decides its figures.
#[derive(Clone, Copy, PartialEq)]
enum WorkloadKind {
    /// A librdkafka producer.
    Produce,
    /// A librdkafka producer, and a consumer that follows it.
    Tail,
    /// `chronik-bench replay --once`, with the broker on one core.
    Replay,
}

struct Workload {
    kind: WorkloadKind,
    row: Row,
}

/// Returns all workloads. The arguments of a replay omit its command.
fn workloads() -> Vec<Workload> {
    use Setup::{Standalone, ThreeNodes, TwoNodes};
    use WorkloadKind::{Produce, Replay, Tail};
    let workloads = [
        (Produce, Standalone, "one-acks-1", "one node, acks=1", SMALL_ACKS_1),
        (Produce, Standalone, "one-acks-all", "one node, acks=all", SMALL_ACKS_ALL),
        (Tail, Standalone, "tail", "one node, tailing consumer", TAIL),
        (Produce, TwoNodes, "two-acks-1", "two nodes, acks=1", SMALL_ACKS_1),
        (Produce, ThreeNodes, "three-acks-1", "three nodes, acks=1", SMALL_ACKS_1),
        (Produce, ThreeNodes, "three-acks-all", "three nodes, acks=all", SMALL_ACKS_ALL),
        (Replay, Standalone, "bulk-16k", "16 KiB batches", "--batch-size 16KiB --fetch 600MB --once"),
        (Replay, Standalone, "bulk-256k", "256 KiB batches", "--batch-size 256KiB --fetch 600MB --once"),
    ];
    let workloads = workloads.into_iter().map(|(kind, setup, name, title, arguments)| Workload {
        kind,
        row: Row { sides: &[THIS, OTHER], ..matrix::row(setup, name, title, arguments) },
    });
    workloads.collect()
}

impl Workload {
    /// Returns the figures, each with the title of what it measures and its JSON pointer in a result.
    fn figures(&self) -> Vec<(String, Figure, &'static str)> {
        use Figure::{CpuPerMegabyte, CpuPerMessage, MegabyteRate, MessageRate, P99};
        let figures: &[(&str, Figure, &'static str)] = match self.kind {
            WorkloadKind::Produce => &[
                ("", MessageRate, "/streams/0/messages_per_second"),
                ("", CpuPerMessage, "/server_cpu_us_per_message"),
                ("", P99, "/streams/0/latency/p99_ms"),
            ],
            // The second stream is the consumer's, whose latency is from send to receipt.
            WorkloadKind::Tail => &[
                ("", MessageRate, "/streams/1/messages_per_second"),
                ("", CpuPerMessage, "/server_cpu_us_per_message"),
                ("", P99, "/streams/1/latency/p99_ms"),
            ],
            WorkloadKind::Replay => &[
                (", produce", MegabyteRate, "/produce/megabytes_per_second"),
                (", produce", CpuPerMegabyte, "/produce/server/cpu_ms_per_megabyte"),
                (", produce", P99, "/produce/latency/p99_ms"),
                (", fetch", MegabyteRate, "/fetch/megabytes_per_second"),
                (", fetch", CpuPerMegabyte, "/fetch/server/cpu_ms_per_megabyte"),
                (", fetch", P99, "/fetch/latency/p99_ms"),
                (", together", MegabyteRate, "/megabytes_per_second"),
                (", together", CpuPerMegabyte, "/cpu_ms_per_megabyte"),
            ],
        };
        let title = &self.row.title;
        figures
            .iter()
            .map(|(phase, figure, pointer)| (format!("{title}{phase}"), *figure, *pointer))
            .collect()
    }
}

/// Measures the selected workloads and prints the comparison. Fails if a run did, but not if a ratio is bad.
pub fn run(args: &Args, other: &Path, plan: Plan) -> Result<()> {
    let workloads = select(&args.rows)?;
    if args.list {
        workloads.iter().for_each(|Workload { row, .. }| {
            shell::line(format_args!("  {:28} {}", row.name, row.title));
        });
        return Ok(());
    }
    ensure!(other.is_file(), "broker binary {} does not exist (--against)", other.display());
    let rows = |is_replay: bool| -> Vec<&Row> {
        let of_kind =
            workloads.iter().filter(|workload| (workload.kind == WorkloadKind::Replay) == is_replay);
        of_kind.map(|workload| &workload.row).collect()
    };
    let (loads, replays) = (rows(false), rows(true));
    let cores = (!replays.is_empty()).then(SeparateCores::choose).transpose()?;
    let tools = tools(args)?;
    // A bare file name would be looked up in `PATH`.
    let (this, other) = (std::path::absolute(&tools.chronik)?, std::path::absolute(other)?);
    let home = shell::target_dir()?.join("bench");
    let results = Results::open(&home.join("against"), None, true)?;
    let data = home.join("run/against");
    std::fs::create_dir_all(&data).with_context(|| format!("creating {}", data.display()))?;
    let servers = |setup: Setup| -> Result<Vec<Box<dyn Server>>> {
        let mut servers: Vec<Box<dyn Server>> = Vec::new();
        for (side, binary) in [(THIS, &this), (OTHER, &other)] {
            servers.push(Box::new(Nodes::chronik(side, setup, binary, &data, None)?));
        }
        Ok(servers)
    };
    if plan.keep_awake {
        awake::keep_awake()?;
    }

    let mut queue = RunQueue::new(2 * workloads.len() * args.rounds as usize, |line| shell::note(line));
    let mut runner =
        Runner { results: &results, plan, rounds: args.rounds, tools, run: data.clone(), missed: 0 };
    for setup in [Setup::Standalone, Setup::TwoNodes, Setup::ThreeNodes] {
        let rows: Vec<&Row> = loads.iter().copied().filter(|row| row.setup == setup).collect();
        if !rows.is_empty() {
            runner.measure(&mut queue, &rows, servers(setup)?.into_iter().map(Side::new).collect())?;
        }
    }
    // The replays come last, because this thread stays on the client's core.
    let replayed = match cores {
        Some(cores) => measure_replays(&runner, &mut queue, &replays, &cores, servers(Setup::Standalone)?),
        None => Ok(()),
    };

    // Print what was measured even if some runs failed.
    let (figures, failed) = compare(&workloads, &results);
    if args.json {
        shell::line(json!({
            "schema": SCHEMA,
            "this": this.display().to_string(),
            "other": other.display().to_string(),
            "rounds": args.rounds,
            "seconds": plan.seconds,
            "warmup_seconds": plan.warmup_seconds,
            "failed_runs": failed,
            "figures": figures,
        }));
    } else {
        shell::line(format_args!("this:  {}\nother: {}", this.display(), other.display()));
        shell::line(format_args!(
            "Medians of {} alternating rounds, with minimum and maximum.\n",
            args.rounds
        ));
        shell::line(against_table::markdown(&figures));
    }
    replayed?;
    ensure!(
        failed == 0,
        "{failed} runs failed and were omitted; see their results in {} and the brokers' logs in {}",
        results.directory.display(),
        data.display()
    );
    Ok(())
}

/// Returns the workloads whose names start with one of `names`, or all if it is empty.
fn select(names: &[String]) -> Result<Vec<Workload>> {
    let mut workloads = workloads();
    for name in names {
        if !workloads.iter().any(|workload| workload.row.name.starts_with(name.as_str())) {
            let known: Vec<&str> = workloads.iter().map(|workload| workload.row.name.as_str()).collect();
            bail!("no row name starts with {name}; the rows of --against are {}", known.join(", "));
        }
    }
    workloads.retain(|workload| {
        names.is_empty() || names.iter().any(|name| workload.row.name.starts_with(name.as_str()))
    });
    Ok(workloads)
}

fn measure_replays(
    runner: &Runner<'_>,
    queue: &mut RunQueue,
    rows: &[&Row],
    cores: &SeparateCores,
    mut servers: Vec<Box<dyn Server>>,
) -> Result<()> {
    cores.start(&mut servers)?;
    for row in rows {
        for round in 1..=runner.rounds {
            for server in &servers {
                let side = server.side();
                let label = format!("{:28} {side:12} round {round}", row.name);
                queue.execute(&label, &runner.results.path(&row.name, side, round), || {
                    let mut command = replay::command(&runner.tools, row, &**server, &round.to_string());
                    let result = replay::execute(&mut command, &**server)?;
                    runner.results.store(&row.name, side, round, &result)?;
                    let rate = |phase: &str| result.get(phase).and_then(replay::rate).unwrap_or_default();
                    Ok(format!("produce {:.0} MB/s, fetch {:.0} MB/s", rate("produce"), rate("fetch")))
                })?;
            }
        }
    }
    servers.iter_mut().try_for_each(|server| server.stop())
}

/// Compares every figure, and counts the runs that failed. Their figures are omitted.
fn compare(workloads: &[Workload], results: &Results) -> (Vec<FigureComparison>, usize) {
    let (mut figures, mut failed) = (Vec::new(), 0);
    for workload in workloads {
        let [this, other] = [THIS, OTHER].map(|side| {
            let mut runs = results.rounds(&workload.row.name, side);
            failed += runs.iter().filter(|run| has_failed(run)).count();
            runs.retain(|run| !has_failed(run));
            runs
        });
        for (title, figure, pointer) in workload.figures() {
            figures.push(FigureComparison::of(&workload.row.name, title, figure, pointer, &this, &other));
        }
    }
    (figures, failed)
}

/// Returns whether a load could not run, or had messages that were lost, corrupt or failed.
fn has_failed(run: &Value) -> bool {
    run.get("error").is_some() || run.pointer("/failures/0").is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct BenchCommand {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn a_comparison_has_its_own_defaults() {
        let plan = |line: &str| {
            let Args { rounds, seconds, warmup, .. } = BenchCommand::parse_from(line.split(' ')).args;
            (rounds, seconds, warmup)
        };
        assert_eq!(plan("bench"), (3, 10, 3.0));
        assert_eq!(plan("bench --against old"), (6, 4, 1.0));
        assert_eq!(plan("bench --against old --binary new --rounds 2"), (2, 4, 1.0));
    }

    #[test]
    fn rows_are_selected_by_prefix() {
        assert_eq!(select(&["three".to_owned(), "bulk-16k".to_owned()]).unwrap().len(), 3);
        let error = select(&["four".to_owned()]).err().unwrap().to_string();
        assert!(error.contains("four") && error.contains("one-acks-1"), "{error}");
    }

    #[test]
    fn failed_runs_are_counted_and_omitted() {
        let directory = std::env::temp_dir().join(format!("xtask-bench-against-{}", std::process::id()));
        let results = Results::open(&directory, None, true).unwrap();
        let workloads = select(&["two".to_owned()]).unwrap();
        let row = &workloads[0].row;
        let run = |rate: u32, failures: Value| json!({"streams": [{"messages_per_second": rate}], "failures": failures});
        results.store(&row.name, THIS, 1, &run(9, json!(["1 message failed"]))).unwrap();
        results.store(&row.name, THIS, 2, &run(300, json!([]))).unwrap();
        results.record_error(row, OTHER, 1, "the node exited").unwrap();
        results.store(&row.name, OTHER, 2, &run(200, json!([]))).unwrap();
        let (figures, failed) = compare(&workloads, &results);
        assert_eq!((json!(figures)[0]["ratio"].as_f64(), failed), (Some(1.5), 2));
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
