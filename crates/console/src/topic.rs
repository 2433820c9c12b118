//! The page of one topic: its partitions and configs, and forms to change them.

use std::collections::BTreeMap;

use chronik_access::Operation as Right;
use chronik_client::protocol::messages::describe_configs::DescribeConfigsResourceResult;
use chronik_client::protocol::messages::metadata::MetadataResponseBroker;
use chronik_client::{Client, ClientError, EARLIEST, LATEST, TopicPartition};
use chronik_http::axum::response::Response;
use chronik_http::{ApiError, Path, Query, Requester, Routes};
use chronik_rest::client_of;
use chronik_status::bytes;
use maud::{Markup, html};

use crate::SharedConsole;
use crate::form::{Form, bad, go_to};
use crate::page::{ConsolePage, MenuSection, PageError, may_with_cluster, may_with_topic, page, page_form};
use crate::paging::ListWindow;
use crate::reassignments;
use crate::values::signed;

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page("/console/topics/{topic}", "console_topic").for_authenticated(), show)
        .add(page_form("/console/topics/{topic}/settings", "console_alter_topic"), alter)
        .add(page_form("/console/topics/{topic}/partitions", "console_add_partitions"), add_partitions)
        .add(page_form("/console/topics/{topic}/empty", "console_empty_topic"), empty)
        .add(page_form("/console/topics/{topic}/delete", "console_delete_topic"), delete)
}

/// Renders the tabs of a topic.
pub(crate) fn tabs(topic: &str, here: &str) -> Markup {
    let base = format!("/console/topics/{topic}");
    html! {
        div.title { h1 { (topic) } span data-favourite=(topic) {} }
        nav.tabs aria-label="Topic" {
            @for (path, name) in [("", "Partitions and configs"), ("/records", "Records")] {
                a href={ (base) (path) } aria-current=[(here == path).then_some("page")] { (name) }
            }
        }
    }
}

async fn show(
    requester: Requester,
    Path(topic): Path<String>,
    Query(part): Query<ListWindow>,
) -> Result<ConsolePage, PageError> {
    let client = client_of(&requester);
    let metadata = client.metadata(Some(&[&topic]), false).await?;
    let found = metadata.topics.first().ok_or_else(|| bad(format!("no metadata for topic {topic}")))?;
    ClientError::check(found.error_code, None, || format!("topic {topic}"))?;
    let mut partitions: Vec<_> = found.partitions.iter().collect();
    partitions.sort_by_key(|partition| partition.partition_index);
    let shown = part.of(&partitions);
    let keys: Vec<TopicPartition> =
        shown.iter().map(|partition| (topic.clone(), partition.partition_index)).collect();
    let starts = client.offsets_at(&keys, EARLIEST).await?;
    let ends = client.offsets_at(&keys, LATEST).await?;
    // Sizes require permission to describe the cluster.
    let sizes = client.replica_sizes(Some(&[&topic])).await.unwrap_or_default();
    let configs = configs(&client, &topic).await?;
    let rows = shown.iter().zip(&keys).map(|(partition, key)| {
        let (start, end) = (starts.get(key).copied(), ends.get(key).copied());
        html! {
            tr {
                th scope="row" { (partition.partition_index) }
                td { @if partition.leader_id < 0 { span.failing { "none" } } @else { (partition.leader_id) } }
                td {
                    @for node in &partition.replica_nodes {
                        @if partition.isr_nodes.contains(node) { (node) " " } @else { span.at-risk title="not in sync" { (node) } " " }
                    }
                }
                td.number { (start.map_or("–".to_owned(), signed)) }
                td.number { (end.map_or("–".to_owned(), signed)) }
                td.number { (start.zip(end).map_or("–".to_owned(), |(start, end)| signed(end - start))) }
                td.number { (size(&sizes, key)) }
            }
        }
    });
    let body = html! {
        (tabs(&topic, ""))
        div #partitions data-refresh="5" {
            div.scroll {
                table {
                    thead { tr {
                        th { "Partition" } th { "Leader" } th { "Replicas" } th.number { "Start offset" } th.number { "End offset" }
                        th.number { "Offset count" } th.number { "Size" }
                    } }
                    tbody { @for row in rows { (row) } }
                }
            }
            (part.links("", partitions.len()))
        }
        (settings(&requester, &topic, &configs))
        (changes(&requester, &topic, partitions.len(), !found.is_internal && is_deleted_from(&configs)))
        @if may_with_cluster(&requester, Right::Alter) && metadata.brokers.len() > 1 { (move_form(&topic, &metadata.brokers)) }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Topics, topic, body))
}

