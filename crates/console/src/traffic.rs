//! The traffic page: the cluster's busiest topics, partitions, clients and principals. Also the traffic on a topic's page.

use std::collections::BTreeMap;

use chronik_access::{Operation as Right, ResourceKind};
use chronik_base::NodeId;
use chronik_http::axum::extract::State;
use chronik_http::{Query, Requester, Routes};
use chronik_status::{TrafficOrder, TrafficRates, TrafficReport, TrafficSource, TrafficTable};
use maud::{Html, html};
use serde::Deserialize;

use crate::operations::page;
use crate::page::{ConsolePage, MenuSection, command, sees_cluster, wrapping};
use crate::reports::{ClusterReport, OLDER_VERSION, ReportRequest, TrafficRequest};
use crate::state::{Console, SharedConsole};
use crate::values::duration;

const PATH: &str = "/console/traffic";

/// The rows of each table on the traffic page.
const ROWS: usize = 20;
/// The partitions on a topic's page.
const TOPIC_ROWS: usize = 5;

/// The figures, in the order of [`TrafficRates::texts`].
const FIGURES: [(&str, TrafficOrder); 5] = [
    ("Bytes in", TrafficOrder::BytesIn),
    ("Records in", TrafficOrder::RecordsIn),
    ("Bytes out", TrafficOrder::BytesOut),
    ("Records out", TrafficOrder::RecordsOut),
    ("Errors", TrafficOrder::Errors),
];

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes.add(page(PATH, "console_traffic").for_authenticated(), show)
}

/// The summed traffic of the nodes. It is not filtered by ACLs.
struct ClusterTraffic {
    report: TrafficReport,
    /// The nodes whose traffic is missing, and why.
    missing: BTreeMap<NodeId, String>,
}

impl ClusterTraffic {
    async fn collect(console: &Console, order: TrafficOrder, topic: Option<&str>) -> Self {
        let traffic = Some(TrafficRequest { order, topic: topic.map(str::to_owned) });
        Self::sum(
            ClusterReport::collect(console, &ReportRequest { traffic, ..ReportRequest::default() }).await,
        )
    }

    fn sum(ClusterReport { nodes, mut missing }: ClusterReport) -> Self {
        let mut reports = Vec::new();
        for (id, node) in nodes {
            match node.traffic {
                Some(report) => reports.push(report),
                None => drop(missing.insert(id, OLDER_VERSION.to_owned())),
            }
        }
        Self { report: TrafficReport::sum(&reports), missing }
    }

    fn missing_note(&self) -> Html {
        html! {
            @for (id, reason) in &self.missing {
                p.at-risk.missing { "Node " (id) " " (reason) ", so its traffic is omitted." }
            }
        }
    }
}

#[derive(Deserialize)]
struct TrafficQuery {
    #[serde(default)]
    sort: TrafficOrder,
}

async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    Query(TrafficQuery { sort }): Query<TrafficQuery>,
) -> ConsolePage {
    let mut traffic = ClusterTraffic::collect(&console, sort, None).await;
    let sees = |topic: &str| requester.rights.sees(Right::Describe, ResourceKind::Topic, topic);
    for table in [&mut traffic.report.topics, &mut traffic.report.partitions] {
        let all = table.rows.len();
        table.rows.retain(|row| row.source.topic.as_deref().is_some_and(sees));
        // A node chooses its rows without regard to ACLs, so it may have omitted the only ones that are visible.
        table.is_approximate |= table.has_more && table.rows.len() < all;
    }
    traffic.report.rank(sort, ROWS);
    let (report, sees_clients) = (&traffic.report, sees_cluster(&requester, Right::Describe));
    let section = |title: &str, column: &str, rows: &TrafficTable, empty: &str| {
        html! {
            h2 { (title) }
            @if rows.rows.is_empty() { p.hint { (empty) } }
            (table(column, rows, Some(sort)))
        }
    };
    let (no_topics, no_clients) = ("No topic that you may describe has traffic.", "No client has traffic.");
    let body = html! {
        h1 { "Traffic" }
        div #traffic data-refresh="5" {
            (traffic.missing_note())
            @if sees_clients { (tiles(&report.total())) }
            p.hint {
                "Averages of the last " (duration(report.window_ms())) ", without replication. "
                @if sort == TrafficOrder::Bytes { "Ranked by bytes in and out." } @else { a href=(PATH) { "Rank by bytes in and out" } }
            }
            (section("Topics", "Topic", &report.topics, no_topics))
            (section("Partitions", "Partition", &report.partitions, no_topics))
            @if sees_clients {
                (section("Clients", "Client id", &report.clients, no_clients))
                (section("Principals", "Principal", &report.principals, no_clients))
            } @else {
                h2 { "Clients and principals" }
                p { "You are not authorized to view them: that needs Describe on the cluster." }
            }
        }
        @if sees_clients { (command(&format!("chronik top --sort {}", sort.name()))) }
    };
    ConsolePage::new(&requester, MenuSection::Traffic, "Traffic", body)
}

