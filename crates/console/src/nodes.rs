//! The nodes page: addresses, leadership, and the metadata quorum.

use chronik_access::Operation as Right;
use chronik_http::Requester;
use chronik_http::axum::extract::State;
use chronik_status::{ClusterStatus, count, duration};
use maud::{Markup, html};

use crate::SharedConsole;
use crate::page::{ConsolePage, MenuSection, may_with_cluster};
use crate::reassignments;
use crate::values::number;

pub(crate) async fn show(State(console): State<SharedConsole>, requester: Requester) -> ConsolePage {
    let status = console.node.status();
    let leader = status.metadata.leader;
    // A single node has nowhere to move replicas to.
    let may_move = may_with_cluster(&requester, Right::Alter) && status.brokers.len() > 1;
    let body = html! {
        h1 { "Nodes" }
        div #nodes data-refresh="5" {
            (crate::overview::problems(&status))
            div.scroll {
                table {
                    thead { tr {
                        th { "Node" } th { "Address" } th { "Rack" } th { "State" } th.number { "Leaders" } th.number { "Replicas" }
                        th { "Quorum role" } @if may_move { td {} }
                    } }
                    tbody {
                        @for broker in &status.brokers {
                            tr {
                                th scope="row" { (broker.id) }
                                td { (broker.address) }
                                td { (broker.rack.as_deref().unwrap_or("–")) }
                                td {
                                    @if broker.shutting_down { span.at-risk { "shutting down" } }
                                    @else if broker.fenced { span.failing { "fenced" } }
                                    @else { span.good { "up" } }
                                    @if let Some(ms) = broker.last_heartbeat_ms { " " small { "last heartbeat " (duration(ms)) " ago" } }
                                }
                                td.number { (number(broker.leaders)) }
                                td.number { (number(broker.replicas)) }
                                td {
                                    @if leader == Some(broker.id) { "leader" }
                                    @else if status.metadata.voters.iter().any(|voter| voter.id == broker.id) { "voter" }
                                    @else { "observer" }
                                }
                                @if may_move { td { a href={ (reassignments::PATH) "?plan=drain&node=" (broker.id) } { "Drain" span.unseen { " node " (broker.id) } } } }
                            }
                        }
                    }
                }
            }
            @if may_move { (balance(&status)) }
            p.hint {
                "Node " (status.node_id) " served this page; Chronik " (status.version) ", uptime "
                (duration(status.uptime_ms)) ". CLI equivalent: " code { "chronik cluster status" }
            }
        }
    };
    ConsolePage::new(&requester, MenuSection::Nodes, "Nodes", body)
}

/// Renders the balancing actions.
fn balance(status: &ClusterStatus) -> Markup {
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
