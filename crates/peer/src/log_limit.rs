//! Rate-limits log lines about peers: one when the message changes, then one every 30 seconds while it stays the same.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How long a repeated line about the same subject is suppressed: 30 s.
const INTERVAL: Duration = Duration::from_secs(30);

/// The maximum number of tracked subjects. Beyond it, the oldest is evicted.
const SUBJECTS_MAX: usize = 256;

/// Decides which lines are written.
#[derive(Debug, Default)]
pub(crate) struct PeerLogLimiter {
    subjects: Mutex<HashMap<String, Logged>>,
}

#[derive(Debug)]
struct Logged {
    line: String,
    at: Instant,
    suppressed: u64,
}

impl PeerLogLimiter {
    /// Decides whether `line` may be logged for `subject` at `now`. If so, returns how many repeats were suppressed
    /// since the last time.
    pub(crate) fn admit(&self, subject: &str, line: &str, now: Instant) -> Option<u64> {
        let mut subjects = self.subjects.lock();
        if let Some(logged) = subjects.get_mut(subject) {
            if logged.line == line && now.saturating_duration_since(logged.at) < INTERVAL {
                logged.suppressed += 1;
                return None;
            }
            let suppressed = if logged.line == line { logged.suppressed } else { 0 };
            *logged = Logged { line: line.to_owned(), at: now, suppressed: 0 };
            return Some(suppressed);
        }
        if subjects.len() >= SUBJECTS_MAX {
            let oldest =
                subjects.iter().min_by_key(|(_, logged)| logged.at).map(|(subject, _)| subject.clone());
            if let Some(oldest) = oldest {
                subjects.remove(&oldest);
            }
        }
        subjects.insert(subject.to_owned(), Logged { line: line.to_owned(), at: now, suppressed: 0 });
        Some(0)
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
        self.subjects.lock().remove(subject);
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
            limit.admit(&i.to_string(), "line", start);
        }
        assert_eq!(limit.subjects.lock().len(), SUBJECTS_MAX);
    }
}
