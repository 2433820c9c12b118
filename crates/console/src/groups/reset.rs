//! Resets a group's offsets, after a preview that the user confirms.

use chronik_client::{
    Client, GroupDescription, GroupPositions, GroupType, MoveTo, OffsetMove, TopicPartition,
};
use chronik_http::Requester;
use chronik_http::axum::extract::State;
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::Response;
use chronik_rest::{client_of, refusal};
use chronik_status::count;
use maud::{Html, html};

use super::paths::path_of;
use crate::form::{Form, bad, go_to};
use crate::page::{PageError, error, wrapping};
use crate::paging::ListWindow;
use crate::path_name::PathName;
use crate::state::SharedConsole;
use crate::values::{signed, time_from};

/// The fields of a reset. Without `topic` or `partition`, it applies to all that have a committed offset.
const FIELDS: [&str; 4] = ["topic", "partition", "to", "value"];

const TARGETS: [(&str, &str); 6] = [
    ("earliest", "earliest"),
    ("latest", "latest"),
    ("offset", "a specific offset"),
    ("skip", "past an offset (never rewinds)"),
    ("shift", "shift by a count (negative rewinds)"),
    ("time", "a timestamp"),
];

/// Renders the form and, if `target` is filled in, the preview.
pub(super) async fn form(client: &Client, group: &GroupDescription, target: &Form) -> Html {
    let field = |name| target.text(name).unwrap_or_default();
    let preview = if field("to").is_empty() { None } else { Some(moves(client, &group.group, target).await) };
    let mut topics: Vec<&str> = group.offsets.iter().map(|offset| offset.topic.as_str()).collect();
    topics.dedup();
    html! {
        details open[preview.is_some()] #reset {
            summary { "Reset offsets" }
            form.bar method="get" action={ (path_of(&group.group)) "#reset" } {
                label { "Topic " select name="topic" {
                    option value="" { "all" }
                    @for topic in topics { option value=(topic) selected[topic == field("topic")] { (topic) } }
                } }
                label { "Partition " input name="partition" value=(field("partition")) inputmode="numeric" size="6" placeholder="all"; }
                label { "Reset to " select name="to" {
                    @for (value, text) in TARGETS { option value=(value) selected[value == field("to")] { (text) } }
                } }
                label { "Offset, count or timestamp " input name="value" value=(field("value")) placeholder="2026-01-31 12:00 UTC"; }
                button.quiet { "Preview" }
            }
            @match preview {
                None => {}
                Some(Err(failure)) => { (error(failure.message())) }
                Some(Ok((_, moves))) => { (confirmation(group, target, &moves)) }
            }
        }
    }
}

fn confirmation(group: &GroupDescription, target: &Form, moves: &[OffsetMove]) -> Html {
    let difference = |one: &OffsetMove| one.before.map(|before| one.after.saturating_sub(before));
    let total = |sign: i64| {
        let moved = moves.iter().filter_map(difference).filter(|difference| difference.signum() == sign);
        count(moved.map(i64::unsigned_abs).fold(0, u64::saturating_add), "record", "records")
    };
    let shown = ListWindow::default().of(moves);
    let is_selected = |topic: &str| {
        target.text("partition").is_none() && target.text("topic").is_none_or(|name| name == topic)
    };
    let omitted =
        group.offsets.iter().filter(|one| one.committed.is_none() && is_selected(&one.topic)).count();
    html! {
        div.preview {
            div.scroll {
                table.unbroken.stacked {
                    thead { tr { th { "Partition" } th.number { "Current offset" } th.number { "New offset" } th.number { "Difference" } } }
                    tbody {
                        @for one in shown {
                            tr {
                                th scope="row" { (wrapping(&one.topic)) "-" (one.partition) }
                                td.number data-label="Current offset" { (one.before.map_or("none".to_owned(), signed)) }
                                td.number data-label="New offset" { (signed(one.after)) }
                                td.number data-label="Difference" { (difference(one).map_or("–".to_owned(), signed)) }
                            }
                        }
                    }
                }
            }
            @if shown.len() < moves.len() { p.hint { "And " (count((moves.len() - shown.len()) as u64, "more partition", "more partitions")) "." } }
            p { "The group will skip " (total(1)) ", and consume " (total(-1)) " again." }
            @if group.r#type == GroupType::Share {
                p { "The delivery counts will be reset, and all records from the new offsets on will be delivered, even acknowledged ones." }
            }
            @if omitted > 0 {
                p.at-risk { (count(omitted as u64, "partition", "partitions")) " without a committed offset will not be reset. Use Reset in a partition's row." }
            }
            @if !group.members.is_empty() {
                p.at-risk { "Stop the group's " (count(group.members.len() as u64, "member", "members")) " first: offsets can be reset only for an empty group." }
            }
            form method="post" action={ (path_of(&group.group)) "/offsets" } {
                @for name in FIELDS { input type="hidden" name=(name) value=(target.text(name).unwrap_or_default()); }
                button.danger disabled[!group.members.is_empty()] { "Reset offsets" }
            }
        }
    }
}

/// Computes the new offset of each selected partition.
async fn moves(
    client: &Client,
    group: &str,
    target: &Form,
) -> Result<(GroupPositions, Vec<OffsetMove>), PageError> {
    let number =
        || target.number::<i64>("value")?.ok_or_else(|| bad("enter an offset or a count".to_owned()));
    let to = match target.needed("to")? {
        "earliest" => MoveTo::Earliest,
        "latest" => MoveTo::Latest,
        "offset" => MoveTo::Offset(number()?),
        "skip" => MoveTo::Offset(number()?.saturating_add(1)),
        "shift" => MoveTo::Shift(number()?),
        "time" => MoveTo::Time(time_from(target.text("value").unwrap_or_default())?),
        other => return Err(bad(format!("invalid offset reset target {other:?}")).into()),
    };
    let (topic, partition) = (target.text("topic"), target.number::<i32>("partition")?);
    let positions = client.group_positions(group, false).await?;
    let committed = &positions.committed;
    let partitions: Vec<TopicPartition> = match (topic, partition) {
        (Some(topic), Some(partition)) => vec![(topic.to_owned(), partition)],
        (None, Some(partition)) => {
            return Err(bad(format!("choose the topic of partition {partition}")).into());
        }
        (_, None) => {
            committed.keys().filter(|key| topic.is_none_or(|topic| key.0 == topic)).cloned().collect()
        }
    };
    if partitions.is_empty() {
        return Err(bad(
            "the group has no committed offsets there: choose a topic and a partition".to_owned()
        )
        .into());
    }
    let mut moves = client.plan_moves(&partitions, committed, to).await?;
    if target.text("to") == Some("skip") {
        // The group may have committed since the page was rendered.
        moves.retain(|one| Some(one.after) > one.before);
        if moves.is_empty() {
            let offset = signed(number()?);
            return Err(bad(format!(
                "nothing to skip: the group has no unread record up to offset {offset}"
            ))
            .into());
        }
    }
    Ok((positions, moves))
}

pub(super) async fn reset(
    State(console): State<SharedConsole>,
    requester: Requester,
    PathName(group): PathName,
    form: Form,
) -> Result<Response, PageError> {
    let client = client_of(&requester);
    let (positions, moves) = moves(&client, &group, &form).await?;
    let rejections = client.reset_offsets(&positions, &moves).await?;
    console.surveys.clear();
    let Some(error) = rejections.into_iter().next().map(refusal) else { return Ok(go_to(&path_of(&group))) };
    Err(match error.status() {
        StatusCode::FORBIDDEN => error.hint("Resetting offsets needs Read on the group and on its topics."),
        _ => error,
    }
    .into())
}
