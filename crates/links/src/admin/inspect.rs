//! Collects a link's status, on request after a sync.

use chronik_status::{LinkStatus, LinkStatusRequest};

use super::lookup::{find_link, find_topics, latest_image};
use crate::blockers::paused_notice;
use crate::calls::ControllerCall;
use crate::controller::LinkController;
use crate::error::{LinkError, LinkErrorKind};
use crate::report::ControllerReport;
use crate::status::{LinkView, link_status};

pub(crate) async fn status(
    controller: &LinkController,
    name: &str,
    request: LinkStatusRequest,
) -> Result<LinkStatus, LinkError> {
    let image = latest_image(&controller.context).await;
    let link = find_link(&image, name)?;
    let topics = find_topics(&image, link, &request.topics)?;
    let mirrors: Vec<_> = topics.iter().copied().filter(|(_, linked)| !linked.state.is_promoted()).collect();
    let (mut reports, report) = tokio::join!(
        controller.reporter.collect(&image, &mirrors),
        controller.call::<ControllerReport>(ControllerCall::Report { link: link.id.0 }),
    );
    let report = report.unwrap_or_else(|error| {
        reports.failures.push(format!("syncs, groups and late writes are unknown: {error}"));
        ControllerReport::default()
    });
    let wall_ms = controller.context.node.wall_ms();
    let view = LinkView { link, patterns: &request.topics, reports: &reports, controller: &report, wall_ms };
    Ok(link_status(&image, &view, &topics, request.partitions))
}

pub(crate) async fn sync(controller: &LinkController, name: &str) -> Result<LinkStatus, LinkError> {
    let image = latest_image(&controller.context).await;
    let link = find_link(&image, name)?;
    if let Some(notice) = paused_notice(link) {
        return Err(LinkErrorKind::Conflict.error(notice.to_string()));
    }
    let synced = controller.call::<()>(ControllerCall::SyncAll { link: link.id.0 }).await;
    synced.map_err(|error| LinkErrorKind::Unavailable.error(error))?;
    status(controller, name, LinkStatusRequest::default()).await
}
