//! The topics of the cluster, by name and by id, with the partitions that this node has replicas of.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::{ErrorCode, TopicId};
use chronik_protocol::Str;
use crossbeam_utils::sync::ShardedLock;

use super::partition::Partition;
use crate::settings::TopicSettings;
use crate::topic_names::is_internal;
use crate::util::sync::Share;

/// One topic of the cluster. It is replaced as a whole when partitions come to this node or leave it; the
/// partitions themselves stay.
pub(crate) struct Topic {
    pub(crate) name: Str,
    pub(crate) id: TopicId,
    /// By index; `None` where this node has no replica.
    partitions: Vec<Option<Arc<Partition>>>,
    /// Whether it asks that records have schemas.
    wants_schemas: AtomicBool,
}

impl Topic {
    pub(super) fn new(name: Str, id: TopicId, partitions: Vec<Option<Arc<Partition>>>) -> Self {
        let rule = partitions.iter().flatten().next().and_then(|partition| partition.settings().schema_rule);
        Self { name, id, partitions, wants_schemas: rule.is_some().into() }
    }

    /// True if the topic has a partition with this index, here or elsewhere.
    pub(crate) fn has_partition(&self, index: i32) -> bool {
        usize::try_from(index).is_ok_and(|index| index < self.partitions.len())
    }

    /// The partition with this index, if this node has a replica of it.
    pub(crate) fn hosted(&self, index: i32) -> Option<&Arc<Partition>> {
        self.partitions.get(usize::try_from(index).ok()?)?.as_ref()
    }

    /// The partition with this index, of which this node must have a replica.
    ///
    /// # Errors
    /// There is no such partition, or it is elsewhere.
    pub(crate) fn replica(&self, index: i32) -> Result<&Arc<Partition>, ErrorCode> {
        if !self.has_partition(index) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        self.hosted(index).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// The partition with this index, which this node must lead.
    ///
    /// # Errors
    /// There is no such partition, or another node leads it.
    pub(crate) fn led(&self, index: i32) -> Result<&Arc<Partition>, ErrorCode> {
        self.replica(index).and_then(|partition| {
            if partition.is_leader() { Ok(partition) } else { Err(ErrorCode::NotLeaderOrFollower) }
        })
    }

    /// The same for a client that names the leader epoch it knows, or -1. Where another node leads the
    /// partition, a client in another epoch hears of that first (KIP-320).
    ///
    /// # Errors
    /// As [`Topic::led`], and `FENCED_LEADER_EPOCH` or `UNKNOWN_LEADER_EPOCH`.
    pub(crate) fn led_for(&self, index: i32, clients_epoch: i32) -> Result<&Arc<Partition>, ErrorCode> {
        self.led(index).map_err(|error| {
            let checked = self.hosted(index).map(|partition| partition.check_leader_epoch(clients_epoch));
            checked.filter(|checked| !checked.is_ok()).unwrap_or(error)
        })
    }

    /// The partitions that this node has replicas of, by index.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.partitions.iter().flatten()
    }

    /// How many partitions the topic has in the cluster.
    pub(crate) fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Whether the topic asks that records have schemas. Its partitions' settings say what exactly.
    pub(crate) fn wants_schemas(&self) -> bool {
        self.wants_schemas.load(Ordering::Relaxed)
    }

    /// See [`is_internal`].
    pub(crate) fn is_internal(&self) -> bool {
        is_internal(&self.name)
    }
}

/// All topics of the node. Each request looks here, so threads that read don't write to the same place.
#[derive(Default)]
pub(crate) struct Topics {
    index: ShardedLock<Index>,
}

#[derive(Default)]
struct Index {
    by_name: HashMap<Str, Arc<Topic>>,
    by_id: HashMap<TopicId, Arc<Topic>>,
}

impl Topics {
    pub(crate) fn by_name(&self, name: &str) -> Option<Arc<Topic>> {
        self.index.shared().by_name.get(name).cloned()
    }

    pub(crate) fn by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.index.shared().by_id.get(&id).cloned()
    }

    /// The partition of a topic by name, if this node has a replica of it.
    pub(crate) fn partition(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        self.by_name(topic)?.hosted(index).cloned()
    }

    /// Every topic, in no order.
    pub(crate) fn all(&self) -> Vec<Arc<Topic>> {
        self.index.shared().by_id.values().cloned().collect()
    }

    /// Adds a topic, or replaces it by one with more partitions.
    pub(super) fn put(&self, topic: Topic) {
        let topic = Arc::new(topic);
        let mut index = self.index.exclusive();
        index.by_name.insert(topic.name.clone(), topic.clone());
        index.by_id.insert(topic.id, topic);
    }

    /// Takes a topic out.
    pub(super) fn remove(&self, id: TopicId) -> Option<Arc<Topic>> {
        let mut index = self.index.exclusive();
        let topic = index.by_id.remove(&id)?;
        if index.by_name.get(&topic.name).is_some_and(|named| named.id == id) {
            index.by_name.remove(&topic.name);
        }
        Some(topic)
    }

    /// New settings for every partition of a topic.
    pub(super) fn set_settings(&self, name: &str, settings: &Arc<TopicSettings>) {
        if let Some(topic) = self.by_name(name) {
            topic.partitions().for_each(|partition| partition.set_settings(settings.clone()));
            topic.wants_schemas.store(settings.schema_rule.is_some(), Ordering::Relaxed);
        }
    }
}
