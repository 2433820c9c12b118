//! The leader's side of replication: subscriptions, acknowledgements and closed connections.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chronik_base::{ErrorCode, NodeId};
use chronik_meta::RemoteLogKind;
use chronik_peer::InboundLink;
use chronik_replica::{
    FollowerLagReport, IsrProposal, Leader, LeaderError, LeaderLog, ProposalFailure, StreamId, StreamStart,
    SubscriptionRefusal, SubscriptionRequest, SubscriptionResponse, respond_to_subscription,
};

use super::Replicas;
use super::feed::Feed;
use super::partition::{FeedOf, Partition};
use super::produce_wait::{ProduceShare, Wakers};
use super::role::{LogEpochView, ReplicaRole};
use super::wire::{self, BadFrame, LeaderOffsets};

/// A follower that requests a subscription.
#[derive(Clone, Copy)]
pub(super) struct Subscriber {
    pub(super) node: NodeId,
    /// Whether the follower is electable because of its records, so that it must not be made to discard them.
    pub(super) is_eligible: bool,
}

/// Handles a follower's subscription requests.
pub(super) fn on_subscribe(
    replicas: &Arc<Replicas>,
    link: &InboundLink,
    payload: Bytes,
) -> Result<(), BadFrame> {
    let feed = replicas.feed_of(link);
    let known = replicas.metadata.image().broker(feed.follower).map(|broker| broker.epoch);
    let now_ms = replicas.node.now_ms();
    let mut wakers = Wakers::default();
    let mut responses = Vec::new();
    let mut streaming = Vec::new();
    for (key, subscription) in wire::decode_subscribe(payload)? {
        let partition = replicas.hosted(key);
        let response = match &partition {
            // The metadata admits it to the ISR only with its registered broker epoch. A replaced voter arrives with a
            // self-assigned epoch, which its later streams might not exceed.
            Some(_) if known != Some(subscription.stream.broker_epoch) => {
                SubscriptionResponse::Refused(SubscriptionRefusal::NotReplica(feed.follower))
            }
            Some(partition) => {
                let follower = Subscriber {
                    node: feed.follower,
                    is_eligible: replicas.is_eligible(partition, feed.follower),
                };
                let start = partition.log.log_start_offset();
                // A replica that starts from nothing copies only what is not uploaded yet (KIP-1023).
                let tier = partition.remote().filter(|remote| remote.kind == RemoteLogKind::Tier);
                let uploaded = tier.map_or(0, |remote| remote.end).min(partition.log.log_end_offset());
                let is_new = subscription.log_end == 0 || subscription.log_end < start;
                let skips = is_new && uploaded > start && partition.led_epoch() == Some(subscription.epoch);
                if skips && partition.settings().tiering.is_enabled {
                    responses.push((
                        key,
                        subscription.stream,
                        SubscriptionResponse::Reset { log_start: uploaded },
                    ));
                    continue;
                }
                respond(partition, follower, &subscription, now_ms, &mut wakers)
                    .unwrap_or(SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader))
            }
            None => SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader),
        };
        responses.push((key, subscription.stream, response));
        if let (Some(partition), SubscriptionResponse::Stream { .. }) = (partition, response) {
            streaming.push((partition, subscription));
        }
    }
    // Responses go ahead of batches.
    feed.send_control(wire::SUBSCRIBED, wire::encode_subscribed(&responses));
    for (partition, subscription) in streaming {
        feed.follow(&partition, subscription.epoch, subscription.stream, subscription.log_end);
        partition.start_feed(&feed, subscription.stream);
        replicas.isr.consider(&partition);
        replicas.waits.add(&partition);
    }
    wakers.wake_all();
    Ok(())
}

