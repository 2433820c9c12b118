//! The distributions of the simulation's choices.

use chronik_base::Random;

pub(crate) trait Distributions {
    /// Returns a number in `low..=high`.
    fn between(&mut self, low: u64, high: u64) -> u64;

    /// Returns true in `of_1000` of 1000 cases.
    fn per_mille(&mut self, of_1000: u64) -> bool;

    /// Returns one of the items. Without items it draws no number.
    fn any_of<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T>;

    /// Returns a duration near `typical`, occasionally ten times as long.
    fn about(&mut self, typical: u64) -> u64;
}

impl Distributions for Random {
    fn between(&mut self, low: u64, high: u64) -> u64 {
        self.within(low..high + 1)
    }

    fn per_mille(&mut self, of_1000: u64) -> bool {
        self.below(1000) < of_1000
    }

    fn any_of<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        if items.is_empty() { None } else { self.choose(items) }
    }

    fn about(&mut self, typical: u64) -> u64 {
        let time = self.between(typical / 2, typical * 2);
        if self.per_mille(30) { time * 10 } else { time }
    }
}
