//! Injectable time, so that correctness-critical code can run in a simulation.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

/// Milliseconds since the Unix epoch, the unit of every timestamp in Kafka's protocol. `-1` means "none".
pub type Timestamp = i64;

/// A source of time. The node implements it with the operating system's clocks, tests with [`ManualClock`].
pub trait Clock: Send + Sync + 'static {
    /// Wall clock time in milliseconds since the Unix epoch. It may jump in either direction.
    fn wall_ms(&self) -> Timestamp;

    /// Milliseconds on a monotonic clock with an arbitrary origin. Use it for every timeout.
    fn monotonic_ms(&self) -> u64;

    /// The precise time on the clock that times the waits of threads. Only a simulation replaces it.
    fn instant(&self) -> Instant {
        Instant::now()
    }
}

/// A clock that is advanced manually. Its wall and monotonic times both start at the initial value.
#[derive(Debug, Default)]
pub struct ManualClock {
    now: AtomicI64,
}

impl ManualClock {
    /// Creates a clock set to `now` milliseconds.
    pub fn new(now: Timestamp) -> Self {
        Self { now: AtomicI64::new(now) }
    }

    /// Moves the clock forward by `ms` milliseconds.
    pub fn advance(&self, ms: i64) {
        self.now.fetch_add(ms, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn wall_ms(&self) -> Timestamp {
        self.now.load(Ordering::SeqCst)
    }

    fn monotonic_ms(&self) -> u64 {
        self.now.load(Ordering::SeqCst).max(0) as u64
    }
}