/// Formats the size of the largest replica. All replicas hold the same records.
fn size(sizes: &BTreeMap<TopicPartition, BTreeMap<i32, i64>>, key: &TopicPartition) -> String {
    let largest = sizes.get(key).and_then(|nodes| nodes.values().max());
    largest.map_or("–".to_owned(), |size| bytes(size.unsigned_abs()))
}

async fn configs(client: &Client, topic: &str) -> Result<Vec<DescribeConfigsResourceResult>, ClientError> {
    match client.topic_configs(topic, None).await {
        // Permission to describe a topic does not imply permission to describe its configs.
        Err(ClientError::Refused { .. }) => Ok(Vec::new()),
        configs => configs,
    }
}

/// The DescribeConfigs source of a topic-level override.
const SET_FOR_THE_TOPIC: i8 = 1;

/// Returns the label of a DescribeConfigs source.
fn source(config: &DescribeConfigsResourceResult) -> &'static str {
    match config.config_source {
        SET_FOR_THE_TOPIC => "topic override",
        2..=4 => "broker config",
        5 => "default",
        _ => "unknown",
    }
}

fn settings(requester: &Requester, topic: &str, configs: &[DescribeConfigsResourceResult]) -> Markup {
    let mut own: Vec<_> = configs.iter().filter(|config| config.config_source == SET_FOR_THE_TOPIC).collect();
    let mut others: Vec<_> =
        configs.iter().filter(|config| config.config_source != SET_FOR_THE_TOPIC).collect();
    own.sort_by_key(|config| &*config.name);
    others.sort_by_key(|config| &*config.name);
    html! {
        @if !configs.is_empty() {
            h2 { "Configs" }
            @if own.is_empty() { p { "This topic has no config overrides." } } @else { (table_of(&own)) }
            @if may_with_topic(requester, Right::AlterConfigs, topic) { (change_form(topic, &own, &others)) }
            details {
                summary { "Inherited configs" }
                (table_of(&others))
            }
        }
    }
}

fn table_of(configs: &[&DescribeConfigsResourceResult]) -> Markup {
    html! {
        div.scroll {
            table {
                thead { tr { th { "Name" } th { "Value" } th { "Source" } } }
                tbody {
                    @for config in configs {
                        tr { th scope="row" { (config.name) } td { code { (config.value.as_deref().unwrap_or("–")) } } td { (source(config)) } }
                    }
                }
            }
        }
    }
}

fn change_form(
    topic: &str,
    own: &[&DescribeConfigsResourceResult],
    others: &[&DescribeConfigsResourceResult],
) -> Markup {
    html! {
        details {
            summary { "Change a config" }
            form.fields method="post" action={ "/console/topics/" (topic) "/settings" }
                data-command={ "chronik topic alter " (topic) " --set {name}={value}" } {
                label { "Config " select name="name" {
                    @for config in own.iter().chain(others) {
                        option value=(config.name) { (config.name) " (now " (config.value.as_deref().unwrap_or("–")) ")" }
                    }
                } }
                label { "New value (leave empty to reset to the broker default) " input name="value" autocomplete="off"; }
                button { "Change" }
            }
        }
    }
}

/// Returns whether records may be deleted. They may not in a compact-only topic.
fn is_deleted_from(configs: &[DescribeConfigsResourceResult]) -> bool {
    let policy = configs.iter().find(|config| &*config.name == "cleanup.policy");
    policy.and_then(|policy| policy.value.as_deref()).is_none_or(|policy| policy.contains("delete"))
}

