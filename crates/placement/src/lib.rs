//! Plans partition reassignments: draining a node, spreading replicas and leaders evenly, and moving a topic. Used by
//! the CLI and the console, and through [`balance`] by the background balancer.
//!
//! Plans depend only on the current placement, which `cluster.rs` fetches. Every plan:
//!
//! - moves as little as possible,
//! - never puts two replicas of a partition on one node,
//! - keeps the replication factor unless a new one is requested,
//! - never reduces the number of racks that a partition spans.

pub mod balance;
mod board;
mod cluster;
mod elect;
mod evacuate;
mod rebalance;
#[cfg(test)]
mod tests;

use chronik_base::NodeId;
use chronik_status::count;

pub use cluster::{ClusterLayout, Ongoing, alter, ongoing, set_cordoned};
pub use elect::{ElectionSummary, elect, elect_preferred};
pub use evacuate::{evacuate, summary};
pub use rebalance::rebalance;

/// A node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementNode {
    /// The node id.
    pub id: NodeId,
    /// The rack, if any.
    pub rack: Option<String>,
    /// Whether the node may receive replicas: it is up, not cordoned, and not being drained.
    pub takes_replicas: bool,
}

/// A partition and its replicas. During a reassignment, these are the target replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<NodeId>,
}

/// A change to a partition's replicas or their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The current replicas.
    pub from: Vec<NodeId>,
    /// The target replicas.
    pub to: Vec<NodeId>,
}

impl Move {
    /// Returns the number of replicas that must be copied.
    pub fn copies(&self) -> usize {
        self.to.iter().filter(|id| !self.from.contains(id)).count()
    }
}

/// Why planning failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// Fewer nodes than replicas.
    #[error("{topic}-{partition} needs {replicas} replicas, but only {} ({}): add a node, or reduce its \
         replication factor with `chronik topic reassign {topic} --to-nodes {} --replication-factor \
         {nodes}`", count(*.nodes as u64, "node is available", "nodes are available"), listed(.available), listed(.available))]
    TooFewNodes {
        /// The topic.
        topic: String,
        /// The partition's index.
        partition: i32,
        /// The required number of replicas.
        replicas: usize,
        /// The number of available nodes.
        nodes: usize,
        /// The available nodes.
        available: Vec<NodeId>,
    },
    /// A reassignment that can't complete until a node is back.
    #[error(
        "{topic}-{partition} cannot be reassigned while node {node} is down: start it, or if it is \
         permanently lost, start a replacement with the same settings and an empty data directory \
         (docs/guides/replace-a-node.md)"
    )]
    NoLeader {
        /// The topic.
        topic: String,
        /// The partition's index.
        partition: i32,
        /// The replica that is down.
        node: NodeId,
    },
}

/// Formats ids as a comma-separated list.
pub fn listed(ids: &[NodeId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Returns the differences between two placements of the same partitions.
fn moves(before: &[Placement], after: Vec<Vec<NodeId>>) -> Vec<Move> {
    let changed = |(before, to): (&Placement, Vec<NodeId>)| {
        (before.replicas != to).then(|| Move {
            topic: before.topic.clone(),
            partition: before.partition,
            from: before.replicas.clone(),
            to,
        })
    };
    before.iter().zip(after).filter_map(changed).collect()
}
