//! `cargo xtask bench`: measures a table of rows on this build, another build and Apache Kafka, in alternating
//! rounds, and generates the report.

mod awake;
mod brokers;
mod cpus;
mod figures;
mod loads;
mod report;
mod results;
mod rows;
mod runner;
mod tables;
mod volume;

use crate::apache_kafka::KafkaDistribution;
use crate::shell;
use anyhow::{Context, Result, ensure};
use loads::Tools;
use results::{Conditions, Plan, Results, Subject};
use rows::Row;
use runner::Runner;
use std::path::{Path, PathBuf};

/// The results behind the published report, relative to the repository.
const PUBLISHED_RESULTS: &str = "benchmarks/results/report.jsonl";
const PUBLISHED_REPORT: &str = "docs/benchmarks";
/// The rows of `--short`: one for each path through a node.
const SHORT_ROWS: [&str; 8] =
    ["one-acks-1", "one-acks-all", "three-acks-all", "tail", "consume", "keyed-100", "bulk-16k", "bulk-256k"];
const ROUNDS: u32 = 3;
const KAFKA_WARMUP_SECONDS: u32 = 15;

#[derive(clap::Args)]
pub struct Args {
    /// Lists the rows and exits.
    #[arg(long)]
    list: bool,
    /// Runs only the rows whose names start with NAME.
    #[arg(long = "row", value_delimiter = ',', value_name = "NAME")]
    rows: Vec<String>,
    /// Runs eight rows without Kafka, which take five minutes with --against.
    #[arg(long, conflicts_with_all = ["rows", "publish", "report_only"])]
    short: bool,
    /// Skips `kafka`, only `kafka-fsync`, or the rows whose names start with NAME.
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    without: Vec<String>,
    /// Also measures another Chronik binary, and prints the ratios. Skips `retention` unless --row names it.
    #[arg(long, value_name = "PATH")]
    against: Option<PathBuf>,
    /// Runs of each row on each subject (default: 3).
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: Option<u32>,
    /// Measured seconds of each timed run, except `failover` and `retention` (default: see --list).
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: Option<u32>,
    /// Unmeasured seconds at the start of each timed run (default: see --list).
    #[arg(long, value_name = "SECONDS")]
    warmup: Option<u32>,
    /// Limits Kafka's warm-up before a row. A new cluster gets twice as much again for each node (default: 15).
    #[arg(long, value_name = "SECONDS")]
    kafka_warmup: Option<u32>,
    /// A smoke test: one round of a second, with little data. Implies --fresh.
    #[arg(long, conflicts_with = "publish")]
    quick: bool,
    /// Keeps the CPUs from idling, for virtual machines whose host is slow to reschedule them.
    #[arg(long)]
    keep_awake: bool,
    /// Repeats the selected rows instead of resuming.
    #[arg(long)]
    fresh: bool,
    /// Replaces the report in docs/benchmarks. A run without options that select or time rows does so anyway.
    #[arg(long)]
    publish: bool,
    /// Regenerates the report in docs/benchmarks from benchmarks/results, without measuring.
    #[arg(long, conflicts_with_all = ["fresh", "quick", "rows", "without", "against"])]
    report_only: bool,
    /// Adds a remark to the report's method, such as how --binary was built.
    #[arg(long, value_name = "TEXT", conflicts_with = "report_only")]
    note: Option<String>,
    /// Prints every run as JSON instead of tables.
    #[arg(long)]
    json: bool,
    /// Directory for results, unpublished reports and the brokers' data (default: bench in the target directory).
    #[arg(long, value_name = "DIR")]
    results: Option<PathBuf>,
    /// Directory that Apache Kafka is downloaded to (default: kafka in the target directory).
    #[arg(long, env = "CHRONIK_KAFKA", value_name = "DIR")]
    kafka: Option<PathBuf>,
    /// The chronik binary (default: built from this workspace).
    #[arg(long, alias = "broker", value_name = "PATH")]
    binary: Option<PathBuf>,
    /// The chronik-bench binary (default: built from this workspace).
    #[arg(long, value_name = "PATH")]
    generator: Option<PathBuf>,
    /// The profile of the binaries that are built (default: release for a published report, otherwise measure).
    #[arg(long, value_parser = [shell::MEASURE, "release"])]
    profile: Option<String>,
    /// Accepts a debug build of a broker or of the generator. Its figures say nothing about the product.
    #[arg(long, conflicts_with = "publish")]
    allow_debug: bool,
}

impl Args {
    fn plan(&self) -> Plan {
        Plan {
            seconds: self.seconds.or(self.quick.then_some(1)),
            warmup_seconds: self.warmup.or(self.quick.then_some(0)),
            kafka_warmup_seconds: self.kafka_warmup.unwrap_or(if self.quick {
                0
            } else {
                KAFKA_WARMUP_SECONDS
            }),
            quick: self.quick,
            keep_awake: self.keep_awake,
        }
    }

