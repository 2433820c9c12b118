//! Runs the deterministic cluster simulations: many seeds, one seed, or the mutants that they must detect.

use crate::shell;
use crate::test_run::Outcome;
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

const GROUP_SIMULATOR: &str = "chronik-group-simulator";
const QUORUM_SIMULATOR: &str = "chronik-quorum-simulator";

const SEEDS: u64 = 5_000;
/// Each mutant must be detected within this many seeds.
const MUTANT_SEEDS: u64 = 2_000;

const GROUP_SEEDS: u64 = 1_000;

const QUORUM_SEEDS: u64 = 2_000;
/// The test suite runs this many of the quorum seeds with tiny capacities, which trigger snapshots and log purges.
const TINY_QUORUM_SEEDS: u64 = 700;

#[derive(clap::Args)]
pub struct Args {
    /// Simulates the real metadata quorum, with operator actions as faults, instead of replication.
    #[arg(long)]
    quorum: bool,
    /// Simulates consumer, share and Streams groups instead of replication.
    #[arg(long, conflicts_with = "quorum")]
    groups: bool,
    /// Number of seeds; with --mutants, the number within which each mutant must be detected (default: 5,000; 2,000
    /// with --mutants or --quorum; 1,000 with --groups).
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Runs only this seed. If it fails, shrinks its faults to a minimal failing set, except with --groups.
    #[arg(long, conflicts_with_all = ["seeds", "mutants"])]
    seed: Option<u64>,
    /// Prints the seed's full history.
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Injects known bugs one at a time, and checks that each is detected.
    #[arg(long)]
    mutants: bool,
    /// Injects one known bug, by name.
    #[arg(long, conflicts_with = "mutants")]
    mutant: Option<String>,
}

/// Runs all simulations for `cargo xtask test`, at the lowest CPU priority. The seeds are fixed, and each mutant must
/// be detected within 2,000 of them.
pub fn suite(binaries: &Path) -> Result<Vec<Outcome>> {
    let (replication, built) = (binaries.join("chronik-replication-simulator"), build()?);
    let (groups, quorum) = (built.join(GROUP_SIMULATOR), built.join(QUORUM_SIMULATOR));
    let seeds = |from: u64, count: u64| {
        vec!["--from".to_owned(), from.to_string(), "--seeds".to_owned(), count.to_string()]
    };
    let mutants = [vec!["--mutants".to_owned()], seeds(1, MUTANT_SEEDS)].concat();
    let usual = QUORUM_SEEDS - TINY_QUORUM_SEEDS;
    let mut outcomes = Vec::new();
    for (name, binary, args, is_tiny) in [
        ("simulation", &replication, seeds(1, SEEDS), false),
        ("simulation mutants", &replication, mutants.clone(), false),
        ("group simulation", &groups, seeds(1, GROUP_SEEDS), false),
        ("group mutants", &groups, mutants.clone(), false),
        ("quorum simulation", &quorum, seeds(1, usual), false),
        ("quorum simulation, tiny", &quorum, seeds(usual + 1, TINY_QUORUM_SEEDS), true),
        ("quorum mutants", &quorum, mutants, false),
    ] {
        shell::step(name);
        let started = Instant::now();
        let (mut mutants_caught, mut seeds, mut command) = (0, 0, Command::new(binary));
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

/// Builds the quorum and group simulators, and returns their directory. The flags seed tokio and openraft and enable
/// the mutants, so the build has its own target directory.
fn build() -> Result<PathBuf> {
    shell::step("building the quorum and group simulators");
    let target = shell::target_dir()?.join("quorum-sim");
    let mut cargo = shell::cargo()?;
    cargo
        .args(["build", "--quiet", "--profile", "simulation"])
        .args(["-p", QUORUM_SIMULATOR, "-p", GROUP_SIMULATOR, "--target-dir"])
        .arg(&target);
    cargo.env_remove("CARGO_ENCODED_RUSTFLAGS").env("RUSTFLAGS", "--cfg simulation --cfg tokio_unstable");
    shell::run(&mut cargo)?;
    Ok(target.join("simulation"))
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

/// Builds an optimised simulator and runs it.
pub fn run(args: &Args) -> Result<()> {
    let mut command = Command::new(if args.quorum {
        build()?.join(QUORUM_SIMULATOR)
    } else if args.groups {
        build()?.join(GROUP_SIMULATOR)
    } else {
        shell::step("building the replication simulator");
        shell::run(shell::cargo()?.args([
            "build",
            "--quiet",
            "--release",
            "-p",
            "chronik-replication-simulator",
        ]))?;
        shell::target_dir()?.join("release").join("chronik-replication-simulator")
    });
    if let Some(seed) = args.seed {
        command.args(["--seed", &seed.to_string()]);
        if args.trace {
            command.arg("--trace");
        }
    } else {
        let seeds = args.seeds.unwrap_or(if args.mutants {
            MUTANT_SEEDS
        } else if args.groups {
            GROUP_SEEDS
        } else if args.quorum {
            QUORUM_SEEDS
        } else {
            SEEDS
        });
        command.args(["--from", &args.from.to_string(), "--seeds", &seeds.to_string()]);
    }
    if args.mutants {
        command.arg("--mutants");
    }
    if let Some(mutant) = &args.mutant {
        command.args(["--mutant", mutant]);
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
