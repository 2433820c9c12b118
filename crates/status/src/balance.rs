//! The state and the plan of the background balancer.

use chronik_base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response to `GET /v1/cluster/balance`. Only the metadata leader has a plan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BalanceReport {
    /// The node that responds.
    pub node_id: NodeId,
    /// The metadata leader, which runs the balancer.
    pub metadata_leader: Option<NodeId>,
    /// `balancer.mode` on this node: `off`, `dry-run` or `on`.
    pub mode: String,
    /// The age of the plan; `null` if there is none.
    pub plan_age_ms: Option<u64>,
    /// Why the balancer is deferring changes.
    pub waiting: Vec<String>,
    /// Each node's disk use and load once the reassignments in progress have completed.
    pub nodes: Vec<BalanceNode>,
    /// The balancer's reassignments that are in progress.
    pub in_progress: Vec<BalanceMove>,
    /// The changes that have not started, the most urgent first: at most 1,000 for each goal.
    pub planned: Vec<BalanceMove>,
}

/// A node's disk use and load.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BalanceNode {
    /// The node id.
    pub id: NodeId,
    /// `up`, `down`, `maintenance`, `cordoned` or `not writable`. Only a node that is `up` is a target.
    pub state: String,
    /// The total size of the node's replicas.
    pub replica_bytes: u64,
    /// The size of the node's file system; 0 if unknown.
    pub disk_bytes: u64,
    /// The bytes of the file system that are not available.
    pub disk_used_bytes: u64,
    /// Bytes per second that the node receives and sends for producers, followers and consumers.
    pub load_bytes_per_sec: u64,
}

/// A change of one partition's replicas.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BalanceMove {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The replicas before, the preferred leader first.
    pub from: Vec<NodeId>,
    /// The replicas afterwards.
    pub to: Vec<NodeId>,
    /// The goal of the change.
    pub kind: BalanceKind,
    /// The partition's size.
    pub bytes: u64,
    /// Why the change was planned.
    pub reason: String,
}

/// The goal of a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BalanceKind {
    /// Moves a replica to an emptier disk.
    #[default]
    Disk,
    /// Moves the leadership to a less busy replica. Nothing is copied.
    Leader,
    /// Re-creates the replica of a dead node.
    DeadNode,
    /// Cancels the balancer's own copy to a node that has failed or was cordoned.
    Cancel,
}

impl BalanceKind {
    /// Every kind, in the order of declaration.
    pub const ALL: [Self; 4] = [Self::Disk, Self::Leader, Self::DeadNode, Self::Cancel];

    /// Returns the name used in JSON, logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Leader => "leader",
            Self::DeadNode => "dead_node",
            Self::Cancel => "cancel",
        }
    }
}
