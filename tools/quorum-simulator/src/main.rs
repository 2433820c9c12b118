//! The real metadata quorum (openraft, `raft`, `quorum`, `meta`, `identity`) in a deterministic simulation.
//!
//! A seed runs on one thread with a paused clock. Only the sockets, the disks and a node's `node.toml` are simulated.
//! `cargo xtask simulate --quorum` builds this with `--cfg simulation --cfg tokio_unstable`, which seeds the
//! libraries and enables the mutants. In any other build a seed doesn't repeat exactly.

mod actions;
mod checker;
mod network;
mod process;
mod scenario;
mod world;

use std::cell::RefCell;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use chronik_quorum::Mutant;
use parking_lot::Mutex;

use crate::checker::Outcome;

const USAGE: &str = "usage: chronik-quorum-simulator [--from SEED] [--seeds COUNT] [--mutants | --mutant NAME] | --seed SEED [--trace] | --rare";

/// Seeds that reach what few others do. A change to the quorum's timing may change what they reach.
const RARE_SEEDS: [u64; 6] = [
    // A voter is restored from before the first metadata epoch.
    1_798_869_796,
    // A restored leader learns of its own later campaign.
    1_798_890_544,
    // A leader fails while it admits an empty node, and one that has discarded its metadata.
    1_798_890_192,
    8_555,
    // A promotion discards a change for which a follower is waiting.
    7_150,
    8_650,
];

/// One in this many seeds is run twice, and must produce the same trace.
const REPEAT_EVERY: u64 = 50;

thread_local! {
    /// The first panic of the current seed. The runtime catches those of tasks.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Options {
    from: u64,
    seeds: u64,
    mutants: Vec<Mutant>,
    trace: bool,
    rare: bool,
}

fn parse(mut args: impl Iterator<Item = String>) -> Option<Options> {
    let mut options = Options { from: 1, seeds: 100, ..Options::default() };
    while let Some(flag) = args.next() {
        match flag.as_str() {
            "--from" => options.from = args.next()?.parse().ok()?,
            "--seeds" => options.seeds = args.next()?.parse().ok()?,
            "--seed" => (options.from, options.seeds) = (args.next()?.parse().ok()?, 1),
            "--trace" => options.trace = true,
            "--rare" => (options.rare, options.seeds) = (true, RARE_SEEDS.len() as u64),
            "--mutants" => options.mutants = Mutant::ALL.to_vec(),
            "--mutant" => {
                let name = args.next()?;
                options.mutants = vec![Mutant::ALL.into_iter().find(|mutant| format!("{mutant:?}") == name)?];
            }
            _ => return None,
        }
    }
    Some(options)
}

fn run_seed(seed: u64, mutant: Option<Mutant>) -> Outcome {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    #[cfg(simulation)]
    Mutant::plant(mutant);
    let mut outcome = match builder.enable_time().start_paused(true).build() {
        Ok(runtime) if cfg!(simulation) || mutant.is_none() => runtime.block_on(scenario::run(seed)),
        Ok(_) => Outcome::failed("mutants need a build with --cfg simulation"),
        Err(error) => Outcome::failed(&error.to_string()),
    };
    outcome.violation = PANIC.take().or(outcome.violation);
    outcome
}

/// Runs the seeds on all cores. With a mutant it stops at the first failure.
fn run_all(options: &Options, mutant: Option<Mutant>) -> Vec<(u64, Outcome)> {
    let (next, is_found, outcomes) = (AtomicU64::new(0), AtomicBool::new(false), Mutex::new(Vec::new()));
    let work = || {
        while let index = next.fetch_add(1, Ordering::Relaxed)
            && index < options.seeds
            && !is_found.load(Ordering::Relaxed)
        {
            let rare = RARE_SEEDS.get(index as usize).filter(|_| options.rare);
            let seed = rare.copied().unwrap_or(options.from.wrapping_add(index));
            let mut outcome = run_seed(seed, mutant);
            if cfg!(simulation)
                && mutant.is_none()
                && seed.is_multiple_of(REPEAT_EVERY)
                && !options.trace
                && run_seed(seed, None).trace != outcome.trace
            {
                outcome.violation.get_or_insert("two runs of the seed differ".to_owned());
            }
            is_found.fetch_or(mutant.is_some() && outcome.violation.is_some(), Ordering::Relaxed);
            outcomes.lock().push((seed, outcome));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let mut outcomes = std::mem::take(&mut *outcomes.lock());
    outcomes.sort_by_key(|(seed, _)| *seed);
    outcomes
}

fn failures(outcomes: &[(u64, Outcome)]) -> impl Iterator<Item = (u64, &str)> {
    outcomes.iter().filter_map(|(seed, outcome)| Some((*seed, outcome.violation.as_deref()?)))
}

fn main() -> ExitCode {
    let Some(options) = parse(std::env::args().skip(1)) else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    std::panic::set_hook(Box::new(|panic| {
        PANIC.with_borrow_mut(|first| *first = first.take().or(Some(panic.to_string())))
    }));
    if options.trace {
        let filter = std::env::var("RUST_LOG").unwrap_or_else(|_| "info,openraft=off".to_owned());
        tracing_subscriber::fmt().without_time().with_ansi(false).with_env_filter(filter).init();
    }
    let started = Instant::now();
    let mut is_ok = true;
    for mutant in &options.mutants {
        let outcomes = run_all(&options, Some(*mutant));
        match failures(&outcomes).next() {
            Some((seed, why)) => println!("ok   {mutant:?}: caught by seed {seed}: {why}"),
            None => println!("MISSED {mutant:?}: no failure in {} seeds", options.seeds),
        }
        is_ok &= cfg!(simulation) && failures(&outcomes).next().is_some();
    }
    if options.mutants.is_empty() {
        let outcomes = run_all(&options, None);
        failures(&outcomes).for_each(|(seed, why)| println!("seed {seed} FAILED: {why}"));
        let sum =
            |count: fn(&Outcome) -> u64| outcomes.iter().map(|(_, outcome)| count(outcome)).sum::<u64>();
        let (failed, seconds) = (failures(&outcomes).count(), started.elapsed().as_secs_f64());
        println!(
            "{} seeds from {} on in {seconds:.1} s: {failed} failed; {} acknowledgements, {} discarded histories",
            options.seeds,
            outcomes.first().map_or(options.from, |(seed, _)| *seed),
            sum(|outcome| outcome.acknowledged),
            sum(|outcome| outcome.discarded),
        );
        is_ok = failed == 0;
    }
    if is_ok { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
