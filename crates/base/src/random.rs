//! Random values, with or without a seed. They are not suitable for secrets.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

use crate::Uuid;

/// A SplitMix64 generator. A seed gives the same values in every version and on every platform.
#[derive(Clone, Debug)]
pub struct Random(SplitMix64);

/// The generator of seed 0.
impl Default for Random {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Random {
    /// Creates the generator of a seed.
    pub fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    /// Returns any number.
    #[inline]
    pub fn u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `bound`, or 0 if that is 0.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        self.u64() % bound.max(1)
    }

    /// Returns an index into `length` items, or 0 if there are none.
    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// Returns a number in the range, or its start if it is empty.
    pub fn within(&mut self, range: Range<u64>) -> u64 {
        range.start + self.below(range.end.saturating_sub(range.start))
    }

    /// Like [`Random::within`], for signed numbers.
    pub fn within_signed(&mut self, range: Range<i64>) -> i64 {
        range.start.wrapping_add_unsigned(self.below(range.end.max(range.start).abs_diff(range.start)))
    }

    /// Returns true in one of `times` calls.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// Returns true in `percent` of all calls.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Returns one of the items, if there are any.
    pub fn choose<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.index(items.len()))
    }

    /// Returns one item of an array, which cannot be empty.
    pub fn pick<T: Copy, const N: usize>(&mut self, items: &[T; N]) -> T {
        const { assert!(N > 0) };
        items[self.index(N)]
    }

    /// Overwrites the bytes with random ones.
    pub fn fill(&mut self, bytes: &mut [u8]) {
        self.0.fill_bytes(bytes);
    }

    /// Puts the items in random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        (1..items.len()).rev().for_each(|last| items.swap(last, self.index(last + 1)));
    }
}

/// Returns a number from the standard library's hash keys, which the operating system or the simulation supplies.
pub fn u64() -> u64 {
    RandomState::new().hash_one(0)
}

/// Returns a new UUID that is not reserved. Its text never starts with a dash, which command lines would parse as an
/// option.
pub fn uuid() -> Uuid {
    loop {
        let id = Uuid::from_random((u128::from(u64()) << 64 | u128::from(u64())).to_be_bytes());
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_reference_sequence() {
        let mut random = Random::new(0);
        assert_eq!([random.u64(), random.u64()], [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]);
    }

    #[test]
    fn signed_numbers_cover_their_range() {
        let mut random = Random::new(0);
        let seen: std::collections::BTreeSet<i64> = (0..100).map(|_| random.within_signed(-2..2)).collect();
        assert_eq!(seen, (-2..2).collect());
        assert_eq!(random.within_signed(-3..-3), -3);
        assert!(random.within_signed(i64::MIN..i64::MAX) < i64::MAX);
    }
}