/// Responds to a subscription. Returns `None` if the follower must retry, because the response needs the disk.
fn respond(
    partition: &Arc<Partition>,
    follower: Subscriber,
    subscription: &SubscriptionRequest,
    now_ms: u64,
    wakers: &mut Wakers,
) -> Option<SubscriptionResponse> {
    let start = partition.log.log_start_offset();
    // A follower's log may have the only intact copy of a record.
    let may_discard =
        || subscription.log_end <= start || (partition.is_leader() && partition.log.confirm_intact());
    // Even an eligible follower may be about to discard it: its metadata may be newer than this node's.
    if subscription.flushed_end == 0 && !may_discard() {
        return None;
    }
    match partition.handle_subscription(follower, start, subscription, now_ms, wakers) {
        SubscriptionResponse::Reset { .. } if !may_discard() => None,
        SubscriptionResponse::Reset { .. } | SubscriptionResponse::Diverged { .. } if start > 0 => Some(
            partition.handle_subscription(follower, first_offset(partition)?, subscription, now_ms, wakers),
        ),
        response => Some(response),
    }
}

/// Returns the offset at which a copy of the log must start, or begins to read it from disk.
fn first_offset(partition: &Arc<Partition>) -> Option<i64> {
    let first = partition.log.known_first_offset();
    if first.is_none()
        && partition.log.check_responsive().is_ok()
        && !partition.reads_first_offset.swap(true, Ordering::AcqRel)
    {
        let partition = partition.clone();
        chronik_tasks::spawn_blocking(move || {
            // The log reports an error itself.
            let _ = partition.log.first_offset();
            partition.reads_first_offset.store(false, Ordering::Release);
        });
    }
    first.or_else(|| partition.log.is_damaged().then(|| partition.log.log_start_offset()))
}

/// Handles a follower's acknowledgements.
pub(super) fn on_acks(replicas: &Arc<Replicas>, follower: NodeId, payload: Bytes) -> Result<(), BadFrame> {
    let now_ms = replicas.node.now_ms();
    let mut wakers = Wakers::default();
    for acked in wire::decode_acks(payload)? {
        let Some(partition) = replicas.hosted(acked.key) else { continue };
        match partition.on_ack(follower, &acked.ack, now_ms, &mut wakers) {
            Ok(advanced) => {
                if advanced {
                    replicas.marks.moved(&partition);
                }
                if partition.may_propose() {
                    replicas.isr.consider(&partition);
                }
            }
            Err(error @ LeaderError::NotReplica(_)) => {
                tracing::debug!(topic = %partition.topic, partition = partition.index, %error, "rejected follower acknowledgement")
            }
            // A stale acknowledgement from an earlier stream or epoch.
            Err(_) => {}
        }
    }
    wakers.wake_all();
    Ok(())
}

/// Handles a follower whose disk rejects writes. The response has the log start offsets, so that deleting records frees
/// that disk too.
pub(super) fn on_unable(
    replicas: &Arc<Replicas>,
    link: &InboundLink,
    payload: Bytes,
) -> Result<(), BadFrame> {
    let (follower, now_ms) = (link.peer().node(), replicas.node.now_ms());
    let mut progress = Vec::new();
    for (key, stream) in wire::decode_stream_keys(wire::UNABLE, payload)? {
        let Some(partition) = replicas.hosted(key) else { continue };
        if let ReplicaRole::Leader(leader) = &mut partition.role.lock().role {
            leader.on_follower_unable(follower, stream, now_ms);
            let (leader_epoch, high_watermark) = (leader.epoch(), leader.high_watermark());
            let log_start = partition.log.log_start_offset();
            if log_start > 0 {
                let marks = LeaderOffsets { key, stream, leader_epoch, high_watermark, log_start };
                progress.extend_from_slice(&wire::encode_marks(&marks));
            }
        }
        if let Some(feed) = partition.feeds().iter().find(|of| of.feed.follower == follower) {
            feed.feed.leave(key, stream);
        }
        replicas.isr.consider(&partition);
        replicas.waits.add(&partition);
    }
    if !progress.is_empty() {
        replicas.feed_of(link).send_control(wire::PROGRESS, progress.into());
    }
    Ok(())
}

