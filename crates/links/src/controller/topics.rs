//! Follows the source's topics, partitions and configs.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_access::{Operation, ResourceKind};
use chronik_base::TopicPartition;
use chronik_meta::{Command, Image, Link, LinkCommand, MirrorStop};
use chronik_status::{LinkSyncKind, LinkSyncStatus};

use super::planner::{MirrorPlan, MirrorPlanner, MirrorPlans, PlanMode, summarize};
use super::selection::{is_deleted, origin_of, select_namesakes, select_new, stop_cause};
use crate::blockers::stop_name;
use crate::context::{LinkContext, MirrorTopic};
use crate::source::{OffsetBound, Source, SourceMetadata, SourceResult};

/// The number of unchanged mirrors whose configs a periodic sync reads. They take turns.
pub(super) const REFRESHED_MAX: usize = 500;
/// The most topics in one request for configs, and the most commands in one commit.
const CHUNK: usize = 256;
/// The time for a source broker's outdated metadata to catch up, before a deletion is confirmed.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(2);

/// Reads the configs of these topics, and plans their mirrors.
pub(crate) async fn plan_topics(
    context: &LinkContext,
    link: &Link,
    source: &Source,
    metadata: &SourceMetadata,
    names: &[&str],
    mode: PlanMode,
) -> MirrorPlans {
    let (image, settings) = (context.metadata.image(), context.settings.now());
    let (broker, wall_ms) = (&*context.broker, context.node.wall_ms());
    let mut planner = MirrorPlanner {
        image: &image,
        link,
        metadata,
        settings: &settings,
        broker,
        mode,
        wall_ms,
        promised: 0,
    };
    let mut plans = MirrorPlans::new();
    for names in names.chunks(CHUNK) {
        for (name, configs) in source.topic_configs(names).await {
            let plan = planner.plan(&name, configs.map_err(|error| error.to_string()));
            plans.insert(name, plan);
        }
    }
    plans
}

/// Returns the source's topics whose records stay there, because an unrelated local topic has their name.
pub(crate) async fn find_namesakes(
    context: &LinkContext,
    link: &Link,
    source: &Source,
    metadata: &SourceMetadata,
) -> BTreeSet<String> {
    let (audit_topic, mut partitions) = (context.settings.fixed.audit_topic.as_deref(), Vec::new());
    for (name, topic) in select_namesakes(&context.metadata.image(), link, audit_topic, metadata) {
        partitions.extend((0..).take(topic.partitions.len()).map(|index| TopicPartition::new(name, index)));
    }
    if partitions.is_empty() {
        return BTreeSet::new();
    }
    let starts = source.offsets(metadata, &partitions, OffsetBound::Start).await;
    let ends = source.offsets(metadata, &partitions, OffsetBound::End).await;
    partitions.retain(
        |key| !matches!((starts.get(key), ends.get(key)), (Some(Ok(start)), Some(Ok(end))) if start == end),
    );
    partitions.iter().map(|key| key.topic.to_string()).collect()
}

/// Commits and audits the plans' commands. A rejection becomes its plan's error.
pub(crate) async fn commit_plans(context: &LinkContext, link: &Link, plans: &mut MirrorPlans) {
    let mut due = Vec::new();
    for (name, plan) in plans.iter_mut() {
        due.extend(std::mem::take(&mut plan.commands).into_iter().map(|command| (name.clone(), command)));
    }
    for chunk in due.chunks(CHUNK) {
        let commands: Vec<Command> = chunk.iter().map(|(_, command)| command.clone().into()).collect();
        let results = context.metadata.commit(commands).await;
        for ((name, command), result) in chunk.iter().zip(results) {
            match result {
                Ok(_) => audit(context, link, name, command),
                Err(error) => plans.entry(name.clone()).or_default().error = Some(error.to_string()),
            }
        }
    }
}

fn audit(context: &LinkContext, link: &Link, topic: &str, command: &LinkCommand) {
    let (operation, what) = match command {
        LinkCommand::CreateTopic(new) if new.replaces.is_some() => (Operation::Delete, "replaced the mirror"),
        LinkCommand::CreateTopic(_) => (Operation::Create, "created the mirror"),
        LinkCommand::CreatePartitions { .. } => (Operation::Alter, "added the source's new partitions"),
        LinkCommand::SyncTopic { .. } => (Operation::AlterConfigs, "copied the source's configs"),
        _ => return,
    };
    context.broker.audit(operation, ResourceKind::Topic, topic, format!("link {} {what}", link.name));
}

/// The topic sync of one link.
#[derive(Default)]
pub(super) struct TopicFollower {
    /// The latest outcome for each topic.
    pub(super) outcomes: MirrorPlans,
    /// See [`find_namesakes`].
    pub(super) namesakes: BTreeSet<String>,
    round: usize,
}