    fn selected_rows(&self) -> Result<Vec<Row>> {
        let mut rows = rows::all();
        let skipped = self.without.iter().filter(|name| !["kafka", "kafka-fsync"].contains(&name.as_str()));
        let named =
            self.rows.iter().map(|name| ("--row", name)).chain(skipped.map(|name| ("--without", name)));
        for (option, name) in named {
            let exists = rows.iter().any(|row| row.name.starts_with(name));
            ensure!(exists, "{option} {name}: no row name starts with that; see --list");
        }
        rows.retain(|row| {
            let is_in = |names: &[String]| names.iter().any(|name| row.name.starts_with(name));
            let is_default = self.rows.is_empty() && !(row.is_long() && self.against.is_some());
            let is_default = is_default && (!self.short || SHORT_ROWS.contains(&row.name));
            (is_default || is_in(&self.rows)) && !is_in(&self.without)
        });
        ensure!(!rows.is_empty(), "--without {}: no row remains; skip fewer", self.without.join(","));
        Ok(rows)
    }

    fn subjects(&self) -> Vec<Subject> {
        let skips = |name: &str| self.short || self.without.iter().any(|skipped| skipped == name);
        let is_selected = |subject: &Subject| match subject {
            Subject::Chronik => true,
            // Subjects rotate, so the same build would always run just after the disk's gigabytes of writes.
            Subject::Disk => self.against.is_none(),
            Subject::Other => self.against.is_some(),
            Subject::Kafka => !skips("kafka"),
            Subject::KafkaFsync => !skips("kafka") && !skips("kafka-fsync"),
        };
        Subject::ALL.into_iter().filter(is_selected).collect()
    }

    /// An experiment must not replace the published report by accident.
    fn publishes(&self) -> bool {
        let is_complete = self.rows.is_empty() && self.without.is_empty() && self.against.is_none();
        let timing = [self.rounds, self.seconds, self.warmup, self.kafka_warmup];
        let is_trial = self.quick || self.short || self.allow_debug;
        self.publish || (is_complete && !is_trial && timing.iter().all(Option::is_none))
    }

    fn profile(&self) -> &str {
        self.profile.as_deref().unwrap_or(if self.publishes() { "release" } else { shell::MEASURE })
    }

    fn tools(&self) -> Result<Tools> {
        let given = |option: &str, program: &str, path: &Option<PathBuf>| {
            let Some(path) = path else { return Ok(None) };
            let path = shell::given_program(option, program, path)?;
            ensure!(
                self.allow_debug || results::profile_of(&path).as_deref() != Some("debug"),
                "{option} {}: this is a debug build, which takes several times the CPU time of the product; build it with \
                 `cargo build --profile measure`, or pass --allow-debug",
                path.display()
            );
            Ok(Some(path))
        };
        let other = given("--against", "chronik", &self.against)?;
        let generator = given("--generator", "chronik-bench", &self.generator)?;
        let chronik = match given("--binary", "chronik", &self.binary)? {
            Some(path) => path,
            None => shell::build_broker(self.profile())?.join("chronik"),
        };
        let generator = match generator {
            Some(path) => path,
            None => shell::build_tool(self.profile(), "chronik-bench")?.join("chronik-bench"),
        };
        Ok(Tools { chronik, other, generator })
    }
}

/// Performs the runs that have no result yet, and writes the report. Fails if a run did, but not for a bad figure.
pub fn run(args: &Args) -> Result<()> {
    let (root, rows, plan) = (shell::root()?, args.selected_rows()?, args.plan());
    if args.list {
        for row in &rows {
            shell::line(format_args!("{:18} {}\n{:18} {}", row.name, row.title, "", row.arguments(plan)));
        }
        return Ok(());
    }
    if args.report_only {
        let results = Results::read(&root.join(PUBLISHED_RESULTS));
        let results =
            results.context("--report-only needs published results; run `cargo xtask bench` first")?;
        return report::write(&results, &root.join(PUBLISHED_REPORT));
    }
    let home = match &args.results {
        Some(directory) => std::path::absolute(directory)?,
        None => shell::target_dir()?.join("bench"),
    };
    let mut results = measure(args, &rows, &home)?;
    if let Some(first) = results.runs.first_mut() {
        first.notes.extend(args.note.clone());
    }
    match args.json {
        true => shell::line(serde_json::to_string(&results)?),
        false => {
            shell::line(format_args!("{}\n\n{}", results.conditions.builds(), tables::for_terminal(&results)))
        }
    }
    if args.publishes() {
        results.write(&root.join(PUBLISHED_RESULTS))?;
    }
    report::write(
        &results,
        &if args.publishes() { root.join(PUBLISHED_REPORT) } else { home.join("report") },
    )?;
    let failed = results.runs.iter().filter(|run| run.error.is_some()).count();
    ensure!(failed == 0, "{failed} runs failed; see the errors above, and repeat the command to retry them");
    Ok(())
}

