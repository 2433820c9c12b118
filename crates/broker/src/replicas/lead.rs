//! The leader's side: subscriptions, acknowledgements, and connections that end.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{ErrorCode, NodeId};
use chronik_peer::InboundLink;
use chronik_replica::{
    Answer, FollowerLag, IsrProposal, Leader, LeaderError, LeaderLog, ProposalFailure, StreamId, StreamStart,
    Subscription, SubscriptionRefusal, answer_subscription,
};

use super::Replicas;
use super::feed::Feed;
use super::partition::{FeedOf, Partition};
use super::produce_wait::{ProduceShare, Wakers};
use super::role::{Epochs, ReplicaRole};
use super::wire::{self, BadFrame, Marks};
use crate::util::sync::{Hold, Share};

/// Who asks for a subscription.
#[derive(Clone, Copy)]
pub(super) struct Asking {
    pub(super) node: NodeId,
    /// It may be elected because of the records that it has, so it must not be told to throw them away.
    pub(super) is_eligible: bool,
}

/// A follower wants to follow partitions over its connection.
pub(super) fn on_subscribe(
    replicas: &Arc<Replicas>,
    link: &InboundLink,
    payload: Bytes,
) -> Result<(), BadFrame> {
    let feed = replicas.feed_of(link);
    let known = replicas.metadata.image().broker(feed.follower).map(|broker| broker.epoch);
    let now_ms = replicas.node.now_ms();
    let mut wakers = Wakers::default();
    let mut answers = Vec::new();
    let mut streaming = Vec::new();
    for (key, subscription) in wire::decode_subscribe(payload)? {
        let partition = replicas.hosted(key);
        let answer = match &partition {
            // The metadata take it for in sync only with the broker epoch that they know. A voter that was
            // replaced comes with one that it gave itself, and which its next streams may not exceed.
            Some(_) if known != Some(subscription.stream.broker_epoch) => {
                Answer::Refused(SubscriptionRefusal::NotReplica(feed.follower))
            }
            Some(partition) => {
                let follower = Asking {
                    node: feed.follower,
                    is_eligible: replicas.is_eligible(partition, feed.follower),
                };
                let start = partition.log.log_start_offset();
                let answer = partition.answer(follower, start, &subscription, now_ms, &mut wakers);
                match answer {
                    // Only now: it may take a look at the disk.
                    Answer::Reset { .. } | Answer::Diverged { .. } if start > 0 => {
                        let first = partition.log.first_offset().unwrap_or(start);
                        partition.answer(follower, first, &subscription, now_ms, &mut wakers)
                    }
                    answer => answer,
                }
            }
            None => Answer::Refused(SubscriptionRefusal::NotLeader),
        };
        answers.push((key, subscription.stream, answer));
        if let (Some(partition), Answer::Stream { .. }) = (partition, answer) {
            streaming.push((partition, subscription));
        }
    }
    // Answers go ahead of batches.
    feed.tell(wire::SUBSCRIBED, wire::encode_subscribed(&answers));
    for (partition, subscription) in streaming {
        feed.follow(&partition, subscription.epoch, subscription.stream, subscription.log_end);
        partition.start_feed(&feed, subscription.stream);
        replicas.isr.consider(&partition);
        replicas.waits.add(&partition);
    }
    wakers.wake_all();
    Ok(())
}

/// A follower has flushed further.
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
                tracing::debug!(topic = %partition.topic, partition = partition.index, "{error}")
            }
            // What is left of an earlier stream or epoch.
            Err(_) => {}
        }
    }
    wakers.wake_all();
    Ok(())
}

