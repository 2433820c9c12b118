//! Rate-limits log lines about bad input: one per reason every five seconds, with the number of suppressed lines.

use std::collections::HashMap;

use parking_lot::Mutex;

/// The minimum interval between lines with the same reason, in milliseconds.
const INTERVAL_MS: u64 = 5_000;

/// The number of reasons tracked. Additional ones share one entry.
const REASONS_MAX: usize = 64;

/// Decides which lines are logged. Reasons are fixed strings, so a client cannot create new ones.
#[derive(Debug, Default)]
pub struct LogLimit {
    reasons: Mutex<HashMap<&'static str, Reason>>,
}

#[derive(Debug)]
struct Reason {
    logged_at_ms: u64,
    suppressed: u64,
}

impl LogLimit {
    /// Checks whether a line about `reason` may be logged at `now_ms`. If so, returns the number of lines suppressed
    /// since the last one.
    pub fn admit(&self, reason: &'static str, now_ms: u64) -> Option<u64> {
        let mut reasons = self.reasons.lock();
        let key = if reasons.len() < REASONS_MAX || reasons.contains_key(reason) { reason } else { "other" };
        match reasons.get_mut(key) {
            Some(entry) if now_ms.saturating_sub(entry.logged_at_ms) < INTERVAL_MS => {
                entry.suppressed += 1;
                None
            }
            Some(entry) => {
                entry.logged_at_ms = now_ms;
                Some(std::mem::take(&mut entry.suppressed))
            }
            None => {
                reasons.insert(key, Reason { logged_at_ms: now_ms, suppressed: 0 });
                Some(0)
            }
        }
    }

    /// Logs `text()` as a warning, unless the rate limit for `reason` suppresses it at `now_ms`.
    pub fn warn(&self, reason: &'static str, now_ms: u64, text: impl FnOnce() -> String) {
        match self.admit(reason, now_ms) {
            Some(0) => tracing::warn!("{}", text()),
            Some(suppressed) => {
                tracing::warn!(suppressed, "{}", text())
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_for_each_reason_in_five_seconds() {
        let limit = LogLimit::default();
        assert_eq!(limit.admit("a", 0), Some(0));
        assert_eq!(limit.admit("a", 10), None);
        assert_eq!(limit.admit("b", 10), Some(0));
        assert_eq!(limit.admit("a", 4_999), None);
        assert_eq!(limit.admit("a", 5_000), Some(2));
        assert_eq!(limit.admit("a", 20_000), Some(0));
    }
}
