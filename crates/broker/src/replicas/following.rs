//! Subscriptions to leaders, and acknowledgements for them.
//!
//! Partitions that need a subscription wait in one list; one task asks their leaders, all partitions of a
//! leader in one message. Acknowledgements go out when the log's flush has covered what they are for, all
//! partitions of a leader in one frame.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use chronik_base::{Chunk, NodeId};
use chronik_log::PartitionKey;
use chronik_peer::{Peers, SendError};
use chronik_replica::{StreamId, Subscription};
use tokio::sync::Notify;

use super::Replicas;
use super::messages::NO_ROOM;
use super::partition::Partition;
use super::wire::{self, PartitionAck};
use crate::util::rate_limit::RateLimit;
use crate::util::sync::Hold;

/// What this node follows elsewhere.
#[derive(Default)]
pub(super) struct Following {
    /// Partitions that need a subscription.
    wanted: Mutex<HashSet<PartitionKey>>,
    added: Notify,
    /// Numbers the streams of this process.
    streams: AtomicU64,
    /// Acknowledgements that wait for the end of the burst that they come from, by leader.
    acks: Mutex<HashMap<NodeId, Vec<PartitionAck>>>,
    /// When leaders were told last that nothing can be written here.
    unable_told_ms: AtomicU64,
    /// The partitions to name the next time.
    unable_untold: Mutex<HashSet<PartitionKey>>,
    log_line: RateLimit,
}

/// How often that is told, in milliseconds.
const UNABLE_INTERVAL_MS: u64 = 1_000;
/// First wait before a refused subscription is repeated; each further wait is twice as long. It is short
/// because a new leader may hear of its election a moment after its followers, and acknowledges nothing until
/// they follow it.
const SUBSCRIBE_AGAIN: Duration = Duration::from_millis(2);
/// The longest of these waits.
const SUBSCRIBE_AGAIN_MAX: Duration = Duration::from_millis(100);

/// The wait before the next subscription, after `vain_before` refused ones in this leader epoch and one more.
fn subscribe_again_after(vain_before: u32) -> Duration {
    SUBSCRIBE_AGAIN.saturating_mul(1 << vain_before.min(16)).min(SUBSCRIBE_AGAIN_MAX)
}

impl Following {
    /// This partition needs a subscription at its leader.
    pub(super) fn want(&self, key: PartitionKey) {
        if self.wanted.hold().insert(key) {
            self.added.notify_one();
        }
    }

    /// A partition is flushed further; [`Following::send_acks`] must follow.
    pub(super) fn acknowledge(&self, leader: NodeId, ack: PartitionAck) {
        self.acks.hold().entry(leader).or_default().push(ack);
    }

    /// Sends the acknowledgements of a burst.
    pub(super) fn send_acks(&self, peers: &Peers) {
        let all = {
            let mut acks = self.acks.hold();
            if acks.is_empty() {
                return;
            }
            std::mem::take(&mut *acks)
        };
        for (leader, acks) in all {
            let acks = vec![Chunk::Bytes(wire::encode_acks(&acks))];
            if let Err(error) = peers.send_single(leader, wire::ACK, acks) {
                tracing::debug!(leader, "not acknowledged: {error}");
                // With the connection the subscription ends; the next one tells how far the log is flushed.
                if !matches!(error, SendError::Disconnected { .. }) {
                    peers.close_link(leader, NO_ROOM);
                }
            }
        }
    }

    /// Asks leaders for subscriptions; runs for as long as the broker does.
    pub(super) async fn run(replicas: Weak<Replicas>) {
        loop {
            let Some(strong) = replicas.upgrade() else { return };
            let wanted: Vec<PartitionKey> = strong.following.wanted.hold().drain().collect();
            if wanted.is_empty() {
                let added = strong.following.added.notified();
                tokio::select! {
                    () = added => {}
                    () = strong.node.closing() => return,
                }
                continue;
            }
            let later = strong.following.subscribe(&strong, wanted);
            strong.want_later(later);
        }
    }

