//! `cargo xtask simulate`: runs seeds, one seed, or the mutants.

use std::process::ExitCode;
use std::time::Instant;

use chronik_replication_simulator::modern_groups::{self, GroupMutant};
use chronik_replication_simulator::{Failure, Mutant, Outcome, Search, run, search_with, shorten};

/// The number of trace lines shown for a failing seed.
const SHOWN: usize = 120;
/// Each mutant must be caught within this many seeds.
const MUTANT_SEEDS: u64 = 2_000;

const USAGE: &str = "usage: chronik-replication-simulator [--groups] [--seeds N] [--from S] | --seed S [--trace] [--mutant NAME] | --mutants [--seeds N]";

/// The command-line arguments.
#[derive(Debug, Default)]
struct Args {
    seeds: Option<u64>,
    from: u64,
    seed: Option<u64>,
    trace: bool,
    mutants: bool,
    groups: bool,
    mutant: Option<String>,
}

/// One of the two simulations, whose mutants have type `M`.
struct SeededSimulation<M: 'static> {
    mutants: &'static [M],
    describe: fn(M) -> &'static str,
    run: fn(u64, Option<M>, bool) -> Outcome,
    show_failure: fn(u64, Option<M>),
}

const CLUSTER: SeededSimulation<Mutant> =
    SeededSimulation { mutants: &Mutant::ALL, describe: Mutant::describe, run, show_failure: show_shortened };

const GROUPS: SeededSimulation<GroupMutant> = SeededSimulation {
    mutants: &GroupMutant::ALL,
    describe: GroupMutant::describe,
    run: modern_groups::run,
    show_failure: show_group_trace,
};

fn parse() -> Result<Args, String> {
    let mut args = Args { from: 1, ..Args::default() };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let mut number = || -> Result<u64, String> {
            let value = words.next().ok_or_else(|| format!("{word} needs a number; {USAGE}"))?;
            value.parse().map_err(|_| format!("{word} {value}: not a number"))
        };
        match word.as_str() {
            "--seeds" => args.seeds = Some(number()?),
            "--from" => args.from = number()?,
            "--seed" => args.seed = Some(number()?),
            "--trace" => args.trace = true,
            "--mutants" => args.mutants = true,
            "--groups" => args.groups = true,
            "--mutant" => args.mutant = Some(words.next().unwrap_or_default()),
            _ => return Err(format!("{word:?}: {USAGE}")),
        }
    }
    Ok(args)
}

fn main() -> ExitCode {
    match parse().and_then(|args| if args.groups { GROUPS.execute(&args) } else { CLUSTER.execute(&args) }) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(problem) => {
            eprintln!("{problem}");
            ExitCode::from(2)
        }
    }
}

impl<M: Copy + Sync + std::fmt::Debug> SeededSimulation<M> {
    /// Returns whether the run passed.
    fn execute(&self, args: &Args) -> Result<bool, String> {
        let find = |name: &String| {
            let found = self.mutants.iter().copied().find(|mutant| format!("{mutant:?}") == *name);
            found.ok_or_else(|| format!("unknown mutant {name:?}; the mutants are {:?}", self.mutants))
        };
        let mutant = args.mutant.as_ref().map(find).transpose()?;
        Ok(match (args.seed, args.mutants) {
            (Some(seed), _) => self.one(seed, mutant, args.trace),
            (None, true) => self.mutants(args.from, args.seeds.unwrap_or(MUTANT_SEEDS)),
            (None, false) => self.many(args.from, args.seeds.unwrap_or(1_000), mutant),
        })
    }

    fn one(&self, seed: u64, mutant: Option<M>, trace: bool) -> bool {
        let outcome = (self.run)(seed, mutant, trace);
        print!("{}", outcome.trace);
        println!(
            "seed {seed}: {} acknowledgements, {} reads, {} elections in {} simulated ms",
            outcome.acknowledged,
            outcome.reads,
            outcome.elections,
            outcome.ended_us / 1000
        );
        match outcome.violation {
            None => true,
            Some(violation) => {
                println!("seed {seed} FAILED: {violation}");
                if !trace {
                    (self.show_failure)(seed, mutant);
                }
                false
            }
        }
    }

    fn many(&self, from: u64, seeds: u64, mutant: Option<M>) -> bool {
        let start = Instant::now();
        let found = search_with(from, seeds, None, |seed| (self.run)(seed, mutant, false));
        let Search { acknowledged, reads, elections, simulated_us, .. } = found;
        println!(
            "{} seeds from {from} on in {:.1} s: {} failed; {acknowledged} acknowledgements, {reads} reads, {elections} elections, {} simulated minutes",
            found.seeds,
            start.elapsed().as_secs_f64(),
            found.failures.len(),
            simulated_us / 60_000_000
        );
        for Failure { seed, violation } in &found.failures {
            println!("  seed {seed}: {violation}");
        }
        if let Some(first) = found.failures.first() {
            (self.show_failure)(first.seed, mutant);
        }
        found.failures.is_empty()
    }

    /// Checks that each mutant is caught.
    fn mutants(&self, from: u64, seeds: u64) -> bool {
        let mut all = true;
        for &mutant in self.mutants {
            let start = Instant::now();
            let found = search_with(from, seeds, Some(1), |seed| (self.run)(seed, Some(mutant), false));
            let seconds = start.elapsed().as_secs_f64();
            let (caught, ran) = (found.failures.len(), found.seeds);
            println!(
                "{} {}: caught by {caught} of {ran} seeds in {seconds:.1} s",
                if caught > 0 { "ok  " } else { "FAIL" },
                (self.describe)(mutant)
            );
            if let Some(Failure { seed, violation }) = found.failures.first() {
                println!("       first by seed {seed}: {violation}");
            }
            all &= caught > 0;
        }
        all
    }
}

/// Prints the end of the trace of a failing seed of the group simulation.
fn show_group_trace(seed: u64, mutant: Option<GroupMutant>) {
    show_end(&modern_groups::run(seed, mutant, true).trace.lines().collect::<Vec<_>>());
    println!("full trace: cargo xtask simulate --groups --seed {seed} --trace");
}

fn show_end(lines: &[&str]) {
    for line in lines.get(lines.len().saturating_sub(SHOWN)..).unwrap_or_default() {
        println!("{}", line.chars().take(400).collect::<String>());
    }
}

/// Prints a failing seed's minimized faults and the end of its trace.
fn show_shortened(seed: u64, mutant: Option<Mutant>) {
    let Some((plan, outcome)) = shorten(seed, mutant) else {
        println!("seed {seed} does not fail when it is run again: the simulation is not deterministic");
        return;
    };
    println!("seed {seed}, shortened to {} faults:", plan.faults.len());
    for (at, fault) in &plan.faults {
        println!("  {:>9.3} ms {fault:?}", *at as f64 / 1000.0);
    }
    let Some(violation) = outcome.violation else { return };
    println!("violation: {violation}");
    let about = violation.tp.map(|tp| tp.to_string());
    let concerns = |line: &&str| {
        let general = ["FAULT", "END", "starts", "quorum", "VIOLATION", "all faults"].iter();
        about.as_ref().is_none_or(|tp| line.contains(&format!(" {tp} ")))
            || general.into_iter().any(|word| line.contains(word))
    };
    let lines: Vec<&str> = outcome.trace.lines().filter(concerns).collect();
    show_end(&lines);
    println!("full trace: cargo xtask simulate --seed {seed} --trace");
}
