//! `replication.throttle.bytes.per.sec`: the rate limit for replicas that are catching up.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

/// A token bucket of one second. Live replication does not draw from it.
#[derive(Debug)]
pub(crate) struct ReplicationThrottle {
    bytes_per_second: AtomicU64,
    tokens: AtomicI64,
    filled_ms: AtomicU64,
    /// Until when the last wait counts as current.
    limits_until_ms: AtomicU64,
}

impl ReplicationThrottle {
    /// Creates a throttle. A rate of 0 means unlimited.
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second: AtomicU64::new(bytes_per_second),
            tokens: AtomicI64::new(0),
            filled_ms: AtomicU64::new(0),
            limits_until_ms: AtomicU64::new(0),
        }
    }

    /// Changes the rate.
    pub(crate) fn set_rate(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Returns how long to wait before sending more, if at all.
    pub(crate) fn wait(&self, now_ms: u64) -> Option<Duration> {
        let bytes_per_second = self.bytes_per_second.load(Ordering::Relaxed);
        if bytes_per_second == 0 {
            return None;
        }
        let before = self.filled_ms.fetch_max(now_ms, Ordering::AcqRel);
        let passed = now_ms.saturating_sub(before).min(1_000);
        let rate = i64::try_from(bytes_per_second).unwrap_or(i64::MAX);
        let gained = rate.saturating_mul(i64::try_from(passed).unwrap_or(0)) / 1_000;
        let have = self.tokens.fetch_add(gained, Ordering::AcqRel).saturating_add(gained);
        if have > rate {
            self.tokens.store(rate, Ordering::Release);
        }
        if have > 0 {
            return None;
        }
        // A sender retries within a second.
        self.limits_until_ms.store(now_ms + 3_000, Ordering::Relaxed);
        let missing_ms = have.unsigned_abs().saturating_add(1).saturating_mul(1_000) / bytes_per_second;
        Some(Duration::from_millis(missing_ms.clamp(5, 1_000)))
    }

    /// Returns the rate, if it has delayed a sender in the last seconds.
    pub(crate) fn limiting_rate(&self, now_ms: u64) -> Option<u64> {
        let rate = self.bytes_per_second.load(Ordering::Relaxed);
        (rate > 0 && now_ms < self.limits_until_ms.load(Ordering::Relaxed)).then_some(rate)
    }

    /// Charges sent bytes.
    pub(crate) fn spend(&self, bytes: usize) {
        if self.bytes_per_second.load(Ordering::Relaxed) > 0 {
            self.tokens.fetch_sub(i64::try_from(bytes).unwrap_or(i64::MAX), Ordering::AcqRel);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttles_above_the_rate_and_no_longer_than_needed() {
        let throttle = ReplicationThrottle::new(1_000_000);
        assert_eq!(throttle.wait(10_000), None, "a full second's worth is there at first");
        assert_eq!(throttle.limiting_rate(10_000), None);
        throttle.spend(1_500_000);
        let wait = throttle.wait(10_000).unwrap();
        assert!((Duration::from_millis(495)..=Duration::from_millis(505)).contains(&wait), "{wait:?}");
        assert_eq!(throttle.wait(10_502), None);
        assert_eq!([11_000, 14_000].map(|now_ms| throttle.limiting_rate(now_ms)), [Some(1_000_000), None]);
    }

    #[test]
    fn no_limit_never_waits() {
        let throttle = ReplicationThrottle::new(0);
        throttle.spend(usize::MAX);
        assert_eq!(throttle.wait(0), None);
    }
}
