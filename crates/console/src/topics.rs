//! The topic list, and topic creation.

use std::cmp::Reverse;
use std::collections::HashMap;

use chronik_access::{Operation as Right, ResourceKind};
use chronik_client::NewTopic;
use chronik_http::axum::extract::State;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{Query, Requester, Routes};
use chronik_rest::client_of;
use chronik_status::{TopicSummary, count};
use maud::{Html, html};
use serde::Deserialize;

use crate::configs::{ChangePreview, go_to_changed, stated};
use crate::form::{Form, bad};
use crate::operations::{page, page_form};
use crate::page::{ConsolePage, MenuSection, PageError, may_with_cluster, may_with_topic, wrapping};
use crate::paging::{ListWindow, Sort};
use crate::state::SharedConsole;
use crate::topic::{TopicSize, sizes_of};
use crate::values::{number, setting_from};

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
    sort: Sort,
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
    let (sort, part) = (&filter.sort, ListWindow { from: filter.from });
    // The topics are already sorted by name.
    topics.sort_by_key(|topic| topic.is_internal);
    match sort.column() {
        "name" => sort.apply(&mut topics, |topic| topic.name.clone()),
        "partitions" => sort.apply(&mut topics, |topic| topic.partitions),
        "replicas" => sort.apply(&mut topics, |topic| topic.replicas),
        "state" => sort.apply(&mut topics, |topic| Reverse((topic.offline, topic.under_replicated))),
        _ => {}
    }
    // Only sorting by size needs the sizes of other pages.
    let is_by_size = sort.column() == "size";
    let measured = if is_by_size { &topics } else { part.of(&topics) };
    let measured: Vec<_> = measured.iter().map(|topic| (topic.name.as_str(), topic.partitions)).collect();
    let sizes = sizes_of(&console, &requester, &measured).await;
    if let Some(sizes) = sizes.as_ref().filter(|_| is_by_size) {
        sort.apply(&mut topics, |topic| sizes.get(&topic.name).map(TopicSize::bytes));
    }
    let query = format!("find={}&", form_urlencoded::byte_serialize(find.as_bytes()).collect::<String>());
    let body = html! {
        h1 { "Topics" }
        nav #favourites aria-label="Favourites" hidden {}
        form.bar method="get" data-find="topics" {
            label { "Filter " input type="search" name="find" value=(filter.find) placeholder="topic name" autofocus; }
            (sort.field())
            button { "Show" }
            span.hint { (count(all as u64, "topic", "topics")) ", " (count(partitions as u64, "partition", "partitions")) }
        }
        @if may_with_cluster(&requester, Right::Create) { (new_topic()) }
        div #topics data-refresh="10" {
            @if all == 0 { p { "There are no topics yet. Produce to a topic to create it automatically, or run " code { "chronik topic create NAME" } "." } }
            @else if topics.is_empty() { p role="status" { "No topics match " (filter.find) "." } }
            @else {
                (table_of(&requester, part.of(&topics), sizes.as_ref(), sort, &query))
                (part.links(&format!("{query}{}", sort.query()), topics.len()))
                @if sizes.is_none() { p.hint { "Sizes are not shown: they need Describe on the cluster." } }
            }
        }
    };
    ConsolePage::new(&requester, MenuSection::Topics, "Topics", body)
}

fn table_of(
    requester: &Requester,
    topics: &[TopicSummary],
    sizes: Option<&HashMap<String, TopicSize>>,
    sort: &Sort,
    query: &str,
) -> Html {
    let heading = |column, label, is_number| sort.heading(query, column, label, is_number);
    let link = |topic: &str, path: &str, label: &str| {
        html! {
            a href={ (PATH) "/" (topic) "/" (path) } aria-label={ (label) ": " (topic) } { (label) }
        }
    };
    html! {
        div.scroll {
            table {
                thead { tr {
                    (heading("name", "Topic", false))
                    @if sizes.is_some() { (heading("size", "Size", true)) }
                    (heading("partitions", "Partitions", true)) (heading("replicas", "Replication factor", true))
                    (heading("state", "State", false)) td {}
                } }
                tbody {
                    @for topic in topics {
                        tr {
                            th.unbroken scope="row" {
                                span data-favourite=(topic.name) {}
                                a href={ (PATH) "/" (topic.name) } { (wrapping(&topic.name)) }
                                @if topic.is_internal { " " small { "internal" } }
                            }
                            @if let Some(sizes) = sizes { td.number { (TopicSize::shown(sizes.get(&topic.name), topic.partitions)) } }
                            td.number { (number(topic.partitions as u64)) }
                            td.number { (topic.replicas) }
                            td.unbroken { (state(topic)) }
                            td { div.row-actions {
                                @if requester.rights.sees(Right::Read, ResourceKind::Topic, &topic.name) { (link(&topic.name, "records", "Records")) }
                                @if !topic.is_internal && topic.name != chronik_schema_registry::TOPIC && may_with_topic(requester, Right::Write, &topic.name) { (link(&topic.name, "produce", "Produce")) }
                            } }
                        }
                    }
                }
            }
        }
    }
}

