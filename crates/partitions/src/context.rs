//! What all components of this crate share.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_context::{Metadata, Node, NodeSettings};
use chronik_log::PartitionKey;
use chronik_meta::Image;
use chronik_peer::Peers;

use crate::counters::ReplicaCounters;
use crate::partition::state::Partition;
use crate::storage::Storage;
use crate::topics::TopicRegistry;

/// The node, its storage and its open partitions. It refers to no component.
pub(crate) struct ReplicaContext {
    pub(crate) node: Arc<Node>,
    pub(crate) settings: Arc<NodeSettings>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) peers: Peers,
    pub(crate) storage: Storage,
    pub(crate) topics: TopicRegistry,
    pub(crate) counters: ReplicaCounters,
    /// Spawns tasks. Events also come from log and metadata threads, which are outside the runtime.
    pub(crate) runtime: tokio::runtime::Handle,
}

impl ReplicaContext {
    /// Returns the local replica of a partition.
    pub(crate) fn hosted(&self, key: PartitionKey) -> Option<Arc<Partition>> {
        self.topics.by_id(key.topic_id)?.hosted(key.partition).cloned()
    }

    /// Returns whether `node` is electable as leader according to the metadata. Also true for an unknown partition.
    pub(crate) fn is_eligible(&self, partition: &Partition, node: NodeId) -> bool {
        let key = partition.key();
        let image = self.metadata.image();
        let state = image.topic_by_id(&key.topic_id).and_then(|topic| topic.partitions.get(key.partition));
        state.is_none_or(|state| state.is_electable(node))
    }

    /// Returns the indexes of this node's cordoned log directories.
    pub(crate) fn cordoned_dirs(&self, image: &chronik_meta::Image) -> Vec<usize> {
        let (id, dirs) = (self.node.id, self.storage.dirs.all().iter().enumerate());
        let is_all = chronik_quorum::is_cordoned(image, id);
        dirs.filter(|(_, dir)| is_all || chronik_quorum::is_dir_cordoned(image, id, dir.path()))
            .map(|(at, _)| at)
            .collect()
    }

    /// Runs a closure after a delay.
    pub(crate) fn run_after(&self, wait: Duration, what: impl FnOnce() + Send + 'static) {
        self.runtime.spawn(async move {
            tokio::time::sleep(wait).await;
            what();
        });
    }
}

/// Returns a partition's metadata.
pub(crate) fn state_of(image: &Image, key: PartitionKey) -> Option<&chronik_meta::Partition> {
    image.topic_by_id(&key.topic_id)?.partitions.get(key.partition)
}
