//! A follower's subscriptions and acknowledgements.
//!
//! Partitions that need a subscription wait in one set. One task subscribes them, with one message per leader.
//! Acknowledgements are sent once an fsync covers their records, with one frame per leader.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{Backoff, Chunk, LogLimiter, NodeId};
use chronik_log::PartitionKey;
use chronik_peer::{Peers, SendError};
use chronik_replica::{FollowerState, StreamId, SubscriptionRequest};
use tokio::sync::Notify;

use crate::context::ReplicaContext;
use crate::partition::role::ReplicaRole;
use crate::partition::state::Partition;
use crate::recovery::lost::LostRecords;
use crate::wire::{self, PartitionAck, SEND_QUEUE_FULL};

/// The interval between those notifications, in milliseconds.
const UNABLE_INTERVAL_MS: u64 = 1_000;
/// The delays after rejected subscriptions in one leader epoch. The first is short because a new leader may learn of its
/// election just after its followers, and acknowledges nothing until they subscribe.
const BACKOFF: Backoff = Backoff::from_millis(2, 100);

/// Acknowledgements that are batched until the end of their burst, by leader.
#[derive(Default)]
pub(crate) struct PendingAcks(Mutex<HashMap<NodeId, Vec<PartitionAck>>>);

impl PendingAcks {
    /// Queues an acknowledgement. [`PendingAcks::send_acks`] must follow.
    pub(crate) fn acknowledge(&self, leader: NodeId, ack: PartitionAck) {
        self.0.lock().entry(leader).or_default().push(ack);
    }

    /// Sends the acknowledgements of a burst.
    pub(crate) fn send_acks(&self, peers: &Peers) {
        let all = {
            let mut acks = self.0.lock();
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
                    peers.close_link(leader, SEND_QUEUE_FULL);
                }
            }
        }
    }
}

/// This node's state as a follower.
pub(crate) struct Subscriptions {
    context: Arc<ReplicaContext>,
    lost: Arc<LostRecords>,
    /// Partitions that need a subscription. In order, so that adjacent partitions join their ISRs in one metadata change.
    pending: Mutex<BTreeSet<PartitionKey>>,
    added: Notify,
    /// The stream counter of this process.
    streams: AtomicU64,
    pub(crate) acks: PendingAcks,
    /// When leaders were last notified that this node cannot write.
    unable_notified_ms: AtomicU64,
    /// The partitions to include in the next such notification.
    unable_pending: Mutex<HashSet<PartitionKey>>,
    log_line: LogLimiter,
}

