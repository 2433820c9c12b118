//! The topic list, and topic creation.

use chronik_access::{Operation as Right, ResourceKind};
use chronik_client::NewTopic;
use chronik_http::axum::extract::State;
use chronik_http::axum::response::Response;
use chronik_http::{Query, Requester, Routes};
use chronik_rest::client_of;
use chronik_status::TopicSummary;
use maud::{Markup, html};
use serde::Deserialize;

use crate::SharedConsole;
use crate::form::{Form, go_to};
use crate::page::{ConsolePage, MenuSection, PageError, may_with_cluster, page, page_form};
use crate::paging::ListWindow;
use crate::values::number;

const PATH: &str = "/console/topics";

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(PATH, "console_topics").for_authenticated(), list)
        .add(page_form(PATH, "console_create_topic"), create)
}

/// The query of the topic list.
#[derive(Deserialize)]
struct TopicListQuery {
    /// Text that the topic name must contain.
    #[serde(default)]
    find: String,
    #[serde(default)]
    from: usize,
}

async fn list(
    State(console): State<SharedConsole>,
    requester: Requester,
    Query(filter): Query<TopicListQuery>,
) -> ConsolePage {
    let find = filter.find.trim().to_lowercase();
    // Use the node's own view: a Metadata request would return every partition of every topic.
    let sees = |name: &str| requester.rights.sees(Right::Describe, ResourceKind::Topic, name);
    let mut topics = console.node.topics(&sees);
    let (all, partitions) = (topics.len(), topics.iter().map(|topic| topic.partitions).sum::<usize>());
    topics.retain(|topic| topic.name.to_lowercase().contains(&find));
    // The topics are already sorted by name.
    topics.sort_by_key(|topic| topic.is_internal);
    let query: String = form_urlencoded::byte_serialize(find.as_bytes()).collect();
    let part = ListWindow { from: filter.from };
    let body = html! {
        h1 { "Topics" }
        nav #favourites aria-label="Favourites" hidden {}
        form.bar method="get" data-find="topics" {
            label { "Filter " input type="search" name="find" value=(filter.find) placeholder="topic name" autofocus; }
            button { "Show" }
            span.hint { (number(all as u64)) " topics, " (number(partitions as u64)) " partitions" }
        }
        @if may_with_cluster(&requester, Right::Create) { (new_topic()) }
        div #topics data-refresh="10" {
            @if all == 0 { p { "There are no topics yet. Produce to a topic to create it automatically, or run " code { "chronik topic create NAME" } "." } }
            @else if topics.is_empty() { p role="status" { "No topics match " (filter.find) "." } }
            @else { (table_of(part.of(&topics))) (part.links(&format!("find={query}&"), topics.len())) }
        }
    };
    ConsolePage::new(&requester, MenuSection::Topics, "Topics", body)
}

fn table_of(topics: &[TopicSummary]) -> Markup {
    html! {
        div.scroll {
            table {
                thead { tr { th { "Topic" } th.number { "Partitions" } th.number { "Replication factor" } th { "State" } } }
                tbody {
                    @for topic in topics {
                        tr {
                            th scope="row" {
                                span data-favourite=(topic.name) {}
                                a href={ (PATH) "/" (topic.name) } { (topic.name) }
                                @if topic.is_internal { " " small { "internal" } }
                            }
                            td.number { (number(topic.partitions as u64)) }
                            td.number { (topic.replicas) }
                            td { (state(topic)) }
                        }
                    }
                }
            }
        }
    }
}

/// Renders whether a topic has offline or under-replicated partitions.
fn state(topic: &TopicSummary) -> Markup {
    html! {
        @if topic.offline > 0 { span.failing { (topic.offline) " offline" } }
        @else if topic.under_replicated > 0 { span.at-risk { (topic.under_replicated) " under-replicated" } }
        @else { span.good { "healthy" } }
    }
}

fn new_topic() -> Markup {
    html! {
        details {
            summary { "New topic" }
            form.fields method="post" action=(PATH) data-command="chronik topic create {name} --partitions {partitions} --replication-factor {replicas} --config {configs}" {
                label { "Name " input name="name" required pattern="[a-zA-Z0-9._\\-]{1,249}" title="letters, digits, . _ and -" autocomplete="off"; }
                label { "Partitions " input name="partitions" type="number" min="1" placeholder="default"; }
                label { "Replication factor " input name="replicas" type="number" min="1" placeholder="default"; }
                label { "Configs, one per line " textarea name="configs" rows="3" placeholder="retention.ms=604800000" {} }
                button { "Create" }
            }
        }
    }
}

async fn create(requester: Requester, form: Form) -> Result<Response, PageError> {
    let name = form.needed("name")?.to_owned();
    let topic = NewTopic {
        name: name.clone(),
        partitions: form.number("partitions")?,
        replicas: form.number("replicas")?,
        configs: form.settings("configs")?,
        ..NewTopic::default()
    };
    for (_, outcome) in client_of(&requester).create_topics(&[topic], false).await? {
        outcome?;
    }
    Ok(go_to(&format!("{PATH}/{name}")))
}
