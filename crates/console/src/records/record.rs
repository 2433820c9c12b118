//! The page of one record.

use chronik_access::{Operation as Right, ResourceKind};
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{ApiError, InProgress, Path, Requester};
use chronik_records::RecordPart;
use chronik_rest::client_of;
use chronik_schema_registry::Subject;
use maud::{Html, html};

use super::files;
use super::find::TopicAccess;
use super::formats::RecordFormats;
use super::page_record::{self, PageRecord, RecordContent};
use super::problems::{PartitionProblems, problem_lines};
use super::query::record_path;
use super::reader::blocking;
use super::selection::RecordSelection;
use crate::form::{Form, bad, without_grouping};
use crate::page::{self, ConsolePage, MenuSection, PageError, may_with_topic};
use crate::state::SharedConsole;
use crate::topic::tabs;
use crate::values::{DisplayFormat, bytes, number, readable, signed, time_of};

/// The maximum bytes shown of a key or a value.
const SHOWN_BYTES_MAX: usize = 1 << 20;

/// The maximum headers shown, and bytes of each name and value.
const HEADERS_MAX: usize = 200;
const HEADER_BYTES_MAX: usize = 4 << 10;

pub(super) async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    in_progress: InProgress,
    Path((topic, partition, offset)): Path<(String, String, String)>,
    RawQuery(query): RawQuery,
) -> Result<Response, PageError> {
    let formats = &RecordFormats::of(&console.protobuf, &topic, &Form::of_query(&query.unwrap_or_default()))?;
    let client = client_of(&requester);
    let count = super::reader::partition_count(&client, &requester, &topic).await?;
    let Some(partition) = partition.parse::<i32>().ok().filter(|partition| (0..count).contains(partition))
    else {
        let message = format!("{topic} has no partition {partition:?}: its partition count is {count}");
        return Err(ApiError::new(StatusCode::NOT_FOUND, "not_found", message).into());
    };
    let offset: i64 = without_grouping(&offset)
        .parse()
        .map_err(|_| bad(format!("invalid offset {offset:?}: expected a number such as 4,711")))?;
    let access = TopicAccess {
        console: &console,
        requester: &requester,
        in_progress: &in_progress,
        client: &client,
        topic: &topic,
    };
    let mut problems = PartitionProblems::new();
    let (mut logs, unstable) = access.logs(partition..partition + 1, &mut problems).await?;
    let log = logs.remove(&partition).unwrap_or_default();
    let mut records = Vec::new();
    if log.contains(&offset) {
        let mut selection = RecordSelection::default();
        selection.extend([(partition, offset)]);
        (records, problems) = page_record::read(&client, &topic, &selection, &requester.memory).await?;
        records = page_record::decode(&console, &requester, &topic, Some(formats), records).await?;
    }
    let (status, content) = match (records.pop(), problem_lines(&problems).pop()) {
        (Some(record), _) => {
            let subjects = match record.parts().any(|(_, content)| content.meaning.is_some()) {
                true => console.registry.subjects().await.unwrap_or_default(),
                false => Vec::new(),
            };
            let (requester, topic) = (requester.clone(), topic.clone());
            (StatusCode::OK, blocking(move || details(&requester, &topic, &record, subjects)).await?)
        }
        (None, Some(problem)) => (StatusCode::SERVICE_UNAVAILABLE, page::error(&problem)),
        (None, None) => {
            let reason = match u64::try_from(offset.saturating_sub(log.end)) {
                Ok(beyond) if beyond < unstable => "it is in or behind an open transaction".to_owned(),
                Ok(_) => {
                    format!("nothing has been written there yet. The partition ends at {}", signed(log.end))
                }
                Err(_) if offset < log.start => {
                    format!("it was deleted. The partition starts at {}", signed(log.start))
                }
                Err(_) => {
                    "it is a transaction marker, part of an aborted transaction, or was compacted".to_owned()
                }
            };
            (StatusCode::NOT_FOUND, html! { p { "There is no record at this offset: " (reason) "." } })
        }
    };
    let title = format!("Partition {partition}, offset {}", signed(offset));
    let body = html! {
        (tabs(&requester, &topic, "/records"))
        div.record-status {
            h2 { (title) }
            nav.record-pages aria-label="Adjacent records" {
                @if offset > log.start && !log.is_empty() { a rel="prev" href=(record_path(&topic, partition, offset.min(log.end) - 1, formats)) { "Previous" } }
                a href={ "/console/topics/" (topic) "/records?from=offset&at=" (offset) "&partition=" (partition) (formats.query("&")) } { "Browse from here" }
                @if offset < log.end - 1 && !log.is_empty() { a rel="next" href=(record_path(&topic, partition, log.start.max(offset + 1), formats)) { "Next" } }
            }
        }
        @if status.is_success() { form.bar method="get" { (formats.menus()) } }
        (content)
    };
    Ok((status, ConsolePage::new(&requester, MenuSection::Topics, format!("{title} of {topic}"), body))
        .into_response())
}

fn details(requester: &Requester, topic: &str, record: &PageRecord, mut subjects: Vec<Subject>) -> Html {
    subjects.retain(|subject| requester.rights.sees(Right::Describe, ResourceKind::Topic, &subject.topic));
    let mut selection = RecordSelection::default();
    selection.extend([(record.partition, record.offset)]);
    let download = |form| files::path(topic, form, &selection);
    html! {
        p { (time_of(record.timestamp)) }
        div.record-content {
            (contents(topic, record, &subjects))
            p.actions {
                @if may_with_topic(requester, Right::Write, topic) {
                    a href={ "/console/topics/" (topic) "/produce?again=" (selection) } { "Edit and send again" }
                }
                a href=(download("jsonl")) download { "Download as JSON" }
                @for (part, _) in record.parts() { a href=(download(part.name())) download { "Download the raw " (part.name()) } }
                button.quiet type="button" hidden data-copy=(download("jsonl")) { "Copy as JSON" }
            }
        }
    }
}

