//! The table of records: a bounded summary of each record, with the chosen fields as columns.

use std::collections::HashMap;

use chronik_records::{Record, RecordPart};
use chronik_search::FieldNames;
use maud::{Html, html};
use serde_json::Value;

use super::filter::{DecodedPart, RecordDecoder};
use super::formats::RecordFormats;
use super::query::{COLUMN_BYTES_MAX, RecordColumn};
use crate::values::{DisplayFormat, readable, signed, time_of};

/// The characters shown of a key or a field, and of a value or a key with fields.
const CELL_CHARACTERS: usize = 100;
const VALUE_CHARACTERS: usize = 300;

/// Longer values without a schema are not parsed for their fields.
const PARSED_BYTES_MAX: usize = 1 << 20;

/// The most fields that are suggested as columns, and their greatest depth.
const SUGGESTIONS_MAX: usize = 24;
const SUGGESTED_DEPTH_MAX: usize = 4;

/// Stands for the fields of a value that is not parsed.
pub(super) const TOO_LARGE: &str = "(value too large)";

/// One row of the table.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordRow {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
    /// Why the key, and the value, do not fit their formats.
    key_mismatch: Option<String>,
    value_mismatch: Option<String>,
    has_key_fields: bool,
    /// The text of each chosen column, if the record has that field.
    cells: Vec<Option<String>>,
    /// The first fields and headers that the record has.
    fields: Vec<String>,
}

/// Collects rows, on a blocking thread.
pub(super) struct RowBuilder {
    pub(super) decoder: RecordDecoder,
    columns: Vec<String>,
    names: FieldNames,
    pub(super) rows: Vec<RecordRow>,
}

impl RowBuilder {
    pub(super) fn new(decoder: RecordDecoder, columns: Vec<String>, names: FieldNames) -> Self {
        Self { decoder, columns, names, rows: Vec::new() }
    }

    /// Adds a record. Returns true, to continue a visit.
    pub(super) fn add(&mut self, partition: i32, record: &Record<'_>) -> bool {
        let [key, value] = [RecordPart::Key, RecordPart::Value].map(|part| self.decoder.decode(record, part));
        self.rows.push(RecordRow::of(partition, record, (key, value), &self.columns, &self.names));
        true
    }
}

impl RecordRow {
    /// Summarizes a record, given its decoded key and value.
    fn of(
        partition: i32,
        record: &Record<'_>,
        (key, value): (DecodedPart, DecodedPart),
        columns: &[String],
        names: &FieldNames,
    ) -> Self {
        let (key_mismatch, value_mismatch) = (key.as_ref().err().cloned(), value.as_ref().err().cloned());
        let (key, value) = (key.unwrap_or_default(), value.unwrap_or_default());
        let has_key_fields = key.as_ref().is_some_and(Value::is_object);
        let summary = |decoded: &Option<Value>, raw: Option<&[u8]>, characters| match decoded {
            Some(decoded) => Some(json_line(decoded, characters)),
            None => raw.map(|raw| line(raw, characters)),
        };
        let mut row = Self {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: summary(&key, record.key, if has_key_fields { VALUE_CHARACTERS } else { CELL_CHARACTERS }),
            value: summary(&value, record.value, VALUE_CHARACTERS),
            key_mismatch,
            value_mismatch,
            has_key_fields,
            ..Self::default()
        };
        let is_unparsed = value.is_none() && record.value.is_some_and(|raw| raw.len() > PARSED_BYTES_MAX);
        let json = value
            .or_else(|| chronik_schemas::parse_stored_value(record.value.filter(|_| !is_unparsed)?).ok());
        let cell = |column: &String| match RecordColumn::of(column) {
            RecordColumn::Header(name) => Some(line(
                record.headers.find_last(name.as_bytes())?.value.unwrap_or(b"null"),
                CELL_CHARACTERS,
            )),
            RecordColumn::Value => Some(row.value.clone().unwrap_or_else(|| "null".to_owned())),
            RecordColumn::Field(_) if is_unparsed => Some(TOO_LARGE.to_owned()),
            RecordColumn::Field(field) => {
                let values = field_values(json.as_ref()?, field, names, CELL_CHARACTERS);
                let texts: Vec<String> =
                    values.into_iter().map(|value| json_line(value, CELL_CHARACTERS)).collect();
                (!texts.is_empty()).then(|| shortened(&texts.join(", "), CELL_CHARACTERS))
            }
        };
        row.cells = columns.iter().map(cell).collect();
        json.iter().for_each(|json| list_fields(json, "", 0, &mut row.fields));
        let names =
            record.headers.to_copy().take(SUGGESTIONS_MAX).filter_map(|it| std::str::from_utf8(it.key).ok());
        row.fields.extend(
            names.filter(|name| name.len() + 8 <= COLUMN_BYTES_MAX).map(|name| format!("headers.{name}")),
        );
        row
    }

