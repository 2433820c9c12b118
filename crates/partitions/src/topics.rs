//! The cluster's topics by name and id, with their local replicas.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};

use chronik_base::{ErrorCode, TopicId};
use chronik_context::TopicSettings;
use chronik_context::topic_names::is_internal;
use chronik_protocol::Str;
use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard, ShardedLockWriteGuard};

use crate::partition::state::Partition;
use crate::traffic::TopicTraffic;

/// One topic of the cluster. The struct is replaced when replicas are added to or removed from this node, but the
/// partitions are retained.
pub struct Topic {
    /// The topic's name.
    pub name: Str,
    /// The topic's id.
    pub id: TopicId,
    /// Its traffic on this node.
    pub traffic: TopicTraffic,
    /// By index, with `None` for partitions without a local replica.
    partitions: Vec<Option<Arc<Partition>>>,
    /// Whether schema validation is enabled.
    wants_schemas: AtomicBool,
}

impl Topic {
    pub(crate) fn new(
        name: Str,
        id: TopicId,
        partitions: Vec<Option<Arc<Partition>>>,
        traffic: TopicTraffic,
    ) -> Self {
        let rule = partitions.iter().flatten().next().and_then(|partition| partition.settings().schema_rule);
        Self { name, id, traffic, partitions, wants_schemas: rule.is_some().into() }
    }

    /// Returns whether the topic has a partition with this index on any node.
    #[inline]
    pub fn has_partition(&self, index: i32) -> bool {
        usize::try_from(index).is_ok_and(|index| index < self.partitions.len())
    }

    /// Returns the local replica of a partition, if any.
    #[inline]
    pub fn hosted(&self, index: i32) -> Option<&Arc<Partition>> {
        self.partitions.get(usize::try_from(index).ok()?)?.as_ref()
    }

    /// Returns the local replica of a partition.
    ///
    /// # Errors
    /// The partition does not exist, or has no replica on this node.
    #[inline]
    pub fn replica(&self, index: i32) -> Result<&Arc<Partition>, ErrorCode> {
        if !self.has_partition(index) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        self.hosted(index).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Returns a partition that this node leads.
    ///
    /// # Errors
    /// The partition does not exist, or another node leads it.
    #[inline]
    pub fn led(&self, index: i32) -> Result<&Arc<Partition>, ErrorCode> {
        self.replica(index).and_then(|partition| {
            if partition.is_leader() { Ok(partition) } else { Err(ErrorCode::NotLeaderOrFollower) }
        })
    }

    /// Returns a partition that this node leads, validating the client's leader epoch unless it is -1. If another node
    /// leads it, an epoch mismatch takes precedence (KIP-320).
    ///
    /// # Errors
    /// As [`Topic::led`], and `FENCED_LEADER_EPOCH` or `UNKNOWN_LEADER_EPOCH`.
    #[inline]
    pub fn led_for(&self, index: i32, clients_epoch: i32) -> Result<&Arc<Partition>, ErrorCode> {
        self.led(index).map_err(|error| {
            let checked = self.hosted(index).map(|partition| partition.check_leader_epoch(clients_epoch));
            checked.filter(|checked| !checked.is_ok()).unwrap_or(error)
        })
    }

    /// Returns the local replicas in index order.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.partitions.iter().flatten()
    }

    /// Returns the topic's partition count in the cluster.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Returns whether schema validation is enabled. The partitions' settings have the details.
    #[inline]
    pub fn wants_schemas(&self) -> bool {
        self.wants_schemas.load(Ordering::Relaxed)
    }

    /// See [`is_internal`].
    #[inline]
    pub fn is_internal(&self) -> bool {
        is_internal(&self.name)
    }
}

/// All topics of the node. Every request reads this, so reader threads avoid writing to shared memory.
#[derive(Default)]
pub struct TopicRegistry {
    /// Poisoning is ignored: writers leave the maps consistent wherever they could panic.
    index: ShardedLock<TopicMaps>,
}

#[derive(Default)]
struct TopicMaps {
    by_name: HashMap<Str, Arc<Topic>>,
    by_id: HashMap<TopicId, Arc<Topic>>,
}

impl TopicRegistry {
    fn read(&self) -> ShardedLockReadGuard<'_, TopicMaps> {
        self.index.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> ShardedLockWriteGuard<'_, TopicMaps> {
        self.index.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks up a topic by name.
    #[inline]
    pub fn by_name(&self, name: &str) -> Option<Arc<Topic>> {
        self.read().by_name.get(name).cloned()
    }

    /// Looks up a topic by id.
    #[inline]
    pub fn by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.read().by_id.get(&id).cloned()
    }

    /// Returns the local replica of a partition, by topic name.
    pub fn partition(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        self.by_name(topic)?.hosted(index).cloned()
    }

    /// Returns all topics in arbitrary order.
    pub fn all(&self) -> Vec<Arc<Topic>> {
        self.read().by_id.values().cloned().collect()
    }

    /// Adds a topic, or replaces it with one that has more partitions.
    pub(crate) fn put(&self, topic: Topic) {
        let topic = Arc::new(topic);
        let mut index = self.write();
        index.by_name.insert(topic.name.clone(), topic.clone());
        index.by_id.insert(topic.id, topic);
    }

    /// Removes a topic.
    pub(crate) fn remove(&self, id: TopicId) -> Option<Arc<Topic>> {
        let mut index = self.write();
        let topic = index.by_id.remove(&id)?;
        if index.by_name.get(&topic.name).is_some_and(|named| named.id == id) {
            index.by_name.remove(&topic.name);
        }
        Some(topic)
    }

    /// Replaces the settings of every partition of a topic.
    pub(crate) fn set_settings(&self, name: &str, settings: &Arc<TopicSettings>) {
        if let Some(topic) = self.by_name(name) {
            topic.partitions().for_each(|partition| partition.set_settings(settings.clone()));
            topic.wants_schemas.store(settings.schema_rule.is_some(), Ordering::Relaxed);
        }
    }
}