/// Ends a follower's streams after its connection closed.
pub(super) fn on_closed(replicas: &Replicas, link: &InboundLink) {
    let node = link.peer().node();
    // Measure from the follower's last activity: a long silence already counts as time to reconnect.
    let since_ms = replicas.node.now_ms().saturating_sub(link.silent_ms());
    let feed = replicas.feeds.write().remove(&link.peer().link);
    if let Some(feed) = feed {
        for (partition, stream) in feed.end() {
            partition.remove_feed(&feed);
            if let ReplicaRole::Leader(leader) = &mut partition.role.lock().role {
                leader.on_follower_disconnected(node, stream, since_ms);
            }
            replicas.isr.consider(&partition);
            replicas.waits.add(&partition);
        }
    }
    if link.is_lasting() && replicas.peers.inbound_link(node).is_none_or(|other| other.id() == link.id()) {
        // The node's next connection starts only after this.
        notify_leaders(replicas, node, |leader| leader.on_follower_closed(node, since_ms));
    }
}

/// Handles a refused connection to a node, which means that its process has exited.
pub(super) fn on_refused(replicas: &Replicas, node: NodeId) {
    let now_ms = replicas.node.now_ms();
    notify_leaders(replicas, node, |leader| leader.on_follower_refused(node, now_ms));
}

/// Notifies the locally led partitions that have `node` in their ISR.
fn notify_leaders(replicas: &Replicas, node: NodeId, notify: impl Fn(&mut Leader<ProduceShare>)) {
    for topic in replicas.topics.all() {
        for partition in topic.partitions().filter(|partition| partition.is_leader()) {
            let concerned = match &mut partition.role.lock().role {
                ReplicaRole::Leader(leader) if leader.isr().any(|other| other == node) => {
                    notify(leader);
                    true
                }
                _ => false,
            };
            if concerned {
                replicas.isr.consider(partition);
                replicas.waits.add(partition);
            }
        }
    }
}

impl Partition {
    /// Checks the followers after this node became leader. In-sync followers without a connection cannot subscribe, and
    /// `is_connected` identifies those that have one.
    pub(super) fn look_for_followers(&self, now_ms: u64, is_connected: impl Fn(NodeId) -> bool) {
        if let ReplicaRole::Leader(leader) = &mut self.role.lock().role {
            let followers: Vec<NodeId> = leader.isr().filter(|node| *node != leader.node()).collect();
            for node in followers.into_iter().filter(|node| !is_connected(*node)) {
                leader.on_follower_unconnected(node, now_ms);
            }
        }
    }

