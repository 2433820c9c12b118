//! The time, as the state machines receive it.

use chronik_base::Timestamp;

/// The time of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Now {
    /// Milliseconds on a monotonic clock, used to time sessions and rebalances.
    pub monotonic_ms: u64,
    /// Milliseconds since the Unix epoch, stored in records and used for offset expiry.
    pub wall_ms: Timestamp,
}
