//! Creates, changes and deletes links.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::random;
use chronik_meta::{
    Command, FIRST_COPY_LEVEL, FeatureLevel, Image, LINK_LEVEL, Link, LinkCommand, LinkSettings,
    check_link_name,
};
use chronik_status::{
    LinkChanges, LinkCreateRequest, LinkDescription, LinkNotice, LinkPlan, LinkSyncKind, LinkSyncStatus,
    PlannedMirror,
};
use tokio::time::timeout;

use super::late_writes::{count_late_writes, unknown_writes_notice};
use super::lookup::{commit_current, find_link, latest_image, latest_report};
use super::permissions::missing_permissions;
use super::settings::{changed, resumption};
use crate::blockers::paused_notice;
use crate::broker_api::SchemaSyncMode;
use crate::calls::ControllerCall;
use crate::context::{LinkContext, has_same_connection};
use crate::controller::{
    LinkController, MirrorPlans, PlanMode, plan_topics, select_new, summarize, watched_since,
};
use crate::error::{LinkError, LinkErrorKind};
use crate::source::{Source, SourceMetadata, printable};
use crate::status::describe;
use crate::sync::dry_run;

/// How long one step of a request may wait for the source.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long `alter` waits for the source to report permissions.
const PERMISSIONS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn from_source<T>(step: impl Future<Output = T>) -> Result<T, LinkError> {
    timeout(SOURCE_TIMEOUT, step).await.map_err(|_| {
        let seconds = SOURCE_TIMEOUT.as_secs();
        LinkErrorKind::Source.error(format!(
            "reading from the source took more than {seconds} s: \
             check that this node can reach all its brokers"
        ))
    })
}

pub(crate) async fn create(
    controller: &LinkController,
    request: LinkCreateRequest,
) -> Result<LinkPlan, LinkError> {
    let context = &*controller.context;
    let image = latest_image(context).await;
    let settings = Arc::new(check_new(&image, &request)?);
    check_start_time(context, &image, &request.settings)?;
    let source = context.sources.uncached(&request.name, &settings, None)?;
    let metadata = from_source(source.metadata(None)).await??;
    let (id, created, source_cluster_id) =
        (random::uuid(), context.node.wall_ms(), metadata.cluster_id.clone());
    let command =
        LinkCommand::Create { name: request.name.clone(), id, created, source_cluster_id, settings };
    let link = tentative_link(&image, &request.name, &command.clone().into())?;
    let mut plan = preview(controller, &link, &source, &metadata).await?;
    if request.dry_run {
        return Ok(plan);
    }
    context.commit(command).await?;
    let synced = controller.call::<()>(ControllerCall::SyncTopics { link: id.0 }).await;
    let image = latest_image(context).await;
    if let Some(topics) = plan.syncs.first_mut()
        && image.topics_of_link(id).count() < plan.topics.len()
    {
        let action = synced.err().unwrap_or_else(|| format!("see `chronik link status {}`", link.name));
        topics.note(LinkNotice::new("not all mirror topics exist yet", action));
    }
    Ok(LinkPlan { done: true, ..plan })
}

/// Checks what needs no source, and returns the new link's settings.
fn check_new(image: &Image, request: &LinkCreateRequest) -> Result<LinkSettings, LinkError> {
    check_link_name(&request.name)?;
    if request.settings.bootstrap_servers.is_none()
        || request.settings.topics.as_ref().is_none_or(Vec::is_empty)
    {
        return Err(LinkErrorKind::Invalid
            .error("a link needs bootstrap_servers (--from) and topics (--topics, where '*' means all)"));
    }
    check_level(image, LINK_LEVEL, "links")?;
    changed(&LinkSettings::default(), &request.settings, image.data_node_count())
}

/// Returns the link that `command` would create. The metadata rejects a name that is taken, and this cluster as a source.
fn tentative_link(image: &Image, name: &str, command: &Command) -> Result<Arc<Link>, LinkError> {
    image.check(command)?;
    let mut image = image.clone();
    image.apply(command);
    find_link(&image, name).cloned()
}

