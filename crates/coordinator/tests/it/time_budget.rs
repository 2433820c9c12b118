//! Distinguishes linear work, which takes seconds, from quadratic work, which takes minutes, also on a busy machine.

use std::time::Instant;

use chronik_platform::cpu_seconds;

const SECONDS_MAX: f64 = 30.0;

pub struct TimeBudget {
    started_at: Instant,
    cpu_at_start: f64,
}

impl TimeBudget {
    pub fn start() -> Self {
        Self { started_at: Instant::now(), cpu_at_start: cpu_seconds().unwrap() }
    }

    /// Other processes add to the elapsed time, and other tests of this process add to the CPU time, so the lower counts.
    #[track_caller]
    pub fn check(self) {
        let (elapsed, cpu) =
            (self.started_at.elapsed().as_secs_f64(), cpu_seconds().unwrap() - self.cpu_at_start);
        assert!(elapsed.min(cpu) < SECONDS_MAX, "took {elapsed:.1} s, and {cpu:.1} s of CPU time");
    }
}
