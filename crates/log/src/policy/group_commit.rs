//! Adaptive group commit: decides when to delay an fsync so that it covers more writes.
//!
//! An fsync costs the same for one request as for a hundred. Under heavy load, each fsync covers the writes that arrived
//! during the previous one. But a few thousand independent small batches per second would each get their own fsync,
//! which takes a large share of a small machine, and cloud disks limit IOPS. So an fsync that closely follows another
//! waits for more requests, but only if they are known to arrive. A producer that waits for each response is never
//! delayed for writes that will not come.

use std::time::Duration;

/// Limits fsyncs of few requests to 1/`SPACING` of the time: they start at least this many fsync durations apart.
const SPACING: u32 = 5;
/// Upper bound on the enforced interval between such fsyncs.
const INTERVAL_MAX: Duration = Duration::from_millis(1);
/// An fsync with this many requests waits for no more.
const ENOUGH: u64 = 4;
/// Number of fsyncs per measurement window.
const WINDOW: u32 = 32;
/// One window in this many is a probe: its fsyncs wait for the maximum delay to measure how many requests arrive.
const TRIAL_EVERY: u32 = 256;

/// The conditions that end a commit delay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CommitDelay {
    /// The maximum delay.
    pub(crate) at_most: Duration,
    /// The number of requests that ends the delay early.
    pub(crate) requests: u64,
}

/// Group commit statistics from recent fsyncs.
#[derive(Debug, Default)]
pub(crate) struct GroupCommit {
    /// Moving average of the fsync duration.
    flush: Duration,
    /// Requests that a delayed fsync can expect. A value up to 1 disables the delay.
    expected: u64,
    /// The current window; 0 is a probe.
    window: u32,
    /// Fsyncs in the current window, and the requests that they covered.
    flushes: u32,
    found: u64,
    never_delays: bool,
}

impl GroupCommit {
    pub(super) fn new(delays: bool) -> Self {
        Self { never_delays: !delays, ..Self::default() }
    }

    /// Returns the commit delay, if any, for an fsync of `waiting` requests when the last one started `since_last` ago.
    pub(crate) fn wait(&self, waiting: u64, since_last: Duration) -> Option<CommitDelay> {
        let requests = if self.window == 0 { ENOUGH } else { self.expected };
        if waiting >= requests || self.never_delays {
            return None;
        }
        let at_most = (self.flush * SPACING).min(INTERVAL_MAX).checked_sub(since_last)?;
        (!at_most.is_zero()).then_some(CommitDelay { at_most, requests })
    }

    /// Records the start of an fsync that covers `requests`.
    pub(crate) fn began(&mut self, requests: u64) {
        self.found += requests.min(ENOUGH);
        self.flushes += 1;
        if self.flushes < WINDOW {
            return;
        }
        // Only a probe can raise the estimate. Any window can lower it, but only on a clear drop, because many delays
        // end by timeout.
        let (found, flushes) = (self.found, u64::from(WINDOW));
        self.expected = if self.window == 0 {
            (found + flushes / 2) / flushes
        } else {
            self.expected.min((found + flushes * 3 / 4) / flushes)
        };
        self.window = (self.window + 1) % TRIAL_EVERY;
        (self.flushes, self.found) = (0, 0);
    }

