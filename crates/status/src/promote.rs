//! Promotion of a follower to only voter, after the only voter or a majority of the voters is permanently lost.

use chronik_base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Requests that a node continue without the current voters. It becomes the only voter, based on its copy of the
/// metadata, and leads every partition for which it is an in-sync or eligible replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PromoteRequest {
    /// Confirms that the old voters are permanently lost. Without this the request is a dry run, because an old voter
    /// that is still running would continue as a second cluster.
    pub voters_are_gone: bool,
    /// Also lead partitions for which this node is an out-of-sync replica: records that only other replicas had are
    /// lost.
    pub unclean: bool,
}

/// The result of a promotion or of its dry run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PromoteResponse {
    /// The node.
    pub node_id: NodeId,
    /// True if the promotion was performed.
    pub done: bool,
    /// The voters that were removed.
    pub former_voters: Vec<NodeId>,
    /// Partitions that the node leads afterwards.
    pub leads: u64,
    /// The number of those for which the node was out of sync (`unclean`).
    pub led_unclean: u64,
    /// Partitions that have no leader afterwards, because no in-sync replica is left.
    pub offline: u64,
}

/// Why a request was rejected: the body of every response with an error status.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Refusal {
    /// The cause.
    pub error: String,
    /// The remedy, or where to look.
    pub see: String,
}
