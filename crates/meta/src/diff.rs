//! Computes the difference between two images. Shared parts are skipped, so the cost is proportional to the changes,
//! not to the cluster size.

use std::collections::BTreeMap;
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
    /// The partitions of `after` that are new or differ, in order. All of them if the mirror state changed.
    pub partitions: Vec<i32>,
    /// Whether the topic's [`MirrorState`](crate::MirrorState) changed.
    pub mirror_state_changed: bool,
}

impl TopicChange {
    /// Whether the topic's own settings changed, or its mirror state, on which their effect depends.
    pub fn configs_changed(&self) -> bool {
        match (&self.before, &self.after) {
            (Some(before), Some(after)) => {
                self.mirror_state_changed
                    || (!Arc::ptr_eq(&before.configs, &after.configs) && before.configs != after.configs)
            }
            _ => false,
        }
    }
}

impl Image {
    /// Returns the changed topics, ordered by id, each with its changed partitions.
    pub fn changed_partitions(before: &Image, after: &Image) -> Vec<TopicChange> {
        let mut changes = BTreeMap::new();
        before.topics_by_id.difference(&after.topics_by_id, Arc::ptr_eq, |id, old, new| {
            let nothing = Partitions::default();
            let partitions = new.map_or_else(Vec::new, |new: &Arc<Topic>| {
                Partitions::changed(old.map_or(&nothing, |old| &old.partitions), &new.partitions)
            });
            let change = TopicChange {
                id: *id,
                before: old.cloned(),
                after: new.cloned(),
                partitions,
                mirror_state_changed: false,
            };
            let same = old.zip(new).is_some_and(|(old, new)| old.name == new.name);
            if !change.partitions.is_empty() || change.configs_changed() || !same {
                changes.insert(*id, change);
            }
        });
        before.links.topics.difference(
            &after.links.topics,
            |old, new| old.state == new.state,
            |id, _, _| {
                let Some((old, new)) = before.topic_by_id(id).zip(after.topic_by_id(id)) else { return };
                let partitions = new.partitions.iter().map(|(index, _)| index).collect();
                let (before, after) = (Some(old.clone()), Some(new.clone()));
                changes.insert(
                    *id,
                    TopicChange { id: *id, before, after, partitions, mirror_state_changed: true },
                );
            },
        );
        changes.into_values().collect()
    }
}
