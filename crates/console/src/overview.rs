//! The overview page: problems and their remedies, cluster-wide throughput, and the topics and groups to look at first.

use chronik_access::{CLUSTER_NAME, Operation as Right, ResourceKind};
use chronik_http::axum::extract::State;
use chronik_http::{Requester, Routes};
use chronik_status::{ClusterStatus, TopicSummary, bytes, duration};
use maud::{Html, html};

use crate::charts::{self, per_second};
use crate::health::{cluster_problems, rate_tiles};
use crate::operations::page;
use crate::page::{ConsolePage, MenuSection, wrapping};
use crate::reports::{ClusterReport, ReportRequest, TOPICS_MAX, busiest_first};
use crate::samples::{AgedSample, Rates, TopicActivity, timeline};
use crate::state::{Console, SharedConsole};
use crate::values::number;
use crate::{groups, nodes};

/// The number of topics, and of groups.
const ROWS: usize = 8;

/// Nodes that start within this time of each other, in milliseconds, count as started together.
const STARTED_TOGETHER_MS: u64 = 60_000;

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes.add(page("/console", "console").for_authenticated(), show)
}

async fn show(State(console): State<SharedConsole>, requester: Requester) -> ConsolePage {
    let sees_cluster = requester.rights.sees(Right::Describe, ResourceKind::Cluster, CLUSTER_NAME);
    let ((report, topics), lags) = tokio::join!(
        report_and_topics(&console, &requester, sees_cluster),
        groups::furthest_behind(&console, &requester, ROWS)
    );
    let status = report.nodes.get(&console.node.node_id()).map(|own| &own.status).filter(|_| sees_cluster);
    let samples: Vec<&[AgedSample]> = report.nodes.values().map(|node| &*node.samples).collect();
    let timeline = timeline(&samples);
    let body = html! {
        h1 { "Overview" }
        @if let Some(status) = status {
            div #now data-refresh="5" {
                (cluster_problems(status, &report))
                (tiles(status, &report, timeline.last().map(|(_, rates)| rates)))
                (report.missing_note())
            }
        }
        div.columns {
            section #busiest data-refresh="5" { h2 { "Busiest topics" } (topics) }
            section #behind data-refresh="5" { h2 { "Largest consumer lag" } (lags) }
        }
        @if let Some(status) = status {
            div #charts data-refresh="5" {
                h2 { "Throughput, latency and disk" }
                (charts::traffic(&timeline, "Fullest disk"))
                (restarts(&report))
            }
            div #nodes data-refresh="5" { h2 { "Nodes" } (nodes::load(status, &report)) }
        } @else {
            p.hint { "Cluster health, nodes and charts need the Describe operation on the cluster." }
        }
    };
    ConsolePage::new(&requester, MenuSection::Overview, "Overview", body)
}

/// Collects the nodes' reports, and renders the busiest topics that the principal may describe.
async fn report_and_topics(
    console: &Console,
    requester: &Requester,
    sees_cluster: bool,
) -> (ClusterReport, Html) {
    let (node, rights) = (console.node.clone(), requester.rights.clone());
    let visible = move || node.topics(&|name| rights.sees(Right::Describe, ResourceKind::Topic, name));
    let mut topics = chronik_tasks::spawn_blocking(visible).await.unwrap_or_default();
    topics.retain(|topic| !topic.is_internal && topic.name != "_schemas");
    let all = topics.len();
    let names = |topics: &[TopicSummary]| topics.iter().map(|topic| topic.name.clone()).collect();
    let busiest = all > TOPICS_MAX;
    let request = ReportRequest {
        node: sees_cluster,
        busiest,
        topics: if busiest { Vec::new() } else { names(&topics) },
        traffic: None,
    };
    let report = ClusterReport::collect(console, &request).await;
    let mut rows = ranked(&topics, &report);
    if busiest {
        // A topic may be among the busiest of only some of its leaders, so request the totals by name.
        let chosen: Vec<TopicSummary> = rows.into_iter().map(|(topic, _)| topic).collect();
        let request = ReportRequest { topics: names(&chosen), ..ReportRequest::default() };
        rows = ranked(&chosen, &ClusterReport::collect(console, &request).await);
    }
    (report, topic_table(requester, &rows, all))
}

