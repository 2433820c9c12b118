//! The leader's side of replication: subscriptions, acknowledgements, truncation requests and closed connections.
//!
//! A leader that may have lost committed records hands the partition over instead of letting a follower truncate.
//! [`chronik_replica::Leader::on_truncation_request`] decides.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_base::sync::RwLock;
use chronik_log::{PartitionKey, PartitionLog};
use chronik_meta::{Command, Image, PartitionChange, RemoteLogKind};
use chronik_peer::InboundLink;
use chronik_replica::{
    Leader, LeaderError, SubscriptionRefusal, SubscriptionRequest, SubscriptionResponse, TruncationVerdict,
};

use super::feed::{Feed, FeedSource};
use super::isr::IsrChanges;
use super::propagator::OffsetPropagator;
use super::timeouts::TimeoutSweeper;
use crate::context::{ReplicaContext, state_of};
use crate::delayed::produce::ProduceWaiter;
use crate::delayed::wakers::Wakers;
use crate::elections::commit_elections;
use crate::partition::leader::Subscriber;
use crate::partition::role::ReplicaRole;
use crate::partition::state::Partition;
use crate::partition::tombstones::TombstoneCheck;
use crate::recovery::lost::LostRecords;
use crate::wire::{self, BadFrame, LeaderOffsets};

/// Handles the messages and calls of followers.
pub(crate) struct LeaderHandler {
    context: Arc<ReplicaContext>,
    lost: Arc<LostRecords>,
    feed_source: Arc<FeedSource>,
    isr: Arc<IsrChanges>,
    timeouts: Arc<TimeoutSweeper>,
    propagator: Arc<OffsetPropagator>,
    /// The followers' feeds, by connection id.
    feeds: RwLock<HashMap<u64, Arc<Feed>>>,
}

