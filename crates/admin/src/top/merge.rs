//! Sums the nodes' traffic reports.

use std::collections::BTreeMap;

use chronik_base::NodeId;
use chronik_status::{TrafficOrder, TrafficRates, TrafficReport};
use serde::Serialize;

use crate::cluster_view::{NodeResult, NodeView};
use crate::output::printable;

/// The traffic of the nodes that responded.
#[derive(Serialize)]
pub(super) struct ClusterTraffic {
    /// Whether `silent` has any nodes.
    pub(super) is_partial: bool,
    /// The nodes whose traffic is missing.
    pub(super) silent: Vec<NodeView>,
    pub(super) per_second: TrafficRates,
    #[serde(flatten)]
    pub(super) report: TrafficReport,
}

/// Keeps the first `limit` rows of each table. It fails if no node has reported.
pub(super) fn merge(
    responses: BTreeMap<NodeId, (String, NodeResult<TrafficReport>)>,
    order: TrafficOrder,
    limit: usize,
) -> anyhow::Result<ClusterTraffic> {
    let (mut reports, mut silent) = (Vec::new(), Vec::new());
    for (id, (address, response)) in responses {
        // A node that is advertised at another node's address must not make that one count twice.
        let response = response.and_then(|report| match report.nodes.iter().find(|node| node.id != id) {
            Some(other) => Err(format!("responded as node {}", other.id)),
            None => Ok(report),
        });
        match response {
            Ok(report) => reports.push(report),
            Err(reason) => silent.push(NodeView { id, address, silent: Some(reason), ..NodeView::default() }),
        }
    }
    if reports.is_empty() {
        let reasons = Vec::from_iter(silent.iter().map(silent_node));
        anyhow::bail!("no node reported its traffic: {}", reasons.join("; "));
    }
    let mut report = TrafficReport::sum(&reports);
    report.rank(order, limit);
    Ok(ClusterTraffic { is_partial: !silent.is_empty(), silent, per_second: report.total(), report })
}

/// Names a node without a report, and the reason.
pub(super) fn silent_node(node: &NodeView) -> String {
    printable(&format!(
        "node {} at {}: {}",
        node.id,
        node.address,
        node.silent.as_deref().unwrap_or_default()
    ))
}
