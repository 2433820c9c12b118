//! The records page of a topic: browsing (newest first, or from an offset or a time), live tailing, downloading and
//! producing.

mod files;
mod find;
mod live;
mod selection;

use chronik_access::Operation as Right;
use chronik_http::axum::extract::State;
use chronik_http::{Path, Query, Requester, Routes};
use chronik_records::RecordPart;
use chronik_rest::client_of;
use chronik_schema_registry::SchemaScope;
use maud::{Markup, html};

use self::find::{PageRecord, PageScan, RecordContent, RecordQuery};
use self::selection::RecordSelection;
use crate::page::{ConsolePage, MenuSection, PageError, may_with_topic, page};
use crate::topic::tabs;
use crate::values::{DisplayFormat, number, readable, signed, time_of};
use crate::{Console, SharedConsole};

/// Once a page's records have this many bytes of HTML, further ones get only their summary and a link.
const PAGE_BYTES_MAX: usize = 4 << 20;

/// The limit on decoded JSON bytes per page, separately for keys and values. Further ones are shown raw.
const DECODED_BYTES_MAX: usize = 8 << 20;

/// The maximum bytes shown of one decoded key or value.
const SHOWN_BYTES_MAX: usize = 64 << 10;

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page("/console/topics/{topic}/records", "console_records").for_authenticated(), show)
        .add(
            page("/console/topics/{topic}/records/file", "console_records_file").for_authenticated(),
            files::send,
        )
        .add(page("/console/topics/{topic}/live", "console_live_records").for_authenticated(), live::follow)
}

