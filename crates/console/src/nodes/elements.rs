//! The path of the node pages, and the elements that several of them show.

use chronik_access::Operation as Right;
use chronik_http::Requester;
use chronik_status::{BrokerStatus, ClusterStatus, bytes, duration};
use maud::{Html, html};

use crate::page::may_with_cluster;
use crate::reassignments;
use crate::reports::NodeReport;

pub(super) const PATH: &str = "/console/nodes";

pub(super) fn may_move(requester: &Requester, status: &ClusterStatus) -> bool {
    // A single node has nowhere to move replicas to.
    may_with_cluster(requester, Right::Alter) && status.brokers.len() > 1
}

pub(super) fn drain(broker: &BrokerStatus) -> Html {
    html! { a href={ (reassignments::PATH) "?plan=drain&node=" (broker.id) } { "Drain" span.unseen { " node " (broker.id) } } }
}

pub(super) fn percent((used, total): (u64, u64)) -> f64 {
    used as f64 / total.max(1) as f64 * 100.0
}

pub(super) fn disk_usage(disk: (u64, u64)) -> Html {
    let percent = percent(disk).round();
    html! {
        meter min="0" max="100" low="80" high="90" optimum="0" value=(percent) aria-hidden="true" {}
        " " (percent) " % used, " (bytes(disk.1.saturating_sub(disk.0))) " free"
    }
}

pub(super) fn state(status: &ClusterStatus, broker: &BrokerStatus, report: Option<&NodeReport>) -> Html {
    // The metadata leader's heartbeats to itself, such as those of a standalone node, say nothing.
    let heartbeat = broker.last_heartbeat_ms.filter(|_| broker.id != status.node_id);
    html! {
        @if broker.shutting_down { span.at-risk { "shutting down" } }
        @else if broker.fenced { span.failing { "fenced" } }
        @else if report.is_none() { span.at-risk { "no report" } }
        @else if report.is_some_and(|report| report.status.not_ready.is_some()) { span.failing { "not ready" } }
        @else { span.good { "up" } }
        @if broker.in_maintenance { ", in maintenance" }
        @if broker.cordoned { ", cordoned" }
        @if let Some(ms) = heartbeat { " " small { "last heartbeat " (duration(ms)) " ago" } }
    }
}

pub(super) fn quorum_role(status: &ClusterStatus, broker: &BrokerStatus) -> &'static str {
    if status.metadata.leader == Some(broker.id) {
        "leader"
    } else if status.metadata.voters.iter().any(|voter| voter.id == broker.id) {
        "voter"
    } else {
        "observer"
    }
}
