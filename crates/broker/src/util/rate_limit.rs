//! Rate limits for log lines that hostile or broken clients can trigger indefinitely.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

const INTERVAL_MS: u64 = 5_000;

/// Allows one line per five seconds, and counts the suppressed ones.
#[derive(Debug, Default)]
pub(crate) struct RateLimit {
    /// When the next line is allowed, on the monotonic clock. 0 means immediately.
    next_ms: AtomicU64,
    suppressed: AtomicU64,
}

impl RateLimit {
    /// If a line is allowed now, returns how many were suppressed since the last one.
    pub(crate) fn allow(&self, now_ms: u64) -> Option<u64> {
        let next = self.next_ms.load(Ordering::Relaxed);
        let claimed = now_ms >= next
            && self
                .next_ms
                .compare_exchange(next, now_ms + INTERVAL_MS, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok();
        if claimed {
            return Some(self.suppressed.swap(0, Ordering::Relaxed));
        }
        self.suppressed.fetch_add(1, Ordering::Relaxed);
        None
    }
}

/// Allows a burst of lines per five seconds, and counts the suppressed ones. For lines whose contents differ.
#[derive(Debug)]
pub(crate) struct BurstLimit {
    most: u64,
    burst: Mutex<Burst>,
}

#[derive(Debug, Default)]
struct Burst {
    /// When the next burst starts, on the monotonic clock.
    next_ms: u64,
    lines: u64,
    suppressed: u64,
}

impl BurstLimit {
    /// Creates a limit of `most` lines per burst.
    pub(crate) fn new(most: u64) -> Self {
        Self { most, burst: Mutex::default() }
    }

    /// If a line is allowed now, returns how many were suppressed since the last one.
    pub(crate) fn allow(&self, now_ms: u64) -> Option<u64> {
        let mut burst = self.burst.lock();
        if now_ms >= burst.next_ms {
            burst.next_ms = now_ms + INTERVAL_MS;
            burst.lines = 0;
        }
        if burst.lines >= self.most {
            burst.suppressed += 1;
            return None;
        }
        burst.lines += 1;
        Some(std::mem::take(&mut burst.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_each_interval() {
        let limit = RateLimit::default();
        assert_eq!(limit.allow(10), Some(0));
        assert_eq!(limit.allow(11), None);
        assert_eq!(limit.allow(10 + INTERVAL_MS), Some(1));
    }

    #[test]
    fn some_lines_each_interval() {
        let limit = BurstLimit::new(2);
        assert_eq!([10, 11, 12, 13].map(|now| limit.allow(now)), [Some(0), Some(0), None, None]);
        assert_eq!([10, 11].map(|later| limit.allow(later + INTERVAL_MS)), [Some(2), Some(0)]);
    }
}
