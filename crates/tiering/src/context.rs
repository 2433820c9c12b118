//! What all components of this crate share.

use std::sync::Arc;
use std::time::Duration;

use chronik_context::{Metadata, Node, NodeSettings};
use chronik_partitions::Replicas;
use chronik_peer::Peers;
use chronik_remote::RecoveryPoint;
use chronik_status::RecoveryPointStatus;

use crate::broker_api::TieringBroker;

/// How often a node checks whether it is the metadata leader, and whether work is due.
pub(crate) const TICK: Duration = Duration::from_millis(250);
/// The number of partitions whose manifests are read or written at once.
pub(crate) const CONCURRENCY: usize = 64;
/// The maximum number of commands in one commit.
pub(crate) const COMMANDS_MAX: usize = 256;

/// The node and its replicas. It refers to no component of this crate.
pub struct TieringContext {
    /// This node.
    pub node: Arc<Node>,
    /// Its settings.
    pub settings: Arc<NodeSettings>,
    /// The cluster metadata.
    pub metadata: Arc<Metadata>,
    /// The local replicas.
    pub replicas: Arc<Replicas>,
    /// Connections to other nodes.
    pub peers: Peers,
    /// The broker's other components.
    pub broker: Box<dyn TieringBroker>,
}

impl TieringContext {
    pub(crate) fn is_leader(&self) -> bool {
        self.metadata.controller() == self.node.id
    }

    /// Describes a point. The cluster was in its state at `time_ms`.
    pub(crate) fn describe(&self, point: &RecoveryPoint, time_ms: i64) -> RecoveryPointStatus {
        let cluster_id = point.image.cluster_id().to_string();
        self.aged(RecoveryPointStatus { cluster_id, number: point.number, time_ms, age_ms: 0 })
    }

    pub(crate) fn aged(&self, point: RecoveryPointStatus) -> RecoveryPointStatus {
        let age_ms = u64::try_from(self.node.wall_ms().saturating_sub(point.time_ms)).unwrap_or(0);
        RecoveryPointStatus { age_ms, ..point }
    }
}
