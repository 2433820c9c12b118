//! Runs the deterministic cluster simulations: many seeds, one seed, or the mutants that they must detect.

use crate::outcome::Outcome;
use crate::progress::{self, Activity};
use crate::shell;
use anyhow::{Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

const CLUSTER_SIMULATOR: &str = "chronik-cluster-simulator";
const GROUP_SIMULATOR: &str = "chronik-group-simulator";
const QUORUM_SIMULATOR: &str = "chronik-quorum-simulator";

/// These take about three minutes on two cores.
const CLUSTER_SEEDS: u64 = 70;
/// Each mutant of the cluster must be detected within this many seeds.
const CLUSTER_MUTANT_SEEDS: u64 = 150;
const WAKEUP_SEEDS: u64 = 10;
const GROUP_SEEDS: u64 = 1_000;
const QUORUM_SEEDS: u64 = 2_000;
/// The test suite runs this many of the quorum seeds with tiny capacities, which trigger snapshots and log purges.
const TINY_QUORUM_SEEDS: u64 = 700;
/// Each mutant of the groups and the quorum must be detected within this many seeds.
const MUTANT_SEEDS: u64 = 2_000;

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("simulation").args(["quorum", "groups", "wakeups", "episode"]))]
pub struct Args {
    /// Simulates only the metadata quorum, with operator actions as faults.
    #[arg(long)]
    quorum: bool,
    /// Simulates only the protocols of consumer, share and Streams groups.
    #[arg(long)]
    groups: bool,
    /// Explores the interleavings of the log's threads with shuttle.
    #[arg(long)]
    wakeups: bool,
    /// Gives the cluster only this kind of episode, such as hung-disk. A wrong name lists them all.
    #[arg(long)]
    episode: Option<String>,
    /// Number of seeds; with --mutants, the number within which each mutant must be detected (default: as in CI).
    #[arg(long)]
    seeds: Option<u64>,
    /// Runs seeds for this long, instead of a number of them.
    #[arg(long, conflicts_with_all = ["quorum", "groups", "seeds", "seed", "mutants", "mutant"])]
    minutes: Option<u32>,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Runs only this seed.
    #[arg(long, conflicts_with_all = ["seeds", "mutants", "from"])]
    seed: Option<u64>,
    /// Prints the seed's history.
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Injects known bugs one at a time, and checks that each is detected.
    #[arg(long)]
    mutants: bool,
    /// Injects one known bug, by name.
    #[arg(long, conflicts_with = "mutants")]
    mutant: Option<String>,
}

/// Runs the simulations for `cargo xtask test`, with fixed seeds. `built` is the result of their build.
pub fn suite(built: Result<PathBuf>) -> Vec<Outcome> {
    let built = match built {
        Ok(built) => built,
        Err(error) => return vec![Outcome::of("simulations", || Err(error))],
    };
    let seeds = |from: u64, count: u64| {
        vec!["--from".to_owned(), from.to_string(), "--seeds".to_owned(), count.to_string()]
    };
    let with = |flag: &str, count| [vec![flag.to_owned()], seeds(1, count)].concat();
    let usual = QUORUM_SEEDS - TINY_QUORUM_SEEDS;
    let mut outcomes = Vec::new();
    for (name, simulator, args, is_tiny) in [
        ("cluster simulation", CLUSTER_SIMULATOR, seeds(1, CLUSTER_SEEDS), false),
        ("thread wake-ups", CLUSTER_SIMULATOR, with("--wakeups", WAKEUP_SEEDS), false),
        ("group simulation", GROUP_SIMULATOR, seeds(1, GROUP_SEEDS), false),
        ("group mutants", GROUP_SIMULATOR, with("--mutants", MUTANT_SEEDS), false),
        ("quorum simulation", QUORUM_SIMULATOR, seeds(1, usual), false),
        ("quorum simulation, tiny", QUORUM_SIMULATOR, seeds(usual + 1, TINY_QUORUM_SEEDS), true),
        ("quorum simulation, rare cases", QUORUM_SIMULATOR, vec!["--rare".to_owned()], false),
        ("quorum mutants", QUORUM_SIMULATOR, with("--mutants", MUTANT_SEEDS), false),
    ] {
        if simulator == CLUSTER_SIMULATOR && !cfg!(target_os = "linux") {
            outcomes.push(Outcome::all_skipped(name, "the cluster simulation needs Linux"));
            continue;
        }
        outcomes.push(Outcome::of(name, || simulation(name, &built.join(simulator), &args, is_tiny)));
    }
    outcomes
}

