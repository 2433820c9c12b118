//! Runs a history with many seeds.

use super::*;

pub fn run<T>(history: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(history)
}

/// Returns the first seed that violates an invariant.
fn first_failure<F: Future>(mut seeds: Range<u64>, history: fn(u64) -> F) -> Option<u64> {
    seeds.find(|seed| std::panic::catch_unwind(|| drop(run(history(*seed)))).is_err())
}

/// Runs `count` seeds, or those that the environment selects.
pub fn check<F: Future>(count: u64, history: fn(u64) -> F) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let all = 0..number("CHRONIK_RANDOM_SEEDS").unwrap_or(count);
    if let Some(seed) =
        first_failure(number("CHRONIK_REMOTE_SEED").map_or(all, |seed| seed..seed + 1), history)
    {
        panic!("seed {seed} failed; repeat it with CHRONIK_REMOTE_SEED={seed}");
    }
}

/// Checks that one of `count` seeds catches each mutant.
pub fn check_mutants<F: Future>(mutants: &[Mutant], count: u64, history: fn(u64) -> F) {
    let survives = |mutant: &Mutant| {
        Mutant::plant(Some(*mutant));
        let seed = first_failure(0..count, history);
        Mutant::plant(None);
        println!("{mutant:?} is caught by seed {seed:?}");
        seed.is_none()
    };
    assert_eq!(mutants.iter().copied().filter(survives).collect::<Vec<_>>(), []);
}