async fn preview(
    controller: &LinkController,
    link: &Arc<Link>,
    source: &Source,
    metadata: &SourceMetadata,
) -> Result<LinkPlan, LinkError> {
    let (context, mut status) = (&*controller.context, LinkSyncStatus::new(LinkSyncKind::Topics));
    let audit_topic = context.settings.fixed.audit_topic.as_deref();
    let names = select_new(&context.metadata.image(), link, audit_topic, metadata, &mut status);
    let plans = from_source(plan_topics(context, link, source, metadata, &names, PlanMode::Follow)).await?;
    status.error = from_source(missing_permissions(source, &names, link.settings.forwards_writes)).await??;
    let mut plan = describe_plans(link, &plans, status);
    let topics: BTreeSet<String> = plan.topics.iter().map(|planned| planned.topic.clone()).collect();
    let schemas = async {
        match link.settings.syncs_schemas {
            true => Some(from_source(controller.schemas.sync(link, source, SchemaSyncMode::DryRun)).await),
            false => None,
        }
    };
    let (others, schemas) = tokio::join!(dry_run(context, link, source, &topics), schemas);
    plan.syncs.extend(others);
    plan.syncs.extend(
        schemas.map(|schemas| {
            schemas.unwrap_or_else(|error| LinkSyncStatus::failed(LinkSyncKind::Schemas, error))
        }),
    );
    Ok(plan)
}

pub(super) fn describe_plans(link: &Link, plans: &MirrorPlans, mut status: LinkSyncStatus) -> LinkPlan {
    summarize(plans, &mut status);
    if let Some(notice) = paused_notice(link) {
        status.note(notice);
    }
    let topics = plans.values().flat_map(|plan| &plan.commands).filter_map(|command| match command {
        LinkCommand::CreateTopic(new) => Some(PlannedMirror {
            topic: new.name.clone(),
            partitions: new.partitions.len() as u64,
            replication_factor: new.partitions.first().map_or(0, |first| first.replicas.len() as u64),
            configs: new.configs.iter().map(|(name, value)| (name.clone(), printable(value))).collect(),
        }),
        _ => None,
    });
    LinkPlan {
        done: false,
        source_cluster_id: printable(&link.source_cluster_id),
        topics: topics.collect(),
        syncs: vec![status],
    }
}

pub(crate) async fn alter(
    context: &LinkContext,
    name: &str,
    changes: LinkChanges,
) -> Result<LinkDescription, LinkError> {
    let image = latest_image(context).await;
    let link = find_link(&image, name)?;
    let settings = changed(&link.settings, &changes, image.data_node_count())?;
    check_start_time(context, &image, &changes)?;
    // Unchanged properties are tried and committed too, so that the outcome does not confirm a guessed secret.
    if changes.properties.is_some() || !has_same_connection(&link.settings, &settings) {
        let source = context.sources.uncached(name, &settings, Some(&link.source_cluster_id))?;
        if !settings.paused {
            from_source(source.metadata(Some(&[]))).await??;
            check_mirrors(&image, link, &source, settings.forwards_writes).await?;
        }
    } else if changes.forward_writes == Some(true) && !settings.paused {
        let source = context.sources.of(link)?;
        check_mirrors(&image, link, &source, true).await?;
    }
    commit_current(context, |image| {
        let current = find_link(image, name)?;
        let settings = Arc::new(changed(&current.settings, &changes, image.data_node_count())?);
        Ok(Some(LinkCommand::Alter { link: link.id, version: current.version, settings }))
    })
    .await?;
    if changes.paused == Some(false) {
        resume_partitions(context, link).await?;
    }
    let image = context.metadata.image();
    Ok(describe(&image, find_link(&image, name)?))
}

