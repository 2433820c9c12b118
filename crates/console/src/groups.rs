//! Consumer group pages: members, lag, offset resets and deletion.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_access::Operation as Right;
use chronik_charts::Series;
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::delete_groups::DeleteGroupsRequest;
use chronik_client::{Client, ClientError, GroupDescription, MoveTo, OffsetMove, To, TopicPartition};
use chronik_http::axum::extract::State;
use chronik_http::axum::response::Response;
use chronik_http::{Path, Query, Requester, Routes};
use chronik_rest::client_of;
use maud::{Markup, html};
use serde::Deserialize;

use crate::SharedConsole;
use crate::form::{Form, bad, go_to};
use crate::overview::chart;
use crate::page::{ConsolePage, MenuSection, PageError, may_with_group, page, page_form};
use crate::values::{signed, time_from};

const PATH: &str = "/console/groups";

/// How often nodes sample the lag of groups.
pub const LAG_INTERVAL: Duration = Duration::from_secs(30);

/// With more groups than this, the list omits lag, which costs a few requests per group.
const LAGS_MAX: usize = 100;

/// The target of an offset reset, as the form's fields.
#[derive(Clone, Debug, Default, Deserialize)]
struct ResetTarget {
    /// `earliest`, `latest`, `offset`, `shift` or `time`.
    #[serde(default)]
    to: String,
    /// The offset, the number of records or the time.
    #[serde(default)]
    value: String,
    /// One topic; empty for all topics with committed offsets.
    #[serde(default)]
    topic: String,
}

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(PATH, "console_groups").for_authenticated(), list)
        .add(page("/console/groups/{group}", "console_group").for_authenticated(), show)
        .add(page_form("/console/groups/{group}/offsets", "console_reset_group"), reset)
        .add(page_form("/console/groups/{group}/delete", "console_delete_group"), delete)
}

async fn list(requester: Requester) -> Result<ConsolePage, PageError> {
    let client = client_of(&requester);
    let mut found = client.groups(&[]).await?;
    found.groups.sort_by(|one, other| one.group.cmp(&other.group));
    let mut lags = BTreeMap::new();
    if found.groups.len() <= LAGS_MAX {
        for group in
            found.groups.iter().filter(|group| group.protocol == "consumer" || group.protocol.is_empty())
        {
            if let Ok(described) = client.describe_group(&group.group).await {
                lags.insert(group.group.clone(), (described.lag(), described.members.len()));
            }
        }
    }
    let body = html! {
        h1 { "Consumer groups" }
        div.bar {
            label { "Filter " input type="search" data-filter="groups" placeholder="group id"; }
            span.hint { (found.groups.len()) " groups" }
        }
        @for refusal in &found.rejections { p.at-risk { (refusal) } }
        @if found.groups.is_empty() { p { "No consumer has joined a group yet." } }
        @else {
            div.scroll {
                table #groups data-refresh="10" {
                    thead { tr { th { "Group" } th { "State" } th { "Type" } th.number { "Members" } th.number { "Lag" } } }
                    tbody {
                        @for group in &found.groups {
                            tr data-name=(group.group) {
                                th scope="row" { a href={ (PATH) "/" (in_path(&group.group)) } { (group.group) } }
                                td { (group.state) }
                                td { (group.r#type) }
                                td.number { (lags.get(&group.group).map_or("–".to_owned(), |(_, members)| members.to_string())) }
                                td.number { (lags.get(&group.group).map_or("–".to_owned(), |(lag, _)| signed(*lag))) }
                            }
                        }
                    }
                }
            }
        }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Groups, "Consumer groups", body))
}

