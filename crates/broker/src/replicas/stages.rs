//! The stage timestamps of a produce request, for slow request logging and traces.
//!
//! The clock is read at each stage only for timed requests. The readings are stored in the request's existing wait
//! object.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::produce_wait::ProduceWait;

/// The maximum number of timed requests per partition. Beyond that, the oldest are dropped.
const TIMED_MAX: usize = 1_024;

/// The stages of a produce request, in order: decoded, validated and queued, written to the journal or segment,
/// fsynced, replicated to the ISR, and responded to.
pub const STAGES: [&str; 6] = ["decode", "queue", "append", "flush", "replicate", "answer"];

/// The time at which a request completed each stage, in microseconds since its arrival.
#[derive(Debug)]
pub(crate) struct Stages {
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
    pub(crate) fn new(began: Instant, traced: bool) -> Self {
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
    pub(crate) fn is_traced(&self) -> bool {
        self.traced
    }

    /// Records that the whole request is queued in the log.
    pub(crate) fn queued(&self) {
        self.queued_us.store(us_since(self.began), Ordering::Relaxed);
    }

    /// Records that part of the request is written.
    fn written(&self, now: Instant) {
        self.written_us.fetch_max(us(now.saturating_duration_since(self.began)), Ordering::Relaxed);
    }

    /// Records that part of the request is fsynced.
    fn flushed(&self, now: Instant) {
        self.flushed_us.fetch_max(us(now.saturating_duration_since(self.began)), Ordering::Relaxed);
    }

    /// Records that the whole request is acknowledged.
    pub(crate) fn acknowledged(&self) {
        self.replicated_us.store(us_since(self.began), Ordering::Relaxed);
    }

    /// Returns when each of [`STAGES`] ended. The last one ends now.
    pub(crate) fn ends_us(&self) -> [u64; STAGES.len()] {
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

/// A partition's timed requests that wait for its log, ordered by the end offset of their appends.
#[derive(Debug, Default)]
pub(super) struct Timed {
    waiting: VecDeque<(i64, Arc<ProduceWait>)>,
    /// How many requests at the front are written.
    written: usize,
}

impl Timed {
    /// Adds a request that appended up to `end`.
    pub(super) fn push(&mut self, end: i64, wait: Arc<ProduceWait>) {
        if self.waiting.len() >= TIMED_MAX {
            self.waiting.pop_front();
            self.written = self.written.saturating_sub(1);
        }
        self.waiting.push_back((end, wait));
    }

    /// Handles the log being written up to `end`.
    pub(super) fn on_written(&mut self, end: i64) {
        if self.waiting.len() == self.written {
            return;
        }
        let now = Instant::now();
        while let Some((_, wait)) = self.waiting.get(self.written).filter(|(last, _)| *last <= end) {
            wait.stages().inspect(|stages| stages.written(now));
            self.written += 1;
        }
    }

    /// Handles the log being fsynced up to `end`.
    pub(super) fn on_flushed(&mut self, end: i64) {
        if self.waiting.is_empty() {
            return;
        }
        self.on_written(end);
        let now = Instant::now();
        while let Some((_, wait)) = self.waiting.pop_front_if(|(last, _)| *last <= end) {
            wait.stages().inspect(|stages| stages.flushed(now));
            self.written = self.written.saturating_sub(1);
        }
    }

    /// Drops all requests, after their appends were discarded or leadership was lost.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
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
    use super::*;

    fn timed_wait() -> Arc<ProduceWait> {
        ProduceWait::timed(1, Some(Stages::new(Instant::now(), false)))
    }

    fn reached(wait: &ProduceWait) -> (bool, bool) {
        let stages = wait.stages().unwrap();
        let is_set = |at: &AtomicU32| at.load(Ordering::Relaxed) > 0;
        (is_set(&stages.written_us), is_set(&stages.flushed_us))
    }

    #[test]
    fn stages_are_noted_as_the_log_gets_on() {
        let mut timed = Timed::default();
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
    fn stages_that_were_not_passed_take_no_time() {
        let stages = Stages::new(Instant::now(), false);
        stages.queued_us.store(500_000, Ordering::Relaxed);
        stages.written_us.store(400_000, Ordering::Relaxed);
        let ends = stages.ends_us();
        assert!(ends.is_sorted(), "{ends:?}");
        assert_eq!(ends[1..5], [500_000; 4]);
    }
}
