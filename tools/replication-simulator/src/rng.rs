//! The only source of random numbers: the same seed gives the same numbers on every machine.

use chronik_base::Random;

/// The distributions of the simulation. Each part has its own generator, so that a change in one part
/// affects the others as little as possible.
#[derive(Clone, Debug)]
pub struct Rng {
    random: Random,
}

impl Rng {
    /// Creates the generator of `seed` for the component `part`.
    pub fn new(seed: u64, part: u64) -> Self {
        let mut rng = Self { random: Random::new(seed ^ part.wrapping_mul(0xd6e8_feb8_6659_fd93)) };
        rng.next();
        rng
    }

    /// Returns the next 64 bits.
    #[allow(clippy::should_implement_trait, reason = "there is no end to iterate to")]
    pub fn next(&mut self) -> u64 {
        self.random.u64()
    }

    /// Returns a number in `0..end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        if end == 0 { 0 } else { self.next() % end }
    }

    /// Returns a number in `low..=high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// Returns true in `of_1000` of 1000 cases.
    pub fn chance(&mut self, of_1000: u64) -> bool {
        self.below(1000) < of_1000
    }

    /// Returns a random element of `from`.
    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> Option<&'a T> {
        from.get(usize::try_from(self.below(from.len() as u64)).ok()?)
    }

    /// Returns a duration near `typical`, occasionally ten times as long.
    pub fn about(&mut self, typical: u64) -> u64 {
        let time = self.between(typical / 2, typical * 2);
        if self.chance(30) { time * 10 } else { time }
    }

    /// Shuffles `items`.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        self.random.shuffle(items);
    }
}
