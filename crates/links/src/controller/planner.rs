//! Plans the commands that give mirrors their source's partitions and configs.

use std::collections::BTreeMap;

use chronik_base::{Timestamp, random};
use chronik_config::{validate_topic, validate_topic_change};
use chronik_context::SettingsSnapshot;
use chronik_meta::{
    Image, Link, LinkCommand, MirrorOrigin, NewLinkedPartition, NewLinkedTopic, leader_epoch_above,
};
use chronik_status::{LinkNotice, LinkSyncStatus, names};

use super::configs::{SourceConfigs, carry_over, likely_stops};
use super::selection::{origin_of, source_topic};
use super::tombstones::RetentionRaise;
use crate::broker_api::LinkBroker;
use crate::context::MirrorTopic;
use crate::source::{SourceMetadata, SourceTopic};

/// The most notices about one topic's configs.
const NOTICES_MAX: usize = 50;

/// The changes to one topic.
#[derive(Debug, Default)]
pub(crate) struct MirrorPlan {
    pub(crate) commands: Vec<LinkCommand>,
    /// What does not carry over, without the topic's name.
    pub(crate) notices: Vec<LinkNotice>,
    /// Why the topic does not follow its source completely.
    pub(crate) error: Option<String>,
    pub(crate) raise: Option<RetentionRaise>,
}

/// By topic name.
pub(crate) type MirrorPlans = BTreeMap<String, MirrorPlan>;

/// What happens to an existing mirror.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlanMode {
    Follow,
    Replace,
}

/// Adds the plans' errors and notices to `status`. Topics with the same one share an entry.
pub(crate) fn summarize(plans: &MirrorPlans, status: &mut LinkSyncStatus) {
    let mut entries: BTreeMap<(bool, &str, &str), Vec<String>> = BTreeMap::new();
    for (name, plan) in plans {
        let error = plan.error.iter().map(|error| (false, error.as_str(), ""));
        let notices = plan.notices.iter().map(|notice| (true, notice.what.as_str(), notice.action.as_str()));
        error.chain(notices).for_each(|entry| entries.entry(entry).or_default().push(name.clone()));
        status.count += u64::from(plan.error.is_none());
    }
    for ((is_notice, what, action), topics) in entries {
        let subject = format!("{} {}", if topics.len() == 1 { "topic" } else { "topics" }, names(&topics, 0));
        let what = format!("{subject}{}: {what}", if is_notice { "" } else { " cannot follow the source" });
        match is_notice || status.error.is_some() {
            true => status.note(LinkNotice::new(what, action)),
            false => status.error = Some(what),
        }
    }
}

pub(super) struct MirrorPlanner<'a> {
    pub(super) image: &'a Image,
    pub(super) link: &'a Link,
    pub(super) metadata: &'a SourceMetadata,
    pub(super) settings: &'a SettingsSnapshot,
    pub(super) broker: &'a dyn LinkBroker,
    pub(super) mode: PlanMode,
    pub(super) wall_ms: Timestamp,
    /// The number of partitions that earlier plans add.
    pub(super) promised: usize,
}

