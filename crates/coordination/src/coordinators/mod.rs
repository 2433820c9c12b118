//! The runtime around the pure state machines of `chronik_coordinator`.
//!
//! - A coordinator's state lives in an ordinary compacted topic, created on the first coordinator lookup.
//! - Each partition has a [`Shard`]: a state machine behind a lock, which writes its records to that partition with
//!   `acks=all` and proceeds once they are acknowledged.
//! - A key (a group id or transactional id) maps to the same partition as in Kafka, so Kafka's tools can read its
//!   records.
//! - One task runs the timers of all shards.
//!
//! The parts that differ between coordinator types are in [`CoordinatorKind`] and [`CoordinatorHooks`].

mod actions;
mod kind;
mod lifecycle;
mod load;
mod shard;
mod submit;
mod timers;

pub use actions::CoordinatorHooks;
pub use kind::{CoordinatorKind, InternalTopic, RecordOrigin, ShardAction};
pub use shard::Shard;
pub use submit::CoordinatorResponses;

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::random;
use chronik_base::sync::RwLock;
use chronik_base::{ErrorCode, TopicId};
use chronik_context::assignment::automatic;
use chronik_context::{Metadata, Node, NodeSettings};
use chronik_meta::Command;
use chronik_partitions::Replicas;
use chronik_protocol::Str;
use chronik_security::audit::{Audit, AuditEntry};

use timers::ShardTimers;

/// How long after startup a node of a new cluster waits for the other voters before creating the topic without them.
const VOTERS_WAIT_MS: u64 = 30_000;

/// All coordinators of one type on this node.
pub struct Coordinators<K: CoordinatorKind> {
    pub(crate) kind: K,
    /// This node's identity, clock and shutdown signal.
    pub node: Arc<Node>,
    audit: Arc<Audit>,
    /// The current settings.
    pub settings: Arc<NodeSettings>,
    /// The committed metadata, and the way to change it.
    pub metadata: Arc<Metadata>,
    /// The local partitions, including those of the internal topic.
    pub replicas: Arc<Replicas>,
    /// Spawns tasks. Events also come from log and metadata threads, which are outside the runtime.
    pub(crate) runtime: tokio::runtime::Handle,
    shards: RwLock<Shards<K>>,
    /// Serializes the creation of the topic.
    creating: tokio::sync::Mutex<()>,
    timers: ShardTimers,
}

/// The shards by partition, or `None` for partitions that another node leads.
struct Shards<K: CoordinatorKind> {
    topic: TopicId,
    by_partition: Arc<[Option<Arc<Shard<K>>>]>,
}

impl<K: CoordinatorKind> Default for Shards<K> {
    fn default() -> Self {
        Self { topic: TopicId::ZERO, by_partition: Arc::new([]) }
    }
}

impl<K: CoordinatorKind> Coordinators<K> {
    /// Creates an empty set of coordinators. Must be called within a tokio runtime.
    pub fn new(
        kind: K,
        node: Arc<Node>,
        audit: Arc<Audit>,
        settings: Arc<NodeSettings>,
        metadata: Arc<Metadata>,
        replicas: Arc<Replicas>,
    ) -> Arc<Self> {
        Arc::new(Self {
            kind,
            runtime: tokio::runtime::Handle::current(),
            node,
            audit,
            settings,
            metadata,
            replicas,
            shards: RwLock::default(),
            creating: tokio::sync::Mutex::default(),
            timers: ShardTimers::default(),
        })
    }

    /// Completes all waiting requests, so that connections can be closed. Requests with a write in flight complete when
    /// it does.
    pub fn close(&self) {
        self.shards.read().by_partition.iter().flatten().for_each(|shard| shard.close());
        self.timers.wake();
    }

    /// Returns whether no other node can take over this node's coordinators.
    fn is_only_node(&self) -> bool {
        let is_standalone = self.settings.now().settings.mode() == chronik_config::Mode::Standalone;
        is_standalone && self.metadata.image().brokers().count() == 1
    }

    /// Returns whether the internal topic exists. Without it there are no coordinators.
    pub fn has_topic(&self) -> bool {
        self.replicas.topics().by_name(K::TOPIC).is_some()
    }

    /// Returns the partition for a key, as Kafka computes it, or `None` if the topic does not exist.
    pub fn partition_of(&self, name: &str) -> Option<i32> {
        let count = self.replicas.topics().by_name(K::TOPIC)?.partition_count();
        i32::try_from(partition_for(name, count)?).ok()
    }

