//! The stage timestamps of a produce request, for slow request logging and traces.
//!
//! The clock is read at each stage only for timed requests. The readings are stored in the request's existing wait
//! object.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The stages of a produce request, in order: decoded, validated and queued, written to the journal or segment,
/// fsynced, replicated to the ISR, and responded to.
pub const STAGES: [&str; 6] = ["decode", "queue", "append", "flush", "replicate", "answer"];

/// The time at which a request completed each stage, in microseconds since its arrival.
#[derive(Debug)]
pub struct Stages {
    began: Instant,
    traced: bool,
    decoded_us: u32,
    queued_us: AtomicU32,
    written_us: AtomicU32,
    flushed_us: AtomicU32,
    replicated_us: AtomicU32,
}

impl Stages {
    /// Starts timing a request that arrived at `began` and has just been decoded.
    pub fn new(began: Instant, traced: bool) -> Self {
        Self {
            began,
            traced,
            decoded_us: us_since(began),
            queued_us: AtomicU32::new(0),
            written_us: AtomicU32::new(0),
            flushed_us: AtomicU32::new(0),
            replicated_us: AtomicU32::new(0),
        }
    }

    /// Returns whether the request is sampled for tracing.
    pub fn is_traced(&self) -> bool {
        self.traced
    }

    /// Records that the whole request is queued in the log.
    pub fn queued(&self) {
        self.queued_us.store(us_since(self.began), Ordering::Relaxed);
    }

    /// Records that part of the request is written.
    pub(crate) fn written(&self, now: Instant) {
        self.written_us.fetch_max(us(now.saturating_duration_since(self.began)), Ordering::Relaxed);
    }

    /// Records that part of the request is fsynced.
    pub(crate) fn flushed(&self, now: Instant) {
        self.flushed_us.fetch_max(us(now.saturating_duration_since(self.began)), Ordering::Relaxed);
    }

    /// Records that the whole request is acknowledged.
    pub fn acknowledged(&self) {
        self.replicated_us.store(us_since(self.began), Ordering::Relaxed);
    }

    /// Returns when each of [`STAGES`] ended. The last one ends now.
    pub fn ends_us(&self) -> [u64; STAGES.len()] {
        let reached = [&self.queued_us, &self.written_us, &self.flushed_us, &self.replicated_us];
        let mut ends = [u64::from(self.decoded_us); STAGES.len()];
        let mut last = u64::from(self.decoded_us);
        for (end, at) in ends.iter_mut().skip(1).zip(reached) {
            last = last.max(u64::from(at.load(Ordering::Relaxed)));
            *end = last;
        }
        if let Some(end) = ends.last_mut() {
            *end = last.max(u64::from(us_since(self.began)));
        }
        ends
    }
}

fn us(duration: Duration) -> u32 {
    u32::try_from(duration.as_micros()).unwrap_or(u32::MAX)
}

fn us_since(began: Instant) -> u32 {
    us(began.elapsed())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::delayed::produce::ProduceWait;
    use crate::delayed::timed::TimedRequests;

    fn timed_wait() -> Arc<ProduceWait> {
        ProduceWait::timed(1, Some(Stages::new(Instant::now(), false)))
    }

    fn reached(wait: &ProduceWait) -> (bool, bool) {
        let stages = wait.stages().unwrap();
        let is_set = |at: &AtomicU32| at.load(Ordering::Relaxed) > 0;
        (is_set(&stages.written_us), is_set(&stages.flushed_us))
    }

    #[test]
    fn stages_are_recorded_as_the_log_advances() {
        let mut timed = TimedRequests::default();
        let (first, second) = (timed_wait(), timed_wait());
        // Stage times have microsecond resolution.
        std::thread::sleep(Duration::from_millis(1));
        timed.push(10, first.clone());
        timed.push(20, second.clone());
        timed.on_written(15);
        assert_eq!((reached(&first), reached(&second)), ((true, false), (false, false)));
        timed.on_flushed(15);
        assert_eq!((reached(&first), reached(&second)), ((true, true), (false, false)));
        timed.on_flushed(20);
        assert_eq!(reached(&second), (true, true));
        assert!(timed.waiting.is_empty() && timed.written == 0);
    }

    #[test]
    fn skipped_stages_take_no_time() {
        let stages = Stages::new(Instant::now(), false);
        stages.queued_us.store(500_000, Ordering::Relaxed);
        stages.written_us.store(400_000, Ordering::Relaxed);
        let ends = stages.ends_us();
        assert!(ends.is_sorted(), "{ends:?}");
        assert_eq!(ends[1..5], [500_000; 4]);
    }
}
