//! Runs seeds, singly or in bulk.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::mutant::GroupMutant;
use crate::world::GroupWorld;

/// The result of a history.
#[derive(Debug)]
pub struct Outcome {
    /// The violated invariant, if any.
    pub violation: Option<String>,
    /// When the history ended, in simulated microseconds.
    pub ended_us: u64,
    /// Offset commits and acknowledged records.
    pub acknowledged: u64,
    /// Assignments and deliveries.
    pub reads: u64,
    /// The number of failovers.
    pub elections: u64,
    /// The trace, if it was requested.
    pub trace: String,
}

/// A seed that violated an invariant.
#[derive(Debug)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// The violated invariant.
    pub violation: String,
}

/// The combined results of many seeds.
#[derive(Debug, Default)]
pub struct Search {
    /// Seeds that ran.
    pub seeds: u64,
    /// The seeds that violated an invariant.
    pub failures: Vec<Failure>,
    /// Total acknowledgements.
    pub acknowledged: u64,
    /// Total assignments and deliveries.
    pub reads: u64,
    /// Total failovers.
    pub elections: u64,
    /// Total simulated time, in microseconds.
    pub simulated_us: u64,
}

/// Runs one seed.
pub fn run(seed: u64, mutant: Option<GroupMutant>, trace: bool) -> Outcome {
    let mut world = GroupWorld::new(seed, mutant, trace);
    world.run();
    Outcome {
        violation: world.violation,
        ended_us: world.now * 1000,
        acknowledged: world.acknowledged,
        reads: world.reads,
        elections: world.failovers,
        trace: world.trace.text().to_owned(),
    }
}

/// Runs `seeds` seeds from `first` on all CPUs. With `enough`, stops after that many failures.
pub fn search(first: u64, seeds: u64, mutant: Option<GroupMutant>, enough: Option<usize>) -> Search {
    let next = AtomicU64::new(first);
    let found = Mutex::new(Search::default());
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= first.saturating_add(seeds) {
                return;
            }
            let outcome = run(seed, mutant, false);
            let mut found = found.lock();
            found.seeds += 1;
            found.acknowledged += outcome.acknowledged;
            found.reads += outcome.reads;
            found.elections += outcome.elections;
            found.simulated_us += outcome.ended_us;
            found.failures.extend(outcome.violation.map(|violation| Failure { seed, violation }));
            if enough.is_some_and(|enough| found.failures.len() >= enough) {
                next.store(first.saturating_add(seeds), Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    let mut found = found.into_inner();
    found.failures.sort_by_key(|failure| failure.seed);
    found
}
