//! Cluster links: their list, pausing and resuming, and the mark on a mirror topic's page.

mod link;

use chronik_access::Operation as Right;
use chronik_http::axum::Extension;
use chronik_http::axum::extract::State;
use chronik_http::axum::response::Response;
use chronik_http::{AuditDetail, Path, Query, Requester, Routes};
use chronik_status::{LinkDescription, count};
use maud::{Html, html};

use crate::form::go_to;
use crate::operations::{direct_form, page};
use crate::page::{ConsolePage, MenuSection, PageError, command, may_with_cluster, sees_cluster, wrapping};
use crate::paging::ListWindow;
use crate::state::SharedConsole;
use crate::values::number;

const PATH: &str = "/console/links";

/// The outcome of a change. A failed one is described too, because it may have taken effect.
pub(crate) type AuditedRedirect = (Extension<AuditDetail>, Result<Response, PageError>);

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(PATH, "console_links").sees_cluster(), list)
        .add(page("/console/links/{link}", "console_link").sees_cluster(), show)
        .add(direct_form("/console/links/{link}/pause", "console_pause_link"), pause)
        .add(direct_form("/console/links/{link}/resume", "console_resume_link"), resume)
}

async fn list(State(console): State<SharedConsole>, requester: Requester) -> ConsolePage {
    let links = console.node.links();
    let body = html! {
        h1 { "Links" }
        div #links data-refresh="5" {
            @if links.is_empty() {
                p { "This cluster has no links. A link mirrors the topics of another Kafka cluster at the same offsets. To preview one:" }
                (command("chronik link create old --from kafka1:9092 --topics '*' --dry-run"))
            } @else {
                (link_table(&links))
            }
        }
    };
    ConsolePage::new(&requester, MenuSection::Links, "Links", body)
}

fn link_table(links: &[LinkDescription]) -> Html {
    html! {
        div.scroll { table {
            thead { tr { th { "Link" } th { "Source" } th { "State" } th.number { "Mirror topics" } th.number { "Promoted topics" } } }
            tbody { @for one in links { tr {
                th scope="row" { a href={ (PATH) "/" (one.name) } { (wrapping(&one.name)) } }
                td { (wrapping(&one.bootstrap_servers)) }
                td {
                    (link::state(one))
                    @if one.stopped_partitions > 0 { ", " span.failing { (count(one.stopped_partitions, "stopped partition", "stopped partitions")) } }
                }
                td.number { (number(one.mirror_topics)) }
                td.number { (number(one.promoted_topics)) }
            } } }
        } }
        p.hint { "A link's page shows its lag, and whether its source responds." }
    }
}

async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(name): Path<String>,
    Query(window): Query<ListWindow>,
) -> Result<ConsolePage, PageError> {
    let status = console.node.link_status(name.clone()).await?;
    let body = link::render(status, window, may_with_cluster(&requester, Right::Alter));
    Ok(ConsolePage::new(&requester, MenuSection::Links, format!("Link {name}"), body))
}

async fn pause(State(console): State<SharedConsole>, Path(name): Path<String>) -> AuditedRedirect {
    set_paused(&console, &name, true).await
}

async fn resume(State(console): State<SharedConsole>, Path(name): Path<String>) -> AuditedRedirect {
    set_paused(&console, &name, false).await
}

async fn set_paused(console: &SharedConsole, name: &str, paused: bool) -> AuditedRedirect {
    let outcome = console.node.set_link_paused(name.to_owned(), paused).await;
    let detail = AuditDetail::This(format!("alter link {name}: paused={paused}"));
    (Extension(detail), outcome.map(|()| go_to(&format!("{PATH}/{name}"))).map_err(PageError::from))
}

/// Renders the mark of a mirror topic. The link is named only to those who may describe the cluster.
pub(crate) fn mirror_mark(requester: &Requester, link: &str) -> Html {
    html! {
        p role="note" {
            strong { "Mirror topic" }
            @if sees_cluster(requester, Right::Describe) { " of link " a href={ (PATH) "/" (link) } { (link) } }
            ". Its records come from another cluster. Until it is promoted, it is read-only, unless the link forwards writes."
        }
    }
}
