//! Rate limits for log lines that broken or hostile clients and peers can trigger indefinitely.
//!
//! The first line starts a fixed window. Lines over the window's limit are suppressed and counted, and the next allowed
//! line reports the count.
//!
//! This is not a library such as `governor` because that refills its quota gradually instead of by window, does not
//! count rejections, and has no limit on the number of keys. Those three are all that this module does.

use std::collections::HashMap;
use std::time::Duration;

use crate::sync::Mutex;

#[derive(Debug, Default)]
struct LogWindow {
    /// When the next window can start, on the caller's monotonic clock.
    end: Duration,
    lines: u64,
    suppressed: u64,
}

impl LogWindow {
    fn allow(&mut self, now: Duration, interval: Duration, burst: u64) -> Option<u64> {
        if now >= self.end {
            self.end = now.saturating_add(interval);
            self.lines = 0;
        }
        if self.lines >= burst {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

/// Allows a number of lines per five seconds, by default one.
#[derive(Debug)]
pub struct LogLimiter {
    burst: u64,
    window: Mutex<LogWindow>,
}

impl Default for LogLimiter {
    fn default() -> Self {
        Self::with_burst(1)
    }
}

impl LogLimiter {
    const INTERVAL: Duration = Duration::from_secs(5);

    /// Creates a limit of `burst` lines per window, for lines whose contents differ.
    pub fn with_burst(burst: u64) -> Self {
        Self { burst, window: Mutex::default() }
    }

    /// If a line is allowed at `now_ms` on a monotonic clock, returns how many were suppressed since the last one.
    pub fn allow(&self, now_ms: u64) -> Option<u64> {
        self.window.lock().allow(Duration::from_millis(now_ms), Self::INTERVAL, self.burst)
    }
}

/// How a full [`KeyedLogLimiter`] treats a new key.
#[derive(Clone, Copy, Debug)]
pub enum LogKeyOverflow {
    /// All additional keys share one window.
    Share,
    /// The key that was logged least recently is evicted.
    EvictOldest,
}

/// Allows one line per key and interval, and another whenever the key's cause changes.
#[derive(Debug)]
pub struct KeyedLogLimiter {
    interval: Duration,
    keys_max: usize,
    overflow: LogKeyOverflow,
    /// The last cause and the window of each key.
    windows: Mutex<HashMap<String, (String, LogWindow)>>,
}

impl KeyedLogLimiter {
    /// Creates a limiter that tracks `keys_max` keys.
    pub fn new(interval: Duration, keys_max: usize, overflow: LogKeyOverflow) -> Self {
        Self { interval, keys_max, overflow, windows: Mutex::default() }
    }

    /// If a line is allowed at `now` on a monotonic clock, returns how many with the same key and cause were suppressed
    /// since the last one.
    pub fn allow(&self, mut key: &str, cause: &str, now: Duration) -> Option<u64> {
        let mut windows = self.windows.lock();
        if windows.len() >= self.keys_max && !windows.contains_key(key) {
            match self.overflow {
                LogKeyOverflow::Share => key = "other",
                LogKeyOverflow::EvictOldest => {
                    let oldest = windows.iter().min_by_key(|(_, (_, window))| window.end);
                    if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
                        windows.remove(&oldest);
                    }
                }
            }
        }
        if let Some((last_cause, window)) = windows.get_mut(key)
            && last_cause.as_str() == cause
        {
            return window.allow(now, self.interval, 1);
        }
        let mut window = LogWindow::default();
        let allowed = window.allow(now, self.interval, 1);
        windows.insert(key.to_owned(), (cause.to_owned(), window));
        allowed
    }

    /// Resets `key`, so that its next line is allowed immediately.
    pub fn forget(&self, key: &str) {
        self.windows.lock().remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL_MS: u64 = 5_000;

    #[test]
    fn one_line_each_interval() {
        let limit = LogLimiter::default();
        assert_eq!(limit.allow(10), Some(0));
        assert_eq!(limit.allow(11), None);
        assert_eq!(limit.allow(10 + INTERVAL_MS), Some(1));
    }

    #[test]
    fn some_lines_each_interval() {
        let limit = LogLimiter::with_burst(2);
        assert_eq!([10, 11, 12, 13].map(|now| limit.allow(now)), [Some(0), Some(0), None, None]);
        assert_eq!([10, 11].map(|later| limit.allow(later + INTERVAL_MS)), [Some(2), Some(0)]);
    }

    #[test]
    fn additional_keys_share_a_window() {
        let limit = KeyedLogLimiter::new(Duration::from_secs(5), 1, LogKeyOverflow::Share);
        let allowed = ["a", "b", "c", "a"].map(|key| limit.allow(key, "", Duration::ZERO));
        assert_eq!(allowed, [Some(0), Some(0), None, None]);
    }

    #[test]
    fn the_oldest_key_is_evicted() {
        let limit = KeyedLogLimiter::new(Duration::from_secs(5), 256, LogKeyOverflow::EvictOldest);
        let allow = |key: u64, now_ms| limit.allow(&key.to_string(), "line", Duration::from_millis(now_ms));
        for key in 0..512 {
            assert_eq!(allow(key, key), Some(0));
        }
        assert_eq!(limit.windows.lock().len(), 256);
        assert_eq!([allow(256, 512), allow(255, 512)], [None, Some(0)]);
    }
}
