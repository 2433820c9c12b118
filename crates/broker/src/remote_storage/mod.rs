//! The cluster-wide part of tiered storage. Each partition's uploads and reads are in `replicas`.
//!
//! - `cut`: finds a consistent end offset for every partition
//! - `publish`: writes recovery points, on the metadata leader
//! - `restore`, `follow`: import another cluster's recovery point, once or continuously
//! - `report`: status and verification

mod cut;
mod follow;
mod publish;
mod report;
mod restore;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{NodeId, Transport};
use chronik_metrics::MetricsPage;
use chronik_peer::Peers;
use chronik_remote::RecoveryPoint;
use chronik_status::RecoveryPointStatus;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::metadata::Metadata;
use crate::metric_families as families;
use crate::node::Node;
use crate::node_calls::REMOTE_STORAGE;
use crate::replicas::{Replicas, Tiering};
use crate::settings::NodeSettings;
use crate::transactions::Transactions;

/// How often a node checks whether it is the metadata leader, and whether work is due.
const TICK: Duration = Duration::from_millis(250);
/// The timeout of a call that does not use the object store.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of partitions whose manifests are read or written at once.
const CONCURRENCY: usize = 64;
/// The maximum number of commands in one commit.
const COMMANDS_MAX: usize = 256;

/// Recovery points, restores and read replicas.
pub struct RemoteStorage {
    node: Arc<Node>,
    settings: Arc<NodeSettings>,
    metadata: Arc<Metadata>,
    replicas: Arc<Replicas>,
    transactions: Arc<Transactions>,
    peers: Peers,
    paused: Mutex<Option<cut::CommitPause>>,
    /// Held while a recovery point is written or imported.
    latest: tokio::sync::Mutex<Option<RecoveryPoint>>,
    progress: Mutex<RecoveryProgress>,
}

/// What the metadata leader reports of its recovery points.
#[derive(Default)]
struct RecoveryProgress {
    point: Option<RecoveryPointStatus>,
    delay: Option<String>,
    waits_for_transactions: bool,
    /// When the last attempt succeeded, or the node started to try, on the monotonic clock.
    current_at_ms: Option<u64>,
}

/// A request to another node, as JSON.
#[derive(Clone, Serialize, Deserialize)]
enum RemoteStorageCall {
    Cut {
        attempt: u64,
        phase: cut::CutPhase,
    },
    /// The recovery point of this attempt is in the store.
    Published {
        attempt: u64,
    },
    /// Write a recovery point now.
    Sync,
    /// Commit the records that only await an fsync. Version 0.2.0 rejects this call.
    Flush,
    Status {
        topic: Option<String>,
    },
}

fn json(value: &impl Serialize) -> Result<Bytes, String> {
    serde_json::to_vec(value).map(Bytes::from).map_err(|error| error.to_string())
}

impl RemoteStorage {
    pub(crate) fn new(transactions: Arc<Transactions>, peers: Peers) -> Arc<Self> {
        Arc::new(Self {
            node: transactions.node.clone(),
            settings: transactions.settings.clone(),
            metadata: transactions.metadata.clone(),
            replicas: transactions.replicas.clone(),
            transactions,
            peers,
            paused: Mutex::default(),
            latest: tokio::sync::Mutex::default(),
            progress: Mutex::default(),
        })
    }

    /// Writes or follows recovery points while this node is the metadata leader. Ends at shutdown.
    pub(crate) async fn run(self: Arc<Self>) {
        let Ok(tiering) = self.tiering() else { return };
        let work = async {
            loop {
                if self.is_leader() {
                    match &self.settings.fixed.remote_storage_follow {
                        Some(source) => self.follow_while_leader(tiering, source).await,
                        None => self.publish_while_leader(tiering).await,
                    }
                    *self.latest.lock().await = None;
                    *self.progress.lock() = RecoveryProgress::default();
                    *tiering.recovery_problem.lock() = None;
                }
                tokio::time::sleep(TICK).await;
            }
        };
        tokio::select! {
            () = work => {}
            () = self.node.closing() => {}
        }
    }

    fn is_leader(&self) -> bool {
        self.metadata.controller() == self.node.id
    }

    fn tiering(&self) -> Result<&Tiering, String> {
        self.replicas.tiering.as_ref().ok_or_else(|| {
            format!(
                "node {} has no object store: set remote.storage.url on every node, and restart them",
                self.node.id
            )
        })
    }

    /// Describes a point. The cluster was in its state at `time_ms`.
    fn describe(&self, point: &RecoveryPoint, time_ms: i64) -> RecoveryPointStatus {
        let cluster_id = point.image.cluster_id().to_string();
        self.aged(RecoveryPointStatus { cluster_id, number: point.number, time_ms, age_ms: 0 })
    }

    fn aged(&self, point: RecoveryPointStatus) -> RecoveryPointStatus {
        let age_ms = u64::try_from(self.node.wall_ms().saturating_sub(point.time_ms)).unwrap_or(0);
        RecoveryPointStatus { age_ms, ..point }
    }

    pub(crate) fn write_metrics(&self, page: &mut MetricsPage) {
        let point = self.progress.lock().point.clone();
        page.value(
            &families::RECOVERY_POINT_AGE,
            point.map_or(0, |point| self.aged(point).age_ms) as f64 / 1e3,
        );
    }

    pub(crate) async fn handle_peer_call(self: Arc<Self>, payload: Bytes) -> Result<Bytes, String> {
        match serde_json::from_slice(&payload).map_err(|error| error.to_string())? {
            RemoteStorageCall::Cut { attempt, phase } => json(&self.take_part(attempt, phase).await),
            RemoteStorageCall::Published { attempt } => {
                json(&self.tiering().map(|tiering| tiering.on_published(attempt)))
            }
            RemoteStorageCall::Sync => json(&self.sync_here().await),
            RemoteStorageCall::Flush => {
                self.flush_led_partitions().await;
                json(&Ok::<(), String>(()))
            }
            RemoteStorageCall::Status { topic } => json(&Ok::<_, String>(self.own_status(topic.as_deref()))),
        }
    }

    /// Calls a node, which may be this one.
    fn call<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        node: NodeId,
        call: &RemoteStorageCall,
        timeout: Duration,
    ) -> chronik_base::BoxFuture<Result<T, String>> {
        let (this, payload) = (self.clone(), json(call));
        Box::pin(async move {
            let response = match node == this.node.id {
                true => this.handle_peer_call(payload?).await?,
                false => this
                    .peers
                    .call(node, REMOTE_STORAGE, payload?, timeout)
                    .await
                    .map_err(|error| error.to_string())?,
            };
            serde_json::from_slice(&response)
                .map_err(|error| format!("node {node} sent an invalid response: {error}"))?
        })
    }

    /// Calls several nodes at once. Returns the results in the order of the node ids.
    async fn call_all<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        nodes: &[NodeId],
        call: &RemoteStorageCall,
    ) -> Vec<(NodeId, Result<T, String>)> {
        let mut calls = JoinSet::new();
        for &node in nodes {
            let response = self.call(node, call, CALL_TIMEOUT);
            calls.spawn(async move { (node, response.await) });
        }
        let mut results = calls.join_all().await;
        results.sort_by_key(|(node, _)| *node);
        results
    }
}
