//! The progress of an upgrade.

use chronik_base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One node's view of the upgrade to its version.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UpgradeStatus {
    /// True if the node's `features.upgrade` is `manual`.
    pub manual: bool,
    /// The format of the node's data directory.
    pub data_format: u32,
    /// The latest data format that the node supports.
    pub data_format_max: u32,
    /// The cluster's features, by name.
    pub features: Vec<FeatureStatus>,
}

/// A cluster-wide feature (KIP-584).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FeatureStatus {
    /// The feature's name.
    pub name: String,
    /// The current level.
    pub level: u16,
    /// The level once the upgrade is finalized.
    pub target: u16,
    /// The registered nodes that do not support the target level.
    pub unsupported_by: Vec<NodeId>,
}

impl UpgradeStatus {
    /// Returns the features that finalizing the upgrade would raise.
    pub fn pending(&self) -> impl Iterator<Item = &FeatureStatus> {
        self.features.iter().filter(|feature| feature.target > feature.level)
    }
}