/// Renders whether a topic has offline or under-replicated partitions.
fn state(topic: &TopicSummary) -> Html {
    html! {
        @if topic.offline > 0 { span.failing { (topic.offline) " offline" } }
        @else if topic.under_replicated > 0 { span.at-risk { (topic.under_replicated) " under-replicated" } }
        @else { span.good { "healthy" } }
    }
}

fn new_topic() -> Html {
    html! {
        details {
            summary { "New topic" }
            form.fields method="post" action=(PATH) data-command="chronik topic create {name} --partitions {partitions} --replication-factor {replicas} --config retention.ms={retention} --config {configs}" {
                input type="hidden" name="preview" value="1";
                label { "Name " input name="name" required pattern="[a-zA-Z0-9._\\-]{1,249}" title="letters, digits, . _ and -" autocomplete="off"; }
                label { "Partitions " input name="partitions" type="number" min="1" placeholder="default"; }
                label { "Replication factor " input name="replicas" type="number" min="1" placeholder="default"; }
                label { "Retention time, such as 12 hours, 3d or 6mo " input name="retention" placeholder="default" autocomplete="off" data-command-accepts="(-?[\\d.]+ ?[a-z]*)?"; }
                label { "Other configs, one per line " textarea name="configs" rows="3" placeholder="retention.bytes=10 GiB" {} }
                button { "Create" }
            }
        }
    }
}

/// Creates a topic. With `preview`, a config that has a warning needs confirmation.
async fn create(requester: Requester, form: Form) -> Result<Response, PageError> {
    let name = form.needed("name")?.to_owned();
    let mut configs = form.settings("configs")?;
    if let Some(retention) = form.text("retention") {
        if configs.iter().any(|(name, _)| name == "retention.ms") {
            return Err(
                bad("the retention time is also set as retention.ms: remove one of them".to_owned()).into()
            );
        }
        configs.push(("retention.ms".to_owned(), retention.to_owned()));
    }
    let mut warnings = Vec::new();
    for (name, value) in &mut configs {
        let typed = setting_from(name, value)?;
        *value = typed.value;
        warnings.extend(typed.warning);
    }
    let is_preview = form.text("preview").is_some();
    if is_preview && !warnings.is_empty() {
        let title = format!("Create {name}?");
        let body = html! { h1 { (title) } (confirmation(&form, &configs, &warnings)) };
        return Ok(ConsolePage::new(&requester, MenuSection::Topics, title, body).into_response());
    }
    let topic = NewTopic {
        name: name.clone(),
        partitions: form.number("partitions")?,
        replicas: form.number("replicas")?,
        configs,
        ..NewTopic::default()
    };
    for (_, outcome) in client_of(&requester).create_topics(std::slice::from_ref(&topic), false).await? {
        outcome?;
    }
    // A confirmation has already stated the values.
    let unstated = topic.configs.iter().filter(|_| is_preview).map(|(name, _)| name.as_str());
    Ok(go_to_changed(&format!("{PATH}/{name}"), unstated))
}

fn confirmation(form: &Form, configs: &[(String, String)], warnings: &[String]) -> Html {
    let fields = ["name", "partitions", "replicas", "retention", "configs"]
        .map(|name| (name, form.raw(name).unwrap_or_default()));
    let preview =
        ChangePreview { verb: "Create", action: PATH, back: PATH, fields: &fields, warnings, losses: &[] };
    html! {
        @for (name, value) in configs { p { code { (name) } " will be " (stated(name, Some(value))) "." } }
        (preview.render())
    }
}
