//! What a leader remembers about its ISR proposals: whether one is in flight, and when the next may follow.

/// Proposals on the current partition epoch.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    pub(crate) in_flight: bool,
    /// True if a proposal got no response, so that the quorum may still accept it.
    pub(crate) unknown: bool,
    pub(crate) retry_ms: u64,
}

impl Proposals {
    /// Resets the state when the partition epoch is superseded.
    pub(crate) fn forget(&mut self) {
        *self = Self::default();
    }

    /// Notes a change on this partition epoch whose outcome is unknown. From `until_ms` on, a proposal settles it.
    pub(crate) fn await_decision(&mut self, until_ms: u64) {
        (self.unknown, self.retry_ms) = (true, until_ms);
    }

    /// Returns the earliest time to send a proposal that is due at `due`, or `None` while another one is in flight.
    pub(crate) fn not_before(&self, due: u64) -> Option<u64> {
        (!self.in_flight).then_some(due.max(self.retry_ms))
    }
}