fn changes(requester: &Requester, topic: &str, partitions: usize, can_be_emptied: bool) -> Markup {
    let base = format!("/console/topics/{topic}");
    html! {
        @if may_with_topic(requester, Right::Alter, topic) {
            details {
                summary { "Add partitions" }
                form.fields method="post" action={ (base) "/partitions" }
                    data-command={ "chronik topic alter " (topic) " --partitions {count}" } {
                    label { "New partition count " input name="count" type="number" required min=(partitions + 1) value=(partitions + 1); }
                    p.hint { "Keyed records may map to different partitions afterwards. The partition count \
                         cannot be reduced." }
                    button { "Add" }
                }
            }
        }
        @if can_be_emptied && may_with_topic(requester, Right::Delete, topic) {
            details {
                summary { "Empty the topic" }
                form.fields method="post" action={ (base) "/empty" } data-command={ "chronik topic empty " (topic) } {
                    label { "All records are deleted; the topic remains, and its offsets continue. Type the \
                         topic name to confirm " input name="name" required pattern=(literal(topic)) autocomplete="off"; }
                    button.danger { "Empty " (topic) }
                }
            }
        }
        @if may_with_topic(requester, Right::Delete, topic) {
            details {
                summary { "Delete the topic" }
                form.fields method="post" action={ (base) "/delete" } data-command={ "chronik topic delete " (topic) } {
                    label { "The topic and all its records are deleted. Type the topic name to confirm " input name="name" required pattern=(literal(topic)) autocomplete="off"; }
                    button.danger { "Delete " (topic) }
                }
            }
        }
    }
}

fn move_form(topic: &str, nodes: &[MetadataResponseBroker]) -> Markup {
    html! {
        details {
            summary { "Reassign replicas" }
            form.fields method="get" action=(reassignments::PATH)
                data-command={ "chronik topic reassign " (topic) " --to-nodes {onto} --replication-factor {replicas}" } {
                input type="hidden" name="plan" value="topic";
                input type="hidden" name="topic" value=(topic);
                fieldset {
                    legend { "Target nodes (as few replicas as possible are moved)" }
                    @for node in nodes {
                        label.choice { input type="checkbox" name="onto" value=(node.node_id); " Node " (node.node_id) }
                    }
                }
                label { "Replication factor " input name="replicas" type="number" min="1" max=(nodes.len()) placeholder="unchanged"; }
                button { "Preview" }
            }
        }
    }
}

/// Returns a regular expression that matches only this name. The dot is the only metacharacter in topic names.
fn literal(name: &str) -> String {
    name.replace('.', "\\.")
}

async fn alter(requester: Requester, Path(topic): Path<String>, form: Form) -> Result<Response, PageError> {
    let name = form.needed("name")?.to_owned();
    let client = client_of(&requester);
    match form.text("value") {
        Some(value) => client.alter_topic(&topic, &[(name, value.to_owned())], &[]).await?,
        None => client.alter_topic(&topic, &[], &[name]).await?,
    }
    Ok(go_to(&format!("/console/topics/{topic}")))
}

async fn add_partitions(
    requester: Requester,
    Path(topic): Path<String>,
    form: Form,
) -> Result<Response, PageError> {
    let count = form.number("count")?.ok_or_else(|| bad("count is required".to_owned()))?;
    client_of(&requester).add_partitions(&topic, count).await?;
    Ok(go_to(&format!("/console/topics/{topic}")))
}

/// Rejects a form whose confirmation does not match the topic name.
fn check_name(form: &Form, topic: &str) -> Result<(), ApiError> {
    if form.needed("name")? == topic {
        return Ok(());
    }
    Err(bad(format!("the name entered does not match {topic:?}: nothing was deleted")))
}

async fn empty(requester: Requester, Path(topic): Path<String>, form: Form) -> Result<Response, PageError> {
    check_name(&form, &topic)?;
    match client_of(&requester).empty_topic(&topic).await?.into_iter().next() {
        Some(refusal) => Err(refusal.into()),
        None => Ok(go_to(&format!("/console/topics/{topic}"))),
    }
}

async fn delete(requester: Requester, Path(topic): Path<String>, form: Form) -> Result<Response, PageError> {
    check_name(&form, &topic)?;
    for (_, outcome) in client_of(&requester).delete_topics(&[topic]).await? {
        outcome?;
    }
    Ok(go_to("/console/topics"))
}