    /// Responds to a subscription. `first_offset` is where a copy of the log must start.
    pub(super) fn handle_subscription(
        &self,
        follower: Subscriber,
        first_offset: i64,
        subscription: &SubscriptionRequest,
        now_ms: u64,
        wakers: &mut Wakers,
    ) -> SubscriptionResponse {
        let (response, _) = self.change(wakers, |state, wakers| {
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
            let log = LeaderLog {
                epoch: leader.epoch(),
                high_watermark: leader.high_watermark(),
                reset_below,
                first_offset,
                log: &LogEpochView(&self.log),
            };
            let response = respond_to_subscription(subscription, log);
            if !matches!(response, SubscriptionResponse::Stream { .. }) {
                return response;
            }
            let start = StreamStart {
                node: follower.node,
                epoch: subscription.epoch,
                stream: subscription.stream,
                flushed_end: subscription.flushed_end,
            };
            let acknowledged = |share: ProduceShare| wakers.add(share.settle(ErrorCode::None));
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
    pub(super) fn copied_from(&self, now_ms: u64) -> i64 {
        match &mut self.role.lock().role {
            ReplicaRole::Leader(leader) => leader.copied_from(now_ms),
            ReplicaRole::Follower(_) | ReplicaRole::None => i64::MAX,
        }
    }

    /// Starts sending written records over `feed`.
    pub(super) fn start_feed(&self, feed: &Arc<Feed>, stream: StreamId) {
        // Hold the lock until the feed is in the list, because a metadata change ends only the streams that it finds
        // there.
        let state = self.role.lock();
        let is_awaited = match &state.role {
            ReplicaRole::Leader(leader) if leader.is_followed(feed.follower, stream) => {
                Some(leader.waits_for(feed.follower))
            }
            _ => None,
        };
        // The metadata has changed since the subscription response.
        let Some(is_awaited) = is_awaited else { return feed.end_stream(self.key()) };
        self.add_feed(FeedOf { feed: feed.clone(), is_awaited });
        drop(state);
        // Send the records written since the subscription response.
        feed.poke(self.key(), is_awaited);
    }

    /// Prioritizes the feeds of the followers that `leader` waits for. The caller holds the role's lock.
    pub(super) fn sort_feeds(&self, leader: &Leader<ProduceShare>) {
        self.keep_feeds(|of| {
            let is_awaited = leader.waits_for(of.feed.follower);
            if is_awaited && !of.is_awaited {
                // Its backlog is now awaited.
                of.feed.poke(self.key(), true);
            }
            Some(is_awaited)
        });
    }

    /// Returns whether an out-of-sync follower has caught up enough to join the ISR.
    fn may_propose(&self) -> bool {
        self.feeds.read().iter().any(|of| !of.is_awaited) && self.is_leader()
    }

    /// Returns the ISR change to propose now, if any.
    pub(super) fn propose(&self, now_ms: u64, eligible: impl Fn(NodeId, i64) -> bool) -> Option<IsrProposal> {
        match &mut self.role.lock().role {
            ReplicaRole::Leader(leader) => {
                let proposal = leader.propose(now_ms, eligible)?;
                // The quorum may commit it long before this node learns of that.
                self.sort_feeds(leader);
                Some(proposal)
            }
            _ => None,
        }
    }

    /// Returns whether the partition needs another tick even without further events.
    pub(super) fn has_due(&self) -> bool {
        matches!(&self.role.lock().role, ReplicaRole::Leader(leader) if leader.next_tick_ms().is_some())
    }

    /// Handles a failed ISR proposal.
    pub(super) fn on_proposal_failed(&self, partition_epoch: i32, failure: ProposalFailure, now_ms: u64) {
        if let ReplicaRole::Leader(leader) = &mut self.role.lock().role {
            leader.on_proposal_failed(partition_epoch, failure, now_ms);
            self.sort_feeds(leader);
        }
    }

    /// Returns each follower's lag. The list is empty if this node is not the leader.
    pub(crate) fn lag(&self, now_ms: u64) -> Vec<FollowerLagReport> {
        match &self.role.lock().role {
            ReplicaRole::Leader(leader) => leader.lag(now_ms).collect(),
            _ => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::World;

    #[test]
    fn a_follower_that_may_discard_its_log_waits_until_the_leader_has_verified_its_own() {
        for is_eligible in [false, true] {
            let world = World::leading();
            let (epoch, stream) = (world.partition.leader_epoch(), StreamId { broker_epoch: 1, number: 1 });
            let request =
                SubscriptionRequest { epoch, stream, log_end: 1, flushed_end: 0, last_epoch: epoch };
            let subscribe = || {
                respond(
                    &world.partition,
                    Subscriber { node: 2, is_eligible },
                    &request,
                    1_000,
                    &mut Wakers::default(),
                )
            };
            assert!(subscribe().is_none(), "is_eligible: {is_eligible}");
            let response = (0..6_000).find_map(|_| {
                std::thread::sleep(std::time::Duration::from_millis(10));
                subscribe()
            });
            assert!(matches!(response, Some(SubscriptionResponse::Stream { .. })));
        }
    }
}