async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(group): Path<String>,
    Query(target): Query<ResetTarget>,
) -> Result<ConsolePage, PageError> {
    let client = client_of(&requester);
    let described = client.describe_group(&group).await?;
    let coordinator = client.coordinator(&group).await?;
    let lags = console.node.group_lags(coordinator, group.clone()).await;
    let may_reset = may_with_group(&requester, Right::Read, &group);
    let preview = if target.to.is_empty() { None } else { Some(moves(&client, &group, &target).await) };
    let body = html! {
        h1 { (group) }
        div #state data-refresh="5" { (tiles(&described)) }
        div #lag data-refresh="30" { (lag_chart(&lags)) }
        div #group data-refresh="5" { (tables(&described)) }
        @if may_reset && !described.offsets.is_empty() { (reset_form(&described, &target, preview)) }
        @if may_with_group(&requester, Right::Delete, &group) && described.members.is_empty() {
            details {
                summary { "Delete the group" }
                form.fields method="post" action={ (PATH) "/" (in_path(&group)) "/delete" }
                    data-command="chronik group delete {group}" {
                    input type="hidden" name="group" value=(group);
                    p { "The group's committed offsets are deleted. Consumers that rejoin start according to " code { "auto.offset.reset" } "." }
                    button.danger { "Delete " (group) }
                }
            }
        }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Groups, group, body))
}

fn tiles(group: &GroupDescription) -> Markup {
    html! {
        dl.tiles {
            div { dt { "State" } dd { (group.state) } }
            div { dt { "Members" } dd { (group.members.len()) } }
            div { dt { "Lag" } dd { (signed(group.lag())) } }
        }
    }
}