fn simulation(name: &str, simulator: &Path, args: &[String], is_tiny: bool) -> Result<Outcome> {
    let _activity = Activity::start(name);
    // Client suites may still be running, and have real timeouts.
    let mut command = shell::niced(Command::new(simulator).args(args), 10);
    command.envs(is_tiny.then_some(("TINY_CAPACITIES", "1")));
    let mut printed = Vec::new();
    let status = shell::lines(&mut command, |line| printed.push(line.to_owned()))?;
    let seeds = printed.iter().map(|line| passed_seeds(line)).sum();
    let mutants_caught = printed.iter().filter(|line| line.starts_with("ok ")).count() as u64;
    let mut outcome = Outcome {
        // Each mutant is a test, and so is a whole run of seeds.
        passed: mutants_caught + u64::from(seeds > 0 && status.success()),
        seeds,
        note: if seeds > 0 { format!("{seeds} seeds") } else { String::new() },
        ..Outcome::default()
    };
    if !status.success() {
        outcome.fail(&printed);
    }
    Ok(outcome)
}

/// Builds the simulators with the CPU time that nothing else needs, and returns their directory.
pub fn build_in_background() -> Result<PathBuf> {
    let built = build(&mut shell::niced(&build_command()?, 19))?;
    shell::note(format_args!("{} ok   build of the simulators", progress::clock()));
    Ok(built)
}

fn build(command: &mut Command) -> Result<PathBuf> {
    let _activity = Activity::start("building the simulators");
    let status = shell::lines(command, |line| shell::note(line))?;
    ensure!(status.success(), "the simulators do not build; the errors are above");
    Ok(shell::target_dir()?.join("simulators/simulation"))
}

/// The flags seed tokio and openraft and enable the mutants, so the build has its own target directory.
fn build_command() -> Result<Command> {
    let target = shell::target_dir()?.join("simulators");
    let mut cargo = shell::cargo()?;
    cargo
        .args(["build", "--quiet", "--profile", "simulation"])
        .args(["-p", CLUSTER_SIMULATOR, "-p", QUORUM_SIMULATOR, "-p", GROUP_SIMULATOR, "--target-dir"])
        .arg(&target);
    cargo.env_remove("CARGO_ENCODED_RUSTFLAGS").env("RUSTFLAGS", "--cfg simulation --cfg tokio_unstable");
    Ok(cargo)
}

/// Returns the number of seeds that passed, if `line` is the summary of a run.
fn passed_seeds(line: &str) -> u64 {
    let number = |text: &str| text.parse::<u64>().ok();
    match line.split(' ').collect::<Vec<_>>()[..] {
        [seeds, "seeds", .., _, _] => {
            let failed =
                line.split_once(" failed").and_then(|(before, _)| number(before.rsplit(' ').next()?));
            number(seeds).zip(failed).map_or(0, |(seeds, failed)| seeds.saturating_sub(failed))
        }
        _ => 0,
    }
}

/// Builds the simulators, and runs one.
pub fn run(args: &Args) -> Result<()> {
    let (simulator, seeds) = match args {
        Args { groups: true, mutants: true, .. } => (GROUP_SIMULATOR, MUTANT_SEEDS),
        Args { groups: true, .. } => (GROUP_SIMULATOR, GROUP_SEEDS),
        Args { quorum: true, mutants: true, .. } => (QUORUM_SIMULATOR, MUTANT_SEEDS),
        Args { quorum: true, .. } => (QUORUM_SIMULATOR, QUORUM_SEEDS),
        Args { wakeups: true, .. } => (CLUSTER_SIMULATOR, WAKEUP_SEEDS),
        Args { mutants: true, .. } => (CLUSTER_SIMULATOR, CLUSTER_MUTANT_SEEDS),
        _ => (CLUSTER_SIMULATOR, CLUSTER_SEEDS),
    };
    shell::step("building the simulators");
    let (mut command, from) =
        (Command::new(build(&mut build_command()?)?.join(simulator)), args.from.to_string());
    match (args.seed, args.minutes) {
        (Some(seed), _) => command.args(["--seed", &seed.to_string()]),
        (_, Some(minutes)) => command.args(["--from", &from, "--minutes", &minutes.to_string()]),
        _ => command.args(["--from", &from, "--seeds", &args.seeds.unwrap_or(seeds).to_string()]),
    };
    for (flag, is_set) in [("--trace", args.trace), ("--mutants", args.mutants), ("--wakeups", args.wakeups)]
    {
        command.args(is_set.then_some(flag));
    }
    for (flag, value) in [("--mutant", &args.mutant), ("--episode", &args.episode)] {
        command.args(value.iter().flat_map(|value| [flag, value]));
    }
    shell::step("simulating");
    shell::run(&mut command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passed_seeds_are_read_from_the_summary() {
        assert_eq!(passed_seeds("ok   reusing an epoch: caught by 6 of 7 seeds in 0.0 s"), 0);
        assert_eq!(
            passed_seeds("5000 seeds from 1 on in 21.8 s: 2 failed; 7 acknowledgements, 9 reads"),
            4_998
        );
        assert_eq!(passed_seeds("       first by seed 3: t1-0: n3 leads in epoch 5"), 0);
        assert_eq!(passed_seeds("seed 7 FAILED: t1-0"), 0);
    }
}
