//! One node's page: its problems, charts, disk, replication and settings.

use std::cmp::Reverse;

use chronik_access::{Operation as Right, ResourceKind};
use chronik_base::NodeId;
use chronik_client::protocol::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult};
use chronik_client::{ClientError, To};
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, Path, Requester};
use chronik_rest::client_of;
use chronik_status::{BrokerStatus, ClusterStatus, PartitionStatus, Problem, bytes, count, duration};
use maud::{Html, html};

use super::elements::{disk_usage, drain, may_move, quorum_role, state};
use super::settings::{self, SettingsScope};
use super::timeout::within_timeout;
use crate::charts;
use crate::configs::changed_values;
use crate::health::{problems, rate_tiles};
use crate::page::{ConsolePage, MenuSection, PageError, prose, wrappable, wrapping};
use crate::reports::{NodeReport, ReportRequest, report_of};
use crate::samples::timeline;
use crate::state::SharedConsole;
use crate::values::number;

/// The maximum number of topics by size, and of partitions that need attention.
const TOPICS_MAX: usize = 10;
const PARTITIONS_MAX: usize = 50;

pub(super) async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(id): Path<NodeId>,
    RawQuery(query): RawQuery,
) -> Result<ConsolePage, PageError> {
    let status = console.node.status();
    let Some(broker) = status.broker(id) else {
        return Err(ApiError::new(
            StatusCode::NOT_FOUND,
            "not_found",
            format!("node {id} is not registered"),
        )
        .into());
    };
    let (report, directories, settings) = tokio::join!(
        report_of(&console, id, &ReportRequest { node: true, ..ReportRequest::default() }),
        within_timeout(log_directories(&requester, id)),
        settings::load_if_authorized(&requester, id),
    );
    let title = format!("Node {id}");
    let body = html! {
        div.title { h1 { (title) } @if may_move(&requester, &status) { (drain(broker)) } }
        @if let Some(Ok(settings)) = &settings { (changed_values(query.as_deref(), settings)) }
        div #node data-refresh="10" {
            p { (broker.address) @if let Some(rack) = &broker.rack { ", rack " (rack) } ": " (state(&status, broker, report.as_ref().ok())) }
            @match &report {
                Ok(report) => { (problems(&report.status.problems.iter().collect::<Vec<&Problem>>(), "This node reports no problems.")) }
                Err(reason) => {
                    p.at-risk.missing { (title) " " (reason) ", so its charts are missing." }
                    @if !status.problems.is_empty() { (problems(&status.problems.iter().collect::<Vec<&Problem>>(), "")) }
                }
            }
            (tiles(&status, broker, report.as_ref().ok()))
            @if let Ok(report) = &report {
                h2 { "Throughput, latency and disk" }
                (charts::traffic(&timeline(&[&report.samples]), "Disk usage"))
            }
            h2 { "Disk" }
            @match &directories {
                Ok(directories) => { @for directory in directories { (disk(&requester, directory)) } }
                Err(reason) => { p.at-risk { "The replica sizes are missing: " (prose(reason)) } }
            }
            h2 { "Replication" }
            (partitions(&status, id))
            @if let Ok(report) = &report { (followers(&report.status)) }
        }
        div.section-head { h2 { "Settings" } (settings::cluster_link(&requester)) }
        @match settings {
            Some(Ok(settings)) => { (settings::render(&requester, SettingsScope::Node(id), settings)) }
            None => { p.hint { "Settings need the DescribeConfigs operation on the cluster." } }
            Some(Err(reason)) => { p.at-risk { "The settings are missing: " (prose(&reason)) } }
        }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Nodes, title, body))
}

async fn log_directories(
    requester: &Requester,
    id: NodeId,
) -> Result<Vec<DescribeLogDirsResult>, ClientError> {
    let response =
        client_of(requester).send(To::Broker(id), &DescribeLogDirsRequest { topics: None }).await?;
    ClientError::check(response.error_code, None, || format!("node {id}"))?;
    Ok(response.results)
}

fn tiles(status: &ClusterStatus, broker: &BrokerStatus, report: Option<&NodeReport>) -> Html {
    html! {
        dl.tiles {
            div { dt { "Leaders" } dd { (number(broker.leaders)) } }
            div { dt { "Replicas" } dd { (number(broker.replicas)) } }
            div { dt { "Quorum role" } dd { (quorum_role(status, broker)) } }
            @if let Some(report) = report {
                (rate_tiles(report.rates().as_ref()))
                div { dt { "Uptime" } dd { (duration(report.status.uptime_ms)) } }
                div { dt { "Version" } dd { (report.status.version) } }
            }
        }
    }
}

