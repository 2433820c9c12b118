//! The format of resources and of their lists.

use chronik_http::schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};

/// A resource with its own URL.
#[derive(Serialize, JsonSchema)]
pub(super) struct V3Resource {
    /// The resource type: `KafkaTopic`, and so on.
    pub(super) kind: &'static str,
    pub(super) metadata: ResourceMetadata,
    /// The type-specific fields.
    #[serde(flatten)]
    pub(super) fields: Map<String, Value>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ResourceMetadata {
    /// The resource's URL.
    #[serde(rename = "self")]
    pub(super) this: String,
    /// The globally unique resource name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) resource_name: Option<String>,
    /// Always null: responses are not paginated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<Option<String>>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct List {
    pub(super) kind: &'static str,
    pub(super) metadata: ResourceMetadata,
    pub(super) data: Vec<V3Resource>,
}

/// Converts `PreparingRebalance` to `PREPARING_REBALANCE`.
pub(super) fn in_capitals(name: &str) -> String {
    let mut capitals = String::with_capacity(name.len() + 2);
    for (at, letter) in name.char_indices() {
        if at > 0 && letter.is_uppercase() {
            capitals.push('_');
        }
        capitals.extend(letter.to_uppercase());
    }
    capitals
}
