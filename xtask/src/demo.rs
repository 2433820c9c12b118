//! The demo and the crash test.

use crate::harness::Harness;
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
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Kills the broker while it indexes a searchable topic, and compares the index with the produced records.
    #[arg(long)]
    search: bool,
    /// Seed of an earlier run, to repeat its random choices.
    #[arg(long)]
    seed: Option<u64>,
    /// The chronik binary, which saves an optimised build (default: built with the profile measure).
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Prints one line of JSON instead of the summary.
    #[arg(long)]
    json: bool,
}

/// `cargo xtask demo`
pub fn demo(args: &DemoArgs) -> Result<()> {
    // Report missing tools before the slow build.
    let data = data_sets()?;
    let mut command = Harness::build("release")?.command("demo");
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
    let harness = Harness::for_broker(args.binary.as_deref())?;
    let mut command = harness.command(if args.search { "index" } else { "crash" });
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
        outcome.merge(run_rounds(&mut Harness::in_directory(binaries).command(subcommand), rounds)?);
    }
    Ok(outcome)
}

/// Runs a crash test of the [`Harness`]. Each round is one test.
pub fn run_rounds(command: &mut Command, rounds: u64) -> Result<Outcome> {
    let (mut outcome, mut printed) = (Outcome::default(), Vec::new());
    command.arg("--rounds").arg(rounds.to_string());
    match shell::lines(command, |line| printed.push(line.to_owned()))?.success() {
        true => outcome.passed = rounds,
        false => outcome.fail(&printed),
    }
    Ok(outcome)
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
        bail!("cannot download the demo data ({DATA_PACKAGE}): npm is missing; install Node.js 26 or later");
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
