//! A link's limit on its fetch rate. Bytes are charged on arrival, and delay the next fetches.

/// How much unused time can be spent later.
const BURST_MS: u64 = 250;
/// The debt up to which the tail is still fetched, so that a backfill gets only the rate that remains.
const TAIL_CREDIT_MS: u64 = 1_000;
const FETCHES_PER_SECOND: u64 = 8;

#[derive(Default)]
pub(super) struct MirrorThrottle {
    bytes_per_second: Option<u64>,
    /// When the received bytes are paid for.
    paid_us: u64,
}

impl MirrorThrottle {
    /// A change cancels the debt, which can be hours at a low rate.
    pub(super) fn set_rate(&mut self, bytes_per_second: Option<u64>) {
        if self.bytes_per_second != bytes_per_second {
            *self = Self { bytes_per_second, paid_us: 0 };
        }
    }

    pub(super) fn charge(&mut self, bytes: usize, now_ms: u64) {
        if let Some(rate) = self.bytes_per_second {
            let cost_us = (bytes as u64).saturating_mul(1_000_000).div_ceil(rate.max(1));
            self.paid_us = self.paid_us.max(now_ms.saturating_sub(BURST_MS) * 1_000).saturating_add(cost_us);
        }
    }

    /// Returns when the next fetch may start.
    pub(super) fn due_ms(&self, is_backfill: bool) -> u64 {
        (self.paid_us / 1_000).saturating_sub(if is_backfill { 0 } else { TAIL_CREDIT_MS })
    }

    /// Returns when a write may be forwarded. Its fetch ignores the throttle, so it must not include a backfill.
    pub(super) fn forward_ms(&self, is_backfill: bool) -> u64 {
        if is_backfill && self.bytes_per_second.is_some() { u64::MAX } else { self.due_ms(false) }
    }

    /// Returns the size limit of a response.
    pub(super) fn bytes_max(&self) -> i32 {
        let bytes = self.bytes_per_second.and_then(|rate| i32::try_from(rate / FETCHES_PER_SECOND).ok());
        bytes.unwrap_or(i32::MAX).max(1)
    }
}