fn disk(requester: &Requester, directory: &DescribeLogDirsResult) -> Html {
    if directory.error_code != 0 {
        return html! { p { "Log directory " code { (wrappable(&directory.log_dir)) } " is " strong { "offline" } "." } };
    }
    let unsigned = |size: i64| u64::try_from(size).unwrap_or(0);
    let sizes = directory.topics.iter().map(|topic| {
        let size = topic.partitions.iter().map(|partition| unsigned(partition.partition_size));
        (&*topic.name, topic.partitions.len(), size.fold(0, u64::saturating_add))
    });
    let mut topics: Vec<(&str, usize, u64)> = sizes.filter(|(_, replicas, _)| *replicas > 0).collect();
    let logs = topics.iter().map(|(.., size)| *size).fold(0, u64::saturating_add);
    topics.retain(|(name, ..)| requester.rights.sees(Right::Describe, ResourceKind::Topic, name));
    topics.sort_by_key(|(.., size)| Reverse(*size));
    let (total, free) = (unsigned(directory.total_bytes), unsigned(directory.usable_bytes));
    html! {
        p {
            @if total > 0 { (disk_usage((total.saturating_sub(free), total))) " of " (bytes(total)) ". " }
            "Replicas take " (bytes(logs)) " in " code { (wrappable(&directory.log_dir)) }
            @if directory.is_cordoned { " (cordoned)" }
        }
        @if !topics.is_empty() {
            div.scroll {
                table.sortable.narrow {
                    thead { tr { th { "Largest topics" } th.number { "Replicas" } th.number { "Local size" } } }
                    tbody {
                        @for (name, replicas, size) in topics.iter().take(TOPICS_MAX) {
                            tr {
                                th scope="row" { a href={ "/console/topics/" (name) } { (wrapping(name)) } }
                                td.number data-sort=(replicas) { (number(*replicas as u64)) }
                                td.number data-sort=(size) { (bytes(*size)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Renders the node's partitions that are offline, under-replicated or being reassigned.
fn partitions(status: &ClusterStatus, id: NodeId) -> Html {
    let own: Vec<&PartitionStatus> =
        status.partitions.iter().filter(|partition| partition.replicas.contains(&id)).collect();
    let list = |ids: &[NodeId]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    html! {
        @if own.is_empty() && status.partitions_left_out == 0 { p.good { "All partitions on this node are fully replicated." } }
        @if !own.is_empty() {
            div.scroll {
                table.sortable.unbroken {
                    thead { tr { th { "Partition" } th { "State" } th { "Leader" } th { "Replicas" } th { "ISR" } } }
                    tbody {
                        @for partition in own.iter().take(PARTITIONS_MAX) {
                            tr {
                                th scope="row" { a href={ "/console/topics/" (partition.topic) } { (wrapping(partition.name())) } }
                                td {
                                    @if partition.is_offline() { span.failing { "offline" } }
                                    @else if partition.is_under_min_isr() { span.failing { "below min ISR" } }
                                    @else if partition.is_under_replicated() { span.at-risk { "under-replicated" } }
                                    @else { "reassigning" }
                                }
                                td { (partition.leader.map_or("none".to_owned(), |leader| leader.to_string())) }
                                td { (list(&partition.replicas)) }
                                td { (list(&partition.isr)) @if !partition.isr.contains(&id) { " " small { "without this node" } } }
                            }
                        }
                    }
                }
            }
        }
        @if own.len() > PARTITIONS_MAX { p.hint { "And " (count((own.len() - PARTITIONS_MAX) as u64, "more partition", "more partitions")) "." } }
        @if status.partitions_left_out > 0 {
            p.hint { (number(status.partitions_left_out)) " further partitions of the cluster need attention, and may be on this node." }
        }
    }
}

/// Renders the lag of the nodes that replicate from this one.
fn followers(status: &ClusterStatus) -> Html {
    html! {
        @if !status.followers.is_empty() {
            div.scroll {
                table.sortable.unbroken.narrow {
                    thead { tr { th { "Follower" } th.number { "In sync" } th.number { "Lag" } th.number { "Time lag" } th { "Cause" } } }
                    tbody {
                        @for follower in &status.followers {
                            tr {
                                th scope="row" data-sort=(follower.id) { a href={ (super::elements::PATH) "/" (follower.id) } { "Node " (follower.id) } }
                                td.number data-sort=(follower.in_sync) { (number(follower.in_sync)) " of " (number(follower.partitions)) }
                                td.number data-sort=(follower.lag_bytes) { (bytes(follower.lag_bytes)) }
                                td.number data-sort=(follower.lag_ms_max) { (duration(follower.lag_ms_max)) }
                                td { (follower.cause.as_deref().unwrap_or("–")) }
                            }
                        }
                    }
                }
            }
        }
    }
}