/// Rejects settings that the source's ACLs do not allow for the link's mirrors. An outage does not prevent the change.
async fn check_mirrors(
    image: &Image,
    link: &Link,
    source: &Source,
    forwards_writes: bool,
) -> Result<(), LinkError> {
    let topics: Vec<&str> = image
        .topics_of_link(link.id)
        .filter(|(_, linked)| linked.state.follows_source())
        .map(|(topic, _)| &*topic.name)
        .collect();
    match timeout(PERMISSIONS_TIMEOUT, missing_permissions(source, &topics, forwards_writes)).await {
        Ok(Ok(Some(missing))) => {
            Err(unchanged(&format!("{missing}, or pause the link to alter it without this check")))
        }
        _ => Ok(()),
    }
}

pub(super) fn unchanged(cause: &str) -> LinkError {
    LinkErrorKind::Conflict.error(format!("nothing was changed: {cause}"))
}

async fn resume_partitions(context: &LinkContext, link: &Link) -> Result<(), LinkError> {
    let commands: Vec<Command> =
        context.metadata.image().topics_of_link(link.id).filter_map(resumption).map(Command::from).collect();
    if !commands.is_empty() {
        for result in context.metadata.commit(commands).await {
            result?;
        }
    }
    Ok(())
}

/// Describes the records that only the source has, which nothing reports afterwards.
pub(crate) async fn delete(controller: &LinkController, name: &str) -> Result<Vec<LinkNotice>, LinkError> {
    let (context, image) = (&*controller.context, latest_image(&controller.context).await);
    let link = find_link(&image, name)?;
    let command = LinkCommand::Delete { link: link.id };
    image.check(&command.clone().into())?;
    let mut report = latest_report(controller, link).await;
    let failure = count_late_writes(context, link, &mut report).await;
    context.commit(command).await?;
    let wall_ms = context.node.wall_ms();
    let is_watched =
        image.topics_of_link(link.id).any(|(_, linked)| watched_since(linked, wall_ms).is_some());
    let unknown = failure.filter(|_| is_watched).map(|cause| unknown_writes_notice(&cause));
    let unmirrored = report.unmirrored_notices(&image, link, &[]).into_iter();
    let unmirrored = unmirrored.map(|notice| LinkNotice::new(notice.what, ""));
    let late = report.late_writes.iter().map(|(topic, writes)| writes.notice(topic));
    Ok(late.chain(unknown).chain(unmirrored).collect())
}

/// Rejects a start time that the cluster cannot store, or that was given in another unit.
fn check_start_time(context: &LinkContext, image: &Image, changes: &LinkChanges) -> Result<(), LinkError> {
    const DAY_MS: i64 = 86_400_000;
    let Some(time_ms) = changes.start_time_ms.filter(|time_ms| *time_ms != 0) else { return Ok(()) };
    if time_ms > context.node.wall_ms() + DAY_MS {
        return Err(LinkErrorKind::Invalid.error(format!(
            "the start time {time_ms} is in the future: give a past one, in milliseconds since the Unix epoch"
        )));
    }
    if (1_000_000_000..100_000_000_000).contains(&time_ms) {
        return Err(LinkErrorKind::Invalid.error(format!(
            "the start time {time_ms} looks like seconds: give milliseconds since the Unix epoch"
        )));
    }
    check_level(image, FIRST_COPY_LEVEL, "start times")
}

pub(super) fn check_level(image: &Image, level: FeatureLevel, subject: &str) -> Result<(), LinkError> {
    if image.level() >= level {
        return Ok(());
    }
    Err(LinkErrorKind::Conflict.error(format!(
        "{subject} require metadata level {level}, but the cluster is at level {}: upgrade all nodes, and run \
         `chronik cluster upgrade finalize`",
        image.level()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::linked_image;

    #[test]
    fn a_link_needs_a_new_name_and_another_cluster() {
        let image = linked_image();
        let is_accepted = |name: &str, source_cluster_id: String| {
            let settings = image.link("old").unwrap().settings.clone();
            let command = LinkCommand::Create {
                name: name.into(),
                id: random::uuid(),
                created: 0,
                source_cluster_id,
                settings,
            };
            tentative_link(&image, name, &command.into()).is_ok()
        };
        assert!(is_accepted("new", "other".into()));
        assert!(!is_accepted("old", "other".into()));
        assert!(!is_accepted("new", image.cluster_id().to_string()));
    }
}
