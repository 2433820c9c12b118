//! Adaptive group commit: decides when to delay an fsync so that it covers more writes.
//!
//! An fsync costs the same for one request as for a hundred. Under heavy load, each fsync covers the writes that arrived
//! during the previous one. But requests that arrive just after an fsync has begun would each get their own, which takes a
//! large share of a small machine. So an fsync that closely follows another waits for more requests, but only if they are
//! known to arrive. A producer that waits for each response is never delayed for writes that will not come.
//!
//! On a fast disk that wait is short. It is longer for a disk that stalls again and again, as a cloud volume does when it
//! runs out of operations.

use std::time::Duration;

use chronik_base::Backoff;

/// Limits fsyncs of few requests to 1/`SPACING` of the time: they start at least this many fsync durations apart.
/// Closer ones gain little latency, and a virtual disk's work for them counts against the machine's CPU quota.
const SPACING: u32 = 4;
/// Upper bound on the enforced interval between such fsyncs.
const INTERVAL_MAX: Duration = Duration::from_millis(1);
/// The interval on a throttled disk.
const THROTTLED_INTERVAL: Duration = Duration::from_millis(2);
/// An fsync that takes this long is a stall.
const STALL: Duration = Duration::from_millis(10);
/// So many stalls within this time show that the disk is throttled.
const STALLS: u32 = 3;
const STALLS_MS: u64 = 1_000;
/// How long the disk then counts as throttled. That doubles whenever it soon stalls again.
const PERIOD: Backoff = Backoff::from_millis(4_000, 256_000);
/// A single stall within this time after a period shows that the disk is still throttled.
const RECURRENCE_MS: u64 = 2_000;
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

/// Whether the disk limits the rate of fsyncs, judged by its stalls.
#[derive(Debug, Default)]
struct DiskThrottling {
    is_active: bool,
    /// The time of the first of the recent stalls, and their number.
    stalls: (u64, u32),
    /// When the last throttled period ends, and how many others came right before it.
    period: Option<(u64, u32)>,
}

impl DiskThrottling {
    fn on_fsync(&mut self, is_stall: bool, now_ms: u64) {
        self.is_active = self.period.is_some_and(|(end_ms, _)| now_ms < end_ms);
        if self.is_active || !is_stall {
            return;
        }
        let (first_ms, count) = self.stalls;
        self.stalls =
            if now_ms < first_ms + STALLS_MS { (first_ms, count.saturating_add(1)) } else { (now_ms, 1) };
        let recent = self.period.filter(|(end_ms, _)| now_ms - end_ms < RECURRENCE_MS);
        if recent.is_some() || self.stalls.1 >= STALLS {
            let recurrences = recent.map_or(0, |(_, before)| before.saturating_add(1));
            self.period = Some((now_ms + PERIOD.after(recurrences).on_failure_ms(), recurrences));
            self.is_active = true;
        }
    }
}

/// Group commit statistics from recent fsyncs.
#[derive(Debug, Default)]
pub(crate) struct GroupCommit {
    /// Moving average of the fsync duration, without stalls.
    flush: Duration,
    throttling: DiskThrottling,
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
        let interval = if self.throttling.is_active {
            THROTTLED_INTERVAL
        } else {
            (self.flush * SPACING).min(INTERVAL_MAX)
        };
        let at_most = interval.checked_sub(since_last)?;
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