/// Returns the results of the selected rows, subjects and rounds, including those of an earlier attempt.
fn measure(args: &Args, rows: &[Row], home: &Path) -> Result<Results> {
    let (tools, subjects, plan) = (args.tools()?, args.subjects(), args.plan());
    let needs_kafka =
        subjects.contains(&Subject::Kafka) && rows.iter().any(|row| row.runs_on(Subject::Kafka));
    let kafka = needs_kafka.then(|| KafkaDistribution::fetch(args.kafka.as_deref())).transpose();
    let kafka = kafka.context("Apache Kafka is unavailable (--without kafka skips it)")?;
    let conditions = Conditions::observe(plan, &tools.chronik, tools.other.as_deref(), &tools.generator)?;
    let file = home.join(conditions.file_name());
    let mut results =
        if file.exists() { Results::read(&file)? } else { Results { conditions, runs: Vec::new() } };
    if let Some(kafka) = &kafka {
        results.conditions.kafka = Some(kafka.version()?);
    }
    let is_selected = |name: &str| rows.iter().any(|row| row.name == name);
    results
        .runs
        .retain(|run| !is_selected(&run.row) || !(args.fresh || args.quick || run.figures.is_empty()));
    shell::note(format_args!("results: {}", file.display()));
    if plan.keep_awake {
        awake::keep_awake()?;
    }
    let rounds = args.rounds.unwrap_or(if args.quick { 1 } else { ROUNDS });
    let mut runner = Runner::new(tools, plan, kafka, home)?;
    runner.run(&runner::schedule(rows, &subjects, rounds), &mut results, &file)?;
    results
        .runs
        .retain(|run| is_selected(&run.row) && subjects.contains(&run.subject) && run.round <= rounds);
    Ok(results)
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

    fn parse(options: &str) -> Args {
        BenchCommand::parse_from(["bench"].into_iter().chain(options.split_whitespace())).args
    }

    #[test]
    fn rows_are_selected_by_prefix() {
        let names = |options| {
            parse(options).selected_rows().map(|rows| Vec::from_iter(rows.iter().map(|row| row.name)))
        };
        assert_eq!(names("--row bulk --without kafka,bulk-16").unwrap(), ["bulk-256k"]);
        assert!(names("").unwrap().contains(&"retention"));
        assert!(!names("--against old").unwrap().contains(&"retention"));
        assert!(names("--without kafak").unwrap_err().to_string().starts_with("--without kafak"));
    }

    #[test]
    fn a_short_run_has_its_rows_and_no_kafka() {
        let args = parse("--short --against old");
        assert_eq!(Vec::from_iter(args.selected_rows().unwrap().iter().map(|row| row.name)), SHORT_ROWS);
        assert_eq!(args.subjects(), [Subject::Chronik, Subject::Other]);
    }

    #[test]
    fn only_a_published_report_waits_for_a_release_build() {
        assert_eq!(parse("--against old").profile(), "measure");
        assert_eq!(parse("").profile(), "release");
        assert_eq!(parse("--short --profile release").profile(), "release");
    }

    /// Returns the three options for binaries. `version` gives what each prints, from its option and its program.
    fn binaries(directory: &Path, version: impl Fn(&str, &str) -> String) -> String {
        let option = |(option, program)| {
            let (path, version) = (directory.join(option).display().to_string(), version(option, program));
            // A file that this process has had open for writing may be busy when it is executed.
            let write = format!("printf '#!/bin/sh\\necho \"{version}\"' >{path}; chmod +x {path}");
            shell::run(std::process::Command::new("sh").args(["-c", &write])).unwrap();
            format!("{option} {path}")
        };
        [("--binary", "chronik"), ("--generator", "chronik-bench"), ("--against", "chronik")]
            .map(option)
            .join(" ")
    }

    #[test]
    fn a_debug_build_needs_a_flag() {
        let directory = tempfile::tempdir().unwrap();
        for rejected in ["--binary", "--generator", "--against"] {
            let all = binaries(directory.path(), |option, program| {
                format!("{program} 0.3.0\nprofile: {}", if option == rejected { "debug" } else { "release" })
            });
            let error = parse(&all).tools().map(drop).unwrap_err().to_string();
            assert!(error.starts_with(rejected) && error.contains("--allow-debug"), "{error}");
            assert!(parse(&format!("{all} --allow-debug")).tools().is_ok());
        }
    }

    #[test]
    fn another_program_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let all = binaries(directory.path(), |_, _| "chronik 0.3.0".to_owned());
        let error = parse(&all).tools().map(drop).unwrap_err().to_string();
        assert!(error.starts_with("--generator") && error.ends_with("the path of chronik-bench"), "{error}");
    }

    #[test]
    fn experiments_are_not_published() {
        assert!(parse("--binary new --fresh").publishes() && parse("--seconds 9 --publish").publishes());
        for options in [
            "--quick",
            "--short",
            "--allow-debug",
            "--row one",
            "--without kafka",
            "--against old",
            "--seconds 1",
            "--rounds 1",
        ] {
            assert!(!parse(options).publishes(), "{options}");
        }
    }
}