impl LeaderHandler {
    pub(crate) fn new(
        context: &Arc<ReplicaContext>,
        lost: &Arc<LostRecords>,
        feed_source: &Arc<FeedSource>,
        isr: &Arc<IsrChanges>,
        timeouts: &Arc<TimeoutSweeper>,
        propagator: &Arc<OffsetPropagator>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            lost: lost.clone(),
            feed_source: feed_source.clone(),
            isr: isr.clone(),
            timeouts: timeouts.clone(),
            propagator: propagator.clone(),
            feeds: RwLock::default(),
        })
    }

    /// Handles a message from a follower.
    pub(crate) fn on_message(&self, link: &InboundLink, kind: u8, payload: Bytes) {
        let from = link.peer().node();
        let done = match kind {
            wire::SUBSCRIBE => self.on_subscribe(link, payload),
            wire::ACK => self.on_acks(from, payload),
            wire::FLUSH => self.on_flush_requested(payload),
            wire::UNABLE => self.on_unable(link, payload),
            _ => {
                tracing::warn!(node = from, kind, "dropped replication message of unknown kind");
                Ok(())
            }
        };
        if let Err(error) = done {
            tracing::warn!(node = from, %error, "dropped malformed replication message");
        }
    }

    /// Returns the feed of a follower's connection.
    fn feed_of(&self, link: &InboundLink) -> Arc<Feed> {
        let number = link.peer().link;
        if let Some(feed) = self.feeds.read().get(&number) {
            return feed.clone();
        }
        let mut feeds = self.feeds.write();
        let feed = feeds.entry(number).or_insert_with(|| {
            let feed = Feed::new(Arc::downgrade(&self.feed_source), link.clone());
            link.set_source(feed.clone());
            feed
        });
        feed.clone()
    }

    /// Handles a follower's subscription requests.
    fn on_subscribe(&self, link: &InboundLink, payload: Bytes) -> Result<(), BadFrame> {
        let feed = self.feed_of(link);
        let image = self.context.metadata.image();
        let known = image.broker(feed.follower).map(|broker| broker.epoch);
        let now_ms = self.context.node.now_ms();
        let mut wakers = Wakers::default();
        let mut responses = Vec::new();
        let mut streaming = Vec::new();
        let mut outdated = Vec::new();
        for (key, subscription) in wire::decode_subscribe(payload)? {
            let partition = self.context.hosted(key);
            let response = match &partition {
                // The metadata admits it to the ISR only with its registered broker epoch. A replaced voter arrives with a
                // self-assigned epoch, which its later streams might not exceed.
                Some(_) if known != Some(subscription.stream.broker_epoch) => {
                    SubscriptionResponse::Refused(SubscriptionRefusal::NotReplica(feed.follower))
                }
                Some(partition) => {
                    let follower = Subscriber {
                        node: feed.follower,
                        is_eligible: self.context.is_eligible(partition, feed.follower),
                    };
                    let start = partition.log.log_start_offset();
                    // A replica that starts from nothing copies only what is not uploaded yet (KIP-1023).
                    let tier = partition.remote().filter(|remote| remote.kind == RemoteLogKind::Tier);
                    let uploaded = tier.map_or(0, |remote| remote.end).min(partition.log.log_end_offset());
                    let is_new = subscription.log_end == 0 || subscription.log_end < start;
                    let skips =
                        is_new && uploaded > start && partition.led_epoch() == Some(subscription.epoch);
                    if skips && partition.settings().tiering.is_enabled {
                        responses.push((
                            key,
                            subscription.stream,
                            SubscriptionResponse::Reset { log_start: uploaded },
                        ));
                        continue;
                    }
                    let response = match partition.check_tombstones(follower, &subscription) {
                        TombstoneCheck::Done => {
                            respond(partition, follower, &subscription, now_ms, &mut wakers)
                        }
                        TombstoneCheck::EndEligibility => {
                            outdated.push((key, subscription.epoch));
                            None
                        }
                        TombstoneCheck::SearchFrom(offset) => {
                            read_in_background(partition, move |log| log.search_deletions(offset));
                            None
                        }
                    };
                    response.unwrap_or(SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader))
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
            self.isr.consider(&partition);
            self.timeouts.add(&partition);
        }
        wakers.wake_all();
        self.end_eligibility(&image, feed.follower, &outdated);
        Ok(())
    }

    /// Makes `follower` unelectable in partitions that this node leads in the given epochs. After a failure, the
    /// follower's next subscription repeats this.
    fn end_eligibility(&self, image: &Image, follower: NodeId, partitions: &[(PartitionKey, i32)]) {
        let change = |(key, epoch): &(PartitionKey, i32)| {
            let state = state_of(image, *key)
                .filter(|state| state.leader_epoch == *epoch && state.is_electable(follower))?;
            let change = PartitionChange::end_eligibility(key.topic_id, key.partition, state, follower);
            Some(Command::ChangePartition(change))
        };
        let changes = Vec::from_iter(partitions.iter().filter_map(change));
        if changes.is_empty() {
            return;
        }
        let context = self.context.clone();
        self.context.runtime.spawn(async move {
            let partitions = commit_elections(&context, changes).await;
            if partitions > 0 {
                tracing::warn!(
                    partitions,
                    follower,
                    "a follower has lost committed records of compacted logs; it is not electable until it has copied them again"
                );
            }
        });
    }

    /// Handles a follower's acknowledgements.
    fn on_acks(&self, follower: NodeId, payload: Bytes) -> Result<(), BadFrame> {
        let now_ms = self.context.node.now_ms();
        let mut wakers = Wakers::default();
        for acked in wire::decode_acks(payload)? {
            let Some(partition) = self.context.hosted(acked.key) else { continue };
            match partition.on_ack(follower, &acked.ack, now_ms, &mut wakers) {
                Ok(advanced) => {
                    if advanced {
                        self.propagator.moved(&partition);
                    }
                    if partition.may_propose() {
                        self.isr.consider(&partition);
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
    fn on_unable(&self, link: &InboundLink, payload: Bytes) -> Result<(), BadFrame> {
        let (follower, now_ms) = (link.peer().node(), self.context.node.now_ms());
        let mut progress = Vec::new();
        for (key, stream) in wire::decode_stream_keys(wire::UNABLE, payload)? {
            let Some(partition) = self.context.hosted(key) else { continue };
            if let ReplicaRole::Leader(leader) = &mut partition.role.lock().role {
                leader.on_follower_unable(follower, stream, now_ms);
                let (leader_epoch, high_watermark) = (leader.epoch(), leader.high_watermark());
                let log_start = partition.log.log_start_offset();
                if log_start > 0 {
                    let offsets = LeaderOffsets { key, stream, leader_epoch, high_watermark, log_start };
                    progress.extend_from_slice(&wire::encode_leader_offsets(&offsets));
                }
            }
            if let Some(feed) = partition.feeds().iter().find(|of| of.feed.follower() == follower) {
                feed.feed.leave(key, stream);
            }
            self.isr.consider(&partition);
            self.timeouts.add(&partition);
        }
        if !progress.is_empty() {
            self.feed_of(link).send_control(wire::PROGRESS, progress.into());
        }
        Ok(())
    }

    /// Ends a follower's streams after its connection closed.
    pub(crate) fn on_closed(&self, link: &InboundLink) {
        let node = link.peer().node();
        // Measure from the follower's last activity: a long silence already counts as time to reconnect.
        let since_ms = self.context.node.now_ms().saturating_sub(link.silent_ms());
        let feed = self.feeds.write().remove(&link.peer().link);
        if let Some(feed) = feed {
            for (partition, stream) in feed.end() {
                partition.remove_feed(&*feed);
                if let ReplicaRole::Leader(leader) = &mut partition.role.lock().role {
                    leader.on_follower_disconnected(node, stream, since_ms);
                }
                self.isr.consider(&partition);
                self.timeouts.add(&partition);
            }
        }
        if link.is_lasting()
            && self.context.peers.inbound_link(node).is_none_or(|other| other.id() == link.id())
        {
            // The node's next connection starts only after this.
            self.notify_leaders(node, |leader| leader.on_follower_closed(node, since_ms));
        }
    }

    /// Handles a refused connection to a node, which means that its process has exited.
    pub(crate) fn on_refused(&self, node: NodeId) {
        let now_ms = self.context.node.now_ms();
        self.notify_leaders(node, |leader| leader.on_follower_refused(node, now_ms));
    }

    /// Notifies the locally led partitions that have `node` in their ISR.
    fn notify_leaders(&self, node: NodeId, notify: impl Fn(&mut Leader<ProduceWaiter>)) {
        for topic in self.context.topics.all() {
            for partition in topic.partitions().filter(|partition| partition.is_leader()) {
                let concerned = match &mut partition.role.lock().role {
                    ReplicaRole::Leader(leader) if leader.isr().any(|other| other == node) => {
                        notify(leader);
                        true
                    }
                    _ => false,
                };
                if concerned {
                    self.isr.consider(partition);
                    self.timeouts.add(partition);
                }
            }
        }
    }

    /// Fsyncs the written records here and on the followers, because a consumer waits at a follower.
    fn on_flush_requested(&self, payload: Bytes) -> Result<(), BadFrame> {
        for (key, _) in wire::decode_stream_keys(wire::FLUSH, payload)? {
            if let Some(partition) = self.context.hosted(key)
                && partition.is_leader()
                && partition.has_unflushed()
            {
                partition.request_follower_flush();
                self.context.storage.request_flush();
            }
        }
        Ok(())
    }

    /// Responds to a follower's [`CHECK_TRUNCATIONS`](chronik_context::node_calls::CHECK_TRUNCATIONS).
    pub(crate) async fn check_truncations(
        self: Arc<Self>,
        from: NodeId,
        payload: Bytes,
    ) -> Result<Bytes, String> {
        let requests = wire::decode_truncations(payload).map_err(|error| error.to_string())?;
        let (image, now_ms) = (self.context.metadata.image(), self.context.node.now_ms());
        let may_lead = image.broker(from).is_some_and(|broker| broker.may_lead());
        let (mut verdicts, mut elections) = (Vec::new(), Vec::new());
        for (key, request) in requests {
            let Some((partition, state)) = self.context.hosted(key).zip(state_of(&image, key)) else {
                verdicts.push(TruncationVerdict::Retry);
                continue;
            };
            let verdict = partition.check_truncation(state, from, request, may_lead, now_ms);
            if verdict == TruncationVerdict::HandOver {
                let change = PartitionChange::hand_over(key.topic_id, key.partition, state, from);
                elections.push(Command::ChangePartition(change));
                self.lost.on_handed_over(key);
                // A tick resumes the commits if the election fails.
                self.timeouts.add(&partition);
            }
            verdicts.push(verdict);
        }
        let partitions = commit_elections(&self.context, elections).await;
        if partitions > 0 {
            tracing::info!(
                partitions,
                leader = from,
                "handed partitions over to a replica with a longer log"
            );
        }
        Ok(wire::encode_verdicts(&verdicts))
    }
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
    // A follower of an earlier version does not restart by itself if its log ends within a batch.
    let may_end_in_batch =
        subscription.log_end == start && (1..partition.log.log_end_offset()).contains(&start);
    let first = if may_end_in_batch { first_offset(partition)? } else { start };
    match partition.handle_subscription(follower, first, subscription, now_ms, wakers) {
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
    if first.is_none() {
        read_in_background(partition, PartitionLog::first_offset);
    }
    first.or_else(|| partition.log.is_damaged().then(|| partition.log.log_start_offset()))
}

/// Begins a read whose result the log remembers for the follower's next subscription. The log reports an error itself.
fn read_in_background<T>(partition: &Arc<Partition>, read: impl FnOnce(&PartitionLog) -> T + Send + 'static) {
    if partition.log.check_responsive().is_ok()
        && !partition.reads_for_subscription.swap(true, Ordering::AcqRel)
    {
        let partition = partition.clone();
        chronik_tasks::spawn_blocking(move || {
            read(&partition.log);
            partition.reads_for_subscription.store(false, Ordering::Release);
        });
    }
}

#[cfg(test)]
mod tests {
    use chronik_replica::StreamId;

    use super::*;
    use crate::partition_tests::World;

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