async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(topic): Path<String>,
    Query(query): Query<RecordQuery>,
) -> Result<ConsolePage, PageError> {
    let client = client_of(&requester);
    let partitions = client.topic(&topic, false).await?.partitions.len();
    let mut found = find::find(&client, &topic, &query).await?;
    decode(&console, &requester, &topic, &mut found.records, DECODED_BYTES_MAX).await;
    let may_write = may_with_topic(&requester, Right::Write, &topic);
    let body = html! {
        (tabs(&topic, "/records"))
        (query_form(&topic, &query, partitions))
        div.summary {
            p.hint role="status" { (summary(&found)) }
            (files::links(&topic, &found.records))
        }
        div #records .records { (rows(&topic, &found.records, may_write)) }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Topics, format!("Records of {topic}"), body))
}

/// Decodes keys and values by the schemas that the principal may read, each to at most `bytes_max` in total.
async fn decode(
    console: &Console,
    requester: &Requester,
    topic: &str,
    records: &mut [PageRecord],
    bytes_max: usize,
) {
    for part in [RecordPart::Key, RecordPart::Value] {
        let bytes = records.iter_mut().map(|record| {
            let content = record.part(part);
            content.map(|content| (content.bytes.clone(), content.schema_header.clone())).unwrap_or_default()
        });
        let (scope, bytes) = (SchemaScope::Principal(requester.clone()), bytes.collect());
        let decoded = console.registry.decode(scope, topic, part, bytes, bytes_max).await;
        for (record, decoded) in records.iter_mut().zip(decoded) {
            if let Some(content) = record.part(part) {
                content.meaning = decoded;
            }
        }
    }
}

fn query_form(topic: &str, query: &RecordQuery, partitions: usize) -> Markup {
    let choices = [("newest", "newest"), ("oldest", "oldest"), ("offset", "offset"), ("time", "timestamp")];
    let partition = query.partition();
    html! {
        form.bar method="get" {
            label { "From " select name="from" {
                @for (value, text) in choices { option value=(value) selected[value == query.from] { (text) } }
            } }
            label { "Offset or timestamp " input name="at" value=(query.at) size="22" placeholder="0 or 2026-01-31T12:00:00Z"; }
            label { "Partition " input type="number" name="partition" min="0" max=(partitions.saturating_sub(1)) value=[partition] placeholder="all"; }
            label { "Contains " input type="search" name="text" value=(query.text); }
            label { "Key " input name="key" value=(query.key); }
            button { "Show" }
            button.quiet type="button" hidden data-live={ "/console/topics/" (topic) "/live" } { "Follow live" }
        }
    }
}

fn summary(found: &PageScan) -> String {
    let records = chronik_status::count(found.records.len() as u64, "record", "records");
    match (found.is_filtered, found.is_complete) {
        (false, _) => records,
        (true, true) => format!("{records} of {} matched", number(found.scanned)),
        (true, false) => format!(
            "{records} matched among {} scanned; there are more: choose an offset, a timestamp or a \
             partition",
            number(found.scanned)
        ),
    }
}

fn rows(topic: &str, records: &[PageRecord], may_write: bool) -> Markup {
    let mut page = html! {};
    for record in records {
        let has_room = page.0.len() < PAGE_BYTES_MAX;
        page.0.push_str(&row(topic, record, may_write, has_room).0);
    }
    page
}

fn row(topic: &str, record: &PageRecord, may_write: bool, has_room: bool) -> Markup {
    let place = RecordSelection::of([record]);
    html! {
        details.record {
            summary {
                span.place { (record.partition) ":" (signed(record.offset)) }
                (time_of(record.timestamp))
                span.key { (key_in_short(record).as_deref().unwrap_or("–")) }
                span.value { (in_short(record)) }
            }
            @if has_room {
                (contents(record))
            } @else {
                p.hint {
                    "This page has reached its size limit. "
                    a href={ "?from=offset&at=" (record.offset) "&partition=" (record.partition) "&limit=1" } { "Open this record" }
                }
            }
            p.actions {
                button.quiet type="button" hidden data-copy=(files::path(topic, "jsonl", &place)) { "Copy as JSON" }
                @if may_write { a href={ "/console/topics/" (topic) "/produce?again=" (place) } { "Send again" } }
            }
        }
    }
}

fn contents(record: &PageRecord) -> Markup {
    html! {
        @if let Some(key) = &record.key { (whole("Key", key)) }
        @match &record.value {
            Some(value) => { (whole("Value", value)) }
            None => { h3 { "Value" } p.hint { "null (a tombstone: deletes the key in a compacted topic)" } }
        }
        @if !record.headers.is_empty() {
            h3 { "Headers" }
            dl.headers { @for (name, value) in &record.headers { dt { (name) } dd { @if let Some(value) = value { (readable(value).1) } @else { "null" } } } }
        }
        @if let Some(count) = record.truncated_headers {
            p.hint { "Headers are truncated: the record has " (number(count as u64)) ". Download it to see more." }
        }
    }
}

/// Returns the prefix of a key or value that a page shows.
fn beginning(content: &RecordContent) -> &[u8] {
    let Some(meaning) = &content.meaning else { return &content.bytes };
    let end = (0..=SHOWN_BYTES_MAX).rev().find(|end| meaning.json.is_char_boundary(*end));
    meaning.json.get(..end.unwrap_or_default()).unwrap_or_default().as_bytes()
}

fn key_in_short(record: &PageRecord) -> Option<String> {
    record.key.as_ref().map(|key| in_line(key, 60))
}

fn in_short(record: &PageRecord) -> String {
    record.value.as_ref().map_or("null".to_owned(), |value| in_line(value, 200))
}

/// Returns the first characters, on one line.
fn in_line(content: &RecordContent, characters: usize) -> String {
    let bytes = beginning(content);
    let text = match readable(bytes) {
        // Keep the original formatting.
        (DisplayFormat::Json, _) => String::from_utf8_lossy(bytes),
        (_, text) => text,
    };
    text.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(characters).collect()
}

fn whole(name: &str, content: &RecordContent) -> Markup {
    let bytes = beginning(content);
    let (shown, text) = readable(bytes);
    html! {
        h3 { (name) @if let Some(meaning) = &content.meaning { ", decoded with schema " (meaning.schema_id) } }
        pre data-kind=(match shown { DisplayFormat::Json => "json", DisplayFormat::Text => "text", DisplayFormat::Bytes => "bytes" }) { (text) }
        @if content.bytes.len() < content.size {
            p.hint { "the first " (number(content.bytes.len() as u64)) " of " (number(content.size as u64)) " bytes" }
        } @else if bytes.len() < content.shown().len() {
            p.hint { "the first " (number(bytes.len() as u64)) " of " (number(content.shown().len() as u64)) " bytes of its JSON" }
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_records::{Batch, BatchBuilder, BatchOptions};
    use chronik_schema_registry::Decoded;

    use super::*;

    fn kept(value: &[u8], headers: &[(&[u8], Option<&[u8]>)]) -> PageRecord {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(0, None, Some(value), headers).unwrap();
        let bytes = builder.finish().unwrap();
        let records = Batch::parse(&bytes).unwrap().records(usize::MAX).unwrap();
        PageRecord::of(0, &records.iter().next().unwrap().unwrap())
    }

    #[test]
    fn a_record_takes_bounded_html() {
        let nested = "[".repeat(6_000) + &"]".repeat(6_000);
        let (nested, long) = (nested.as_bytes(), &vec![b'n'; 500_000][..]);
        let empty: (&[u8], _) = (b"", None);
        for headers in [vec![(&b"h"[..], Some(nested)); 20], vec![(long, None)], vec![empty; 10_000]] {
            let page = rows("t", &[kept(nested, &headers)], true).0;
            assert!(page.len() < 32 << 10 && page.contains("Headers are truncated"), "{}", page.len());
        }
        let mut record = kept(b"x", &[(b"h", Some(b"v"))]);
        let json = format!("\"{}\"", "é".repeat(500_000));
        record.value.as_mut().unwrap().meaning = Some(Decoded { schema_id: 1, json });
        let page = rows("t", &[record], true).0;
        assert!(page.len() < 70 << 10 && page.contains("the first 65,535 of 1,000,002 bytes of its JSON"));
        assert!(!page.contains("Headers are truncated"));
    }

    #[test]
    fn the_schema_header_is_kept_when_headers_are_truncated() {
        let mut headers: Vec<(&[u8], Option<&[u8]>)> = vec![(b"h", None); 200];
        headers.push((RecordPart::Value.schema_header().as_bytes(), Some(b"id")));
        assert_eq!(kept(b"x", &headers).value.unwrap().schema_header.unwrap(), &b"id"[..]);
    }

    #[test]
    fn a_full_page_links_to_its_remaining_records() {
        let page = rows("t", &vec![kept(&[b'"'; 16 << 10], &[]); 500], false).0;
        assert!(page.len() < PAGE_BYTES_MAX + (1 << 20), "{}", page.len());
        assert_eq!(page.matches("<summary>").count(), 500);
        assert!(page.contains("?from=offset&amp;at=0&amp;partition=0&amp;limit=1"));
    }
}