fn tables(group: &GroupDescription) -> Markup {
    html! {
        h2 { "Offsets" }
        @if group.offsets.is_empty() { p { "The group has no committed offsets." } }
        @else {
            div.scroll {
                table {
                    thead { tr { th { "Topic" } th.number { "Partition" } th.number { "Committed offset" } th.number { "End offset" } th.number { "Lag" } th { "Client id" } } }
                    tbody {
                        @for offset in &group.offsets {
                            tr {
                                th scope="row" { a href={ "/console/topics/" (offset.topic) } { (offset.topic) } }
                                td.number { (offset.partition) }
                                td.number { (offset.committed.map_or("–".to_owned(), signed)) }
                                td.number { (offset.end.map_or("–".to_owned(), signed)) }
                                td.number { (offset.lag.map_or("–".to_owned(), signed)) }
                                td { (offset.client_id.as_deref().unwrap_or("–")) }
                            }
                        }
                    }
                }
            }
        }
        @if !group.members.is_empty() {
            h2 { "Members" }
            div.scroll {
                table {
                    thead { tr { th { "Client id" } th { "Host" } th { "Instance id" } th { "Partitions" } th { "Member id" } } }
                    tbody {
                        @for member in &group.members {
                            tr {
                                th scope="row" { (member.client_id) }
                                td { (member.host) }
                                td { (member.instance_id.as_deref().unwrap_or("–")) }
                                td { (member.partitions.join(", ")) }
                                td { small { (member.id) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn lag_chart(lags: &[(u32, u64)]) -> Markup {
    let points = lags.iter().map(|(seconds, lag)| (f64::from(*seconds), *lag as f64));
    let series = [Series { name: "lag".to_owned(), points: points.collect() }];
    // No samples means that the group is new, or its coordinator does not report them.
    html! { @if !lags.is_empty() { (chart("Lag in the last hour, in records", &series, chronik_charts::short, LAG_INTERVAL)) } }
}

fn reset_form(
    group: &GroupDescription,
    target: &ResetTarget,
    preview: Option<Result<Vec<OffsetMove>, PageError>>,
) -> Markup {
    let choices = [
        ("earliest", "earliest"),
        ("latest", "latest"),
        ("offset", "a specific offset"),
        ("shift", "shift by a count (negative rewinds)"),
        ("time", "a timestamp"),
    ];
    let mut topics: Vec<&str> = group.offsets.iter().map(|offset| offset.topic.as_str()).collect();
    topics.dedup();
    html! {
        details open[preview.is_some()] #reset {
            summary { "Reset offsets" }
            @if !group.members.is_empty() { p.hint { "Stop the group's " (group.members.len()) " members first: offsets can be reset only for an empty group." } }
            form.fields method="get" action={ (PATH) "/" (in_path(&group.group)) "#reset" } {
                label { "Topic " select name="topic" {
                    option value="" { "all" }
                    @for topic in topics { option value=(topic) selected[topic == target.topic] { (topic) } }
                } }
                label { "Reset to " select name="to" {
                    @for (value, text) in choices { option value=(value) selected[value == target.to] { (text) } }
                } }
                label { "Offset, count or timestamp " input name="value" value=(target.value) placeholder="2026-01-31T12:00:00Z"; }
                button { "Preview" }
            }
            @match preview {
                None => {}
                Some(Err(failure)) => { p.failing role="alert" { (failure.message()) } }
                Some(Ok(moves)) => { (preview_of(group, target, &moves)) }
            }
        }
    }
}

fn preview_of(group: &GroupDescription, target: &ResetTarget, moves: &[OffsetMove]) -> Markup {
    html! {
        div.scroll {
            table {
                thead { tr { th { "Topic" } th.number { "Partition" } th.number { "Current offset" } th.number { "New offset" } th.number { "Difference" } } }
                tbody {
                    @for one in moves {
                        tr {
                            th scope="row" { (one.topic) }
                            td.number { (one.partition) }
                            td.number { (one.before.map_or("–".to_owned(), signed)) }
                            td.number { (signed(one.after)) }
                            td.number { (one.before.map_or("–".to_owned(), |before| signed(one.after - before))) }
                        }
                    }
                }
            }
        }
        form method="post" action={ (PATH) "/" (in_path(&group.group)) "/offsets" } {
            input type="hidden" name="topic" value=(target.topic);
            input type="hidden" name="to" value=(target.to);
            input type="hidden" name="value" value=(target.value);
            button disabled[!group.members.is_empty()] { "Reset offsets" }
        }
    }
}

/// Computes the new offset of each partition that the group has committed.
async fn moves(client: &Client, group: &str, target: &ResetTarget) -> Result<Vec<OffsetMove>, PageError> {
    let number = || {
        let number = target.value.trim().parse::<i64>();
        number.map_err(|_| bad(format!("{:?} is not a number", target.value)))
    };
    let to = match target.to.as_str() {
        "earliest" => MoveTo::Earliest,
        "latest" => MoveTo::Latest,
        "offset" => MoveTo::Offset(number()?),
        "shift" => MoveTo::Shift(number()?),
        "time" => MoveTo::Time(time_from(&target.value)?),
        other => return Err(bad(format!("invalid offset reset target {other:?}")).into()),
    };
    let committed = client.committed_offsets(group).await?;
    let of_topic = |(topic, _): &&TopicPartition| target.topic.is_empty() || *topic == target.topic;
    let partitions: Vec<TopicPartition> = committed.keys().filter(of_topic).cloned().collect();
    Ok(client.plan_moves(&partitions, &committed, to).await?)
}

async fn reset(requester: Requester, Path(group): Path<String>, form: Form) -> Result<Response, PageError> {
    let text = |name| form.text(name).unwrap_or_default().to_owned();
    let target = ResetTarget { to: text("to"), value: text("value"), topic: text("topic") };
    let client = client_of(&requester);
    let moves = moves(&client, &group, &target).await?;
    match client.commit_offsets(&group, moves.iter().map(OffsetMove::commit)).await?.into_iter().next() {
        Some(refusal) => Err(refusal.into()),
        None => Ok(go_to(&format!("{PATH}/{}", in_path(&group)))),
    }
}

async fn delete(requester: Requester, Path(group): Path<String>) -> Result<Response, PageError> {
    let request = DeleteGroupsRequest { groups_names: vec![Str::from(&group)] };
    let response = client_of(&requester).send(To::Group(&group), &request).await?;
    for result in &response.results {
        ClientError::check(result.error_code, result.error_message.as_deref(), || format!("group {group}"))?;
    }
    Ok(go_to(PATH))
}

/// Percent-encodes a group id, which may contain any character, as a path segment.
pub(crate) fn in_path(name: &str) -> String {
    form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>().replace('+', "%20")
}
