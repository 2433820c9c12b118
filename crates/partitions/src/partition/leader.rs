//! A leader's transitions: subscriptions, ISR proposals and truncation requests.

use std::sync::Arc;

use chronik_base::{ErrorCode, NodeId};
use chronik_replica::{
    CommitEvidence, FollowerLagReport, IsrProposal, Leader, LeaderError, LeaderLog, ProposalFailure,
    StreamId, StreamStart, SubscriptionRefusal, SubscriptionRequest, SubscriptionResponse, TruncationRequest,
    TruncationVerdict, respond_to_subscription,
};

use super::follower_feed::{AttachedFeed, FollowerFeed};
use super::role::{LogEpochView, ReplicaRole, RoleState};
use super::state::Partition;
use crate::delayed::produce::ProduceWaiter;
use crate::delayed::wakers::Wakers;

/// A follower that requests a subscription.
#[derive(Clone, Copy)]
pub(crate) struct Subscriber {
    pub(crate) node: NodeId,
    /// Whether the follower is electable because of its records, so that it must not be made to discard them.
    pub(crate) is_eligible: bool,
}

impl Partition {
    /// Checks the followers after this node became leader. In-sync followers without a connection cannot subscribe, and
    /// `is_connected` identifies those that have one.
    pub(crate) fn mark_unconnected_followers(&self, now_ms: u64, is_connected: impl Fn(NodeId) -> bool) {
        if let ReplicaRole::Leader(leader) = &mut self.role.lock().role {
            let followers: Vec<NodeId> = leader.isr().filter(|node| *node != leader.node()).collect();
            for node in followers.into_iter().filter(|node| !is_connected(*node)) {
                leader.on_follower_unconnected(node, now_ms);
            }
        }
    }

