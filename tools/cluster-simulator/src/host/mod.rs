//! Everything that a node takes from its surroundings. It is global, because a process runs only one seed.

pub mod disk;
pub mod executor;
pub mod network;
pub mod store;
pub mod system;
pub mod tasks;
pub mod time;
pub mod trace;

use std::cell::RefCell;
use std::ops::Range;

use chronik_base::Random;

use trace::OrFail;

thread_local!(static RANDOM: RefCell<Random> = RefCell::new(Random::new(0)));

/// Draws from the seed's only generator.
pub fn random<T>(draw: impl FnOnce(&mut Random) -> T) -> T {
    RANDOM.with_borrow_mut(draw)
}

pub fn within(range: Range<u64>) -> u64 {
    random(|random| random.within(range))
}

pub fn chance(percent: u64) -> bool {
    random(|random| random.chance(percent))
}

pub fn pick<T: Clone>(items: &[T]) -> T {
    random(|random| random.choose(items)).or_fail("nothing to pick").clone()
}
