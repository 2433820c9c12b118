//! The delivery state of one partition in one share group (KIP-932), which the partition's leader holds.
//!
//! The group has not read the records at or above the end offset. Below it, only incomplete records are stored, as
//! ranges; all others were accepted or archived. The acquired and the available ones are **active**, and count against
//! the lock limit. The others wait for their due time, for their turn, or for their dead letter.
//!
//! The caller stores a [`SharePartition::next_write`] at the group coordinator before it delivers acquired records or
//! confirms an acknowledgement. The coordinator rejects the writes of a replaced leader, so no leader can deliver a
//! record whose acknowledgement another has confirmed. A delivery is counted in the stored state once it has failed, so
//! one that a change of the leader interrupts does not count.

mod acknowledge;
mod acquire;
mod pages;
mod rules;
mod state;
mod suspension;
mod unread_gaps;

pub use acquire::RecordAcquisition;
pub use rules::{
    AcknowledgeType, DeadLetterCause, DeliveryRange, DeliveryRules, RangeAcknowledgement, RedeliveryBackoff,
};
pub use state::{IncompleteCounts, SharePartition};
pub use unread_gaps::UnreadGaps;