    /// Returns whether the record has the field of the column with this index.
    pub(super) fn has_cell(&self, column: usize) -> bool {
        self.cells.get(column).is_some_and(Option::is_some)
    }

    pub(super) fn render(&self, topic: &str, columns: &[String], formats: &RecordFormats) -> Html {
        html! {
            tr.record {
                td.record-time { (time_of(self.timestamp)) }
                td.number data-label="Partition" { (self.partition) }
                th.number scope="row" data-label="Offset" {
                    a href=(super::query::record_path(topic, self.partition, self.offset, formats)) { (signed(self.offset)) }
                }
                td.record-text.record-fields[self.has_key_fields] data-label="Key" { (text_or(self.key.as_deref(), "null")) (mismatch(self.key_mismatch.as_deref())) }
                @if columns.is_empty() {
                    td.record-text.record-value { (text_or(self.value.as_deref(), "null (tombstone)")) (mismatch(self.value_mismatch.as_deref())) }
                }
                @for (name, cell) in columns.iter().zip(&self.cells) {
                    td.record-text.record-value[name == "value"] data-label=(name) {
                        (text_or(cell.as_deref(), "–")) (mismatch(self.value_mismatch.as_deref().filter(|_| name == "value")))
                    }
                }
            }
        }
    }
}

fn mismatch(reason: Option<&str>) -> Html {
    html! { @if let Some(reason) = reason { span.at-risk { (reason) } } }
}

fn text_or(text: Option<&str>, absent: &str) -> Html {
    html! { @match text { Some(text) => span { (text) }, None => span.hint { (absent) } } }
}

/// Renders the table. Live mode fills it, so it is only hidden if it is empty.
pub(super) fn table(topic: &str, rows: &[RecordRow], columns: &[String], formats: &RecordFormats) -> Html {
    html! {
        div.scroll {
            table #records .records hidden[rows.is_empty()] {
                thead { tr {
                    th scope="col" { "Time" }
                    th.number scope="col" { "Partition" }
                    th.number scope="col" { "Offset" }
                    th scope="col" { "Key" }
                    @if columns.is_empty() { th scope="col" { "Value" } }
                    @for name in columns { th scope="col" { (name) } }
                } }
                tbody { @for row in rows { (row.render(topic, columns, formats)) } }
            }
        }
    }
}

/// Returns the fields that most rows have, in the order in which they appear.
pub(super) fn suggestions(rows: &[RecordRow]) -> Vec<&str> {
    let mut counts: HashMap<&str, (usize, usize)> = HashMap::new();
    for (at, field) in rows.iter().flat_map(|row| &row.fields).enumerate() {
        counts.entry(field).or_insert((0, at)).0 += 1;
    }
    let mut fields: Vec<_> = counts.into_iter().collect();
    fields.sort_by_key(|(_, (count, at))| (std::cmp::Reverse(*count), *at));
    fields.truncate(SUGGESTIONS_MAX);
    fields.sort_by_key(|(_, (_, at))| *at);
    fields.into_iter().map(|(field, _)| field).collect()
}

/// Adds the paths of the fields that are not objects. An array is represented by its first element.
fn list_fields(json: &Value, path: &str, depth: usize, fields: &mut Vec<String>) {
    let json = json.as_array().and_then(|items| items.first()).unwrap_or(json);
    match json.as_object().filter(|_| depth < SUGGESTED_DEPTH_MAX) {
        Some(members) => {
            for (name, member) in
                members.iter().filter(|(name, _)| path.len() + name.len() + 8 < COLUMN_BYTES_MAX)
            {
                if fields.len() >= SUGGESTIONS_MAX {
                    break;
                }
                // As in queries, the prefix distinguishes a field from the record's own parts.
                let prefix = match (path, name.as_str()) {
                    ("", "key" | "value" | "headers" | "timestamp" | "partition" | "offset") => {
                        "value.".to_owned()
                    }
                    ("", _) => String::new(),
                    _ => format!("{path}."),
                };
                list_fields(member, &format!("{prefix}{name}"), depth + 1, fields);
            }
        }
        None => fields.extend((!path.is_empty()).then(|| path.to_owned())),
    }
}

