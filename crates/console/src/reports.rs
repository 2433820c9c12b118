//! Collects each node's own figures, for cluster-wide totals and for the node pages.
//!
//! Nodes exchange [`ReportRequest`] and [`NodeReport`] as JSON, also across versions, so fields are only added. Reports
//! are not filtered by ACLs: the page that shows them does that.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_base::{CallError, NodeId};
use chronik_status::{ClusterStatus, TrafficOrder, TrafficReport};
use maud::{Html, html};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::backend::ConsoleBackend;
use crate::samples::{AgedSample, MetricsHistory, MetricsSample, Rates, TopicActivity};
use crate::state::Console;

/// How long a page waits for another node's report.
const TIMEOUT: Duration = Duration::from_millis(1_500);

/// Why a node that is up may have no report.
pub(crate) const OLDER_VERSION: &str = "runs an older version";

/// The maximum number of topics in a report.
pub(crate) const TOPICS_MAX: usize = 200;

/// The parts of a report that a page needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReportRequest {
    /// The node's status and samples.
    pub(crate) node: bool,
    /// The node's busiest topics, instead of `topics`.
    pub(crate) busiest: bool,
    pub(crate) topics: Vec<String>,
    pub(crate) traffic: Option<TrafficRequest>,
}

/// Requests a node's recent traffic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TrafficRequest {
    pub(crate) order: TrafficOrder,
    /// Only this topic, and no clients.
    pub(crate) topic: Option<String>,
}

/// What only a node itself knows.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NodeReport {
    /// Its view of the cluster, without partitions.
    pub(crate) status: ClusterStatus,
    /// Oldest first.
    pub(crate) samples: Vec<AgedSample>,
    /// The partitions that it leads, by topic.
    topics: Vec<(String, TopicActivity)>,
    /// A node of an older version omits it.
    pub(crate) traffic: Option<TrafficReport>,
}

impl NodeReport {
    fn new(node: &dyn ConsoleBackend, history: &MetricsHistory, request: &ReportRequest) -> Self {
        let mut report = Self::default();
        if request.node {
            report.status = ClusterStatus { partitions: Vec::new(), ..node.status() };
            report.samples = history.until(node.sample());
        }
        if request.busiest || !request.topics.is_empty() {
            let named: HashSet<&str> = request.topics.iter().map(String::as_str).collect();
            let (led, now) =
                (node.led_topics(&|name| request.busiest || named.contains(name)), Instant::now());
            report.topics =
                led.iter().map(|topic| (topic.name.clone(), history.activity(topic, now))).collect();
            report.topics.sort_by(|one, other| busiest_first(&one.1, &other.1));
            report.topics.truncate(TOPICS_MAX);
        }
        report.traffic =
            request.traffic.as_ref().map(|wanted| node.traffic(wanted.order, wanted.topic.as_deref()));
        report
    }

    /// Returns the current rates, once there are two samples.
    pub(crate) fn rates(&self) -> Option<Rates> {
        Rates::at(&self.samples, 0)
    }

    /// Returns the used and total bytes of the node's disk, if its OS reports them.
    pub(crate) fn disk(&self) -> Option<(u64, u64)> {
        let (_, MetricsSample { disk, .. }) = self.samples.last()?;
        (disk.1 > 0).then_some(*disk)
    }
}

/// Orders topics by throughput, then by size.
pub(crate) fn busiest_first(one: &TopicActivity, other: &TopicActivity) -> std::cmp::Ordering {
    other.records_per_second.total_cmp(&one.records_per_second).then(other.records.cmp(&one.records))
}

/// Builds this node's report on a blocking thread, since it visits every partition.
async fn own_report(
    node: Arc<dyn ConsoleBackend>,
    history: Arc<MetricsHistory>,
    request: ReportRequest,
) -> Result<NodeReport, String> {
    let report = chronik_tasks::spawn_blocking(move || NodeReport::new(&*node, &history, &request));
    report.await.map_err(|error| format!("failed to build its report: {error}"))
}

