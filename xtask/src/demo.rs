//! The demo and the crash test. Both build optimised binaries and run `chronik-chaos-harness`.

use crate::outcome::Outcome;
use crate::progress::Activity;
use crate::shell;
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::Command;

pub const CRASH_SUITE: &str = "kill -9";

/// The npm package whose data sets the demo streams.
const DATA_PACKAGE: &str = "vega-datasets";
const DATA_VERSION: &str = "3.2.1";
const DATA_FILES: [&str; 3] = ["flights-200k.json", "movies.json", "stocks.csv"];

#[derive(clap::Args)]
pub struct DemoArgs {
    /// Leaves the broker running afterwards, and prints how to connect to it.
    #[arg(long)]
    keep: bool,
    /// Prints one line of JSON instead of the table.
    #[arg(long)]
    json: bool,
}

#[derive(clap::Args)]
pub struct CrashArgs {
    /// Number of times that the broker is killed and verified.
    #[arg(long, default_value_t = 100)]
    rounds: u32,
    /// Kills the broker while it indexes a searchable topic, and compares the index with the produced records.
    #[arg(long)]
    search: bool,
    /// Seed of an earlier run, to repeat its random choices.
    #[arg(long)]
    seed: Option<u64>,
    /// Prints one line of JSON instead of the summary.
    #[arg(long)]
    json: bool,
}

/// `cargo xtask demo`
pub fn demo(args: &DemoArgs) -> Result<()> {
    // Report missing tools before the slow build.
    let data = data_sets()?;
    let binaries = build_harness("release")?;
    let mut command = harness(&binaries, "demo");
    command.arg("--data").arg(data);
    if args.keep {
        command.arg("--keep");
    }
    if args.json {
        command.arg("--json");
    }
    shell::run(&mut command)
}

/// `cargo xtask crash`
pub fn crash(args: &CrashArgs) -> Result<()> {
    let binaries = build_harness(shell::MEASURE)?;
    let mut command = harness(&binaries, if args.search { "index" } else { "crash" });
    command.arg("--rounds").arg(args.rounds.to_string());
    if let Some(seed) = args.seed {
        command.arg("--seed").arg(seed.to_string());
    }
    if args.json {
        command.arg("--json");
    }
    shell::run(&mut command)
}

/// Runs a few rounds of the log and index crash tests on debug binaries, as a suite of `cargo xtask test`.
pub fn crash_suite(binaries: &Path) -> Result<Outcome> {
    const ROUNDS: [(&str, u64); 2] = [("crash", 10), ("index", 5)];
    let _activity = Activity::start(CRASH_SUITE);
    let mut outcome = Outcome::default();
    for (subcommand, rounds) in ROUNDS {
        outcome.merge(run_rounds(&mut harness(binaries, subcommand), rounds)?);
    }
    Ok(outcome)
}

/// Runs a crash test of [`harness`]. Each round is one test.
pub fn run_rounds(command: &mut Command, rounds: u64) -> Result<Outcome> {
    let (mut outcome, mut printed) = (Outcome::default(), Vec::new());
    command.arg("--rounds").arg(rounds.to_string());
    match shell::lines(command, |line| printed.push(line.to_owned()))?.success() {
        true => outcome.passed = rounds,
        false => outcome.fail(&printed),
    }
    Ok(outcome)
}

/// Builds the broker and `chronik-chaos-harness`, and returns their directory.
pub fn build_harness(profile: &str) -> Result<PathBuf> {
    shell::build_broker(profile)?;
    shell::build_tool(profile, "chronik-chaos-harness")
}

/// Returns a `chronik-chaos-harness` command that runs the `chronik` binary in the same directory.
pub fn harness(binaries: &Path, subcommand: &str) -> Command {
    let mut command = Command::new(binaries.join("chronik-chaos-harness"));
    command.arg(subcommand).arg("--broker").arg(binaries.join("chronik"));
    command
}

/// Returns the directory of the data sets, which npm installs in the target directory.
fn data_sets() -> Result<PathBuf> {
    let home = shell::target_dir()?.join("datasets");
    let data = home.join("node_modules").join(DATA_PACKAGE).join("data");
    let complete = |data: &Path| DATA_FILES.iter().all(|file| data.join(file).is_file());
    if complete(&data) {
        return Ok(data);
    }
    if !shell::is_installed("npm") {
        bail!("cannot download the demo data ({DATA_PACKAGE}): npm is missing; install Node.js 20 or later");
    }
    shell::step(&format!("installing the data sets of {DATA_PACKAGE} {DATA_VERSION} with npm"));
    std::fs::create_dir_all(&home).with_context(|| format!("creating {}", home.display()))?;
    shell::run(
        Command::new("npm")
            .args(["install", "--silent", "--no-save", "--ignore-scripts", "--no-audit", "--no-fund"])
            .arg("--prefix")
            .arg(&home)
            .arg(format!("{DATA_PACKAGE}@{DATA_VERSION}")),
    )?;
    if !complete(&data) {
        bail!("{} is missing one of {}", data.display(), DATA_FILES.join(", "));
    }
    Ok(data)
}