    /// Records the duration of an fsync that has just ended.
    pub(crate) fn took(&mut self, time: Duration, now_ms: u64) {
        self.throttling.on_fsync(time >= STALL, now_ms);
        if time < STALL {
            self.flush = if self.flush.is_zero() { time } else { (self.flush * 15 + time) / 16 };
        } else if self.throttling.is_active && self.window != 0 {
            // More requests may arrive in the longer interval, or the load has risen.
            (self.window, self.flushes, self.found) = (0, 0, 0);
        }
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
    /// A throttled disk allows this many fsyncs in each tenth of a second.
    const THROTTLED: u64 = 150;

    /// The result of one simulated second.
    struct Outcome {
        /// Requests from synchronous producers, and from independent arrivals.
        closed: u64,
        open: u64,
        flushes: u64,
        /// Latency from a request to its flush, in microseconds.
        mean_latency: u64,
    }

    /// Simulates synchronous producers, plus `per_second` independent requests at random times, on a fast disk.
    fn load(group_commit: Option<GroupCommit>, producers: usize, per_second: u64) -> Outcome {
        load_on(u64::MAX, group_commit, producers, per_second)
    }

    /// Like `load`, on a disk with a `budget` of fsyncs in each tenth of a second.
    fn load_on(
        budget: u64,
        mut group_commit: Option<GroupCommit>,
        producers: usize,
        per_second: u64,
    ) -> Outcome {
        let (mut budget_until, mut used) = (0, 0);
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
            }
            last = now;
            if used == budget || now >= budget_until {
                now = now.max(budget_until);
                (budget_until, used) = (now + SECOND / 10, 0);
            }
            (now, used) = (now + FLUSH, used + 1);
            if let Some(group_commit) = &mut group_commit {
                group_commit.took(Duration::from_micros(now - last), now / 1_000);
            }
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
        for (budget, producers) in [u64::MAX, THROTTLED]
            .into_iter()
            .flat_map(|budget| [1, 2, 3, 4, 16, 500].map(|count| (budget, count)))
        {
            let alone = load_on(budget, None, producers, 0).closed;
            let group_commit = load_on(budget, Some(GroupCommit::default()), producers, 0).closed;
            assert!(
                group_commit * 100 >= alone * 98,
                "{producers} producers: {group_commit}, without waiting {alone}"
            );
        }
    }

    #[test]
    fn independent_requests_wait_long_only_on_a_throttled_disk() {
        let compare = |budget, per_second| {
            [None, Some(GroupCommit::default())]
                .map(|group_commit| load_on(budget, group_commit, 0, per_second))
        };
        for per_second in [2_500, 4_000] {
            let [alone, group_commit] = compare(THROTTLED, per_second);
            assert_eq!((alone.open, group_commit.open), (per_second, per_second));
            // Three of the ten stalls come before the delay.
            let (latency, before) = (group_commit.mean_latency, alone.mean_latency);
            assert!(latency * 2 < before, "{per_second} requests: {latency} µs, without waiting {before}");

            let [alone, group_commit] = compare(u64::MAX, per_second);
            assert!(
                group_commit.mean_latency < alone.mean_latency + FLUSH,
                "{} µs",
                group_commit.mean_latency
            );
        }
    }

    #[test]
    fn single_stalls_are_no_throttling() {
        let mut throttling = DiskThrottling::default();
        for now_ms in (0..10_000).step_by(600) {
            throttling.on_fsync(true, now_ms);
            assert!(!throttling.is_active);
        }
    }

    #[test]
    fn throttling_lasts_longer_while_stalls_recur() {
        let (mut throttling, mut now_ms) = (DiskThrottling::default(), 0);
        let periods_s = [(0, STALLS), (1_000, 1), (1_000, 1), (3_000, STALLS)].map(|(pause_ms, stalls)| {
            now_ms += pause_ms;
            let began_ms = now_ms;
            (0..stalls).for_each(|_| throttling.on_fsync(true, now_ms));
            while throttling.is_active {
                now_ms += 1_000;
                throttling.on_fsync(false, now_ms);
            }
            (now_ms - began_ms) / 1_000
        });
        assert_eq!(periods_s, [4, 8, 16, 4]);
    }

    #[test]
    fn infrequent_entries_are_not_delayed() {
        let alone = load_on(THROTTLED, None, 0, 500);
        let group_commit = load_on(THROTTLED, Some(GroupCommit::default()), 0, 500);
        assert!(group_commit.mean_latency <= alone.mean_latency + 10, "{} µs", group_commit.mean_latency);
    }

    #[test]
    fn a_producer_does_not_wait_for_what_comes_now_and_then() {
        let alone = load(None, 1, 500).closed;
        let group_commit = load(Some(GroupCommit::default()), 1, 500).closed;
        assert!(group_commit * 100 >= alone * 95, "{group_commit}, without waiting {alone}");
    }
}
