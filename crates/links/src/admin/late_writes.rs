//! Counts on request what the source has received since a cutover.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_meta::Link;
use chronik_status::LinkNotice;
use tokio::time::timeout;

use crate::blockers::paused_notice;
use crate::context::LinkContext;
use crate::controller::late_writes;
use crate::report::ControllerReport;

/// The source may be lost.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Updates the late writes in `report`. Returns why there may be more.
pub(super) async fn count_late_writes(
    context: &LinkContext,
    link: &Link,
    report: &mut ControllerReport,
) -> Option<String> {
    let (image, wall_ms) = (context.metadata.image(), context.node.wall_ms());
    let (late, failure) = match (paused_notice(link), context.sources.of(link)) {
        (Some(paused), _) => (BTreeMap::new(), Some(paused.what)),
        (None, Err(error)) => (BTreeMap::new(), Some(error.to_string())),
        (None, Ok(source)) => timeout(TIMEOUT, late_writes(&image, link, &source, wall_ms))
            .await
            .unwrap_or_else(|_| (BTreeMap::new(), Some("the source did not respond".to_owned()))),
    };
    report.late_writes.extend(late);
    failure
}

pub(super) fn unknown_writes_notice(cause: &str) -> LinkNotice {
    LinkNotice::new(format!("later writes at the source are unknown: {cause}"), "")
}
