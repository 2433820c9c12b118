//! Copies mirror topics again, or single partitions.

use std::collections::BTreeSet;

use chronik_base::TopicPartition;
use chronik_meta::{FIRST_COPY_LEVEL, Image, Link, LinkCommand, MirrorState};
use chronik_status::{LinkNotice, LinkPlan, LinkRecopyRequest, LinkSyncKind, LinkSyncStatus, PlannedMirror};

use super::lifecycle::{check_level, describe_plans, from_source, unchanged};
use super::lookup::{commit_current, find_link, latest_image, unknown_topic};
use super::permissions::missing_permissions;
use crate::blockers::offsets_between;
use crate::context::{LinkContext, MirrorTopic};
use crate::controller::{MirrorPlans, PlanMode, commit_plans, origin_of, plan_topics};
use crate::error::{LinkError, LinkErrorKind};
use crate::source::{OffsetBound, printable};

pub(crate) async fn recopy(
    context: &LinkContext,
    name: &str,
    request: LinkRecopyRequest,
) -> Result<LinkPlan, LinkError> {
    let image = latest_image(context).await;
    let link = find_link(&image, name)?;
    let may_delete = context.settings.now().config.delete_topic_enable || request.partitions.is_some();
    let names = check_recopy(&image, link, &request.topics, may_delete)?;
    if request.partitions.is_some() {
        return recopy_partitions(context, &image, link, &names, &request).await;
    }
    let source = context.sources.of(link)?;
    let metadata = from_source(source.metadata(Some(&names))).await??;
    let mut plans =
        from_source(plan_topics(context, link, &source, &metadata, &names, PlanMode::Replace)).await?;
    check_plans(&plans, "nothing was changed")?;
    if let Some(missing) = from_source(missing_permissions(&source, &names, false)).await?? {
        return Err(unchanged(&missing));
    }
    check_local_groups(context, &names).await?;
    let mut status = LinkSyncStatus::new(LinkSyncKind::Topics);
    for topic in names.iter().filter_map(|name| image.topic(name)).filter(|topic| image.has_table(topic)) {
        status.note(LinkNotice::new(
            format!(
                "a new copy deletes the table of {}, also its rows that the source no longer has",
                topic.name
            ),
            "to keep it, copy only the stopped partitions with --partitions",
        ));
    }
    let plan = describe_plans(link, &plans, status);
    if !request.dry_run {
        commit_plans(context, link, &mut plans).await;
        check_plans(&plans, "other topics may have been replaced")?;
    }
    Ok(LinkPlan { done: !request.dry_run, ..plan })
}

/// Returns the distinct names, if each is a mirroring or a deleted topic of the link.
fn check_recopy<'a>(
    image: &Image,
    link: &Link,
    topics: &'a [String],
    may_delete: bool,
) -> Result<Vec<&'a str>, LinkError> {
    let names: BTreeSet<&str> = topics.iter().map(|name| name.trim()).collect();
    if names.is_empty() || names.iter().any(|name| name.contains('*')) {
        return Err(LinkErrorKind::Invalid
            .error("a new copy deletes the mirror: name each topic in --topics, without *"));
    }
    for name in names.iter().copied() {
        let linked = image.topic(name).and_then(|topic| image.linked_topic(&topic.id));
        let obstacle = match linked.filter(|linked| linked.link == link.id).map(|linked| linked.state) {
            None if link.deleted_topics.contains_key(name) => continue,
            None => return Err(unknown_topic(link, name)),
            Some(MirrorState::Mirroring) if may_delete => continue,
            Some(MirrorState::Mirroring) => "topic deletion is disabled (delete.topic.enable)".to_owned(),
            Some(state) => format!("it is {}; to discard its records, delete it first", state.name()),
        };
        return Err(LinkErrorKind::Conflict.error(format!("topic {name} cannot be copied again: {obstacle}")));
    }
    Ok(names.into_iter().collect())
}

/// Rejects the deletion of offsets that no sync would restore.
async fn check_local_groups(context: &LinkContext, topics: &[&str]) -> Result<(), LinkError> {
    let topics = topics.iter().map(|&topic| topic.to_owned()).collect();
    let groups = context.broker.local_groups(topics).await.map_err(|error| {
        LinkErrorKind::Unavailable.error(format!("failed to list this cluster's groups: {error}"))
    })?;
    if groups.is_empty() {
        return Ok(());
    }
    let groups: Vec<String> = groups.iter().map(|id| printable(id)).collect();
    Err(unchanged(&format!(
        "a new copy would delete the offsets of groups that consume in this cluster ({}): stop them, note their \
         offsets (`chronik group describe`), and run `chronik group delete-offsets GROUP --topic TOPIC`; once the \
         new copy has caught up, set them with `chronik group reset-offsets`",
        chronik_status::names(&groups, 0)
    )))
}