impl TopicFollower {
    /// Syncs the new, grown and failing topics, and about `refreshed_max` of the others.
    pub(super) async fn run(
        &mut self,
        context: &LinkContext,
        link: &Link,
        source: &Source,
        refreshed_max: usize,
    ) -> SourceResult<LinkSyncStatus> {
        // The image comes first, so that no mirror is judged by metadata from before its creation.
        let image = context.metadata.image();
        let metadata = source.metadata(None).await?;
        let mut status = LinkSyncStatus::new(LinkSyncKind::Topics);
        let audit_topic = context.settings.fixed.audit_topic.as_deref();
        let mut due = select_new(&image, link, audit_topic, &metadata, &mut status);
        let (mirrors, mut missing, mut outcomes) =
            (running_mirrors(&image, link), Vec::new(), MirrorPlans::new());
        let turns = mirrors.len().div_ceil(refreshed_max).max(1);
        self.round = (self.round + 1) % turns;
        for (index, mirror @ (topic, _)) in mirrors.into_iter().enumerate() {
            let Ok(found) = origin_of(&metadata, mirror) else {
                missing.push(mirror);
                continue;
            };
            let can_wait = index % turns != self.round && found.partitions.len() <= topic.partitions.len();
            match self.outcomes.get(&*topic.name) {
                Some(outcome) if can_wait && outcome.error.is_none() && outcome.raise.is_none() => {
                    outcomes.extend(self.outcomes.remove_entry(&*topic.name));
                }
                _ => due.push(&topic.name),
            }
        }
        outcomes.extend(plan_topics(context, link, source, &metadata, &due, PlanMode::Follow).await);
        self.release_raises(context, &mut outcomes);
        commit_plans(context, link, &mut outcomes).await;
        self.outcomes = outcomes;
        self.namesakes = find_namesakes(context, link, source, &metadata).await;
        self.outcomes.extend(stop_missing(context, link, source, &missing).await?);
        forget_deleted(context, link, source, &metadata).await?;
        summarize(&self.outcomes, &mut status);
        Ok(status)
    }

    fn release_raises(&self, context: &LinkContext, plans: &mut MirrorPlans) {
        let (image, wall_ms) = (context.metadata.image(), context.node.wall_ms());
        for (name, plan) in plans {
            let earlier = self.outcomes.get(name).and_then(|outcome| outcome.raise.as_ref());
            plan.commands
                .extend(plan.raise.as_mut().and_then(|raise| raise.release(earlier, &image, wall_ms)));
        }
    }
}

/// Returns the link's mirrors that have a partition that has not stopped.
fn running_mirrors<'a>(image: &'a Image, link: &Link) -> Vec<MirrorTopic<'a>> {
    let mirrors = image.topics_of_link(link.id).filter(|(_, linked)| linked.state.follows_source());
    mirrors.filter(|(topic, linked)| linked.stopped.len() < topic.partitions.len()).collect()
}

/// Requests the topics again by name, and stops the mirrors of those that were deleted or re-created.
async fn stop_missing(
    context: &LinkContext,
    link: &Link,
    source: &Source,
    missing: &[MirrorTopic<'_>],
) -> SourceResult<MirrorPlans> {
    let mut plans = MirrorPlans::new();
    if missing.is_empty() {
        return Ok(plans);
    }
    tokio::time::sleep(CONFIRMATION_DELAY).await;
    let names: Vec<&str> = missing.iter().map(|(topic, _)| &*topic.name).collect();
    let metadata = source.metadata(Some(&names)).await?;
    for mirror @ (topic, _) in missing.iter().copied() {
        let mut plan = MirrorPlan { error: origin_of(&metadata, mirror).err(), ..MirrorPlan::default() };
        if let Some(cause) = stop_cause(&metadata, mirror) {
            tracing::warn!(
                link = &*link.name,
                topic = &*topic.name,
                cause = stop_name(cause),
                "stopping a mirror topic"
            );
            let stop =
                MirrorStop { cause, at_ms: context.node.wall_ms(), local_offset: None, source_offset: None };
            plan.commands.push(LinkCommand::StopTopic { topic: topic.id, stop });
        }
        plans.insert(topic.name.to_string(), plan);
    }
    commit_plans(context, link, &mut plans).await;
    Ok(plans)
}

/// Forgets the topics that both clusters have deleted, so that a new topic with such a name is mirrored.
async fn forget_deleted(
    context: &LinkContext,
    link: &Link,
    source: &Source,
    listed: &SourceMetadata,
) -> SourceResult<()> {
    let absent: Vec<&str> = link
        .deleted_topics
        .iter()
        .map(|(name, _)| &**name)
        .filter(|name| !listed.topics.contains_key(*name))
        .collect();
    if absent.is_empty() {
        return Ok(());
    }
    tokio::time::sleep(CONFIRMATION_DELAY).await;
    let metadata = source.metadata(Some(&absent)).await?;
    let names: Vec<String> =
        absent.into_iter().filter(|name| is_deleted(&metadata, name)).map(str::to_owned).collect();
    if !names.is_empty()
        && let Err(error) = context.commit(LinkCommand::ForgetDeletedTopics { link: link.id, names }).await
    {
        tracing::debug!(link = &*link.name, %error, "failed to forget deleted mirror topics");
    }
    Ok(())
}
