//! The group configs that apply to a share-partition, and the outcomes of a delivery.

/// The group configs that apply to a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct DeliveryRules {
    /// `share.record.lock.duration.ms`.
    pub lock_duration_ms: u64,
    /// `share.delivery.count.limit`: a record is archived once this many deliveries have failed.
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`: no new record is acquired while this many are acquired or available.
    pub max_locks: i64,
    /// Whether archived records go to `errors.deadletterqueue.topic.name`.
    pub has_dead_letters: bool,
    /// The delay before a redelivery.
    pub backoff: RedeliveryBackoff,
    /// Whether the data format has pages. Only they can store due times.
    pub has_pages: bool,
}

/// The group configs `share.retry.backoff.*`.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RedeliveryBackoff {
    /// The delay after the first delivery. With 0, there is none.
    pub initial_ms: i64,
    /// The factor between consecutive delays.
    pub multiplier: f64,
    /// The longest delay, unless the initial one is longer.
    pub max_ms: i64,
    /// The largest part of a delay that is added at random.
    pub jitter: f64,
}

impl RedeliveryBackoff {
    /// Returns the delay after this many deliveries, for a `random` number from 0 to 1.
    pub fn delay_ms(&self, deliveries: i16, random: f64) -> i64 {
        let (initial, most) = (self.initial_ms as f64, self.max_ms.max(self.initial_ms) as f64);
        // The delays at the maximum are spread too.
        let least =
            (initial * self.multiplier.powi(i32::from(deliveries) - 1)).min(most / (1.0 + self.jitter));
        (least.max(initial) * (1.0 + self.jitter * random)).min(most) as i64
    }
}

/// What a member does with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap,
    /// The record was processed.
    Accept,
    /// The record should be delivered again.
    Release,
    /// The record cannot be processed.
    Reject,
    /// The record is still being processed (KIP-1222).
    Renew,
    /// The record should be delivered again after this many milliseconds, instead of the group's backoff.
    ReleaseAfter(i64),
    /// The record never reached its worker, so this delivery does not count.
    Undelivered,
}

impl AcknowledgeType {
    /// Returns the type with this code in Kafka's protocol.
    pub fn from_code(code: i8) -> Option<Self> {
        use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
        [Gap, Accept, Release, Reject, Renew].get(usize::try_from(code).ok()?).copied()
    }
}

/// The acknowledgement of consecutive offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeAcknowledgement {
    /// The first offset.
    pub first: i64,
    /// The last offset, inclusive.
    pub last: i64,
    /// What to do with the records.
    pub action: AcknowledgeType,
}

/// Consecutive offsets with one delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryRange {
    /// The first offset.
    pub first: i64,
    /// The last offset, inclusive.
    pub last: i64,
    /// The number of deliveries, including the current one.
    pub deliveries: i16,
}

/// Why records go to the dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterCause {
    /// A member rejected them.
    Rejected,
    /// They reached the delivery limit.
    DeliveryLimit,
}

impl DeliveryRange {
    /// Returns the number of offsets.
    pub fn count(&self) -> i64 {
        self.last - self.first + 1
    }
}
