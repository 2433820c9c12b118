//! Limits the forwarded bytes that wait for the mirror to what it has recently confirmed.
//!
//! A quota at the source shows only once it is exceeded. The window doubles with each round trip while the mirror keeps
//! up, and otherwise leaves it little to catch up with.

const BYTES_MIN: usize = 256 << 10;
const PERIOD_MS: u64 = 1_000;

/// The window of one source broker.
#[derive(Clone, Copy, Default)]
pub(super) struct ForwardWindow {
    period: u64,
    /// The bytes that were confirmed in the previous period, and in this one.
    confirmed: (usize, usize),
    /// The end of the delay that a quota on writes has demanded. The broker reads no request until then.
    pub(super) resume_ms: u64,
}

impl ForwardWindow {
    fn confirmed_at(&self, now_ms: u64) -> (usize, usize) {
        match (now_ms / PERIOD_MS).saturating_sub(self.period) {
            0 => self.confirmed,
            1 => (self.confirmed.1, 0),
            _ => (0, 0),
        }
    }

    pub(super) fn on_confirmed(&mut self, bytes: usize, now_ms: u64) {
        let (previous, current) = self.confirmed_at(now_ms);
        (self.period, self.confirmed) = (now_ms / PERIOD_MS, (previous, current.saturating_add(bytes)));
    }

    /// Returns how many bytes may be sent now. The last batch may exceed them.
    pub(super) fn room(&self, unconfirmed: usize, now_ms: u64) -> usize {
        let (previous, current) = self.confirmed_at(now_ms);
        let size = if now_ms < self.resume_ms { 0 } else { previous.saturating_add(current).max(BYTES_MIN) };
        size.saturating_sub(unconfirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_recent_confirmations() {
        let mut window = ForwardWindow::default();
        assert_eq!([0, 1 << 20].map(|unconfirmed| window.room(unconfirmed, 0)), [BYTES_MIN, 0]);
        window.on_confirmed(1 << 20, 900);
        window.on_confirmed(2 << 20, 1_100);
        assert_eq!([1_200, 2_000, 3_000].map(|now_ms| window.room(0, now_ms)), [3 << 20, 2 << 20, BYTES_MIN]);
        window.resume_ms = 4_000;
        assert_eq!(window.room(0, 3_999), 0);
    }
}