/// Renders a topic's traffic and its busiest partitions. The caller must have authorized the principal to describe it.
pub(crate) async fn of_topic(console: &Console, topic: &str) -> Html {
    let mut traffic = ClusterTraffic::collect(console, TrafficOrder::Bytes, Some(topic)).await;
    traffic.report.rank(TrafficOrder::Bytes, TOPIC_ROWS);
    html! {
        div.section-head { h2 { "Traffic" } a href=(PATH) { "Busiest topics and clients" } }
        (traffic.missing_note())
        (tiles(&traffic.report.total()))
        p.hint { "Averages of the last " (duration(traffic.report.window_ms())) ", without replication." }
        (table("Partition", &traffic.report.partitions, None))
    }
}

fn tiles(rates: &TrafficRates) -> Html {
    html! {
        dl.tiles.topic-tiles {
            @for ((label, _), text) in FIGURES.iter().zip(rates.texts()) { div { dt { (label) } dd { (text) "/s" } } }
        }
    }
}

/// Renders a table. With an `order`, it is one of the traffic page: its headings sort, and its topics are links.
fn table(column: &str, table: &TrafficTable, order: Option<TrafficOrder>) -> Html {
    html! {
        @if !table.rows.is_empty() {
            div.scroll {
                table.stacked.traffic {
                    thead { tr {
                        th scope="col" { (column) }
                        @for (label, figure) in FIGURES {
                            th.number scope="col" aria-sort=[(order == Some(figure)).then_some("descending")] {
                                @if order.is_some() { a.sort href={ "?sort=" (figure.name()) } { (label) } } @else { (label) }
                            }
                        }
                    } }
                    tbody {
                        @for row in &table.rows {
                            tr {
                                th scope="row" { (name(&row.source, order.is_some())) }
                                @for ((label, _), text) in FIGURES.iter().zip(row.per_second.texts()) {
                                    td.number data-label=(label) { (text) "/s" }
                                }
                            }
                        }
                    }
                }
            }
        }
        @if table.is_approximate {
            p.hint { "A node has too many of these to report each, so rows may be missing, and figures too low." }
        } @else if table.has_more {
            p.hint { "These are the busiest " (table.rows.len()) "." }
        }
    }
}

fn name(source: &TrafficSource, is_linked: bool) -> Html {
    let principal = source.principal.as_deref().unwrap_or_default();
    html! {
        @if let Some(topic) = &source.topic {
            @let label = source.partition.map_or_else(|| topic.clone(), |index| format!("{topic}-{index}"));
            @if is_linked { a href={ "/console/topics/" (topic) } { (wrapping(label)) } } @else { (wrapping(label)) }
        } @else if let Some(client_id) = &source.client_id {
            @if client_id.is_empty() { "–" } @else { bdi { (wrapping(client_id)) } }
            " " small { bdi { (wrapping(principal)) } }
        } @else {
            (wrapping(principal))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_of_an_older_version_is_named_as_missing() {
        let report = |json| serde_json::from_str(json).unwrap();
        let current = r#"{"traffic":{"nodes":[{"id":1,"per_second":{"bytes_in":2.5}}]}}"#;
        let nodes = [(1, report(current)), (2, report(r#"{"samples":[],"topics":[]}"#))].into();
        let traffic =
            ClusterTraffic::sum(ClusterReport { nodes, missing: [(3, "is fenced".to_owned())].into() });
        assert_eq!(traffic.report.total(), TrafficRates { bytes_in: 2.5, ..TrafficRates::default() });
        let note = traffic.missing_note().into_string();
        assert!(note.contains("Node 2 runs an older version") && note.contains("Node 3 is fenced"), "{note}");
    }
}
