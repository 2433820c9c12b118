//! Clusters of real brokers in a deterministic simulation: see `docs/internals/simulation.md`.
//!
//! `cargo xtask simulate` builds this with `--cfg simulation --cfg tokio_unstable`, without which it cannot run.

mod checks;
mod clients;
mod faults;
mod history;
mod host;
mod late_calls;
mod machine;
mod mutants;
mod plan;
mod runner;
mod scenario;
mod source;
mod wakeups;
mod world;

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;

use crate::host::trace;
use crate::mutants::MUTANTS;
use crate::plan::Episode;
use crate::runner::{Focus, Variant};

/// A seed takes seconds. After this long, it is in an endless loop or a lock that the scheduler does not know.
const SEED_TIMEOUT: Duration = Duration::from_secs(600);

/// Runs clusters of real brokers in a deterministic simulation.
#[derive(Parser)]
struct Arguments {
    /// The first seed.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(..1 << 63))]
    from: u64,
    /// The number of seeds; with mutants, the number within which each must be caught.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Runs seeds for this long, instead of a number of them.
    #[arg(long, conflicts_with_all = ["seeds", "seed", "mutants", "mutant"], value_parser = clap::value_parser!(u32).range(1..))]
    minutes: Option<u32>,
    /// Runs only this seed.
    #[arg(long, conflicts_with_all = ["from", "seeds", "mutants"])]
    seed: Option<u64>,
    /// Prints the seed's faults, failed requests and node logs.
    #[arg(long, requires = "seed", conflicts_with_all = ["from", "seeds", "minutes", "mutants"])]
    trace: bool,
    /// Makes all episodes of this kind.
    #[arg(long, conflicts_with = "mutants")]
    episode: Option<Episode>,
    /// Explores the interleavings of the log's threads with shuttle, instead of a cluster.
    #[arg(long, conflicts_with_all = ["mutants", "mutant", "episode", "trace"])]
    wakeups: bool,
    /// Injects the known bugs one at a time, and checks that each is caught.
    #[arg(long)]
    mutants: bool,
    /// Injects one known bug.
    #[arg(long, conflicts_with = "mutants", value_parser = Vec::from_iter(MUTANTS.iter().map(|mutant| mutant.0)))]
    mutant: Option<String>,
    #[arg(long, hide = true, requires = "seed")]
    in_process: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if !cfg!(all(simulation, tokio_unstable, target_os = "linux")) {
        eprintln!("the simulation needs Linux and its own build: run `cargo xtask simulate`");
        return ExitCode::from(2);
    }
    let mutant = MUTANTS.iter().find(|(name, _)| Some(*name) == arguments.mutant.as_deref());
    let focus = arguments.episode.map(Focus::Only).or(arguments.wakeups.then_some(Focus::Wakeups));
    let focus = focus.or(mutant.map(|mutant| mutant.1)).unwrap_or(Focus::Cluster);
    let variant = Variant { focus, mutant: mutant.map(|mutant| mutant.0) };
    let seeds = arguments.from..arguments.from.saturating_add(arguments.seeds);
    let has_passed = match (arguments.seed, variant.mutant, arguments.minutes) {
        (Some(seed), ..) if arguments.in_process => run_here(seed, variant, arguments.trace),
        (Some(seed), ..) => variant
            .command(seed)
            .args(arguments.trace.then_some("--trace"))
            .status()
            .is_ok_and(|status| status.success()),
        (_, Some(mutant), _) => runner::run_mutants(&[(mutant, focus)], seeds),
        (.., Some(minutes)) => {
            runner::run_seeds(variant, seeds.start..u64::MAX, Duration::from_secs(60) * minutes)
        }
        _ if arguments.mutants => runner::run_mutants(MUTANTS, seeds),
        _ => runner::run_seeds(variant, seeds, Duration::MAX),
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run_here(seed: u64, variant: Variant, is_traced: bool) -> ! {
    let thread = std::thread::Builder::new().stack_size(16 << 20).spawn(move || {
        variant.mutant.into_iter().for_each(mutants::plant);
        let summary = match variant.focus {
            Focus::Cluster => scenario::run(seed, None, is_traced),
            Focus::Only(episode) => scenario::run(seed, Some(episode), is_traced),
            Focus::Wakeups => wakeups::run(seed),
        };
        println!("seed {seed} passed: {summary}");
        std::process::exit(0)
    });
    if let Err(error) = thread {
        trace::fail(error);
    }
    std::thread::sleep(SEED_TIMEOUT);
    trace::fail("the simulation itself hangs")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_that_would_have_no_effect_are_rejected() {
        let parses = |flags: &str| Arguments::try_parse_from(format!("simulator {flags}").split(' ')).is_ok();
        assert!(parses("--seed 7 --trace --mutant ObjectsKept"));
        for flags in ["--trace --seeds 1", "--from 18446744073709551615", "--wakeups --mutant ObjectsKept"] {
            assert!(!parses(flags), "{flags}");
        }
    }
}