    /// Asks for subscriptions to `wanted`; gives what has to be asked for again.
    fn subscribe(&self, replicas: &Replicas, wanted: Vec<PartitionKey>) -> Vec<PartitionKey> {
        // A leader must not count records that are about to be dropped.
        let is_repairing = replicas.metadata.quorum().is_repairing();
        let Some(broker_epoch) = replicas.metadata.broker_epoch().filter(|_| !is_repairing) else {
            return wanted;
        };
        // If a leader took this replica for in sync, its producers would wait for a disk that takes no
        // writes.
        let takes_writes = replicas.storage.takes_writes();
        let is_unable = |partition: Arc<Partition>| !(takes_writes || partition.log.is_using_reserve());
        let (mut later, wanted): (Vec<_>, Vec<_>) =
            wanted.into_iter().partition(|key| replicas.hosted(*key).is_some_and(is_unable));
        if !later.is_empty() {
            self.refuse_to_follow(replicas, broker_epoch, &later);
        }
        let mut by_leader: HashMap<NodeId, Vec<(PartitionKey, Subscription)>> = HashMap::new();
        for key in wanted {
            let number = self.streams.fetch_add(1, Ordering::Relaxed);
            let Some(partition) = replicas.hosted(key) else { continue };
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
                    // Its connection is being made again, which asks for everything it leads, or has no room now.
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

    /// Tells leaders that this node can't write what it would follow. It is called often, and tells them once
    /// a second.
    fn refuse_to_follow(&self, replicas: &Replicas, broker_epoch: i64, wanted: &[PartitionKey]) {
        let now_ms = replicas.node.now_ms();
        self.unable_untold.hold().extend(wanted);
        if now_ms.saturating_sub(self.unable_told_ms.load(Ordering::Relaxed)) < UNABLE_INTERVAL_MS {
            return;
        }
        self.unable_told_ms.store(now_ms, Ordering::Relaxed);
        let mut by_leader: HashMap<NodeId, Vec<(PartitionKey, StreamId)>> = HashMap::new();
        let untold = std::mem::take(&mut *self.unable_untold.hold());
        for key in untold {
            if let Some(leader) = replicas.hosted(key).and_then(|partition| partition.would_follow()) {
                let number = self.streams.fetch_add(1, Ordering::Relaxed);
                by_leader.entry(leader).or_default().push((key, StreamId { broker_epoch, number }));
            }
        }
        by_leader.iter().for_each(|(leader, streams)| self.unable(replicas, *leader, streams));
    }

    /// Tells a leader that its streams can't be written here, so that nobody waits for these replicas.
    pub(super) fn unable(&self, replicas: &Replicas, leader: NodeId, streams: &[(PartitionKey, StreamId)]) {
        for some in streams.chunks(wire::SUBSCRIPTIONS_MAX.get()) {
            let places = vec![Chunk::Bytes(wire::encode_places(some))];
            if let Err(error) = replicas.peers.send(leader, wire::UNABLE, places) {
                tracing::debug!(leader, "not told that its streams can't be written: {error}");
            }
        }
    }

    pub(super) fn tell(
        &self,
        replicas: &Replicas,
        partition: &Partition,
        from: NodeId,
        what: &str,
        error: &dyn std::fmt::Display,
    ) {
        if let Some(suppressed) = self.log_line.allow(replicas.node.now_ms()) {
            tracing::warn!(suppressed, topic = %partition.topic, partition = partition.index, from, "{what}: {error}");
        }
    }
}

impl Replicas {
    /// These partitions need subscriptions, but not at once.
    pub(super) fn want_later(self: &Arc<Self>, keys: Vec<PartitionKey>) {
        let mut by_wait: BTreeMap<Duration, Vec<PartitionKey>> = BTreeMap::new();
        for key in keys {
            let wait = self.hosted(key).map_or(SUBSCRIBE_AGAIN_MAX, |partition| {
                subscribe_again_after(partition.vain_subscriptions.fetch_add(1, Ordering::Relaxed))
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

    /// The connection to `leader` is gone, and with it every stream; gives the partitions.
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
    fn a_new_leader_is_asked_again_soon_and_then_less_and_less_often() {
        let waits: Vec<u128> = (0..8).map(|vain| subscribe_again_after(vain).as_millis()).collect();
        assert_eq!(waits, [2, 4, 8, 16, 32, 64, 100, 100]);
        assert_eq!(subscribe_again_after(u32::MAX), SUBSCRIBE_AGAIN_MAX);
    }
}
