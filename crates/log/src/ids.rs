//! Log identifiers.

use std::fmt;

use chronik_base::TopicId;

/// Identifies a partition by topic id. Unlike names, ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionKey {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition's index, from 0.
    pub partition: i32,
}

impl PartitionKey {
    /// Parses the displayed form, which names the partition's directory.
    pub fn parse(name: &str) -> Option<Self> {
        let (topic, partition) = name.split_once('-')?;
        Some(Self { topic_id: TopicId::from_hex(topic)?, partition: partition.parse().ok()? })
    }
}

impl fmt::Display for PartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic_id.to_hex(), self.partition)
    }
}