    /// Creates the topic if it does not exist.
    pub async fn create_topic(&self) -> Result<(), ErrorCode> {
        let _one_at_a_time = self.creating.lock().await;
        if self.has_topic() {
            return Ok(());
        }
        let image = self.metadata.image();
        let nodes = image.data_node_count();
        if nodes == 0 {
            // This node does not have the cluster's metadata yet, so the topic may exist.
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let topic = K::topic(&self.settings, nodes);
        let voters = self.settings.fixed.peers.len();
        if nodes < topic.replicas.min(voters) && self.node.now_ms() < VOTERS_WAIT_MS {
            // Clients often connect before the last node has joined. Letting them retry gives the topic its full
            // replication factor.
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        // In a smaller cluster, create the topic with fewer replicas rather than fail.
        let replicas = topic.replicas.min(nodes).max(1);
        let count = usize::try_from(topic.partitions).unwrap_or(1);
        let assignments = automatic(&image, 0, count, replicas).map_err(|refusal| {
            tracing::error!(topic = K::TOPIC, error = %refusal.message, "failed to create internal topic");
            ErrorCode::CoordinatorNotAvailable
        })?;
        let configs = topic.configs.into_iter().chain([("cleanup.policy", "compact".to_owned())]);
        let command = Command::CreateTopic {
            name: K::TOPIC.to_owned(),
            id: random::uuid(),
            created: self.node.wall_ms(),
            assignments,
            configs: configs.map(|(name, value)| (name.to_owned(), value)).collect::<BTreeMap<_, _>>(),
        };
        let results = self.metadata.commit(vec![command]).await;
        if results.iter().all(Result::is_ok) {
            let what = format!("partitions={count}, replicas={replicas}");
            let made = AuditEntry::new(Operation::Create, ResourceKind::Topic, K::TOPIC, 0, what);
            self.audit.record(&self.audit.by_node(), [made]);
        }
        // Another node may have created it first.
        if self.has_topic() {
            return Ok(());
        }
        for error in results.into_iter().filter_map(Result::err) {
            tracing::error!(topic = K::TOPIC, %error, "failed to create internal topic; no coordinator is available");
        }
        Err(ErrorCode::CoordinatorNotAvailable)
    }

    /// Returns this node's coordinators.
    pub fn shards(&self) -> Vec<Arc<Shard<K>>> {
        self.shards.read().by_partition.iter().flatten().cloned().collect()
    }

    /// Returns the coordinator of one partition, if it is on this node.
    pub fn shard_at(&self, partition: i32) -> Option<Arc<Shard<K>>> {
        self.shards.read().by_partition.get(usize::try_from(partition).ok()?)?.clone()
    }

    /// Returns whether this node has reason to suspect that another node now coordinates this key.
    pub fn may_be_elsewhere(&self, name: &str) -> bool {
        self.is_isolated()
            && self.shard_of(name).is_ok_and(|shard| shard.partition.is_stalled(self.node.now_ms()))
    }

    /// Returns whether this node has lost contact with the metadata quorum.
    pub fn is_isolated(&self) -> bool {
        self.metadata.quorum().is_isolated(self.node.now_ms())
    }

    /// Returns whether this node coordinates these keys according to the latest metadata.
    pub async fn still_coordinates(&self, names: &[Str]) -> bool {
        self.metadata.is_up_to_date(|| self.node.now_ms()).await
            && names.iter().all(|name| self.is_elected_for(name))
    }

    /// Returns whether the metadata names this node as the leader of a key's partition.
    fn is_elected_for(&self, name: &str) -> bool {
        let image = self.metadata.image();
        let partition = self.partition_of(name).and_then(|index| image.partition(K::TOPIC, index));
        partition.is_some_and(|partition| partition.leader == self.node.id)
    }

    /// Returns whether another node could take over this key without this node noticing.
    pub fn could_be_elsewhere(&self, name: &str) -> bool {
        !self.is_only_node() && self.shard_of(name).is_ok()
    }

    /// Returns the shard for a key, if this node coordinates it.
    fn shard_of(&self, name: &str) -> Result<Arc<Shard<K>>, ErrorCode> {
        let known = self.shards.read();
        let index =
            partition_for(name, known.by_partition.len()).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        known.by_partition.get(index).and_then(Clone::clone).ok_or(ErrorCode::NotCoordinator)
    }

    /// Returns the shard for a key, creating the topic if necessary.
    async fn shard(&self, name: &str) -> Result<Arc<Shard<K>>, ErrorCode> {
        self.create_topic().await?;
        // An elected leader has no shard until its log is ready, which after a restore takes a download. Clients that
        // looked for another coordinator would be sent back here.
        let is_loading = || self.is_elected_for(name) && !self.is_isolated() && !self.node.is_closing();
        match self.shard_of(name) {
            Err(ErrorCode::NotCoordinator) if is_loading() => Err(ErrorCode::CoordinatorLoadInProgress),
            shard => shard,
        }
    }
}

/// Kafka's partitioner: the absolute value of the key's Java hash code, modulo the partition count.
fn partition_for(name: &str, partitions: usize) -> Option<usize> {
    let hash =
        name.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // `i32::MIN` has no absolute value, so Kafka uses 0.
    let absolute = hash.checked_abs().unwrap_or(0);
    usize::try_from(absolute).ok()?.checked_rem(partitions)
}

#[cfg(test)]
mod tests {
    use super::partition_for;

    #[test]
    fn keys_map_to_the_same_partitions_as_in_kafka() {
        // "console-consumer-1".hashCode() and the like, as Java computes them.
        assert_eq!(partition_for("", 50), Some(0));
        assert_eq!(partition_for("a", 50), Some(97 % 50));
        assert_eq!(partition_for("hello", 50), Some(99_162_322 % 50));
        // "polygenelubricants".hashCode() is `i32::MIN`.
        assert_eq!(partition_for("polygenelubricants", 50), Some(0));
        // A character outside of the basic plane counts as two: "😀".hashCode() is 1772899.
        assert_eq!(partition_for("😀", 50), Some(1_772_899 % 50));
        assert_eq!(partition_for("a", 0), None);
    }
}
