//! Exponential backoff.

use std::time::Duration;

/// The delays between attempts: each is twice the previous one, up to a maximum. The caller does the waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// Starts without failures.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0 }
    }

    /// Like [`Backoff::new`].
    pub const fn from_millis(first_ms: u64, max_ms: u64) -> Self {
        Self::new(Duration::from_millis(first_ms), Duration::from_millis(max_ms))
    }

    /// Returns the backoff after this many failures, for a caller that counts them itself.
    #[must_use]
    pub const fn after(self, failures: u32) -> Self {
        Self { failures, ..self }
    }

    /// Returns the number of failures since the last reset.
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// Returns the delay that follows the next failure.
    pub fn delay(&self) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(self.failures)).min(self.max)
    }

    /// Returns whether the delay has stopped growing.
    pub fn is_at_max(&self) -> bool {
        self.delay() == self.max
    }

    /// Counts a failure, and returns the delay before the next attempt.
    pub fn on_failure(&mut self) -> Duration {
        let delay = self.delay();
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Like [`Backoff::on_failure`], in milliseconds.
    pub fn on_failure_ms(&mut self) -> u64 {
        u64::try_from(self.on_failure().as_millis()).unwrap_or(u64::MAX)
    }

    /// Forgets the failures.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_until_a_reset() {
        let mut backoff = Backoff::from_millis(20, 100);
        assert_eq!([(); 3].map(|()| backoff.on_failure_ms()), [20, 40, 80]);
        assert!(backoff.is_at_max());
        assert_eq!([(); 2].map(|()| backoff.on_failure_ms()), [100, 100]);
        backoff.reset();
        assert!(!backoff.is_at_max());
        assert_eq!((backoff.on_failure_ms(), backoff.failures()), (20, 1));
    }

    #[test]
    fn no_number_of_failures_overflows() {
        let mut backoff = Backoff::from_millis(1, 60_000).after(u32::MAX);
        assert_eq!([(); 2].map(|()| backoff.on_failure_ms()), [60_000; 2]);
    }
}