    /// Responds to a subscription. `first_offset` is where a copy of the log must start.
    pub(crate) fn handle_subscription(
        &self,
        follower: Subscriber,
        first_offset: i64,
        subscription: &SubscriptionRequest,
        now_ms: u64,
        wakers: &mut Wakers,
    ) -> SubscriptionResponse {
        let (response, _) = self.change(wakers, |state, wakers| {
            let link = state.link_stage();
            let ReplicaRole::Leader(leader) = &mut state.role else {
                return SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader);
            };
            // This follower would discard its records, and an offline log cannot replace them.
            if subscription.flushed_end == 0 && subscription.log_end > 0 && self.log.offline().is_some() {
                return SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader);
            }
            let reset_below = match follower.is_eligible {
                true => i64::MIN,
                false => {
                    let forgotten_to = self.log.deletions_forgotten_to();
                    leader.compute_reset_below(follower.node, subscription.log_end, forgotten_to)
                }
            };
            // The follower of a mirror may still drop the records that it does not report as durable, with their tombstones.
            let may_miss_tombstones =
                link.is_some_and(|link| subscription.flushed_end < reset_below.min(link.mirrored_end));
            let log = LeaderLog {
                epoch: leader.epoch(),
                high_watermark: leader.high_watermark(),
                reset_below: if may_miss_tombstones { i64::MAX } else { reset_below },
                first_offset,
                log: &LogEpochView(&self.log),
            };
            let mut response = respond_to_subscription(subscription, log);
            if link.is_some_and(|link| link.state.follows_source()) {
                response = leader.check_mirror_subscription(follower.node, subscription, response);
            }
            if !matches!(response, SubscriptionResponse::Stream { .. }) {
                return response;
            }
            // A full disk may still roll back records from before the election, and this follower would keep them.
            if subscription.log_end.min(leader.epoch_start()) > self.log.written_offset() {
                return SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader);
            }
            let start = StreamStart {
                node: follower.node,
                epoch: subscription.epoch,
                stream: subscription.stream,
                flushed_end: subscription.flushed_end,
            };
            let acknowledged = |waiter: ProduceWaiter| wakers.add(waiter.settle(ErrorCode::None));
            match leader.on_follower_subscribed(start, now_ms, acknowledged) {
                Ok(_) => response,
                Err(LeaderError::NotReplica(node)) => {
                    SubscriptionResponse::Refused(SubscriptionRefusal::NotReplica(node))
                }
                Err(_) => SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader),
            }
        });
        response
    }

    /// Returns the lowest offset that a follower still needs from this node, or `i64::MAX` if it has no followers.
    pub(crate) fn copied_from(&self, now_ms: u64) -> i64 {
        match &mut self.role.lock().role {
            ReplicaRole::Leader(leader) => leader.copied_from(now_ms),
            ReplicaRole::Follower(_) | ReplicaRole::None => i64::MAX,
        }
    }

    /// Starts sending written records over `feed`.
    pub(crate) fn start_feed(&self, feed: &Arc<impl FollowerFeed + 'static>, stream: StreamId) {
        // Hold the lock until the feed is in the list, because a metadata change ends only the streams that it finds
        // there.
        let state = self.role.lock();
        let is_awaited = match &state.role {
            ReplicaRole::Leader(leader) if leader.is_followed(feed.follower(), stream) => {
                Some(leader.waits_for(feed.follower()))
            }
            _ => None,
        };
        // The metadata has changed since the subscription response.
        let Some(is_awaited) = is_awaited else { return feed.end_stream(self.key()) };
        self.add_feed(AttachedFeed { feed: feed.clone(), is_awaited });
        drop(state);
        // Send the records written since the subscription response.
        feed.mark_pending(self.key(), is_awaited);
    }

    /// Prioritizes the feeds of the followers that `leader` waits for. The caller holds the role's lock.
    pub(crate) fn prioritize_feeds(&self, leader: &Leader<ProduceWaiter>) {
        self.retain_feeds(|of| {
            let is_awaited = leader.waits_for(of.feed.follower());
            if is_awaited && !of.is_awaited {
                // Its backlog is now awaited.
                of.feed.mark_pending(self.key(), true);
            }
            Some(is_awaited)
        });
    }

    /// Returns whether an out-of-sync follower has caught up enough to join the ISR.
    pub(crate) fn may_propose(&self) -> bool {
        self.feeds.read().iter().any(|of| !of.is_awaited) && self.is_leader()
    }

    /// Returns the ISR change to propose now, if any.
    pub(crate) fn propose(&self, now_ms: u64, eligible: impl Fn(NodeId, i64) -> bool) -> Option<IsrProposal> {
        match &mut self.role.lock().role {
            ReplicaRole::Leader(leader) => {
                let proposal = leader.propose(now_ms, eligible)?;
                // The quorum may commit it long before this node learns of that.
                self.prioritize_feeds(leader);
                Some(proposal)
            }
            _ => None,
        }
    }

    /// Returns whether the partition needs another tick even without further events.
    pub(crate) fn needs_tick(&self) -> bool {
        matches!(&self.role.lock().role, ReplicaRole::Leader(leader) if leader.next_tick_ms().is_some())
    }

    /// Handles a failed ISR proposal.
    pub(crate) fn on_proposal_failed(&self, partition_epoch: i32, failure: ProposalFailure, now_ms: u64) {
        if let ReplicaRole::Leader(leader) = &mut self.role.lock().role {
            leader.on_proposal_failed(partition_epoch, failure, now_ms);
            self.prioritize_feeds(leader);
        }
    }

    /// Returns each follower's lag. The list is empty if this node is not the leader.
    pub fn lag(&self, now_ms: u64) -> Vec<FollowerLagReport> {
        match &self.role.lock().role {
            ReplicaRole::Leader(leader) => leader.lag(now_ms).collect(),
            _ => Vec::new(),
        }
    }

    /// `metadata` is the state on which an election would be based.
    pub(crate) fn check_truncation(
        &self,
        metadata: &chronik_meta::Partition,
        follower: NodeId,
        mut request: TruncationRequest,
        may_lead: bool,
        now_ms: u64,
    ) -> TruncationVerdict {
        let mut state = self.role.lock();
        let link = state.link_stage();
        let RoleState { role: ReplicaRole::Leader(leader), unconfirmed_end, .. } = &mut *state else {
            return TruncationVerdict::Retry;
        };
        // As the leader, this follower would bring back mirrored records and open transactions that a failover gave up.
        let is_abandoned = link.is_some_and(|link| request.offset <= link.mirrored_end)
            && request.evidence == CommitEvidence::None
            && !metadata.is_electable(follower);
        let unconfirmed_end = unconfirmed_end.filter(|_| !is_abandoned);
        // Retention deletes the epochs that show an earlier divergence. Whatever this node has appended since it started is
        // then unknown to the follower, which must not replace it.
        if request.evidence == CommitEvidence::None && request.offset <= self.log.log_start_offset() {
            request.offset = unconfirmed_end.map_or(request.offset, |end| end.min(request.offset));
        }
        let may_lead = may_lead && leader.partition_epoch() == metadata.partition_epoch;
        match leader.on_truncation_request(follower, request, unconfirmed_end, may_lead, now_ms) {
            // Both logs are copies of the source's.
            TruncationVerdict::Conflict if link.is_some_and(|link| link.state.follows_source()) => {
                TruncationVerdict::Truncate
            }
            verdict => verdict,
        }
    }
}
