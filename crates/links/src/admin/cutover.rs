//! Starts promotions and failovers, and waits until the controller has finished them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_base::{Timestamp, TopicId};
use chronik_meta::{Image, Link, LinkCommand, MirrorState, MirrorTransition};
use chronik_status::{
    CUTOVER_TIMEOUT_DEFAULT_MS, CUTOVER_TIMEOUT_MAX_MS, CutoverRequest, CutoverResponse, LinkNotice,
    LinkSyncStatus, count, names,
};
use tokio::time::{Instant, timeout};

use super::late_writes::{count_late_writes, unknown_writes_notice};
use super::lookup::{commit_current, find_link, find_topics, latest_image, latest_report};
use super::producers::await_quiet;
use crate::blockers::{
    consumers_notice, deleted_notice, namesakes_notice, new_groups_notice, paused_notice, schemas_notice,
    stop_notice, unknown_groups_notice, unmirrored_notice,
};
use crate::calls::ControllerCall;
use crate::context::{LinkContext, MirrorTopic};
use crate::controller::{
    LinkController, find_namesakes, groups_blocker, provisional_ends, select_new, transition, watched_since,
};
use crate::error::{LinkError, LinkErrorKind};
use crate::report::ControllerReport;
use crate::source::printable;
use crate::status::{add_late_writes, cutover_response};
use crate::sync::{UnsyncedState, hidden_groups};

const TIMEOUT_MIN_MS: u64 = 1_000;
/// The time for sealing or rolling back after a drain's deadline.
const COMPLETION_MS: u64 = 10_000;
/// How long a check before the drain may wait for the source.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_OFFSETS: &str = "before such a group starts, check its offsets and configs with `chronik group describe`, and set them with `chronik group reset-offsets` and `alter`";

pub(crate) async fn promote(
    controller: &LinkController,
    name: &str,
    request: CutoverRequest,
) -> Result<CutoverResponse, LinkError> {
    let (context, timeout_ms) = (&*controller.context, check_request(&request)?);
    let (started, allows_active_groups) = (Instant::now(), request.allow_active_groups);
    let limit = || CHECK_TIMEOUT.min(Duration::from_millis(timeout_ms).saturating_sub(started.elapsed()));
    check_findings(controller, name, &request, limit()).await?;
    let image = latest_image(context).await;
    let link = find_link(&image, name)?;
    let mut topics = find_topics(&image, link, &request.topics)?;
    let ids: Vec<TopicId> = topics.iter().map(|(topic, _)| topic.id).collect();
    topics.retain(|(_, linked)| linked.state == MirrorState::Mirroring);
    let mut diverged = Vec::new();
    if !topics.is_empty() {
        let report = latest_report(controller, link).await;
        diverged.extend(report.diverged_notice(link).into_iter().chain(report.differing_notice(link)));
        check_running(link, &topics)?;
        let (groups, mirrors) = tokio::join!(
            timeout(limit(), check_groups(context, link, &topics, allows_active_groups)),
            timeout(limit(), check_mirrors(context, &image, link, &request.topics)),
        );
        let has_timed_out = groups.is_err();
        groups.unwrap_or(Ok(()))?;
        let left_ms = timeout_ms.saturating_sub(started.elapsed().as_millis() as u64);
        reject_as(
            LinkErrorKind::Source,
            (left_ms == 0).then(|| {
                LinkNotice::new(
                    format!("the source did not respond within {timeout_ms} ms"),
                    "raise --timeout or, if the source is lost, use `chronik link failover`",
                )
            }),
        )?;
        reject_as(
            LinkErrorKind::Source,
            (has_timed_out && !allows_active_groups).then(|| unknown_groups_notice("listing them timed out")),
        )?;
        mirrors.unwrap_or_else(|_| Err(unknown_topics("listing them timed out")))?;
        reject(await_quiet(controller, link, &topics, request.allow_active_producers).await.err())?;
        let now_ms = controller.call::<Timestamp>(ControllerCall::WallClock).await;
        let deadline_ms =
            now_ms.map_err(|error| LinkErrorKind::Unavailable.error(error))?.saturating_add_unsigned(left_ms);
        commit_current(context, |image| {
            let due = resolve(image, &ids)?
                .into_iter()
                .filter(|(_, linked)| linked.state == MirrorState::Mirroring);
            Ok(change_to(
                MirrorState::Draining { deadline_ms, allows_active_groups },
                due.map(|mirror| transition(mirror, BTreeMap::new())).collect(),
            ))
        })
        .await?;
    }
    let (response, left_behind) = tokio::join!(
        wait(context, name, &ids, timeout_ms + COMPLETION_MS),
        unsynced_state(context, link, &topics)
    );
    let mut response = response?;
    response.notices.extend(diverged.into_iter().map(|notice| LinkNotice::new(notice.what, CHECK_OFFSETS)));
    response.notices.extend(left_behind.into_notices());
    let report = latest_report(controller, link).await;
    response.notices.extend(new_groups_notice(&report.new_groups, &topics).filter(|_| !allows_active_groups));
    response.notices.extend(deleted_notice(&image, link, &request.topics));
    if topics.len() < ids.len() {
        report_late_writes(context, link, &ids, report, &mut response).await;
    }
    Ok(response)
}

