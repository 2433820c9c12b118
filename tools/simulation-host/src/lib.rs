//! What the simulators share: see `docs/internals/simulation.md`. Its state is global, because a process runs one seed.

pub mod executor;
pub mod reach;
pub mod runner;
pub mod system;
pub mod tasks;
pub mod time;
pub mod trace;

use std::cell::RefCell;
use std::ops::Range;

use chronik_base::Random;

use trace::OrFail;

thread_local!(static RANDOM: RefCell<Random> = RefCell::new(Random::new(0)));

/// Draws from the seed's generator.
pub fn random<T>(draw: impl FnOnce(&mut Random) -> T) -> T {
    RANDOM.with_borrow_mut(draw)
}

/// Draws a number. An empty range gives its start.
pub fn within(range: Range<u64>) -> u64 {
    random(|random| random.within(range))
}

/// Returns true with this probability.
pub fn chance(percent: u64) -> bool {
    random(|random| random.chance(percent))
}

/// Draws one of the items, which must not be empty.
pub fn pick<T: Clone>(items: &[T]) -> T {
    random(|random| random.choose(items)).or_fail("nothing to pick").clone()
}
