//! What the cluster's defaults mean for the rest of a file.

use chronik_config::{Settings, setting, topic_setting, topic_settings};

use super::data_loss::TopicDefaults;
use super::planner::ApplyPlanner;
use crate::change::{ResourceChange, ValueEdit, edited};
use crate::configs::ConfigValues;
use crate::resources::ClusterResources;

/// Warns about each declared default that yields to a synonym, as `log.retention.hours` does to `log.retention.ms`.
pub(super) fn warn_if_overridden(planner: &mut ApplyPlanner<'_>, defaults: &TopicDefaults) {
    for name in planner.spec.configs.iter().flat_map(ConfigValues::keys) {
        let Some(family) = setting(name).and_then(|known| topic_setting(known.topic_setting?)) else {
            continue;
        };
        let mut preferred =
            family.defaults.iter().map(|one| one.name).take_while(|other| *other != name.as_str());
        if let Some(other) =
            preferred.find(|other| defaults.0.iter().any(|broker| broker.get(other).is_some()))
        {
            planner
                .plan
                .warnings
                .push(format!("{name} has no effect while {other} is set: declare {other} instead"));
        }
    }
}

/// Brokers validate against their current defaults. So a topic that is changed after the defaults is validated with
/// the new values as its own.
pub(super) fn validate_with(planner: &mut ApplyPlanner<'_>, new: &TopicDefaults) {
    let resources = planner.resources;
    let changed = ChangedDefaults::new(&TopicDefaults::new(&resources.brokers, &resources.configs), new);
    let changes = planner.plan.changes.iter_mut();
    for planned in changes.skip_while(|one| !matches!(one.change, ResourceChange::AlterConfigs(None, _))) {
        planned.validated_as = changed.made_explicit(&planned.change, resources);
    }
}

/// The new values of the topic defaults that change.
struct ChangedDefaults {
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    configs: ConfigValues,
}

impl ChangedDefaults {
    fn new(old: &TopicDefaults, new: &TopicDefaults) -> Self {
        let changed = |value: &dyn Fn(&Settings) -> Option<String>| {
            old.0
                .iter()
                .zip(&new.0)
                .find(|(old, new)| value(old) != value(new))
                .and_then(|(_, new)| value(new))
        };
        let count = |name: &str| changed(&|broker| broker.get(name).map(ToString::to_string));
        let configs = topic_settings().iter().filter_map(|one| {
            Some((one.name.to_owned(), changed(&|broker| Some(one.default_value(broker).to_string()))?))
        });
        Self {
            partitions: count("num.partitions").and_then(|text| text.parse().ok()),
            replication_factor: count("default.replication.factor").and_then(|text| text.parse().ok()),
            configs: configs.collect(),
        }
    }

    fn made_explicit(&self, change: &ResourceChange, resources: &ClusterResources) -> Option<ResourceChange> {
        let mut change = change.clone();
        match &mut change {
            ResourceChange::CreateTopic(_, topic) => {
                topic.partitions = topic.partitions.or(self.partitions);
                topic.replication_factor = topic.replication_factor.or(self.replication_factor);
                topic.configs = self.configs.clone().into_iter().chain(topic.configs.clone()).collect();
            }
            ResourceChange::AlterConfigs(Some(topic), edits) => {
                let overrides = edited(&resources.topics.get(topic.as_str())?.configs, edits);
                for (name, value) in self.configs.iter().filter(|(name, _)| !overrides.contains_key(*name)) {
                    edits.retain(|edit| edit.name != *name);
                    edits.push(ValueEdit { name: name.clone(), old: None, new: Some(value.clone()) });
                }
            }
            _ => return None,
        }
        Some(change)
    }
}
