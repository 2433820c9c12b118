//! Detects topics that are recreated or get more partitions while the command runs.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::TopicId;
use chronik_client::{Client, ClientError, TopicReader};

use super::range::ReadRange;

/// The current state of the topics of a range.
#[derive(Default)]
pub struct TopicChanges {
    /// The topics that have another id than at the start.
    pub recreated: BTreeSet<String>,
    partitions: BTreeMap<String, Vec<i32>>,
}

impl TopicChanges {
    /// Sends one Metadata request.
    pub async fn fetch(client: &Client, range: &ReadRange) -> Result<Self, ClientError> {
        let names: Vec<&str> = range.topics.iter().map(String::as_str).collect();
        let metadata = client.metadata(Some(&names), false).await?;
        let mut changes = Self::default();
        for topic in metadata.topics.iter().filter(|topic| topic.error_code == 0) {
            let name = topic.name.as_deref().unwrap_or_default().to_owned();
            let first_id = range.topic_ids.get(&name).copied().unwrap_or_default();
            // Old brokers have no topic ids.
            if first_id != topic.topic_id && ![first_id, topic.topic_id].contains(&TopicId::default()) {
                changes.recreated.insert(name);
            } else {
                changes
                    .partitions
                    .insert(name, topic.partitions.iter().map(|one| one.partition_index).collect());
            }
        }
        Ok(changes)
    }

    /// Fails if a topic was recreated.
    pub fn ensure_same_topics(&self) -> anyhow::Result<()> {
        let Some(topic) = self.recreated.first() else { return Ok(()) };
        anyhow::bail!(
            "topic {topic} was deleted and recreated, so the offsets read so far no longer apply; run the command \
             again to read the new topic"
        )
    }

    /// Adds the partitions that the readers lack, from their start.
    pub fn add_partitions(&self, range: &ReadRange, readers: &mut [TopicReader]) {
        for reader in readers {
            for index in self.partitions.get(reader.topic()).into_iter().flatten() {
                if !reader.positions().contains_key(index) {
                    range.add_partition(reader, *index, 0);
                }
            }
        }
    }
}