/// Handles another node's [`ConsoleBackend::call`].
///
/// # Errors
/// The request is malformed.
pub async fn handle_peer_call(
    node: Arc<dyn ConsoleBackend>,
    history: Arc<MetricsHistory>,
    request: Bytes,
) -> Result<Bytes, String> {
    let request = serde_json::from_slice(&request).map_err(|error| error.to_string())?;
    let report = own_report(node, history, request).await?;
    serde_json::to_vec(&report).map(Bytes::from).map_err(|error| error.to_string())
}

/// Requests one node's report. The error completes the sentence "Node 2 …".
pub(crate) fn report_of(
    console: &Console,
    id: NodeId,
    request: &ReportRequest,
) -> impl Future<Output = Result<NodeReport, String>> + Send + use<> {
    let (node, history, request) = (console.node.clone(), console.history.clone(), request.clone());
    async move {
        if id == node.node_id() {
            return own_report(node, history, request).await;
        }
        let request = serde_json::to_vec(&request).unwrap_or_default();
        let response = node.call(id, &request, TIMEOUT).await.map_err(|error| reason(&error))?;
        serde_json::from_slice(&response).map_err(|error| format!("sent an invalid report: {error}"))
    }
}

fn reason(error: &CallError) -> String {
    match error {
        CallError::UnknownNode(_) | CallError::Disconnected { .. } => "is unreachable".to_owned(),
        CallError::TimedOut { .. } => format!("did not respond within {} ms", TIMEOUT.as_millis()),
        CallError::Refused { .. } if error.is_unknown_call() => OLDER_VERSION.to_owned(),
        CallError::Refused { problem, .. } => format!("rejected the request ({problem})"),
        CallError::InvalidResponse { problem, .. } => format!("sent an invalid response ({problem})"),
    }
}

/// The reports of all nodes.
#[derive(Debug, Default)]
pub(crate) struct ClusterReport {
    pub(crate) nodes: BTreeMap<NodeId, NodeReport>,
    /// The nodes without a report, and why.
    pub(crate) missing: BTreeMap<NodeId, String>,
}

impl ClusterReport {
    /// Requests all reports at once. It does not wait for fenced nodes.
    pub(crate) async fn collect(console: &Console, request: &ReportRequest) -> Self {
        let (mut all, mut calls) = (Self::default(), JoinSet::new());
        for (id, is_fenced) in console.node.brokers() {
            if is_fenced && id != console.node.node_id() {
                all.missing.insert(id, "is fenced".to_owned());
            } else {
                let report = report_of(console, id, request);
                calls.spawn(async move { (id, report.await) });
            }
        }
        for (id, report) in calls.join_all().await {
            match report {
                Ok(report) => drop(all.nodes.insert(id, report)),
                Err(reason) => drop(all.missing.insert(id, reason)),
            }
        }
        all
    }

    /// Sums each topic's figures over its leaders.
    pub(crate) fn topics(&self) -> BTreeMap<&str, TopicActivity> {
        let mut topics: BTreeMap<&str, TopicActivity> = BTreeMap::new();
        for (name, activity) in self.nodes.values().flat_map(|report| &report.topics) {
            let sum = topics.entry(name).or_default();
            sum.partitions = sum.partitions.saturating_add(activity.partitions);
            sum.records = sum.records.saturating_add(activity.records);
            sum.records_per_second += activity.records_per_second;
        }
        topics
    }

    /// Returns why a node failed to report. An older version is no failure.
    pub(crate) fn failure_of(&self, id: NodeId) -> Option<&str> {
        self.missing.get(&id).map(String::as_str).filter(|reason| *reason != OLDER_VERSION)
    }

    /// Names the nodes that the figures omit.
    pub(crate) fn missing_note(&self) -> Html {
        html! {
            @for (id, reason) in &self.missing {
                p.at-risk.missing { "Node " (id) " " (reason) ", so its traffic and disk are omitted." }
            }
        }
    }
}
