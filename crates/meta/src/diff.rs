//! Computes the difference between two images. Shared parts are skipped, so the cost is proportional to the changes,
//! not to the cluster size.

use std::sync::Arc;

use chronik_base::TopicId;

use crate::image::{Image, Topic};
use crate::partitions::Partitions;

/// A topic that differs between two images.
#[derive(Clone, Debug)]
pub struct TopicChange {
    /// The topic id.
    pub id: TopicId,
    /// The old state; `None` if the topic is new.
    pub before: Option<Arc<Topic>>,
    /// The new state; `None` if the topic was deleted.
    pub after: Option<Arc<Topic>>,
    /// The partitions of `after` that are new or differ, in order.
    pub partitions: Vec<i32>,
}

impl TopicChange {
    /// Whether the topic's own settings changed.
    pub fn configs_changed(&self) -> bool {
        match (&self.before, &self.after) {
            (Some(before), Some(after)) => {
                !Arc::ptr_eq(&before.configs, &after.configs) && before.configs != after.configs
            }
            _ => false,
        }
    }
}

impl Image {
    /// Returns the changed topics, ordered by id, each with its changed partitions.
    pub fn changed_partitions(before: &Image, after: &Image) -> Vec<TopicChange> {
        let mut changes = Vec::new();
        before.topics_by_id.difference(&after.topics_by_id, Arc::ptr_eq, |id, old, new| {
            let nothing = Partitions::default();
            let partitions = new.map_or_else(Vec::new, |new: &Arc<Topic>| {
                Partitions::changed(old.map_or(&nothing, |old| &old.partitions), &new.partitions)
            });
            let change = TopicChange { id: *id, before: old.cloned(), after: new.cloned(), partitions };
            let same = old.zip(new).is_some_and(|(old, new)| old.name == new.name);
            if !change.partitions.is_empty() || change.configs_changed() || !same {
                changes.push(change);
            }
        });
        changes
    }
}
