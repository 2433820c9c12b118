//! Internal and reserved topic names.

/// The topic of committed offsets: an ordinary compacted topic, written only by the group coordinator.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topic of transaction state: an ordinary compacted topic, written only by the transaction coordinators.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The schema registry's topic.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// Returns whether a topic is copied to the object store. Committed offsets and schemas are, unless they opt out.
pub fn is_tiered(name: &str, configs: &chronik_meta::Configs) -> bool {
    let value = configs.get("remote.storage.enable");
    value.map_or(name == OFFSETS_TOPIC || name == SCHEMAS_TOPIC, |value| value == "true")
}

/// Returns whether clients may read but not write the topic.
#[inline]
pub fn is_internal(name: &str) -> bool {
    name == OFFSETS_TOPIC || name == TRANSACTIONS_TOPIC
}

/// Names of Kafka's internal topics that clients cannot create, because tools would take them for
/// Kafka's. An existing topic with such a name is an ordinary one, and can be deleted.
const RESERVED: [&str; 2] = ["__cluster_metadata", "__share_group_state"];

/// Returns whether a name is unavailable for new topics.
pub fn is_reserved(name: &str) -> bool {
    RESERVED.contains(&name)
}
