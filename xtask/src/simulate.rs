//! Runs the deterministic cluster simulations: many seeds, one seed, or the mutants that they must detect.

use crate::shell;
use crate::test_run::Outcome;
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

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

/// Runs all simulations for `cargo xtask test`, with fixed seeds and at the lowest CPU priority.
pub fn suite() -> Result<Vec<Outcome>> {
    let built = build()?;
    let seeds = |from: u64, count: u64| {
        vec!["--from".to_owned(), from.to_string(), "--seeds".to_owned(), count.to_string()]
    };
    let with = |flag: &str, count| [vec![flag.to_owned()], seeds(1, count)].concat();
    let usual = QUORUM_SEEDS - TINY_QUORUM_SEEDS;
    let mut outcomes = Vec::new();
    for (name, simulator, args, is_tiny) in [
        ("cluster simulation", CLUSTER_SIMULATOR, seeds(1, CLUSTER_SEEDS), false),
        ("cluster mutants", CLUSTER_SIMULATOR, with("--mutants", CLUSTER_MUTANT_SEEDS), false),
        ("thread wake-ups", CLUSTER_SIMULATOR, with("--wakeups", WAKEUP_SEEDS), false),
        ("group simulation", GROUP_SIMULATOR, seeds(1, GROUP_SEEDS), false),
        ("group mutants", GROUP_SIMULATOR, with("--mutants", MUTANT_SEEDS), false),
        ("quorum simulation", QUORUM_SIMULATOR, seeds(1, usual), false),
        ("quorum simulation, tiny", QUORUM_SIMULATOR, seeds(usual + 1, TINY_QUORUM_SEEDS), true),
        ("quorum mutants", QUORUM_SIMULATOR, with("--mutants", MUTANT_SEEDS), false),
    ] {
        if simulator == CLUSTER_SIMULATOR && !cfg!(target_os = "linux") {
            outcomes.push(Outcome::all_skipped(name, "the cluster simulation needs Linux"));
            continue;
        }
        shell::step(name);
        let started = Instant::now();
        let (mut mutants_caught, mut seeds, mut command) = (0, 0, Command::new(built.join(simulator)));
        command.args(args);
        let mut command = shell::niced(&command);
        command.envs(is_tiny.then_some(("TINY_CAPACITIES", "1")));
        let status = shell::lines(&mut command, |line| {
            mutants_caught += u64::from(line.starts_with("ok "));
            seeds += passed_seeds(line);
            shell::line(format_args!("  {line}"));
        })?;
        outcomes.push(Outcome {
            name: name.to_owned(),
            // Each mutant is a test, and so is a whole run of seeds.
            passed: mutants_caught + u64::from(seeds > 0 && status.success()),
            seeds,
            note: if seeds > 0 { format!("{seeds} seeds") } else { String::new() },
            failed: u64::from(!status.success()),
            took: started.elapsed(),
            ..Outcome::default()
        });
    }
    Ok(outcomes)
}

/// Builds the simulators, and returns their directory.
fn build() -> Result<PathBuf> {
    shell::step("building the simulators");
    shell::run(&mut build_command()?)?;
    Ok(shell::target_dir()?.join("simulators/simulation"))
}

/// The flags seed tokio and openraft and enable the mutants, so the build has its own target directory.
pub fn build_command() -> Result<Command> {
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
        Args { quorum: true, .. } => (QUORUM_SIMULATOR, QUORUM_SEEDS),
        Args { wakeups: true, .. } => (CLUSTER_SIMULATOR, WAKEUP_SEEDS),
        Args { mutants: true, .. } => (CLUSTER_SIMULATOR, CLUSTER_MUTANT_SEEDS),
        _ => (CLUSTER_SIMULATOR, CLUSTER_SEEDS),
    };
    let (mut command, from) = (Command::new(build()?.join(simulator)), args.from.to_string());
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
