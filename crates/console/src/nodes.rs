//! The nodes page: state, load, leadership, and the metadata quorum.

mod elements;
mod node;
mod settings;
mod timeout;

use chronik_http::axum::extract::State;
use chronik_http::{Requester, Routes};
use chronik_status::{ClusterStatus, count, duration};
use maud::{Html, html};

use self::elements::{PATH, disk_usage, drain, may_move, percent, quorum_role, state};
use crate::charts::{bytes_per_second, milliseconds, per_second};
use crate::operations::{page, page_form};
use crate::page::{ConsolePage, MenuSection, command, wrapping};
use crate::reports::{ClusterReport, NodeReport, ReportRequest};
use crate::state::SharedConsole;
use crate::values::number;
use crate::{health, reassignments};

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(PATH, "console_nodes").sees_cluster(), list)
        .add(page("/console/nodes/{id}", "console_node").sees_cluster(), node::show)
        .add(page_form("/console/nodes/{id}/settings", "console_alter_node"), settings::alter_node)
        .add(page(settings::CLUSTER_PATH, "console_settings").for_authenticated(), settings::show_cluster)
        .add(page_form(settings::CLUSTER_PATH, "console_alter_cluster"), settings::alter_cluster)
}

async fn list(State(console): State<SharedConsole>, requester: Requester) -> ConsolePage {
    let report =
        ClusterReport::collect(&console, &ReportRequest { node: true, ..ReportRequest::default() }).await;
    let status = console.node.status();
    let may_move = may_move(&requester, &status);
    let body = html! {
        div.section-head { h1 { "Nodes" } (settings::cluster_link(&requester)) }
        div #nodes data-refresh="5" {
            (health::cluster_problems(&status, &report))
            (load(&status, &report))
            (report.missing_note())
            h2 { "Placement" }
            div.scroll {
                table.sortable.unbroken {
                    thead { tr {
                        th { "Node" } th { "Address" } th { "Rack" } th.number { "Leaders" } th.number { "Replicas" }
                        th { "Quorum role" } th { "Version" } th.number { "Uptime" } @if may_move { td {} }
                    } }
                    tbody {
                        @for broker in &status.brokers {
                            @let own = report.nodes.get(&broker.id).map(|node| &node.status);
                            tr {
                                th scope="row" data-sort=(broker.id) { (broker.id) }
                                td { (wrapping(&broker.address)) }
                                td { (broker.rack.as_deref().unwrap_or("–")) }
                                td.number data-sort=(broker.leaders) { (number(broker.leaders)) }
                                td.number data-sort=(broker.replicas) { (number(broker.replicas)) }
                                td { (quorum_role(&status, broker)) }
                                td { (own.map_or("–", |own| &own.version)) }
                                (figure(own.map(|own| own.uptime_ms as f64), |ms| duration(ms as u64)))
                                @if may_move { td.links { (drain(broker)) } }
                            }
                        }
                    }
                }
            }
            @if may_move { (balance(&status)) }
            p.hint { "Node " (status.node_id) " served this page." }
        }
        (command("chronik cluster status"))
    };
    ConsolePage::new(&requester, MenuSection::Nodes, "Nodes", body)
}

/// Renders each node's state, throughput and disk.
pub(crate) fn load(status: &ClusterStatus, report: &ClusterReport) -> Html {
    html! {
        div.scroll {
            table.sortable.unbroken {
                thead { tr {
                    th { "Node" } th { "State" } th.number { "Records in" } th.number { "Bytes in" } th.number { "Bytes out" }
                    th.number { "Produce latency" } th { "Disk" }
                } }
                tbody {
                    @for broker in &status.brokers {
                        @let node = report.nodes.get(&broker.id);
                        @let rates = node.and_then(NodeReport::rates);
                        @let disk = node.and_then(NodeReport::disk);
                        tr {
                            th scope="row" data-sort=(broker.id) { a href={ (PATH) "/" (broker.id) } { "Node " (broker.id) } }
                            td { (state(status, broker, node)) }
                            (figure(rates.map(|rates| rates.records_in), per_second))
                            (figure(rates.map(|rates| rates.bytes_in), bytes_per_second))
                            (figure(rates.map(|rates| rates.bytes_out), bytes_per_second))
                            (figure(rates.and_then(|rates| rates.latency_ms()), milliseconds))
                            td data-sort=(disk.map_or(-1.0, percent)) { @if let Some(disk) = disk { (disk_usage(disk)) } @else { "–" } }
                        }
                    }
                }
            }
        }
    }
}

/// Renders a sortable cell.
fn figure(value: Option<f64>, format: fn(f64) -> String) -> Html {
    html! { td.number data-sort=(value.unwrap_or(-1.0)) { (value.map_or("–".to_owned(), format)) } }
}

/// Renders the balancing actions.
fn balance(status: &ClusterStatus) -> Html {
    let (moving, misled) = (status.totals.reassigning, status.totals.not_led_by_preferred);
    html! {
        p.actions {
            a href={ (reassignments::PATH) "?plan=rebalance" } { "Rebalance replicas" }
            @if moving > 0 { a href=(reassignments::PATH) { (count(moving, "partition is being reassigned", "partitions are being reassigned")) } }
        }
        @if misled > 0 {
            form.actions method="post" action="/console/moves/leaders" {
                span { (count(misled, "partition is", "partitions are")) " not on the preferred leader." }
                button.quiet { "Elect preferred leaders" }
            }
        }
    }
}