fn contents(topic: &str, record: &PageRecord, subjects: &[Subject]) -> Html {
    let is_long = |bytes: &[u8]| bytes.len() > HEADER_BYTES_MAX;
    let is_truncated = record.headers.len() > HEADERS_MAX
        || record.headers.iter().any(|(name, value)| is_long(name) || value.as_deref().is_some_and(is_long));
    let text = |bytes: &[u8]| match readable(beginning(bytes, HEADER_BYTES_MAX)) {
        (DisplayFormat::Json, _) => String::from_utf8_lossy(beginning(bytes, HEADER_BYTES_MAX)).into_owned(),
        (_, text) => text.into_owned(),
    };
    html! {
        @match &record.key {
            Some(key) => (part(topic, RecordPart::Key, key, subjects)),
            None => { h3 { "Key" } p.hint { "null" } }
        }
        @match &record.value {
            Some(value) => (part(topic, RecordPart::Value, value, subjects)),
            None => { h3 { "Value" } p.hint { "null (a tombstone: deletes the key in a compacted topic)" } }
        }
        h3 { "Headers" }
        @if record.headers.is_empty() { p.hint { "none" } } @else {
            dl.record-headers {
                @for (name, value) in record.headers.iter().take(HEADERS_MAX) {
                    dt { (text(name)) }
                    dd { @if let Some(value) = value { (text(value)) } @else { span.hint { "null" } } }
                }
            }
        }
        @if is_truncated {
            p.hint { "Headers are truncated: the record has " (number(record.headers.len() as u64)) ". Download it to see them whole." }
        }
    }
}

/// Returns at most `length` bytes, without splitting a UTF-8 character.
fn beginning(bytes: &[u8], length: usize) -> &[u8] {
    let is_boundary = |end: &usize| bytes.get(*end).is_none_or(|byte| byte & 0xc0 != 0x80);
    let end = (length.saturating_sub(3)..=length).rev().find(is_boundary).unwrap_or(length);
    bytes.get(..end).unwrap_or(bytes)
}

fn part(topic: &str, part: RecordPart, content: &RecordContent, subjects: &[Subject]) -> Html {
    let (all, name) = (content.shown(), if part == RecordPart::Key { "Key" } else { "Value" });
    let shown = beginning(all, SHOWN_BYTES_MAX);
    let (format, text) = match content.formatted {
        Some(Ok((DisplayFormat::Text, _))) => (DisplayFormat::Text, String::from_utf8_lossy(shown)),
        _ => readable(shown),
    };
    let kind = match format {
        DisplayFormat::Json => "json",
        DisplayFormat::Text => "text",
        DisplayFormat::Bytes => "bytes",
    };
    // Several subjects can have one schema. The topic's own is the most useful.
    let own = format!("{topic}-{}", part.name());
    let versions =
        subjects.iter().flat_map(|subject| subject.versions.iter().map(move |version| (subject, version)));
    let schema_id = content.meaning.as_ref().map(|meaning| meaning.schema_id);
    let schema =
        versions.filter(|(_, it)| Some(it.id) == schema_id).min_by_key(|(subject, _)| subject.name != own);
    html! {
        h3 {
            (name)
            @if let Some(id) = schema_id { ", decoded with schema " (id) }
            @if let Some(format) = &content.automatic_format { ", decoded as " (format) }
        }
        pre data-kind=(kind) { "\n" (text) }
        p.hint {
            (bytes(content.bytes.len() as u64))
            @if let Some((subject, version)) = schema {
                @let name: String = form_urlencoded::byte_serialize(subject.name.as_bytes()).collect();
                ", " (version.kind.name()) ", "
                a href={ "/console/schemas/" (name.replace('+', "%20")) } { (subject.name) ", version " (version.version) }
            } @else if schema_id.is_none() && format == DisplayFormat::Bytes {
                ", in hexadecimal"
            }
            @if let Some(Err(reason)) = &content.formatted { ", " span.at-risk { (reason) } }
            @if shown.len() < all.len() {
                ". Truncated to the first " (number(shown.len() as u64)) " of " (number(all.len() as u64)) " bytes: download it to see the rest."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use chronik_schema_registry::Decoded;

    use super::*;

    #[test]
    fn a_record_takes_bounded_html_and_says_what_is_truncated() {
        let nested = Bytes::from("[".repeat(6_000) + &"]".repeat(6_000));
        for headers in [vec![(Bytes::new(), Some(nested.clone())); 5], vec![(Bytes::new(), None); 10_000]] {
            let page = contents("t", &PageRecord { headers, ..PageRecord::default() }, &[]).into_string();
            assert!(page.len() < 32 << 10 && page.contains("Headers are truncated"), "{}", page.len());
        }
        let meaning = Some(Decoded { schema_id: 1, json: format!("\"{}\"", "é".repeat(1_000_000)) });
        let value = Some(RecordContent { meaning, ..RecordContent::default() });
        let page = contents("t", &PageRecord { value, ..PageRecord::default() }, &[]).into_string();
        assert!(page.len() < (1 << 20) + 999 && page.contains("the first 1,048,575 of 2,000,002 bytes"));
        assert!(!page.contains("Headers are truncated"));
    }
}
