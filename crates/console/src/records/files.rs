//! Record downloads: JSON Lines for programs, CSV for spreadsheets.

use chronik_client::{JsonRecord, json_headers};
use chronik_http::axum::extract::State;
use chronik_http::axum::http::header;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{Exact, Path, Query, Requester};
use chronik_rest::client_of;
use maud::{Markup, html};
use serde::Deserialize;

use super::find::{PageRecord, RecordContent};
use super::selection::{self, RecordSelection};
use crate::SharedConsole;
use crate::form::bad;
use crate::page::PageError;
use crate::values::{hexadecimal, utc};

/// Characters that start a spreadsheet formula, or are skipped before one.
const FORMULA: [char; 7] = ['=', '+', '-', '@', '\t', '\r', '\n'];

/// The query of a download.
#[derive(Deserialize)]
pub(super) struct DownloadQuery {
    /// `jsonl` or `csv`.
    form: String,
    records: String,
}

/// Returns the download URL for these records.
pub(super) fn path(topic: &str, form: &str, selection: &RecordSelection) -> String {
    format!("/console/topics/{topic}/records/file?form={form}&records={selection}")
}

/// Renders the download links for a page's records.
pub(super) fn links(topic: &str, records: &[PageRecord]) -> Markup {
    let selection = RecordSelection::of(records);
    html! {
        @if !records.is_empty() {
            p #files {
                "Download as "
                a href=(path(topic, "jsonl", &selection)) download { "JSON lines" }
                " or "
                a href=(path(topic, "csv", &selection)) download { "CSV" }
                ". "
                small { "In CSV, values that start with = + - or @ are prefixed with ' so that spreadsheets \
                     don't evaluate them." }
            }
        }
    }
}

pub(super) async fn send(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(topic): Path<String>,
    Query(query): Query<DownloadQuery>,
) -> Result<Response, PageError> {
    let write: fn(&str, &[PageRecord]) -> String = match query.form.as_str() {
        "jsonl" => json_lines,
        "csv" => csv,
        other => {
            return Err(bad(format!("unsupported file format {other:?}: expected jsonl or csv")).into());
        }
    };
    let client = client_of(&requester);
    // Only a valid topic name may go into a header.
    client.topic(&topic, false).await?;
    let mut records = selection::read(&client, &topic, &query.records.parse()?, selection::BYTES_MAX).await?;
    super::decode(&console, &requester, &topic, &mut records, selection::BYTES_MAX).await;
    let kind =
        if query.form == "csv" { "text/csv; charset=utf-8" } else { "application/jsonl; charset=utf-8" };
    let name = format!("attachment; filename=\"{topic}.{}\"", query.form);
    Ok(([(header::CONTENT_TYPE, kind), (header::CONTENT_DISPOSITION, &name)], write(&topic, &records))
        .into_response())
}

fn json_lines(topic: &str, records: &[PageRecord]) -> String {
    let line = |record: &PageRecord| {
        let place = (record.partition, record.offset, record.timestamp);
        let mut line = JsonRecord::new(topic, place, headers(record));
        for (name, content) in [("key", &record.key), ("value", &record.value)] {
            let meaning = content.as_ref().and_then(|content| content.meaning.as_ref());
            match meaning
                .and_then(|meaning| Some((meaning.schema_id, Exact::parse(meaning.json.as_bytes())?)))
            {
                Some((schema_id, json)) => line.add_meaning(name, schema_id, json.value),
                None => line.add(name, content.as_ref().map(|content| &*content.bytes)),
            }
        }
        serde_json::to_string(&line).unwrap_or_default() + "\n"
    };
    records.iter().map(line).collect()
}

fn headers(record: &PageRecord) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()))
}

fn csv(_: &str, records: &[PageRecord]) -> String {
    // The byte order mark makes spreadsheets read the file as UTF-8.
    let mut lines = "\u{feff}partition,offset,time (UTC),key,value,headers\r\n".to_owned();
    let text = |content: &RecordContent| match String::from_utf8(content.shown().to_vec()) {
        Ok(text) => text,
        Err(error) => format!("0x{}", hexadecimal(error.as_bytes())),
    };
    let text = |content: &Option<RecordContent>| content.as_ref().map(text).unwrap_or_default();
    for record in records {
        let time = utc(record.timestamp).unwrap_or_else(|| record.timestamp.to_string());
        lines.push_str(&format!("{},{},{time}", record.partition, record.offset));
        let headers = match record.headers.is_empty() {
            true => String::new(),
            false => serde_json::to_string(&json_headers(headers(record))).unwrap_or_default(),
        };
        for one in [text(&record.key), text(&record.value), headers] {
            lines.push(',');
            cell(&mut lines, &one);
        }
        lines.push_str("\r\n");
    }
    lines
}

/// Appends a cell, escaped so that it is not evaluated as a formula.
fn cell(line: &mut String, text: &str) {
    line.push('"');
    if text.starts_with(FORMULA) {
        line.push('\'');
    }
    line.push_str(&text.replace('"', "\"\""));
    line.push('"');
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn record(value: &'static [u8]) -> PageRecord {
        let content = |bytes| {
            Some(RecordContent { bytes: bytes::Bytes::from_static(bytes), ..RecordContent::default() })
        };
        let headers = vec![("h".to_owned(), None)];
        let (key, value) = (content(b"k\"1"), content(value));
        PageRecord { offset: 7, timestamp: 1500, key, value, headers, ..PageRecord::default() }
    }

    #[test]
    fn text_stays_text_in_spreadsheets() {
        let line = |value| csv("t", &[record(value)]).lines().nth(1).unwrap().to_owned();
        let begin = "0,7,1970-01-01 00:00:01.5Z,\"k\"\"1\",";
        let end = r#","[{""name"":""h"",""value"":null}]""#;
        for (value, shown) in [
            (&b"plain = 1"[..], r#""plain = 1""#),
            (b"=1+1", r#""'=1+1""#),
            (b"+49", r#""'+49""#),
            (b"-1", r#""'-1""#),
            (b"@SUM(1)", r#""'@SUM(1)""#),
            (b"\t=1", "\"'\t=1\""),
            (b"\xff\x00", r#""0xff00""#),
        ] {
            assert_eq!(line(value), format!("{begin}{shown}{end}"));
        }
        assert!(csv("t", &[record(b"\r=1")]).contains("\"'\r=1\""));
    }

    #[test]
    fn lines_have_everything() {
        let text = json_lines("t", &[record(b"a\nb"), record(b"\xff")]);
        let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!((&lines[0]["value"], &lines[1]["value_hex"]), (&"a\nb".into(), &"ff".into()));
        assert_eq!((&lines[0]["key"], &lines[0]["headers"][0]["name"]), (&"k\"1".into(), &"h".into()));
    }
}
