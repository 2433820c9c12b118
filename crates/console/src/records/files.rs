//! Record downloads: JSON Lines for programs, CSV for spreadsheets, and the raw key or value of one record.

use chronik_client::JsonRecord;
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::axum::http::{StatusCode, header};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{ApiError, Path, Query, Requester, ResponseText};
use chronik_rest::client_of;
use chronik_schemas::parse_stored_value;
use maud::{Html, html};
use serde::Deserialize;

use super::csv_rows::{self, CsvCell};
use super::formats::RecordFormats;
use super::page_record::{self, PageRecord, RecordContent};
use super::problems::problem_lines;
use super::reader::blocking;
use super::selection::RecordSelection;
use crate::form::{Form, bad};
use crate::page::PageError;
use crate::state::SharedConsole;

/// The query of a download.
#[derive(Deserialize)]
pub(super) struct DownloadQuery {
    /// `jsonl`, `csv`, `key` or `value`.
    form: String,
    records: String,
    /// Present if the records are only a part of a search's results. The file's name then says so.
    partial: Option<String>,
}

/// Returns the download URL for these records.
pub(super) fn path(topic: &str, form: &str, selection: &RecordSelection) -> String {
    format!("/console/topics/{topic}/records/file?form={form}&records={selection}")
}

/// Renders the download links for a page's records.
pub(super) fn links(
    topic: &str,
    selection: &RecordSelection,
    is_partial: bool,
    formats: &RecordFormats,
) -> Html {
    let link = |form| path(topic, form, selection) + if is_partial { "&partial=1" } else { "" };
    html! {
        @if selection.count() > 0 {
            p #files {
                @if is_partial { "Download this page only (partial) as " } @else { "Download this page as " }
                a href=(link("jsonl")) download { "JSON lines" }
                " or "
                a href={ (link("csv")) (formats.query("&")) } download { "CSV" }
                ". "
                small { "In CSV, text that starts with = + - or @ is prefixed with ' so that spreadsheets \
                     don't evaluate it."
                    @if !formats.is_default() { " Only CSV uses the key and value formats." }
                }
            }
        }
    }
}

pub(super) async fn send(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(topic): Path<String>,
    Query(query): Query<DownloadQuery>,
    RawQuery(raw): RawQuery,
) -> Result<Response, PageError> {
    let (form, selection) = (query.form.as_str(), query.records.parse::<RecordSelection>()?);
    let kind = match form {
        "jsonl" => "application/jsonl; charset=utf-8",
        "csv" => "text/csv; charset=utf-8",
        "key" | "value" if selection.count() == 1 => "application/octet-stream",
        other => {
            let expected = "jsonl or csv, or key or value for one record";
            return Err(bad(format!("unsupported file format {other:?}: expected {expected}")).into());
        }
    };
    let client = client_of(&requester);
    // Only a valid topic name may go into a header.
    super::reader::partition_count(&client, &requester, &topic).await?;
    let (records, problems) = page_record::read(&client, &topic, &selection, &requester.memory).await?;
    // A file has all the selected records, or there is no file.
    if records.len() < selection.count() {
        let gone = selection.count() - records.len();
        let message = format!("{gone} of these records cannot be read or no longer exist: reload the page");
        let error = ApiError::new(StatusCode::BAD_REQUEST, "bad_form", message);
        return Err(error.hint(problem_lines(&problems).join(" ")).into());
    }
    let (name, body) = match (form, records.first()) {
        ("key" | "value", Some(record)) => {
            let content = record.parts().find(|(part, _)| part.name() == form);
            let (_, content) = content.ok_or_else(|| bad(format!("the record's {form} is null")))?;
            (
                format!("{topic}-{}-{}-{form}.bin", record.partition, record.offset),
                ResponseText::from(content.bytes.to_vec()),
            )
        }
        _ => {
            // JSON lines stay those of `chronik consume --json`, which programs read back.
            let is_csv = form == "csv";
            let chosen = Form::of_query(&raw.unwrap_or_default());
            let formats =
                is_csv.then(|| RecordFormats::of(&console.protobuf, &topic, &chosen)).transpose()?;
            let records =
                page_record::decode(&console, &requester, &topic, formats.as_ref(), records).await?;
            let name = format!("{topic}{}.{form}", if query.partial.is_some() { "-partial" } else { "" });
            let write = move || if is_csv { csv(&records).into() } else { json_lines(&topic, &records) };
            (name, blocking(write).await?)
        }
    };
    let name = format!("attachment; filename=\"{name}\"");
    Ok(([(header::CONTENT_DISPOSITION, name)], body.respond(kind, &requester.memory)).into_response())
}

fn json_lines(topic: &str, records: &[PageRecord]) -> ResponseText {
    let mut lines = ResponseText::default();
    for record in records {
        let place = (record.partition, record.offset, record.timestamp);
        let mut line = JsonRecord::new(topic, place, headers(record));
        for (name, content) in [("key", &record.key), ("value", &record.value)] {
            let meaning = content.as_ref().and_then(|content| content.meaning.as_ref());
            match meaning.and_then(|meaning| {
                Some((meaning.schema_id, parse_stored_value(meaning.json.as_bytes()).ok()?))
            }) {
                Some((schema_id, json)) => line.add_meaning(name, schema_id, json),
                None => line.add(name, content.as_ref().map(|content| &*content.bytes)),
            }
        }
        lines.push_json(&line);
        lines.push_str("\n");
    }
    lines
}

fn headers(record: &PageRecord) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    record.headers.iter().map(|(name, value)| (&name[..], value.as_deref()))
}

fn csv(records: &[PageRecord]) -> Vec<u8> {
    let mut file = csv_rows::header(&[]);
    for record in records {
        let parts = [&record.key, &record.value].map(Option::as_ref);
        let parts =
            parts.map(|content| content.map(RecordContent::shown).map(CsvCell::bytes).unwrap_or_default());
        let cells = parts.into_iter().chain([CsvCell::headers(headers(record))]);
        csv_rows::write_record(&mut file, (record.partition, record.offset, record.timestamp), cells);
    }
    file
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn record(value: &'static [u8]) -> PageRecord {
        let content = |bytes| {
            Some(RecordContent { bytes: bytes::Bytes::from_static(bytes), ..RecordContent::default() })
        };
        let headers = vec![("h".into(), None)];
        let (key, value) = (content(b"k\"1"), content(value));
        PageRecord { offset: 7, timestamp: 1500, key, value, headers, ..PageRecord::default() }
    }

    #[test]
    fn a_row_has_the_key_the_value_and_the_headers() {
        let file = String::from_utf8(csv(&[record(b"=1+1")])).unwrap();
        assert!(
            file.ends_with(concat!(r#","k""1","'=1+1","[{""name"":""h"",""value"":null}]"#, "\"\r\n")),
            "{file}"
        );
    }

    #[test]
    fn lines_have_everything() {
        let text = json_lines("t", &[record(b"a\nb"), record(b"\xff")]);
        let text = String::from_utf8(text.flatten().collect()).unwrap();
        let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!((&lines[0]["value"], &lines[1]["value_hex"]), (&"a\nb".into(), &"ff".into()));
        assert_eq!((&lines[0]["key"], &lines[0]["headers"][0]["name"]), (&"k\"1".into(), &"h".into()));
    }
}