fn check_plans(plans: &MirrorPlans, effect: &str) -> Result<(), LinkError> {
    match plans.iter().find_map(|(name, plan)| Some((name, plan.error.as_ref()?))) {
        Some((name, error)) => {
            Err(LinkErrorKind::Conflict
                .error(format!("topic {name} cannot be copied again ({effect}): {error}")))
        }
        None => Ok(()),
    }
}

/// Continues stopped partitions at the source's start. Committed records never change within a topic, so the source
/// must have deleted all that are mirrored.
async fn recopy_partitions(
    context: &LinkContext,
    image: &Image,
    link: &Link,
    names: &[&str],
    request: &LinkRecopyRequest,
) -> Result<LinkPlan, LinkError> {
    let [name] = names else {
        return Err(
            LinkErrorKind::Invalid.error("--partitions applies to one topic: name only that in --topics")
        );
    };
    check_level(image, FIRST_COPY_LEVEL, "copies of single partitions")?;
    let mirror = image.topic(name).and_then(|topic| Some((topic, image.linked_topic(&topic.id)?)));
    let mirror @ (topic, _) =
        mirror.ok_or_else(|| unchanged(&format!("topic {name} was deleted: omit --partitions")))?;
    let indexes = Vec::from_iter(BTreeSet::from_iter(request.partitions.iter().flatten().copied()));
    if indexes.is_empty() {
        return Err(
            LinkErrorKind::Invalid.error("partitions is empty: omit it to copy the whole topic again")
        );
    }
    let ends = indexes.iter().map(|index| stopped_end(mirror, *index)).collect::<Result<Vec<_>, _>>()?;
    let source = context.sources.of(link)?;
    let metadata = from_source(source.metadata(Some(names))).await??;
    origin_of(&metadata, mirror)
        .map_err(|cause| unchanged(&format!("topic {name}: {cause}: omit --partitions")))?;
    let keys = Vec::from_iter(indexes.iter().map(|index| TopicPartition::new(topic.name.clone(), *index)));
    let starts = from_source(source.offsets(&metadata, &keys, OffsetBound::Start)).await?;
    let mut status = LinkSyncStatus::new(LinkSyncKind::Topics);
    for ((key, start), end) in starts.into_iter().zip(ends) {
        let start = start?;
        if start < end {
            return Err(unchanged(&format!(
                "{key} ends at offset {end}, and the source still has records from {start}; only a new topic can \
                 replace them: omit --partitions"
            )));
        }
        status.note(LinkNotice::new(
            format!(
                "{key} skips {} offsets to {start}, and deletes its earlier records",
                offsets_between(end, start)
            ),
            "consumers before that offset continue where auto.offset.reset says",
        ));
    }
    if !request.dry_run {
        commit_current(context, |image| {
            let linked = image.linked_topic(&topic.id).ok_or_else(|| unknown_topic(link, name))?;
            Ok(Some(LinkCommand::RecopyPartitions {
                topic: topic.id,
                version: linked.version,
                partitions: indexes.clone(),
            }))
        })
        .await?;
    }
    let planned = PlannedMirror {
        topic: topic.name.to_string(),
        partitions: indexes.len() as u64,
        replication_factor: topic.partitions.get(0).map_or(0, |first| first.target().count() as u64),
        configs: topic.configs.iter().map(|(name, value)| (name.clone(), printable(value))).collect(),
    };
    Ok(LinkPlan {
        done: !request.dry_run,
        topics: vec![planned],
        ..describe_plans(link, &MirrorPlans::new(), status)
    })
}

/// Returns the offset at which a partition has stopped.
fn stopped_end((topic, linked): MirrorTopic<'_>, index: i32) -> Result<i64, LinkError> {
    let name = &topic.name;
    if topic.partitions.get(index).is_none() {
        return Err(LinkErrorKind::NotFound
            .error(format!("topic {name} has no partition {index}: see `chronik topic describe {name}`")));
    }
    let stop = linked.stopped.get(&index).ok_or_else(|| {
        unchanged(&format!(
            "{name}-{index} has not stopped: `chronik link status --partitions` shows those that have"
        ))
    })?;
    stop.local_offset.ok_or_else(|| unchanged(&format!("all of topic {name} has stopped: omit --partitions")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::linked_image;

    #[test]
    fn only_named_mirrors_are_copied_again() {
        let image = linked_image();
        let rejection = |topic: &str, may_delete| {
            check_recopy(&image, image.link("old").unwrap(), &[topic.to_owned()], may_delete)
                .err()
                .map(|error| error.kind)
        };
        assert_eq!(rejection("orders", true), None);
        assert_eq!(rejection("orders", false), Some(LinkErrorKind::Conflict));
        assert_eq!(rejection("t", true), Some(LinkErrorKind::NotFound));
        assert_eq!(rejection("*", true), Some(LinkErrorKind::Invalid));
    }
}
