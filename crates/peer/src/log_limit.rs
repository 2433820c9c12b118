//! Rate-limits log lines about peers: one when the message changes, then one every 30 seconds while it stays the same.

use std::time::Duration;

use chronik_base::{KeyedLogLimiter, LogKeyOverflow};
use tokio::time::Instant;

/// How long a repeated line about the same subject is suppressed: 30 s.
const INTERVAL: Duration = Duration::from_secs(30);

/// The maximum number of tracked subjects. Beyond it, the oldest is evicted.
const SUBJECTS_MAX: usize = 256;

/// Decides which lines are written.
#[derive(Debug)]
pub(crate) struct PeerLogLimiter {
    subjects: KeyedLogLimiter,
    started: Instant,
}

impl Default for PeerLogLimiter {
    fn default() -> Self {
        let subjects = KeyedLogLimiter::new(INTERVAL, SUBJECTS_MAX, LogKeyOverflow::EvictOldest);
        Self { subjects, started: Instant::now() }
    }
}

impl PeerLogLimiter {
    /// Decides whether `line` may be logged for `subject` at `now`. If so, returns how many repeats were suppressed
    /// since the last time.
    pub(crate) fn admit(&self, subject: &str, line: &str, now: Instant) -> Option<u64> {
        self.subjects.allow(subject, line, now.saturating_duration_since(self.started))
    }

    /// Logs `line` for `subject` as a warning, unless it is suppressed.
    pub(crate) fn warn(&self, subject: &str, line: &str) {
        match self.admit(subject, line, Instant::now()) {
            Some(0) => tracing::warn!(cause = %line, "{subject}"),
            Some(suppressed) => {
                tracing::warn!(cause = %line, suppressed, "{subject}")
            }
            None => {}
        }
    }

    /// Resets `subject`, so that its next problem is logged immediately.
    pub(crate) fn forget(&self, subject: &str) {
        self.subjects.forget(subject);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_written_when_it_changes_or_after_half_a_minute() {
        let limit = PeerLogLimiter::default();
        let start = Instant::now();
        assert_eq!(limit.admit("node 1", "refused", start), Some(0));
        assert_eq!(limit.admit("node 1", "refused", start), None);
        assert_eq!(limit.admit("node 2", "refused", start), Some(0));
        assert_eq!(limit.admit("node 1", "refused", start + INTERVAL), Some(1));
        assert_eq!(limit.admit("node 1", "timed out", start + INTERVAL), Some(0));
        limit.forget("node 1");
        assert_eq!(limit.admit("node 1", "timed out", start + INTERVAL), Some(0));
    }

    #[test]
    fn the_number_of_subjects_is_bounded() {
        let limit = PeerLogLimiter::default();
        let start = Instant::now();
        for i in 0..2 * SUBJECTS_MAX {
            limit.admit(&i.to_string(), "line", start + Duration::from_millis(i as u64));
        }
        let now = start + Duration::from_secs(1);
        assert_eq!(limit.admit(&SUBJECTS_MAX.to_string(), "line", now), None);
        assert_eq!(limit.admit(&(SUBJECTS_MAX - 1).to_string(), "line", now), Some(0));
    }
}