/// A follower's disk takes nothing. The response has the log start offsets, so that deleting records frees that disk too.
pub(super) fn on_unable(
    replicas: &Arc<Replicas>,
    link: &InboundLink,
    payload: Bytes,
) -> Result<(), BadFrame> {
    let (follower, now_ms) = (link.peer().node(), replicas.node.now_ms());
    let mut progress = Vec::new();
    for (key, stream) in wire::decode_places(wire::UNABLE, payload)? {
        let Some(partition) = replicas.hosted(key) else { continue };
        if let ReplicaRole::Leader(leader) = &mut partition.role.hold().role {
            leader.on_follower_unable(follower, stream, now_ms);
            let (leader_epoch, high_watermark) = (leader.epoch(), leader.high_watermark());
            let log_start = partition.log.log_start_offset();
            if log_start > 0 {
                let marks = Marks { key, stream, leader_epoch, high_watermark, log_start };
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
        replicas.feed_of(link).tell(wire::PROGRESS, progress.into());
    }
    Ok(())
}

/// The connection of a follower is gone, and its streams with it.
pub(super) fn on_closed(replicas: &Replicas, link: &InboundLink) {
    let node = link.peer().node();
    // Counted from its last sign of life: if it was silent for long, it has had its time to come back.
    let since_ms = replicas.node.now_ms().saturating_sub(link.silent_ms());
    let feed = replicas.feeds.exclusive().remove(&link.peer().link);
    if let Some(feed) = feed {
        for (partition, stream) in feed.end() {
            partition.remove_feed(&feed);
            if let ReplicaRole::Leader(leader) = &mut partition.role.hold().role {
                leader.on_follower_disconnected(node, stream, since_ms);
            }
            replicas.isr.consider(&partition);
            replicas.waits.add(&partition);
        }
    }
    if link.is_lasting() && replicas.peers.inbound_link(node).is_none_or(|other| other.id() == link.id()) {
        // The node's next connection begins only after this.
        tell_leaders(replicas, node, |leader| leader.on_follower_closed(node, since_ms));
    }
}

/// Nobody listens at a node's address: its process is gone.
pub(super) fn on_refused(replicas: &Replicas, node: NodeId) {
    let now_ms = replicas.node.now_ms();
    tell_leaders(replicas, node, |leader| leader.on_follower_refused(node, now_ms));
}

/// Tells the partitions led here that have the replica on `node` in sync.
fn tell_leaders(replicas: &Replicas, node: NodeId, tell: impl Fn(&mut Leader<ProduceShare>)) {
    for topic in replicas.topics.all() {
        for partition in topic.partitions().filter(|partition| partition.is_leader()) {
            let concerned = match &mut partition.role.hold().role {
                ReplicaRole::Leader(leader) if leader.isr().any(|other| other == node) => {
                    tell(leader);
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
    /// This node has just become the leader. In-sync followers that have no connection here can't subscribe;
    /// `is_connected` knows which have one.
    pub(super) fn look_for_followers(&self, now_ms: u64, is_connected: impl Fn(NodeId) -> bool) {
        if let ReplicaRole::Leader(leader) = &mut self.role.hold().role {
            let followers: Vec<NodeId> = leader.isr().filter(|node| *node != leader.node()).collect();
            for node in followers.into_iter().filter(|node| !is_connected(*node)) {
                leader.on_follower_unconnected(node, now_ms);
            }
        }
    }

    /// `first_offset` is where a copy of the log has to begin.
    pub(super) fn answer(
        &self,
        follower: Asking,
        first_offset: i64,
        subscription: &Subscription,
        now_ms: u64,
        wakers: &mut Wakers,
    ) -> Answer {
        let (answer, _) = self.change(wakers, |state, wakers| {
            let ReplicaRole::Leader(leader) = &mut state.role else {
                return Answer::Refused(SubscriptionRefusal::NotLeader);
            };
            // This follower would discard its records, and an offline log can't replace them.
            if subscription.flushed_end == 0 && subscription.log_end > 0 && self.log.offline().is_some() {
                return Answer::Refused(SubscriptionRefusal::NotLeader);
            }
            let anew_below = match follower.is_eligible {
                true => i64::MIN,
                false => {
                    let forgotten_to = self.log.deletions_forgotten_to();
                    leader.begins_anew_below(follower.node, subscription.log_end, forgotten_to)
                }
            };
            let log = LeaderLog {
                epoch: leader.epoch(),
                high_watermark: leader.high_watermark(),
                anew_below,
                first_offset,
                log: &Epochs(&self.log),
            };
            let answer = answer_subscription(subscription, log);
            if !matches!(answer, Answer::Stream { .. }) {
                return answer;
            }
            let start = StreamStart {
                node: follower.node,
                epoch: subscription.epoch,
                stream: subscription.stream,
                flushed_end: subscription.flushed_end,
            };
            let acknowledged = |share: ProduceShare| wakers.add(share.settle(ErrorCode::None));
            match leader.on_follower_subscribed(start, now_ms, acknowledged) {
                Ok(_) => answer,
                Err(LeaderError::NotReplica(node)) => Answer::Refused(SubscriptionRefusal::NotReplica(node)),
                Err(_) => Answer::Refused(SubscriptionRefusal::NotLeader),
            }
        });
        answer
    }

    /// The lowest offset that a follower is still to get from this node; `i64::MAX` where it leads nobody.
    pub(super) fn copied_from(&self, now_ms: u64) -> i64 {
        match &mut self.role.hold().role {
            ReplicaRole::Leader(leader) => leader.copied_from(now_ms),
            ReplicaRole::Follower(_) | ReplicaRole::None => i64::MAX,
        }
    }

    /// Sends what is written over `feed` from now on.
    pub(super) fn start_feed(&self, feed: &Arc<Feed>, stream: StreamId) {
        // Held until the connection is in the list: a change of the metadata ends streams that it finds there.
        let state = self.role.hold();
        let is_awaited = match &state.role {
            ReplicaRole::Leader(leader) if leader.is_followed(feed.follower, stream) => {
                Some(leader.waits_for(feed.follower))
            }
            _ => None,
        };
        // The metadata changed since the subscription was answered.
        let Some(is_awaited) = is_awaited else { return feed.end_stream(self.key()) };
        self.add_feed(FeedOf { feed: feed.clone(), is_awaited });
        drop(state);
        // What was written since the subscription was answered.
        feed.poke(self.key(), is_awaited);
    }

    /// Has the followers that `leader` waits for be sent their records first. The caller holds the role's lock.
    pub(super) fn sort_feeds(&self, leader: &Leader<ProduceShare>) {
        self.keep_feeds(|of| {
            let is_awaited = leader.waits_for(of.feed.follower);
            if is_awaited && !of.is_awaited {
                // What it has yet to get is waited for now.
                of.feed.poke(self.key(), true);
            }
            Some(is_awaited)
        });
    }

    /// Whether a follower that is not in sync has come so far that it may join.
    fn may_propose(&self) -> bool {
        self.feeds.shared().iter().any(|of| !of.is_awaited) && self.is_leader()
    }

    /// The change of the in-sync replicas that is to be proposed now, if any.
    pub(super) fn propose(&self, now_ms: u64, eligible: impl Fn(NodeId, i64) -> bool) -> Option<IsrProposal> {
        match &mut self.role.hold().role {
            ReplicaRole::Leader(leader) => {
                let proposal = leader.propose(now_ms, eligible)?;
                // The quorum may accept it long before this node hears of that.
                self.sort_feeds(leader);
                Some(proposal)
            }
            _ => None,
        }
    }

    /// Whether the clock has to look at the partition again, even if nothing else happens.
    pub(super) fn has_due(&self) -> bool {
        matches!(&self.role.hold().role, ReplicaRole::Leader(leader) if leader.next_tick_ms().is_some())
    }

    /// What was proposed is not done.
    pub(super) fn on_proposal_failed(&self, partition_epoch: i32, failure: ProposalFailure, now_ms: u64) {
        if let ReplicaRole::Leader(leader) = &mut self.role.hold().role {
            leader.on_proposal_failed(partition_epoch, failure, now_ms);
            self.sort_feeds(leader);
        }
    }

    /// How far each follower is behind; nothing where this node does not lead.
    pub(crate) fn lag(&self, now_ms: u64) -> Vec<FollowerLag> {
        match &self.role.hold().role {
            ReplicaRole::Leader(leader) => leader.lag(now_ms).collect(),
            _ => Vec::new(),
        }
    }
}