/// Returns about `limit` values of a field, whose dotted path passes through arrays. Member names may contain dots too.
pub(super) fn field_values<'j>(
    json: &'j Value,
    field: &str,
    names: &FieldNames,
    limit: usize,
) -> Vec<&'j Value> {
    let mut values = Vec::new();
    let mut pending: Vec<_> = names.paths_of(field).map(|path| (json, path)).collect();
    while let Some((json, path)) = pending.pop().filter(|_| values.len() < limit) {
        match json {
            Value::Array(items) => pending.extend(items.iter().rev().map(|item| (item, path))),
            Value::Object(members) => {
                values.extend(members.get(path));
                let splits =
                    path.match_indices('.').filter_map(|(at, _)| path.get(..at).zip(path.get(at + 1..)));
                pending.extend(splits.filter_map(|(name, rest)| Some((members.get(name)?, rest))));
            }
            _ => {}
        }
    }
    values
}

fn json_line(json: &Value, characters: usize) -> String {
    json.as_str().map_or_else(|| shortened(&json.to_string(), characters), |text| shortened(text, characters))
}

/// Returns the beginning of raw bytes: text as it is, and anything else in hexadecimal.
fn line(bytes: &[u8], characters: usize) -> String {
    let mut begin = bytes.get(..characters * 16).unwrap_or(bytes);
    let is_truncated = begin.len() < bytes.len();
    if let Err(error) = std::str::from_utf8(begin)
        && is_truncated
        && error.error_len().is_none()
    {
        begin = begin.get(..error.valid_up_to()).unwrap_or(begin);
    }
    let text = match readable(begin) {
        (DisplayFormat::Json, _) => String::from_utf8_lossy(begin),
        (_, text) => text,
    };
    let line = shortened(&text, characters);
    if is_truncated && !line.ends_with('…') { line + "…" } else { line }
}

/// Returns the first characters on one line, with an ellipsis if there are more.
fn shortened(text: &str, characters: usize) -> String {
    let mut all = text.split_whitespace().flat_map(|word| std::iter::once(' ').chain(word.chars())).skip(1);
    let mut line: String = all.by_ref().take(characters).collect();
    line.extend(all.next().map(|_| '…'));
    line
}

#[cfg(test)]
mod tests {
    use chronik_records::{Batch, BatchBuilder, BatchOptions};

    use super::*;

    fn row(value: &[u8], columns: &[&str]) -> RecordRow {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(0, Some(value), Some(value), &[(b"trace", Some(b"abc"))]).unwrap();
        let bytes = builder.finish().unwrap();
        let records = Batch::parse(&bytes).unwrap().records(usize::MAX).unwrap();
        let columns: Vec<String> = columns.iter().map(|name| (*name).to_owned()).collect();
        RecordRow::of(
            0,
            &records.iter().next().unwrap().unwrap(),
            (Ok(None), Ok(None)),
            &columns,
            &FieldNames::default(),
        )
    }

    #[test]
    fn every_suggested_field_is_a_column_with_its_exact_value() {
        let value =
            br#"{"a.b":{"c":12345678901234567890.10},"items":[{"sku":"x"},{"sku":"y"}],"value":null}"#;
        let rows = [row(value, &[])];
        let fields = suggestions(&rows);
        assert_eq!(fields, ["a.b.c", "items.sku", "value.value", "headers.trace"]);
        let cells: Vec<String> = row(value, &fields).cells.into_iter().flatten().collect();
        assert_eq!(cells, ["12345678901234567890.10", "x, y", "null", "abc"]);
        assert_eq!(row(value, &["none", "headers.none"]).cells, [None, None]);
    }

    #[test]
    fn a_row_takes_bounded_html() {
        let nested = "[".repeat(6_000) + &"]".repeat(6_000);
        let wide = format!("{{{}\"a\":1}}", (0..9_000).map(|at| format!("\"f{at}\":1,")).collect::<String>());
        for value in [nested, wide, "\"".repeat(2 << 20), format!("x{}", "é".repeat(9_000))] {
            let row = row(value.as_bytes(), &["value", "a"]);
            assert!(
                row.value.as_ref().is_some_and(|text| text.ends_with('…') && value.starts_with(&text[..9]))
            );
            assert!(row.fields.len() <= 2 * SUGGESTIONS_MAX);
            assert!(
                row.render("t", &["value".to_owned(), "a".to_owned()], &RecordFormats::default())
                    .into_string()
                    .len()
                    < 4 << 10
            );
        }
    }
}
