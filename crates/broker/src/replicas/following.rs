//! A follower's subscriptions and acknowledgements.
//!
//! Partitions that need a subscription wait in one set. One task subscribes them, with one message per leader.
//! Acknowledgements are sent once an fsync covers their records, with one frame per leader.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{Chunk, LogLimiter, NodeId};
use chronik_log::PartitionKey;
use chronik_peer::{Peers, SendError};
use chronik_replica::{StreamId, SubscriptionRequest};
use tokio::sync::Notify;

use super::Replicas;
use super::messages::NO_ROOM;
use super::partition::Partition;
use super::role::ReplicaRole;
use super::wire::{self, PartitionAck};

/// This node's state as a follower.
#[derive(Default)]
pub(super) struct Subscriptions {
    /// Partitions that need a subscription. In order, so that adjacent partitions join their ISRs in one metadata change.
    pending: Mutex<BTreeSet<PartitionKey>>,
    added: Notify,
    /// The stream counter of this process.
    streams: AtomicU64,
    /// Acknowledgements that are batched until the end of their burst, by leader.
    acks: Mutex<HashMap<NodeId, Vec<PartitionAck>>>,
    /// When leaders were last notified that this node cannot write.
    unable_notified_ms: AtomicU64,
    /// The partitions to include in the next such notification.
    unable_pending: Mutex<HashSet<PartitionKey>>,
    log_line: LogLimiter,
}

/// The interval between those notifications, in milliseconds.
const UNABLE_INTERVAL_MS: u64 = 1_000;
/// The initial backoff after a rejected subscription, doubled on each retry. It is short because a new leader may learn
/// of its election just after its followers, and acknowledges nothing until they subscribe.
const SUBSCRIBE_AGAIN: Duration = Duration::from_millis(2);
/// The maximum backoff.
const SUBSCRIBE_AGAIN_MAX: Duration = Duration::from_millis(100);

/// Returns the backoff for a rejected subscription, given the `earlier_failures` in this leader epoch.
fn subscribe_again_after(earlier_failures: u32) -> Duration {
    SUBSCRIBE_AGAIN.saturating_mul(1 << earlier_failures.min(16)).min(SUBSCRIBE_AGAIN_MAX)
}

impl Subscriptions {
    /// Queues a partition for subscription.
    pub(super) fn want(&self, key: PartitionKey) {
        if self.pending.lock().insert(key) {
            self.added.notify_one();
        }
    }

    /// Queues an acknowledgement. [`Subscriptions::send_acks`] must follow.
    pub(super) fn acknowledge(&self, leader: NodeId, ack: PartitionAck) {
        self.acks.lock().entry(leader).or_default().push(ack);
    }

    /// Sends the acknowledgements of a burst.
    pub(super) fn send_acks(&self, peers: &Peers) {
        let all = {
            let mut acks = self.acks.lock();
            if acks.is_empty() {
                return;
            }
            std::mem::take(&mut *acks)
        };
        for (leader, acks) in all {
            let acks = vec![Chunk::Bytes(wire::encode_acks(&acks))];
            if let Err(error) = peers.send_single(leader, wire::ACK, acks) {
                tracing::debug!(leader, %error, "failed to send acknowledgements to leader");
                // The subscription ends with the connection, and the next one reports the durable offset.
                if !matches!(error, SendError::Disconnected { .. }) {
                    peers.close_link(leader, NO_ROOM);
                }
            }
        }
    }

    /// Sends subscriptions to leaders. Runs for the lifetime of the broker.
    pub(super) async fn run(replicas: Weak<Replicas>) {
        loop {
            let Some(strong) = replicas.upgrade() else { return };
            let pending = Vec::from_iter(std::mem::take(&mut *strong.following.pending.lock()));
            if pending.is_empty() {
                let added = strong.following.added.notified();
                tokio::select! {
                    () = added => {}
                    () = strong.node.closing() => return,
                }
                continue;
            }
            let later = strong.following.subscribe(&strong, pending);
            strong.want_later(later);
        }
    }

    /// Subscribes to the given partitions. Returns those that must be retried.
    fn subscribe(&self, replicas: &Replicas, pending: Vec<PartitionKey>) -> Vec<PartitionKey> {
        // A leader must not count records that are about to be dropped.
        let is_repairing = replicas.metadata.quorum().is_repairing();
        let Some(broker_epoch) = replicas.metadata.broker_epoch().filter(|_| !is_repairing) else {
            return pending;
        };
        // If a leader added this replica to the ISR, its producers would wait for a disk that rejects writes.
        let is_unable = |partition: Arc<Partition>| {
            !replicas.can_write(&partition)
                || (partition.log.offline().is_some() && !replicas.is_to_be_restored(&partition))
        };
        let (mut later, pending): (Vec<_>, Vec<_>) =
            pending.into_iter().partition(|key| replicas.hosted(*key).is_some_and(is_unable));
        if !later.is_empty() {
            self.refuse_to_follow(replicas, broker_epoch, &later);
        }
        let mut by_leader: HashMap<NodeId, Vec<(PartitionKey, SubscriptionRequest)>> = HashMap::new();
        for key in pending {
            let number = self.streams.fetch_add(1, Ordering::Relaxed);
            let Some(partition) = replicas.hosted(key) else { continue };
            if partition.log.is_congested() {
                later.push(key);
                continue;
            }
            let is_trusted = !replicas.is_to_be_restored(&partition);
            if let Some((leader, subscription)) =
                partition.subscribe(StreamId { broker_epoch, number }, is_trusted)
            {
                by_leader.entry(leader).or_default().push((key, subscription));
            }
        }
        for (leader, subscriptions) in by_leader {
            for some in subscriptions.chunks(wire::SUBSCRIPTIONS_MAX.get()) {
                let payload = vec![Chunk::Bytes(wire::encode_subscribe(some))];
                if replicas.peers.send(leader, wire::SUBSCRIBE, payload).is_err() {
                    // The connection is either reconnecting, which resubscribes to all of this leader's partitions, or
                    // full.
                    for (key, _) in some {
                        if let Some(partition) = replicas.hosted(*key) {
                            partition.unsubscribe(leader);
                        }
                        later.push(*key);
                    }
                }
            }
        }
        later
    }