impl Subscriptions {
    pub(crate) fn new(context: &Arc<ReplicaContext>, lost: &Arc<LostRecords>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            lost: lost.clone(),
            pending: Mutex::default(),
            added: Notify::default(),
            streams: AtomicU64::default(),
            acks: PendingAcks::default(),
            unable_notified_ms: AtomicU64::default(),
            unable_pending: Mutex::default(),
            log_line: LogLimiter::default(),
        })
    }

    /// Queues a partition for subscription.
    pub(crate) fn enqueue(&self, key: PartitionKey) {
        if self.pending.lock().insert(key) {
            self.added.notify_one();
        }
    }

    /// Sends subscriptions to leaders. Runs for the lifetime of the broker.
    pub(crate) async fn run(weak: Weak<Self>) {
        loop {
            let Some(this) = weak.upgrade() else { return };
            let pending = Vec::from_iter(std::mem::take(&mut *this.pending.lock()));
            if pending.is_empty() {
                let added = this.added.notified();
                tokio::select! {
                    () = added => {}
                    () = this.context.node.closing() => return,
                }
                continue;
            }
            let later = this.subscribe(pending);
            this.retry_later(later);
        }
    }

    /// Subscribes to the given partitions. Returns those that must be retried.
    fn subscribe(&self, pending: Vec<PartitionKey>) -> Vec<PartitionKey> {
        // A leader must not count records that are about to be dropped.
        let is_repairing = self.context.metadata.quorum().is_repairing();
        let Some(broker_epoch) = self.context.metadata.broker_epoch().filter(|_| !is_repairing) else {
            return pending;
        };
        // If a leader added this replica to the ISR, its producers would wait for a disk that rejects writes.
        let is_unable = |partition: Arc<Partition>| {
            !self.context.storage.can_write(&partition)
                || partition.is_leaving_isr.load(Ordering::Acquire)
                || (partition.log.offline().is_some() && !self.needs_full_copy(&partition))
        };
        let (mut later, pending): (Vec<_>, Vec<_>) =
            pending.into_iter().partition(|key| self.context.hosted(*key).is_some_and(is_unable));
        if !later.is_empty() {
            self.report_unwritable(broker_epoch, &later);
        }
        let mut by_leader: HashMap<NodeId, Vec<(PartitionKey, SubscriptionRequest)>> = HashMap::new();
        for key in pending {
            let number = self.streams.fetch_add(1, Ordering::Relaxed);
            let Some(partition) = self.context.hosted(key) else { continue };
            if partition.log.is_congested() {
                later.push(key);
                continue;
            }
            let is_trusted = !self.needs_full_copy(&partition);
            if let Some((leader, subscription)) =
                partition.subscribe(StreamId { broker_epoch, number }, is_trusted)
            {
                by_leader.entry(leader).or_default().push((key, subscription));
            }
        }
        for (leader, subscriptions) in by_leader {
            for some in subscriptions.chunks(wire::SUBSCRIPTIONS_MAX.get()) {
                let payload = vec![Chunk::Bytes(wire::encode_subscribe(some))];
                if self.context.peers.send(leader, wire::SUBSCRIBE, payload).is_err() {
                    // The connection is either reconnecting, which resubscribes to all of this leader's partitions, or
                    // full.
                    for (key, _) in some {
                        if let Some(partition) = self.context.hosted(*key) {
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
    fn report_unwritable(&self, broker_epoch: i64, pending: &[PartitionKey]) {
        let now_ms = self.context.node.now_ms();
        self.unable_pending.lock().extend(pending);
        if now_ms.saturating_sub(self.unable_notified_ms.load(Ordering::Relaxed)) < UNABLE_INTERVAL_MS {
            return;
        }
        self.unable_notified_ms.store(now_ms, Ordering::Relaxed);
        let mut by_leader: HashMap<NodeId, Vec<(PartitionKey, StreamId)>> = HashMap::new();
        let unreported = std::mem::take(&mut *self.unable_pending.lock());
        for key in unreported {
            if let Some(leader) = self.context.hosted(key).and_then(|partition| partition.would_follow()) {
                let number = self.streams.fetch_add(1, Ordering::Relaxed);
                by_leader.entry(leader).or_default().push((key, StreamId { broker_epoch, number }));
            }
        }
        by_leader.iter().for_each(|(leader, streams)| self.send_unable(*leader, streams));
    }

    /// Notifies a leader that its streams cannot be written here, so that it stops waiting for these replicas.
    pub(crate) fn send_unable(&self, leader: NodeId, streams: &[(PartitionKey, StreamId)]) {
        for some in streams.chunks(wire::SUBSCRIPTIONS_MAX.get()) {
            let places = vec![Chunk::Bytes(wire::encode_stream_keys(some))];
            if let Err(error) = self.context.peers.send(leader, wire::UNABLE, places) {
                tracing::debug!(leader, %error, "failed to notify leader that this replica cannot write");
            }
        }
    }

    pub(crate) fn log_failure(
        &self,

        partition: &Partition,
        from: NodeId,
        what: &str,
        error: &dyn std::fmt::Display,
    ) {
        if let Some(suppressed) = self.log_line.allow(self.context.node.now_ms()) {
            tracing::warn!(suppressed, topic = %partition.topic, partition = partition.index, leader = from, %error, cause = what, "replication from the leader failed");
        }
    }

    /// Queues partitions for subscription after a backoff.
    pub(crate) fn retry_later(self: &Arc<Self>, keys: Vec<PartitionKey>) {
        let mut by_wait: BTreeMap<Duration, Vec<PartitionKey>> = BTreeMap::new();
        for key in keys {
            let failures = self
                .context
                .hosted(key)
                .map(|partition| partition.failed_subscriptions.fetch_add(1, Ordering::Relaxed));
            let wait = BACKOFF.after(failures.unwrap_or(u32::MAX)).delay();
            by_wait.entry(wait).or_default().push(key);
        }
        for (wait, keys) in by_wait {
            let this = Arc::downgrade(self);
            self.context.run_after(wait, move || {
                if let Some(this) = this.upgrade() {
                    keys.into_iter().for_each(|key| this.enqueue(key));
                }
            });
        }
    }

    /// Ends a follower's stream, notifies the leader so that it stops waiting, and subscribes again once that is possible.
    pub(crate) fn stop_following(self: &Arc<Self>, partitions: &[Arc<Partition>]) {
        let mut by_leader: HashMap<NodeId, Vec<(PartitionKey, StreamId)>> = HashMap::new();
        for partition in partitions {
            if let ReplicaRole::Follower(follower) = &mut partition.role.lock().role
                && let Some(stream) = follower.stream()
            {
                by_leader.entry(follower.leader()).or_default().push((partition.key(), stream));
                follower.on_disconnected();
            }
        }
        by_leader.iter().for_each(|(leader, streams)| self.send_unable(*leader, streams));
        self.retry_later(by_leader.into_values().flatten().map(|(key, _)| key).collect());
    }

    /// Ends all streams from `leader` after its connection closed. Returns their partitions.
    pub(crate) fn on_disconnected(&self, leader: NodeId) -> Vec<PartitionKey> {
        let topics = self.context.topics.all();
        let all = topics.iter().flat_map(|topic| topic.partitions());
        all.filter(|partition| partition.unsubscribe(leader)).map(|partition| partition.key()).collect()
    }

    /// Resubscribes to all partitions of `leader` after a new connection to it.
    pub(crate) fn on_connected(&self, leader: NodeId) {
        self.on_disconnected(leader).into_iter().for_each(|key| self.enqueue(key));
    }

    /// Returns whether the log is corrupt or from a discarded history, and must be copied from the leader again. This
    /// is false while this node is electable, because it then counts as having these records.
    pub(crate) fn needs_full_copy(&self, partition: &Partition) -> bool {
        (partition.log.offline().is_some() || self.lost.is_suspect(partition.key()))
            && !self.context.is_eligible(partition, self.context.node.id)
    }

    /// Returns whether this follower receives nothing while the leader continues without it, so that a consumer here
    /// would wait in vain. A replica in the ISR is only about to subscribe, for example after an election.
    pub(crate) fn is_left_behind(&self, partition: &Partition) -> bool {
        let gets_nothing = match &partition.role.lock().role {
            ReplicaRole::Follower(follower) => follower.state() != FollowerState::Streaming,
            ReplicaRole::Leader(_) | ReplicaRole::None => false,
        };
        if !gets_nothing {
            return false;
        }
        let key = partition.key();
        let image = self.context.metadata.image();
        let state = image.topic_by_id(&key.topic_id).and_then(|topic| topic.partitions.get(key.partition));
        state.is_some_and(|state| !state.isr.contains(&self.context.node.id))
            || self.context.metadata.quorum().is_isolated(self.context.node.now_ms())
    }

    /// Requests an fsync from the leader, because a consumer waits here for records that lack only that. Does nothing
    /// if this node has no leader to follow. Only the leader can make all replicas fsync (KIP-392).
    pub(crate) fn request_leader_flush(&self, partition: &Partition) {
        let (leader, stream) = match &partition.role.lock().role {
            ReplicaRole::Follower(follower) => match follower.stream() {
                Some(stream) => (follower.leader(), stream),
                None => return,
            },
            ReplicaRole::Leader(_) | ReplicaRole::None => return,
        };
        let place = vec![Chunk::Bytes(wire::encode_stream_key(partition.key(), stream))];
        if let Err(error) = self.context.peers.send(leader, wire::FLUSH, place) {
            tracing::debug!(leader, %error, "failed to send fsync request to leader");
        }
    }
}