pub(crate) async fn failover(
    controller: &LinkController,
    name: &str,
    request: CutoverRequest,
) -> Result<CutoverResponse, LinkError> {
    let (context, timeout_ms) = (&*controller.context, check_request(&request)?);
    let image = latest_image(context).await;
    let link = find_link(&image, name)?;
    let mut topics = find_topics(&image, link, &request.topics)?;
    let ids: Vec<TopicId> = topics.iter().map(|(topic, _)| topic.id).collect();
    topics.retain(|(_, linked)| linked.state.follows_source());
    let (reports, local, before) = tokio::join!(
        controller.reporter.collect(&image, &topics),
        local_groups(context, link, &topics),
        latest_report(controller, link)
    );
    commit_current(context, |image| {
        let due = resolve(image, &ids)?.into_iter().filter(|(_, linked)| linked.state.follows_source());
        let due = due.map(|mirror| transition(mirror, provisional_ends(mirror, &reports)));
        Ok(change_to(MirrorState::Sealing { is_failover: true }, due.collect()))
    })
    .await?;
    let (response, left_behind) =
        tokio::join!(wait(context, name, &ids, timeout_ms), unsynced_state(context, link, &topics));
    let (mut response, report) = (response?, latest_report(controller, link).await);
    let unmirrored = report.unmirrored_notices(&image, link, &request.topics);
    if topics.len() < ids.len() {
        report_late_writes(context, link, &ids, report, &mut response).await;
    }
    let stops = topics.iter().filter_map(|mirror| first_stop(name, *mirror));
    response.notices.extend(stops.chain(unmirrored).map(|notice| LinkNotice::new(notice.what, "")));
    if !topics.is_empty() {
        // The failover has outlasted any election that hid them.
        let local = match local {
            Err(_) => local_groups(context, link, &topics).await,
            found => found,
        };
        let unsynced = before.unsynced_notices(link).into_iter().map(|notice| notice.what);
        let used = used_groups(local, before).filter(|_| link.settings.syncs_offsets);
        response
            .notices
            .extend(used.into_iter().chain(unsynced).map(|what| LinkNotice::new(what, CHECK_OFFSETS)));
    }
    response.notices.extend(left_behind.into_notices());
    Ok(response)
}

