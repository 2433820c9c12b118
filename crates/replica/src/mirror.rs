//! The leader's rules for a mirror topic of a cluster link.
//!
//! Its batches have the source's leader epochs, so an epoch and an offset no longer identify a log: two leaders may copy
//! the same offsets before and after a compaction at the source. Instead, the logs of all electable replicas are kept
//! prefixes of one another. A follower drops what a new leader lacks, and the leader appends nothing until all have.

use chronik_base::NodeId;

use crate::leader::Leader;
use crate::subscription::{SubscriptionRequest, SubscriptionResponse};

impl<T> Leader<T> {
    /// Returns whether every electable replica has subscribed in this epoch, so that none has records that this log
    /// lacks. Below `min.insync.replicas`, replicas outside the ISR are electable too.
    pub fn is_reconciled(&self) -> bool {
        !self.is_below_min()
            && self.followers.iter().all(|member| !member.counts() || member.stream.is_some())
    }

    /// Corrects the `response` to a follower that has another leader's copy of offsets that this leader has mirrored.
    pub fn check_mirror_subscription(
        &self,
        follower: NodeId,
        request: &SubscriptionRequest,
        response: SubscriptionResponse,
    ) -> SubscriptionResponse {
        let is_first = self.followers.iter().any(|member| member.node == follower && member.stream.is_none());
        let has_later_records = request.last_epoch >= 0 && request.log_end > self.epoch_start;
        match response {
            SubscriptionResponse::Stream { log_start, .. } if is_first && has_later_records => {
                SubscriptionResponse::Diverged {
                    epoch: request.last_epoch,
                    end_offset: self.epoch_start,
                    log_start,
                }
            }
            response => response,
        }
    }

    /// Returns the number of appends that wait for their commit.
    pub fn uncommitted_appends(&self) -> usize {
        self.on_commit.len()
    }
}