impl MirrorPlanner<'_> {
    pub(super) fn plan(&mut self, name: &str, configs: Result<SourceConfigs, String>) -> MirrorPlan {
        let image = self.image;
        let mirror = image.topic(name).and_then(|topic| Some((topic, image.linked_topic(&topic.id)?)));
        let mirror =
            mirror.filter(|(_, linked)| linked.link == self.link.id && linked.state.follows_source());
        let mut plan = MirrorPlan::default();
        let planned = match mirror {
            Some(mirror) if self.mode == PlanMode::Follow => self.follow(mirror, configs, &mut plan),
            replaced => self.create(name, replaced, configs, &mut plan),
        };
        if plan.notices.len() > NOTICES_MAX {
            let omitted = plan.notices.split_off(NOTICES_MAX).len();
            plan.notices.push(LinkNotice::new(format!("{omitted} further configs are not copied"), ""));
        }
        MirrorPlan { error: planned.err(), ..plan }
    }

    fn create(
        &mut self,
        name: &str,
        replaced: Option<MirrorTopic<'_>>,
        configs: Result<SourceConfigs, String>,
        plan: &mut MirrorPlan,
    ) -> Result<(), String> {
        let (found, settings) = (source_topic(self.metadata, name)?, &self.settings.settings);
        let source = carry_over(found.id, &configs?, settings, &mut plan.notices)?;
        plan.notices.extend(likely_stops(&source));
        if self.link.settings.start_ms.is_some() && source.delete_retention_ms.is_some() {
            plan.notices
                .push(LinkNotice::new("--start-time does not apply, because the topic is compacted", ""));
        }
        let configs = match replaced {
            Some((topic, linked)) => linked.source.merged_configs(&topic.configs, &source.configs),
            None => {
                self.image.check_name(name).map_err(|error| error.to_string())?;
                source.configs.clone()
            }
        };
        validate_topic(&configs, settings).map_err(|error| error.to_string())?;
        let default = || settings.default_replication_factor(self.image.data_node_count());
        let replicas = self.link.settings.replication_factor.map_or_else(default, usize::from);
        if let Some(first) = found.partitions.first().filter(|first| first.replicas > replicas) {
            let what =
                format!("the replication factor is {replicas} here, but {} at the source", first.replicas);
            plan.notices.push(LinkNotice::new(what, ""));
        }
        let existing = replaced.map_or(0, |(topic, _)| topic.partitions.len());
        let partitions = self.assign(found, 0, existing, replicas)?;
        let (link, name) = (self.link.id, name.to_owned());
        if self.link.deleted_topics.contains_key(name.as_str()) && self.mode == PlanMode::Replace {
            plan.commands.push(LinkCommand::ForgetDeletedTopics { link, names: vec![name.clone()] });
        }
        let (id, created, replaces) = (random::uuid(), self.wall_ms, replaced.map(|(topic, _)| topic.id));
        let topic = NewLinkedTopic { link, name, id, created, partitions, configs, source, replaces };
        plan.commands.push(LinkCommand::CreateTopic(Box::new(topic)));
        Ok(())
    }

    /// Partitions follow even if the configs cannot, and the other way round.
    fn follow(
        &mut self,
        mirror: MirrorTopic<'_>,
        configs: Result<SourceConfigs, String>,
        plan: &mut MirrorPlan,
    ) -> Result<(), String> {
        let found = origin_of(self.metadata, mirror)?;
        let grown = self.grow(mirror, found, plan);
        let known_id = mirror.1.source.topic_id;
        let id = if known_id.is_zero() { found.id } else { known_id };
        let source = carry_over(id, &configs?, &self.settings.settings, &mut plan.notices)?;
        self.reconfigure(mirror, source, plan).and(grown)
    }

    fn grow(
        &mut self,
        (topic, _): MirrorTopic<'_>,
        found: &SourceTopic,
        plan: &mut MirrorPlan,
    ) -> Result<(), String> {
        let count = topic.partitions.len();
        if found.partitions.len() > count {
            let replicas = topic.partitions.get(0).map_or(1, |first| first.target().count());
            let partitions = self.assign(found, count, count, replicas)?;
            let first = i32::try_from(count).unwrap_or(i32::MAX);
            plan.commands.push(LinkCommand::CreatePartitions { topic: topic.id, first, partitions });
        }
        Ok(())
    }

    fn reconfigure(
        &self,
        (topic, linked): MirrorTopic<'_>,
        mut source: MirrorOrigin,
        plan: &mut MirrorPlan,
    ) -> Result<(), String> {
        let merged = linked.source.merged_configs(&topic.configs, &source.configs);
        for (name, _) in source.configs.iter().filter(|(name, value)| merged.get(*name) != Some(*value)) {
            let action = "to follow the source, unset it with `chronik topic alter`";
            plan.notices.push(LinkNotice::new(format!("{name} is overridden in this cluster"), action));
        }
        let raise = RetentionRaise::defer(topic.id, &linked.source, &mut source);
        if source != *linked.source || merged != *topic.configs {
            let settings = &self.settings.settings;
            validate_topic(&merged, settings)
                .and_then(|()| validate_topic_change(&topic.configs, &merged, settings))
                .map_err(|error| format!("the source's configs conflict with the local ones: {error}"))?;
            plan.commands.push(LinkCommand::SyncTopic { topic: topic.id, source });
        }
        plan.raise = raise;
        Ok(())
    }

    /// Assigns the source's partitions from index `first`, for a topic that has `existing` ones here.
    fn assign(
        &mut self,
        found: &SourceTopic,
        first: usize,
        existing: usize,
        replicas: usize,
    ) -> Result<Vec<NewLinkedPartition>, String> {
        let more = found.partitions.len().saturating_sub(existing);
        self.broker.check_room(
            self.image,
            self.promised,
            more,
            self.settings.config.max_partitions_per_node,
        )?;
        let added = found.partitions.get(first..).unwrap_or_default();
        let mut partitions = Vec::new();
        for (replicas, partition) in
            self.broker.assign(self.image, first, added.len(), replicas)?.into_iter().zip(added)
        {
            let leader_epoch = leader_epoch_above(partition.leader_epoch)
                .ok_or_else(|| format!("the source's leader epoch {} is too high", partition.leader_epoch))?;
            partitions.push(NewLinkedPartition { replicas, leader_epoch });
        }
        self.promised += more;
        Ok(partitions)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use chronik_access::{Operation, ResourceKind};
    use chronik_base::{BoxFuture, Uuid};
    use chronik_config::Settings;
    use chronik_context::NodeSettings;
    use chronik_meta::{Assignments, Command};

    use super::*;
    use crate::offset_calls::{GroupSyncBatch, GroupSyncResults};
    use crate::testing::{ORDERS, SOURCE_ORDERS, linked_image, source_configs, source_metadata};

    /// Has room for three more partitions.
    struct SmallBroker;

    impl LinkBroker for SmallBroker {
        fn audit(&self, _: Operation, _: ResourceKind, _: &str, _: String) {}

        fn synced_groups(&self, _: BTreeSet<String>) -> BoxFuture<Result<BTreeSet<String>, String>> {
            Box::pin(async { Ok(BTreeSet::new()) })
        }

        fn local_groups(&self, _: BTreeSet<String>) -> BoxFuture<Result<BTreeSet<String>, String>> {
            Box::pin(async { Ok(BTreeSet::new()) })
        }

        fn sync_offsets(&self, _: GroupSyncBatch) -> BoxFuture<GroupSyncResults> {
            Box::pin(async { GroupSyncResults::new() })
        }

        fn set_group_configs(&self, _: String, _: chronik_meta::Configs) -> BoxFuture<Result<(), String>> {
            Box::pin(async { Ok(()) })
        }

        fn assign(&self, _: &Image, _: usize, count: usize, _: usize) -> Result<Assignments, String> {
            Ok(vec![vec![1]; count])
        }

        fn check_room(&self, _: &Image, promised: usize, more: usize, _: usize) -> Result<(), String> {
            if promised + more <= 3 { Ok(()) } else { Err("full".to_owned()) }
        }
    }

    /// Plans all of the source's topics, and applies the commands.
    fn run(image: &mut Image, metadata: &SourceMetadata, mode: PlanMode) -> MirrorPlans {
        let (before, settings) = (image.clone(), NodeSettings::new(Settings::defaults()).now());
        let link = before.link("old").unwrap();
        let mut planner = MirrorPlanner {
            image: &before,
            link,
            metadata,
            settings: &settings,
            broker: &SmallBroker,
            mode,
            wall_ms: 0,
            promised: 0,
        };
        let plan = |name: &String| (name.clone(), planner.plan(name, Ok(source_configs(&[]))));
        let plans: MirrorPlans = metadata.topics.keys().map(plan).collect();
        for command in plans.values().flat_map(|plan| plan.commands.clone()).map(Command::from) {
            image.check(&command).unwrap();
            image.apply(&command);
        }
        plans
    }

    #[test]
    fn new_topics_start_above_the_source_epoch_and_share_the_room() {
        let (mut image, mut status) = (linked_image(), LinkSyncStatus::default());
        let plans = run(&mut image, &source_metadata(&["a", "b", "c"], Uuid::ZERO, 2), PlanMode::Follow);
        assert_eq!(image.partition("a", 1).unwrap().leader_epoch, 17);
        summarize(&plans, &mut status);
        assert_eq!(
            (status.count, status.error.as_deref()),
            (1, Some("topics b, c cannot follow the source: full"))
        );
    }

    #[test]
    fn partitions_and_configs_follow_once() {
        let (mut image, metadata) = (linked_image(), source_metadata(&["orders"], SOURCE_ORDERS, 3));
        run(&mut image, &metadata, PlanMode::Follow);
        let topic = image.topic("orders").unwrap();
        assert_eq!((topic.partitions.len(), topic.configs["retention.ms"].as_str()), (3, "-1"));
        assert!(run(&mut image, &metadata, PlanMode::Follow)["orders"].commands.is_empty());
    }

    #[test]
    fn a_recreated_topic_changes_its_mirror_only_on_request() {
        let (mut image, metadata) = (linked_image(), source_metadata(&["orders", "t"], Uuid([1; 16]), 5));
        assert!(run(&mut image, &metadata, PlanMode::Follow).values().all(|plan| plan.commands.is_empty()));
        let plans = run(&mut image, &metadata, PlanMode::Replace);
        assert!(plans["t"].commands.is_empty() && plans["t"].error.as_ref().unwrap().contains("exists"));
        assert!(image.topic_by_id(&ORDERS).is_none());
        assert_eq!(image.topic("orders").unwrap().partitions.len(), 5);
    }

    #[test]
    fn a_deleted_mirror_returns_on_request() {
        let mut image = linked_image();
        image.apply(&Command::DeleteTopic { id: ORDERS });
        run(&mut image, &source_metadata(&["orders"], SOURCE_ORDERS, 2), PlanMode::Replace);
        assert!(image.topic("orders").is_some());
    }
}
