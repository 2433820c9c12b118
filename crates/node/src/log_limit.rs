//! Rate-limits log lines about bad input: one per reason every five seconds, with the number of suppressed lines.

use std::time::Duration;

use chronik_base::{KeyedLogLimiter, LogKeyOverflow};

/// The minimum interval between lines with the same reason.
const INTERVAL: Duration = Duration::from_secs(5);

/// The number of reasons tracked. Additional ones share one entry.
const REASONS_MAX: usize = 64;

/// Decides which lines are logged. Reasons are fixed strings, so a client cannot create new ones.
#[derive(Debug)]
pub struct LogLimit(KeyedLogLimiter);

impl Default for LogLimit {
    fn default() -> Self {
        Self(KeyedLogLimiter::new(INTERVAL, REASONS_MAX, LogKeyOverflow::Share))
    }
}

impl LogLimit {
    /// Checks whether a line about `reason` may be logged at `now_ms`. If so, returns the number of lines suppressed
    /// since the last one.
    pub fn admit(&self, reason: &'static str, now_ms: u64) -> Option<u64> {
        self.0.allow(reason, "", Duration::from_millis(now_ms))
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
