//! What all components of this crate share.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_config::SecurityMode;
use chronik_context::topic_names::is_tiered;
use chronik_context::{Metadata, Node, NodeSettings};
use chronik_log::PartitionKey;
use chronik_meta::{FeatureLevel, Image, METADATA_LEVEL};
use chronik_partitions::{Partition, Replicas};
use chronik_peer::Peers;
use chronik_remote::RecoveryPoint;
use chronik_status::{RecoveryPointStatus, RemoteNotice};
use tokio::task::JoinSet;

use crate::broker_api::TieringBroker;
use crate::error::TieringError;

/// How often a node checks whether it is the metadata leader, and whether work is due.
pub(crate) const TICK: Duration = Duration::from_millis(250);
/// The number of partitions whose manifests are read or written at once.
pub(crate) const CONCURRENCY: usize = 64;
/// The maximum number of commands in one commit.
pub(crate) const COMMANDS_MAX: usize = 256;
/// The shortest interval between recovery points.
pub(crate) const INTERVAL_MIN_MS: u64 = 1_000;
const JOIN_WAIT: Duration = Duration::from_secs(3);
/// The metadata level and data format with bundles, merged segments, and the calls that version 0.2.0 rejects.
const BUNDLE_LEVEL: FeatureLevel = 6;
/// The data format whose bundles may have open transactions.
const UNSTABLE_BUNDLE_FORMAT: u32 = 7;

/// Runs [`CONCURRENCY`] tasks at a time. Returns their results in any order, or the first error.
pub(crate) async fn concurrently<T: Send + 'static>(
    tasks: Vec<impl Future<Output = Result<T, TieringError>> + Send + 'static>,
) -> Result<Vec<T>, TieringError> {
    let (mut due, mut running, mut results) = (tasks.into_iter(), JoinSet::new(), Vec::new());
    loop {
        running.extend(due.by_ref().take(CONCURRENCY - running.len()));
        let Some(done) = running.join_next().await else { return Ok(results) };
        results.push(done??);
    }
}

/// Returns the tiered partitions that a point does not have whole, as `TOPIC-INDEX`.
pub(crate) fn incomplete_partitions(point: &RecoveryPoint) -> impl Iterator<Item = String> {
    point.image.topics().filter(|topic| is_tiered(&topic.name, &topic.configs)).flat_map(|topic| {
        let cuts = point.cuts.get(&topic.id).into_iter().flatten().enumerate();
        cuts.filter(|(_, cut)| cut.incomplete).map(|(index, _)| format!("{}-{index}", topic.name))
    })
}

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

    /// Returns the interval between recovery points.
    pub(crate) fn interval_ms(&self) -> u64 {
        self.settings.fixed.remote_upload_interval_ms.max(INTERVAL_MIN_MS)
    }

    pub(crate) fn has_bundle_format(&self) -> bool {
        self.metadata.image().data_format() >= BUNDLE_LEVEL.into()
    }

    pub(crate) fn bundles_open_transactions(&self) -> bool {
        self.metadata.image().data_format() >= UNSTABLE_BUNDLE_FORMAT
    }

    pub(crate) fn is_old_node(&self, node: NodeId) -> bool {
        self.metadata
            .image()
            .broker(node)
            .is_some_and(|broker| broker.supports(METADATA_LEVEL) < BUNDLE_LEVEL)
    }

    pub(crate) fn running_nodes(&self) -> Vec<NodeId> {
        self.metadata.image().brokers().filter(|broker| !broker.fenced).map(|broker| broker.id).collect()
    }

    /// Waits briefly until a node with a new data directory has the metadata. Until then it knows no nodes and no topics,
    /// and would find nothing wrong with them.
    pub(crate) async fn wait_until_joined(&self) -> Result<(), TieringError> {
        let loaded = self.metadata.quorum().wait_for(|_| self.metadata.is_loaded());
        if self.metadata.is_loaded()
            || tokio::time::timeout(JOIN_WAIT, loaded).await.is_ok_and(|_| self.metadata.is_loaded())
        {
            return Ok(());
        }
        Err(TieringError::Unavailable(format!(
            "node {} has not joined its cluster: use another node, or run `chronik cluster status` for the cause",
            self.node.id
        )))
    }

    /// Returns the running nodes, unless one has version 0.2.0 or earlier.
    pub(crate) fn upgraded_nodes(&self) -> Result<Vec<NodeId>, TieringError> {
        let nodes = self.running_nodes();
        match nodes.iter().find(|node| self.is_old_node(**node)) {
            Some(node) => Err(TieringError::Conflict(format!(
                "node {node} runs a version without this feature: complete the rolling upgrade"
            ))),
            None => Ok(nodes),
        }
    }

    pub(crate) fn hosted(&self, key: PartitionKey) -> Option<Arc<Partition>> {
        self.replicas.topics().by_id(key.topic_id)?.hosted(key.partition).cloned()
    }

    /// Returns the number of partitions with records in another cluster's objects.
    pub(crate) fn dependent_partitions(&self) -> u64 {
        let image = self.metadata.image();
        let dependent = image.remote_logs().filter(|(_, log)| log.depends_on_other(image.cluster_id()));
        dependent
            .filter(|((topic, _), _)| image.topic_by_id(topic).is_some() && !image.is_followed(*topic))
            .count() as u64
    }

    /// Returns a warning if this node does not apply the ACLs of `image` to every client, as can happen after a restore.
    pub(crate) fn acl_notice(&self, image: &Image) -> Option<RemoteNotice> {
        let config = &self.settings.fixed;
        let is_enforced = config.authorizer_class_name.is_some()
            || config.security == SecurityMode::Required
            || self
                .settings
                .now()
                .settings
                .listeners()
                .iter()
                .all(|listener| listener.protocol.is_some_and(|protocol| protocol.uses_sasl()));
        (!is_enforced && !image.security().acls().is_empty()).then(|| RemoteNotice {
what: "the cluster has ACLs, but authorization is off: a client that does not authenticate can read every topic".to_owned(),
action: "restart the nodes with security=required, or with authorizer.class.name=acl".to_owned(),
})
    }

    /// Describes a point. The cluster was in its state at `time_ms`.
    pub(crate) fn describe(&self, point: &RecoveryPoint, time_ms: i64) -> RecoveryPointStatus {
        let cluster_id = point.image.cluster_id().to_string();
        self.aged(RecoveryPointStatus {
            cluster_id,
            number: point.number,
            time_ms,
            age_ms: 0,
            incomplete_partitions: incomplete_partitions(point).count() as u64,
        })
    }

    pub(crate) fn aged(&self, point: RecoveryPointStatus) -> RecoveryPointStatus {
        let age_ms = u64::try_from(self.node.wall_ms().saturating_sub(point.time_ms)).unwrap_or(0);
        RecoveryPointStatus { age_ms, ..point }
    }
}