    /// Records the duration of an fsync.
    pub(crate) fn took(&mut self, time: Duration) {
        self.flush = if self.flush.is_zero() { time } else { (self.flush * 15 + time) / 16 };
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;
    use std::collections::BinaryHeap;

    use chronik_base::Random;

    use super::*;

    /// Microseconds between a producer's response and its next write.
    const ROUND_TRIP: u64 = 60;
    const SECOND: u64 = 1_000_000;

    /// Microseconds per fsync.
    const FLUSH: u64 = 100;

    /// The result of one simulated second.
    struct Outcome {
        /// Requests from synchronous producers, and from independent arrivals.
        closed: u64,
        open: u64,
        flushes: u64,
        /// Latency from a request to its flush, in microseconds.
        mean_latency: u64,
    }

    /// Simulates synchronous producers, plus `per_second` independent requests at random times.
    fn load(mut group_commit: Option<GroupCommit>, producers: usize, per_second: u64) -> Outcome {
        let mut random = Random::new(7);
        let mut coming: BinaryHeap<Reverse<(u64, bool)>> = BinaryHeap::new();
        coming.extend((0..producers as u64).map(|at| Reverse((at, true))));
        coming.extend((0..per_second).map(|_| Reverse((random.below(SECOND), false))));
        let mut outcome = Outcome { closed: 0, open: 0, flushes: 0, mean_latency: 0 };
        let (mut now, mut last, mut latency) = (0, 0, 0);
        let mut waiting: Vec<(u64, bool)> = Vec::new();
        loop {
            while let Some(Reverse(entry)) = coming.peek().copied().filter(|entry| entry.0.0 <= now) {
                coming.pop();
                waiting.push(entry);
            }
            let next = coming.peek().map_or(u64::MAX, |entry| entry.0.0);
            if (now >= SECOND && outcome.open == per_second) || (waiting.is_empty() && next == u64::MAX) {
                break;
            }
            if waiting.is_empty() {
                now = next;
                continue;
            }
            if let Some(group_commit) = &mut group_commit {
                let since_last = Duration::from_micros(now - last);
                if let Some(wait) = group_commit.wait(waiting.len() as u64, since_last) {
                    now = next.min(now + u64::try_from(wait.at_most.as_micros()).unwrap().max(1));
                    continue;
                }
                group_commit.began(waiting.len() as u64);
                group_commit.took(Duration::from_micros(FLUSH));
            }
            last = now;
            now += FLUSH;
            outcome.flushes += 1;
            for (at, is_synchronous) in waiting.drain(..) {
                latency += now - at;
                if is_synchronous {
                    outcome.closed += 1;
                    coming.push(Reverse((now + ROUND_TRIP, true)));
                } else {
                    outcome.open += 1;
                }
            }
        }
        outcome.mean_latency = latency / (outcome.closed + outcome.open).max(1);
        outcome
    }

    #[test]
    fn synchronous_producers_are_not_slowed_down() {
        for producers in [1, 2, 3, 4, 16, 500] {
            let alone = load(None, producers, 0).closed;
            let group_commit = load(Some(GroupCommit::default()), producers, 0).closed;
            assert!(
                group_commit * 100 >= alone * 98,
                "{producers} producers: {group_commit}, without waiting {alone}"
            );
        }
    }

    #[test]
    fn entries_that_come_by_themselves_share_flushes() {
        for per_second in [4_000, 8_000] {
            let alone = load(None, 0, per_second);
            let group_commit = load(Some(GroupCommit::default()), 0, per_second);
            assert_eq!((alone.open, group_commit.open), (per_second, per_second));
            let (flushes, before) = (group_commit.flushes, alone.flushes);
            assert!(
                flushes * 10 < before * 7,
                "{per_second} requests: {flushes} flushes, without waiting {before}"
            );
            assert!(group_commit.mean_latency < alone.mean_latency + 250, "{} µs", group_commit.mean_latency);
        }
    }

    #[test]
    fn infrequent_entries_are_not_delayed() {
        let alone = load(None, 0, 500);
        let group_commit = load(Some(GroupCommit::default()), 0, 500);
        assert!(group_commit.mean_latency <= alone.mean_latency + 10, "{} µs", group_commit.mean_latency);
    }

    #[test]
    fn a_producer_does_not_wait_for_what_comes_now_and_then() {
        let alone = load(None, 1, 500).closed;
        let group_commit = load(Some(GroupCommit::default()), 1, 500).closed;
        assert!(group_commit * 100 >= alone * 95, "{group_commit}, without waiting {alone}");
    }
}
