//! Decides whether a follower that subscribes has missed tombstones, and whether that ends its eligibility.
//!
//! A follower discards its log only if compaction has removed records beyond its end. If it is electable, its disk went
//! back in time: only committed records are compacted, whatever the high watermark of a new leader says.

use chronik_replica::{LeaderLog, SubscriptionRequest, SubscriptionResponse, respond_to_subscription};

use super::leader::Subscriber;
use super::role::{LogEpochView, ReplicaRole};
use super::state::Partition;

/// What must happen before the leader responds to a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TombstoneCheck {
    /// Nothing. The response resets the follower's log if that is necessary.
    Done,
    /// The follower must copy the log again, but may not discard its own while it is electable.
    EndEligibility,
    /// The leader's log must be [searched](chronik_log::PartitionLog::search_deletions) from this offset.
    SearchFrom(i64),
}

impl Partition {
    /// Compares the end of a follower's log with what compaction has removed.
    pub(crate) fn check_tombstones(
        &self,
        follower: Subscriber,
        subscription: &SubscriptionRequest,
    ) -> TombstoneCheck {
        let state = self.role.lock();
        let ReplicaRole::Leader(leader) = &state.role else { return TombstoneCheck::Done };
        let (epoch, high_watermark) = (leader.epoch(), leader.high_watermark());
        let (first_offset, log) = (self.log.log_start_offset(), &LogEpochView(&self.log));
        let log = LeaderLog { epoch, high_watermark, reset_below: i64::MIN, first_offset, log };
        // A log that diverges may have committed records that this leader lacks.
        if subscription.log_end <= first_offset
            || !matches!(respond_to_subscription(subscription, log), SubscriptionResponse::Stream { .. })
        {
            return TombstoneCheck::Done;
        }
        let is_electable = follower.is_eligible || leader.waits_for(follower.node);
        // The follower of a mirror may still drop the records that it does not report as durable.
        let kept_end = match state.link_stage().filter(|_| !is_electable) {
            Some(link) if subscription.flushed_end < link.mirrored_end => {
                subscription.flushed_end.max(first_offset)
            }
            _ => subscription.log_end,
        };
        let may_be_committed = high_watermark.max(leader.epoch_start());
        if self.log.must_search_deletions(kept_end) {
            TombstoneCheck::SearchFrom(kept_end)
        } else if is_electable && kept_end < self.log.deletions_forgotten_to().min(may_be_committed) {
            TombstoneCheck::EndEligibility
        } else {
            TombstoneCheck::Done
        }
    }
}
