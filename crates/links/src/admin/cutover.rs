//! Starts promotions and failovers, and waits until the controller has finished them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_base::{Timestamp, TopicId};
use chronik_meta::{Image, Link, LinkCommand, MirrorState, MirrorTransition};
use chronik_status::{
    CUTOVER_TIMEOUT_DEFAULT_MS, CUTOVER_TIMEOUT_MAX_MS, CutoverRequest, CutoverResponse, LinkNotice, names,
};
use tokio::time::{Instant, timeout};

use super::lookup::{commit_current, find_link, find_topics, latest_image};
use crate::blockers::{groups_notice, paused_notice, stop_notice};
use crate::calls::ControllerCall;
use crate::context::{LinkContext, MirrorTopic};
use crate::controller::{LinkController, active_groups, provisional_ends, transition};
use crate::error::{LinkError, LinkErrorKind};
use crate::report::ControllerReport;
use crate::status::{add_late_writes, cutover_response};
use crate::sync::hidden_groups;

const TIMEOUT_MIN_MS: u64 = 1_000;
/// The time for sealing or rolling back after a drain's deadline.
const COMPLETION_MS: u64 = 10_000;
/// How long the source may take to list its active groups.
const GROUPS_TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_REMEDY: &str =
    "retry, or pass --allow-active-groups; if the source is lost, use `chronik link failover`";

pub(crate) async fn promote(
    controller: &LinkController,
    name: &str,
    request: CutoverRequest,
) -> Result<CutoverResponse, LinkError> {
    let (context, timeout_ms) = (&*controller.context, check_request(&request)?);
    let image = latest_image(context).await;
    let link = find_link(&image, name)?;
    let mut topics = find_topics(&image, link, &request.topics)?;
    let ids: Vec<TopicId> = topics.iter().map(|(topic, _)| topic.id).collect();
    topics.retain(|(_, linked)| linked.state == MirrorState::Mirroring);
    let mut warning = None;
    if !topics.is_empty() {
        check_running(link, &topics)?;
        let (started, limit) = (Instant::now(), GROUPS_TIMEOUT.min(Duration::from_millis(timeout_ms)));
        let checked = timeout(limit, check_groups(context, link, &topics, request.allow_active_groups)).await;
        let has_timed_out = checked.is_err();
        warning = checked.unwrap_or(Ok(None))?;
        let left_ms = timeout_ms.saturating_sub(started.elapsed().as_millis() as u64);
        reject((left_ms == 0).then(|| {
            LinkNotice::new(
                format!("the source did not respond within {timeout_ms} ms"),
                "raise --timeout or, if the source is lost, use `chronik link failover`",
            )
        }))?;
        reject(
            (has_timed_out && !request.allow_active_groups)
                .then(|| unknown_groups("listing them timed out", RETRY_REMEDY)),
        )?;
        let now_ms = controller.call::<Timestamp>(ControllerCall::WallClock).await;
        let deadline_ms =
            now_ms.map_err(|error| LinkErrorKind::Unavailable.error(error))?.saturating_add_unsigned(left_ms);
        commit_current(context, |image| {
            let due = resolve(image, &ids)?
                .into_iter()
                .filter(|(_, linked)| linked.state == MirrorState::Mirroring);
            Ok(change_to(
                MirrorState::Draining { deadline_ms },
                due.map(|mirror| transition(mirror, BTreeMap::new())).collect(),
            ))
        })
        .await?;
    }
    let mut response = wait(context, name, &ids, timeout_ms + COMPLETION_MS).await?;
    response.notices.extend(warning);
    if topics.len() < ids.len() {
        report_late_writes(controller, link, &mut response).await;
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
    let reports = controller.reporter.collect(&image, &topics).await;
    commit_current(context, |image| {
        let due = resolve(image, &ids)?.into_iter().filter(|(_, linked)| linked.state.follows_source());
        let due = due.map(|mirror| transition(mirror, provisional_ends(mirror, &reports)));
        Ok(change_to(MirrorState::Sealing { is_failover: true }, due.collect()))
    })
    .await?;
    let mut response = wait(context, name, &ids, timeout_ms).await?;
    if topics.len() < ids.len() {
        report_late_writes(controller, link, &mut response).await;
    }
    let stops = topics.iter().filter_map(|mirror| first_stop(name, *mirror));
    response.notices.extend(stops.map(|notice| LinkNotice::new(notice.what, "")));
    Ok(response)
}

/// Updates the results of earlier cutovers with what the source has received since.
async fn report_late_writes(controller: &LinkController, link: &Link, response: &mut CutoverResponse) {
    match controller.call::<ControllerReport>(ControllerCall::Report { link: link.id.0 }).await {
        Ok(report) => add_late_writes(&link.name, response, &report),
        Err(error) => response
            .notices
            .push(LinkNotice::new(format!("later writes at the source are unknown: {error}"), "")),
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
    blocker.map_or(Ok(()), |notice| {
        Err(LinkErrorKind::Conflict.error(format!("nothing was promoted: {notice}")))
    })
}

/// Rejects a promotion that would only block producers until its timeout.
fn check_running(link: &Link, topics: &[MirrorTopic<'_>]) -> Result<(), LinkError> {
    reject(paused_notice(link).or_else(|| topics.iter().find_map(|mirror| first_stop(&link.name, *mirror))))
}

/// Rejects a promotion that would leave offsets or consumers behind. Returns a warning if the consumers are unknown.
async fn check_groups(
    context: &LinkContext,
    link: &Link,
    topics: &[MirrorTopic<'_>],
    allows_active_groups: bool,
) -> Result<Option<LinkNotice>, LinkError> {
    let source = context.sources.of(link)?;
    // The final sync repeats this check, so its failure can be ignored here.
    let hidden = hidden_groups(link, &source).await.ok().flatten();
    let hidden_cause = hidden.is_some().then_some("the link's principal may not describe them all");
    reject(hidden.filter(|_| link.settings.syncs_offsets))?;
    if allows_active_groups {
        return Ok(None);
    }
    let selected: BTreeSet<&str> = topics.iter().map(|(topic, _)| &*topic.name).collect();
    let is_selected = |name: &str| selected.contains(name);
    let (groups, failure) = active_groups(&source, &is_selected).await;
    reject(groups_notice(&groups))?;
    reject(failure.map(|cause| unknown_groups(&cause, RETRY_REMEDY)))?;
    Ok(hidden_cause.map(|cause| unknown_groups(cause, "")))
}

fn unknown_groups(cause: &str, remedy: &str) -> LinkNotice {
    LinkNotice::new(format!("groups may still consume at the source: {cause}"), remedy)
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
            (MirrorState::Draining { deadline_ms: 1 }, None),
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
