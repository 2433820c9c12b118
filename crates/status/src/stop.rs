//! Whether a node is safe to stop.

use chronik_base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The result of `GET /v1/cluster/safe-to-stop`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StopCheck {
    /// The node that was checked.
    pub node_id: NodeId,
    /// True only if every partition and the metadata quorum are known to stay available without it.
    pub safe: bool,
    /// Why it is not safe.
    pub reasons: Vec<String>,
}
