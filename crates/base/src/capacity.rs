//! Sizes of internal buffers, caches and frames, which tests can shrink.

use std::sync::LazyLock;

/// Whether this process uses the tiny values. Release builds never check it.
static IS_TINY: LazyLock<bool> = LazyLock::new(|| std::env::var_os("TINY_CAPACITIES").is_some());

/// An internal size that must not affect correctness.
///
/// A debug build that runs with the environment variable `TINY_CAPACITIES` uses the tiny value, so that the code
/// for a full buffer or a split frame runs all the time. In a release build it is a constant.
#[derive(Clone, Copy, Debug)]
pub struct Capacity<T = usize> {
    normal: T,
    tiny: T,
}

impl<T: Copy> Capacity<T> {
    /// Creates a capacity from its production value and its value for tests with tiny capacities.
    pub const fn new(normal: T, tiny: T) -> Self {
        Self { normal, tiny }
    }

    /// Returns the effective value.
    #[inline]
    pub fn get(self) -> T {
        if cfg!(debug_assertions) && *IS_TINY { self.tiny } else { self.normal }
    }
}
