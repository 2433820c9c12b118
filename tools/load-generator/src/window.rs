//! The phases of a run: warm-up, measurement and drain.
//!
//! An operation is measured if it starts during the measurement, regardless of when it completes. In an open
//! loop it starts at its scheduled time, even if it could not be sent then.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The clock of a run and the bounds of its measurement, in nanoseconds since the run began.
pub struct Window {
    epoch: Instant,
    epoch_since_1970_ns: u64,
    opened: AtomicU64,
    start: AtomicU64,
    end: AtomicU64,
}

impl Window {
    /// Creates a clock that starts now, without a measurement interval.
    pub fn new() -> Self {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self {
            epoch: Instant::now(),
            epoch_since_1970_ns: nanos(since_1970),
            opened: AtomicU64::new(0),
            start: AtomicU64::new(u64::MAX),
            end: AtomicU64::new(u64::MAX),
        }
    }

    /// Starts the warm-up.
    pub fn open(&self, warmup: Duration, duration: Duration) {
        let opened = self.now();
        let start = opened + nanos(warmup);
        self.opened.store(opened, Ordering::Release);
        self.start.store(start, Ordering::Release);
        self.end.store(start + nanos(duration), Ordering::Release);
    }

    /// Ends the measurement now, unless it has already ended.
    pub fn cut(&self) {
        self.end.fetch_min(self.now(), Ordering::AcqRel);
    }

    /// Returns the nanoseconds since the run began.
    pub fn now(&self) -> u64 {
        nanos(self.epoch.elapsed())
    }

    /// Returns the start of the warm-up, when the first message of an open loop is due.
    pub fn opened(&self) -> u64 {
        self.opened.load(Ordering::Acquire)
    }

    /// Returns the start of the measurement.
    pub fn start(&self) -> u64 {
        self.start.load(Ordering::Acquire)
    }

    /// Returns the end of the measurement. No operation starts at or after it.
    pub fn end(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    /// Returns whether an operation that started at `begun` is measured.
    pub fn counts(&self, begun: u64) -> bool {
        begun >= self.start() && begun < self.end()
    }

    /// Converts a time to nanoseconds since the Unix epoch. The two clocks do not drift apart during a run.
    pub fn since_1970(&self, ns: u64) -> u64 {
        self.epoch_since_1970_ns.saturating_add(ns)
    }

    /// Converts nanoseconds since the Unix epoch to the run's clock. Times before the run become 0.
    pub fn in_run(&self, since_1970_ns: u64) -> u64 {
        since_1970_ns.saturating_sub(self.epoch_since_1970_ns)
    }
}

/// Converts a duration to nanoseconds, saturating after five centuries.
pub fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_begins_in_the_measurement_counts() {
        let window = Window::new();
        assert!(!window.counts(window.now()), "nothing counts before the window is set");
        window.open(Duration::from_secs(5), Duration::from_secs(30));
        let start = window.start();
        assert!(!window.counts(start - 1));
        assert!(window.counts(start));
        assert!(window.counts(start + 29_999_999_999));
        assert!(!window.counts(start + 30_000_000_000));
        window.cut();
        assert!(!window.counts(start));
    }

    #[test]
    fn moments_survive_the_way_through_a_stamp() {
        let window = Window::new();
        assert_eq!(window.in_run(window.since_1970(12_345)), 12_345);
    }
}