    /// Notifies leaders that this node cannot write their partitions. It is called often, and sends at most once per
    /// second.
    fn refuse_to_follow(&self, replicas: &Replicas, broker_epoch: i64, pending: &[PartitionKey]) {
        let now_ms = replicas.node.now_ms();
        self.unable_pending.lock().extend(pending);
        if now_ms.saturating_sub(self.unable_notified_ms.load(Ordering::Relaxed)) < UNABLE_INTERVAL_MS {
            return;
        }
        self.unable_notified_ms.store(now_ms, Ordering::Relaxed);
        let mut by_leader: HashMap<NodeId, Vec<(PartitionKey, StreamId)>> = HashMap::new();
        let untold = std::mem::take(&mut *self.unable_pending.lock());
        for key in untold {
            if let Some(leader) = replicas.hosted(key).and_then(|partition| partition.would_follow()) {
                let number = self.streams.fetch_add(1, Ordering::Relaxed);
                by_leader.entry(leader).or_default().push((key, StreamId { broker_epoch, number }));
            }
        }
        by_leader.iter().for_each(|(leader, streams)| self.unable(replicas, *leader, streams));
    }

    /// Notifies a leader that its streams cannot be written here, so that it stops waiting for these replicas.
    pub(super) fn unable(&self, replicas: &Replicas, leader: NodeId, streams: &[(PartitionKey, StreamId)]) {
        for some in streams.chunks(wire::SUBSCRIPTIONS_MAX.get()) {
            let places = vec![Chunk::Bytes(wire::encode_stream_keys(some))];
            if let Err(error) = replicas.peers.send(leader, wire::UNABLE, places) {
                tracing::debug!(leader, %error, "failed to notify leader that this replica cannot write");
            }
        }
    }

    pub(super) fn log_failure(
        &self,
        replicas: &Replicas,
        partition: &Partition,
        from: NodeId,
        what: &str,
        error: &dyn std::fmt::Display,
    ) {
        if let Some(suppressed) = self.log_line.allow(replicas.node.now_ms()) {
            tracing::warn!(suppressed, topic = %partition.topic, partition = partition.index, leader = from, %error, cause = what, "replication from the leader failed");
        }
    }
}

impl Replicas {
    /// Queues partitions for subscription after a backoff.
    pub(super) fn want_later(self: &Arc<Self>, keys: Vec<PartitionKey>) {
        let mut by_wait: BTreeMap<Duration, Vec<PartitionKey>> = BTreeMap::new();
        for key in keys {
            let wait = self.hosted(key).map_or(SUBSCRIBE_AGAIN_MAX, |partition| {
                subscribe_again_after(partition.failed_subscriptions.fetch_add(1, Ordering::Relaxed))
            });
            by_wait.entry(wait).or_default().push(key);
        }
        for (wait, keys) in by_wait {
            let replicas = Arc::downgrade(self);
            self.later(wait, move || {
                if let Some(replicas) = replicas.upgrade() {
                    keys.into_iter().for_each(|key| replicas.following.want(key));
                }
            });
        }
    }

    /// Ends a follower's stream, notifies the leader so that it stops waiting, and subscribes again once that is possible.
    pub(super) fn stop_following(self: &Arc<Self>, partitions: &[Arc<Partition>]) {
        let mut by_leader: HashMap<NodeId, Vec<(PartitionKey, StreamId)>> = HashMap::new();
        for partition in partitions {
            if let ReplicaRole::Follower(follower) = &mut partition.role.lock().role
                && let Some(stream) = follower.stream()
            {
                by_leader.entry(follower.leader()).or_default().push((partition.key(), stream));
                follower.on_disconnected();
            }
        }
        by_leader.iter().for_each(|(leader, streams)| self.following.unable(self, *leader, streams));
        self.want_later(by_leader.into_values().flatten().map(|(key, _)| key).collect());
    }

    /// Ends all streams from `leader` after its connection closed. Returns their partitions.
    pub(crate) fn on_disconnected(&self, leader: NodeId) -> Vec<PartitionKey> {
        let topics = self.topics.all();
        let all = topics.iter().flat_map(|topic| topic.partitions());
        all.filter(|partition| partition.unsubscribe(leader)).map(|partition| partition.key()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscription_retries_back_off_exponentially() {
        let waits: Vec<u128> = (0..8).map(|vain| subscribe_again_after(vain).as_millis()).collect();
        assert_eq!(waits, [2, 4, 8, 16, 32, 64, 100, 100]);
        assert_eq!(subscribe_again_after(u32::MAX), SUBSCRIBE_AGAIN_MAX);
    }
}
