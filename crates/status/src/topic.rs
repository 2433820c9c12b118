//! An entry in a topic list.

/// A topic and a summary of its partitions' health.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicSummary {
    /// The topic name.
    pub name: String,
    /// Whether this is an internal topic.
    pub is_internal: bool,
    /// The number of partitions.
    pub partitions: usize,
    /// The replication factor of the first partition.
    pub replicas: usize,
    /// Partitions without a leader.
    pub offline: usize,
    /// Partitions with an out-of-sync replica.
    pub under_replicated: usize,
}