fn ranked(topics: &[TopicSummary], report: &ClusterReport) -> Vec<(TopicSummary, TopicActivity)> {
    let activities = report.topics();
    let activity = |topic: &TopicSummary| activities.get(topic.name.as_str()).copied().unwrap_or_default();
    let mut rows: Vec<_> = topics.iter().map(|topic| (topic, activity(topic))).collect();
    rows.sort_by(|one, other| busiest_first(&one.1, &other.1));
    rows.into_iter().take(ROWS).map(|(topic, activity)| (topic.clone(), activity)).collect()
}

fn topic_table(requester: &Requester, rows: &[(TopicSummary, TopicActivity)], all: usize) -> Html {
    html! {
        @if rows.is_empty() { p.hint { "There are no topics, or none that you may describe." } }
        @else {
            div.scroll {
                table.sortable {
                    thead { tr { th { "Topic" } th.number { "Records in" } th.number { "Records" } td {} } }
                    tbody {
                        @for (topic, activity) in rows {
                            @let figure = |text: String| html! {
                                @if activity.partitions == 0 { "unknown" }
                                @else { @if activity.partitions < topic.partitions { small { "at least" } " " } (text) }
                            };
                            tr {
                                th scope="row" { a href={ "/console/topics/" (topic.name) } { (wrapping(&topic.name)) } }
                                td.number data-sort=(activity.records_per_second) { (figure(per_second(activity.records_per_second))) }
                                td.number data-sort=(activity.records) { (figure(number(activity.records))) }
                                td.links {
                                    @if requester.rights.sees(Right::Read, ResourceKind::Topic, &topic.name) {
                                        a href={ "/console/topics/" (topic.name) "/records" } { "Browse" span.unseen { " " (topic.name) } }
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
        @if all > rows.len() { p { a href="/console/topics" { "All topics" } } }
    }
}

fn tiles(status: &ClusterStatus, report: &ClusterReport, rates: Option<&Rates>) -> Html {
    let totals = &status.totals;
    let live = status
        .brokers
        .iter()
        .filter(|broker| !broker.fenced && report.failure_of(broker.id).is_none())
        .count();
    let disks = report.nodes.values().filter_map(|node| node.disk());
    let least_free = disks.map(|(used, total)| total.saturating_sub(used)).min();
    html! {
        dl.tiles {
            div { dt { "Nodes" } dd { a href="/console/nodes" { (live) " of " (status.brokers.len()) } } }
            div { dt { "Topics" } dd { a href="/console/topics" { (number(totals.topics)) } } }
            div { dt { "Partitions" } dd { (number(totals.partitions)) } }
            div { dt { "Under-replicated" } dd.at-risk[totals.under_replicated > 0] { (number(totals.under_replicated)) } }
            (rate_tiles(rates))
            @if let Some(free) = least_free { div { dt { @if status.brokers.len() > 1 { "Least disk free" } @else { "Disk free" } } dd { (bytes(free)) } } }
        }
    }
}

/// Names the nodes whose samples do not cover the whole of the charts.
fn restarts(report: &ClusterReport) -> Html {
    let ages = || report.nodes.iter().filter_map(|(id, node)| Some((id, node.samples.first()?.0)));
    let oldest = ages().map(|(_, age)| age).max().unwrap_or(0);
    html! {
        @for (id, age) in ages().filter(|(_, age)| oldest - age > STARTED_TOGETHER_MS) {
            p.hint { "Node " (id) " started " (duration(age)) " ago, so earlier values omit it." }
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_status::BrokerStatus;

    use super::*;

    #[test]
    fn a_cluster_with_an_unreachable_node_is_not_healthy() {
        let brokers = [1, 2, 3].map(|id| BrokerStatus { id, ..BrokerStatus::default() }).into();
        let status = ClusterStatus { brokers, ..ClusterStatus::default() };
        let shown = |reason: &str| {
            let report =
                ClusterReport { missing: [(3, reason.to_owned())].into(), ..ClusterReport::default() };
            html! { (cluster_problems(&status, &report)) (tiles(&status, &report, None)) }.into_string()
        };
        let killed = shown("is unreachable");
        assert!(killed.contains("node 3 is unreachable") && killed.contains("2 of 3"), "{killed}");
        assert!(!killed.contains("healthy"), "{killed}");
        let upgrading = shown("runs an older version");
        assert!(upgrading.contains("healthy") && upgrading.contains("3 of 3"), "{upgrading}");
    }
}