/// Finds what stays at the source, unless the request only repeats a cutover.
async fn unsynced_state(context: &LinkContext, link: &Link, topics: &[MirrorTopic<'_>]) -> UnsyncedState {
    if topics.is_empty() {
        UnsyncedState::default()
    } else {
        Box::pin(UnsyncedState::find(context, link)).await
    }
}

/// Returns the link's groups that have been used in this cluster. It needs neither the source nor the controller.
async fn local_groups(
    context: &LinkContext,
    link: &Link,
    topics: &[MirrorTopic<'_>],
) -> Result<BTreeSet<String>, String> {
    if topics.is_empty() || !link.settings.syncs_offsets {
        return Ok(BTreeSet::new());
    }
    let topics = topics.iter().map(|(topic, _)| topic.name.to_string()).collect();
    let groups = context.broker.local_groups(topics).await?;
    Ok(groups.into_iter().filter(|id| link.settings.groups.matches(id)).collect())
}

/// Names the groups that continue from offsets of their own.
fn used_groups(local: Result<BTreeSet<String>, String>, report: ControllerReport) -> Option<String> {
    let mut groups = local.clone().unwrap_or_default();
    groups.extend(report.diverged_groups.into_keys().chain(report.differing_groups.into_keys()));
    let groups = Vec::from_iter(groups.iter().map(|id| printable(id)));
    let subject = count(groups.len() as u64, "group was", "groups were");
    let known =
        format!("{subject} used in this cluster, and did not follow the source ({})", names(&groups, 0));
    match (local, groups.is_empty()) {
        (Ok(_), is_empty) => (!is_empty).then_some(known),
        (Err(error), true) => Some(format!("groups that were used here are unknown: {error}")),
        (Err(error), false) => Some(format!("{known}; others are unknown: {error}")),
    }
}

/// Updates the results of earlier cutovers with what the source has received since, or else with `report`.
async fn report_late_writes(
    context: &LinkContext,
    link: &Link,
    ids: &[TopicId],
    mut report: ControllerReport,
    response: &mut CutoverResponse,
) {
    let (image, wall_ms) = (context.metadata.image(), context.node.wall_ms());
    let failure = count_late_writes(context, link, &mut report).await;
    add_late_writes(&link.name, response, &report);
    let mut promoted =
        ids.iter().filter_map(|id| image.linked_topic(id)).filter(|linked| linked.state.is_promoted());
    let has_expired = promoted.any(|linked| watched_since(linked, wall_ms).is_none());
    if let Some(cause) = failure.or_else(|| has_expired.then(|| "it is watched for only 24 hours".to_owned()))
    {
        response.notices.push(unknown_writes_notice(&cause));
    }
}

/// Returns the request's timeout.
fn check_request(request: &CutoverRequest) -> Result<u64, LinkError> {
    if request.topics.is_empty() {
        return Err(LinkErrorKind::Invalid
            .error("a cutover cannot be undone: name its topics (--topics, where '*' means all)"));
    }
    match request.timeout_ms.unwrap_or(CUTOVER_TIMEOUT_DEFAULT_MS) {
        timeout_ms @ TIMEOUT_MIN_MS..=CUTOVER_TIMEOUT_MAX_MS => Ok(timeout_ms),
        other => Err(LinkErrorKind::Invalid.error(format!(
            "the timeout is {other} ms, but must be from {TIMEOUT_MIN_MS} to {CUTOVER_TIMEOUT_MAX_MS} ms"
        ))),
    }
}

fn first_stop(link: &str, (topic, linked): MirrorTopic<'_>) -> Option<LinkNotice> {
    linked.stopped.iter().next().map(|(index, stop)| stop_notice(link, &topic.name, *index, *stop))
}

fn reject(blocker: Option<LinkNotice>) -> Result<(), LinkError> {
    reject_as(LinkErrorKind::Conflict, blocker)
}

fn reject_as(kind: LinkErrorKind, blocker: Option<LinkNotice>) -> Result<(), LinkError> {
    blocker.map_or(Ok(()), |notice| Err(not_promoted(kind, &notice)))
}

fn not_promoted(kind: LinkErrorKind, notice: &LinkNotice) -> LinkError {
    kind.error(format!("nothing was promoted: {notice}"))
}

/// Rejects a promotion that would only block producers until its timeout.
fn check_running(link: &Link, topics: &[MirrorTopic<'_>]) -> Result<(), LinkError> {
    reject(paused_notice(link).or_else(|| topics.iter().find_map(|mirror| first_stop(&link.name, *mirror))))
}

/// Rejects a promotion for what the periodic syncs have found, unless that was corrected since.
async fn check_findings(
    controller: &LinkController,
    name: &str,
    request: &CutoverRequest,
    limit: Duration,
) -> Result<(), LinkError> {
    let link = find_link(&*latest_image(&controller.context).await, name)?.clone();
    // A group may be behind the start time, which no drain corrects.
    if known_blocker(controller, name, request).await?.is_none() && link.settings.start_ms.is_none() {
        return Ok(());
    }
    let _ = timeout(limit, controller.call::<()>(ControllerCall::SyncAll { link: link.id.0 })).await;
    reject(known_blocker(controller, name, request).await?)
}

/// Describes a requested topic that has no mirror, lacks a group's offset or its schemas, or still gets commits.
async fn known_blocker(
    controller: &LinkController,
    name: &str,
    request: &CutoverRequest,
) -> Result<Option<LinkNotice>, LinkError> {
    let (image, patterns) = (latest_image(&controller.context).await, &request.topics);
    let link = find_link(&image, name)?;
    let mut topics = match find_topics(&image, link, patterns) {
        // The name may be that of a topic without a mirror.
        Err(error) if error.kind == LinkErrorKind::NotFound => Vec::new(),
        found => found?,
    };
    let report = latest_report(controller, link).await;
    topics.retain(|(_, linked)| linked.state == MirrorState::Mirroring);
    let blocker = report
        .unmirrored_notices(&image, link, patterns)
        .into_iter()
        .next()
        .or_else(|| topics.iter().find_map(|(topic, _)| report.offsets_blocker(link, &topic.name)))
        .or_else(|| topics.iter().find_map(|(topic, _)| schemas_notice(link, topic)))
        .or_else(|| consumers_notice(&report.committing, &topics).filter(|_| !request.allow_active_groups));
    Ok(blocker)
}

/// Finds the topics that a pattern would omit because the link has not synced since their creation.
async fn check_mirrors(
    context: &LinkContext,
    image: &Image,
    link: &Link,
    patterns: &[String],
) -> Result<(), LinkError> {
    if !patterns.iter().any(|pattern| pattern.contains('*')) {
        return Ok(());
    }
    let source = context.sources.of(link).map_err(|error| unknown_topics(&error.to_string()))?;
    let metadata = source.metadata(None).await.map_err(|error| unknown_topics(&error.to_string()))?;
    let audit_topic = context.settings.fixed.audit_topic.as_deref();
    let new = select_new(image, link, audit_topic, &metadata, &mut LinkSyncStatus::default());
    let causes = new.into_iter().map(|name| (name.to_owned(), "the link has not created it yet".to_owned()));
    reject(unmirrored_notice(image, link, patterns, &causes.collect()))?;
    reject(namesakes_notice(image, link, patterns, &find_namesakes(context, link, &source, &metadata).await))
}

fn unknown_topics(cause: &str) -> LinkError {
    let notice = LinkNotice::new(
        format!("the source's topics are unknown: {cause}"),
        "retry, or name the topics without *; if the source is lost, use `chronik link failover`",
    );
    not_promoted(LinkErrorKind::Source, &notice)
}

/// Rejects a promotion that would leave offsets or consumers behind. The final sync repeats these checks.
async fn check_groups(
    context: &LinkContext,
    link: &Link,
    topics: &[MirrorTopic<'_>],
    allows_active_groups: bool,
) -> Result<(), LinkError> {
    let source = context.sources.of(link)?;
    if link.settings.syncs_offsets {
        reject(hidden_groups(link, &source).await.ok().flatten())?;
    }
    if allows_active_groups {
        return Ok(());
    }
    groups_blocker(link, &source, topics)
        .await
        .map_or(Ok(()), |(kind, notice)| Err(not_promoted(kind, &notice)))
}

fn change_to(state: MirrorState, topics: Vec<MirrorTransition>) -> Option<LinkCommand> {
    (!topics.is_empty()).then_some(LinkCommand::ChangeState { state, rollback: None, topics })
}

fn resolve<'a>(image: &'a Image, ids: &[TopicId]) -> Result<Vec<MirrorTopic<'a>>, LinkError> {
    let topics: Option<Vec<_>> =
        ids.iter().map(|id| image.topic_by_id(id).zip(image.linked_topic(id))).collect();
    topics.ok_or_else(|| {
        LinkErrorKind::Conflict.error(
            "a topic was deleted during the cutover: `chronik link status` has the state of the others",
        )
    })
}

async fn wait(
    context: &LinkContext,
    link: &str,
    ids: &[TopicId],
    limit_ms: u64,
) -> Result<CutoverResponse, LinkError> {
    let settled = context.metadata.quorum().wait_for(|image| {
        ids.iter()
            .filter_map(|id| image.linked_topic(id))
            .all(|linked| linked.state == MirrorState::Mirroring || linked.state.is_promoted())
    });
    tokio::select! {
        biased;
        _ = timeout(Duration::from_millis(limit_ms), settled) => {}
        () = context.node.closing() => {}
    }
    outcome(&context.metadata.image(), link, ids)
}

fn outcome(image: &Image, link: &str, ids: &[TopicId]) -> Result<CutoverResponse, LinkError> {
    let topics = resolve(image, ids)?;
    let rolled_back: Vec<_> =
        topics.iter().filter(|(_, linked)| linked.state == MirrorState::Mirroring).collect();
    let Some(reason) = rolled_back.iter().find_map(|(_, linked)| linked.rollback.as_deref()) else {
        return Ok(cutover_response(link, &topics));
    };
    let rolled_back: Vec<String> = rolled_back.iter().map(|(topic, _)| topic.name.to_string()).collect();
    Err(LinkErrorKind::Conflict.error(format!(
        "the promotion of {} timed out and was rolled back: {reason}",
        names(&rolled_back, 0)
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ORDERS, linked_image, orders};

    #[test]
    fn a_cutover_needs_topics_and_a_bounded_timeout() {
        let check = |timeout_ms| {
            check_request(&CutoverRequest { topics: vec!["*".into()], timeout_ms, ..Default::default() }).ok()
        };
        assert_eq!([None, Some(0), Some(u64::MAX)].map(check), [Some(30_000), None, None]);
        assert!(check_request(&CutoverRequest::default()).is_err());
    }

    #[test]
    fn a_rollback_is_an_error_with_its_reason() {
        let mut image = linked_image();
        for (state, rollback) in [
            (MirrorState::Draining { deadline_ms: 1, allows_active_groups: false }, None),
            (MirrorState::Mirroring, Some("busy".to_owned())),
        ] {
            assert!(!outcome(&image, "old", &[ORDERS]).unwrap().done);
            let topics = vec![transition(orders(&image), BTreeMap::new())];
            image.apply(&LinkCommand::ChangeState { state, rollback, topics }.into());
        }
        let error = outcome(&image, "old", &[ORDERS]).unwrap_err();
        assert_eq!(error.message, "the promotion of orders timed out and was rolled back: busy");
    }
}
