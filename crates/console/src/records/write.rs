//! Produces a new record, or a copy of an existing one.

use bytes::Bytes;
use chronik_client::{Client, ClientError, partition_for_key};
use chronik_http::axum::response::Response;
use chronik_http::{ApiError, Path, Requester};
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_rest::client_of;
use maud::{Markup, html};

use super::find::{PageRecord, RECORDS, RecordContent};
use super::selection::{self, RecordSelection};
use crate::form::{Form, bad, go_to};
use crate::page::PageError;
use crate::values::{from_hexadecimal, hexadecimal, now_ms};

/// The produce timeout.
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// The maximum form size: a record of the default `message.max.bytes`, URL-encoded.
pub(super) const FORM_BYTES_MAX: usize = 4 << 20;

/// The maximum number of headers in the form.
const HEADERS_MAX: usize = 10_000;

/// The values in the produce form.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RecordDraft {
    key: String,
    value: String,
    headers: String,
    partition: Option<i32>,
    /// The key, value and headers are in hexadecimal.
    is_hexadecimal: bool,
    /// The value is null.
    is_null: bool,
}

/// Builds a draft from an existing record. `place` has the form `0:10`.
pub(super) async fn again(client: &Client, topic: &str, place: &str) -> Result<RecordDraft, PageError> {
    let places: RecordSelection = place.parse()?;
    let found = selection::read(client, topic, &places, FORM_BYTES_MAX).await?;
    Ok(found.first().map(RecordDraft::of).unwrap_or_default())
}

impl RecordDraft {
    fn of(record: &PageRecord) -> Self {
        let bytes = |content: &Option<RecordContent>| content.as_ref().map(|content| content.bytes.clone());
        let (key, value) = (bytes(&record.key), bytes(&record.value));
        let headers = record.headers.iter().filter_map(|(_, value)| value.as_deref());
        let mut all = key.as_deref().into_iter().chain(value.as_deref()).chain(headers.clone());
        // Forms carry line-based text. Use hexadecimal for anything that would not round-trip.
        let is_line = |bytes: &[u8]| !bytes.contains(&b'\n') && bytes.trim_ascii() == bytes;
        let is_hexadecimal = !all.all(fits_a_form)
            || key.as_deref().is_some_and(|key| key.contains(&b'\n'))
            || !headers.clone().all(is_line);
        let text = |bytes: &Bytes| match is_hexadecimal {
            true => hexadecimal(bytes),
            false => String::from_utf8_lossy(bytes).into_owned(),
        };
        let header = |(name, value): &(String, Option<Bytes>)| match value {
            Some(value) => format!("{name}={}\n", text(value)),
            None => format!("{name}\n"),
        };
        Self {
            key: key.as_ref().map(text).unwrap_or_default(),
            value: value.as_ref().map(text).unwrap_or_default(),
            headers: record.headers.iter().map(header).collect(),
            partition: Some(record.partition),
            is_hexadecimal,
            is_null: value.is_none(),
        }
    }
}

/// Returns whether these bytes survive a round trip through a browser form.
fn fits_a_form(bytes: &[u8]) -> bool {
    let is_kept = |c: char| !c.is_control() || matches!(c, '\n' | '\t');
    std::str::from_utf8(bytes).is_ok_and(|text| text.chars().all(is_kept))
}

pub(super) fn form(topic: &str, partitions: usize, draft: Option<&RecordDraft>) -> Markup {
    let empty = RecordDraft::default();
    let filled = draft.unwrap_or(&empty);
    html! {
        details #write open[draft.is_some()] {
            summary { "Produce a record" }
            form.fields method="post" action={ "/console/topics/" (topic) "/records" } {
                label { "Key " input name="key" value=(filled.key) autocomplete="off"; }
                // Browsers drop the first line break of a text area.
                label { "Value " textarea name="value" rows="5" { "\n" (filled.value) } }
                label.choice { input type="checkbox" name="null" value="1" checked[filled.is_null]; " Null value (a tombstone: deletes the key in a compacted topic)" }
                label { "Headers (name=value, one per line) " textarea name="headers" rows="2" { "\n" (filled.headers) } }
                label { "Encoding " select name="as" {
                    option value="text" { "text" }
                    option value="hex" selected[filled.is_hexadecimal] { "hexadecimal" }
                } }
                label { "Partition " input type="number" name="partition" min="0" max=(partitions.saturating_sub(1)) value=[filled.partition] placeholder="by key"; }
                button { "Produce to " (topic) }
            }
        }
    }
}

pub(super) async fn write(
    requester: Requester,
    Path(topic): Path<String>,
    form: Form,
) -> Result<Response, PageError> {
    let record = SubmittedRecord::of(&form)?;
    let client = client_of(&requester);
    let count = i32::try_from(client.topic(&topic, false).await?.partitions.len()).unwrap_or(i32::MAX);
    let partition = match form.number::<i32>("partition")? {
        Some(partition) => partition,
        None => record.key.as_ref().map_or(0, |key| partition_for_key(key, count)),
    };
    let headers: Vec<(&[u8], Option<&[u8]>)> =
        record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref())).collect();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    let appended = batch.append(now_ms(), record.key.as_deref(), record.value.as_deref(), &headers);
    appended.map_err(|problem| bad(problem.to_string()))?;
    let batch = batch.finish().map_err(|problem| bad(problem.to_string()))?;
    let written: Result<_, ClientError> = client.produce(&topic, partition, batch, -1, TIMEOUT).await;
    written?;
    Ok(go_to(&format!("/console/topics/{topic}/records?limit={RECORDS}")))
}

/// The record that a form describes.
#[derive(Debug, PartialEq, Eq)]
struct SubmittedRecord {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(String, Option<Vec<u8>>)>,
}

impl SubmittedRecord {
    fn of(form: &Form) -> Result<Self, ApiError> {
        let is_hexadecimal = form.text("as") == Some("hex");
        let bytes = |name: &str, text: &str| match is_hexadecimal {
            true => from_hexadecimal(text).ok_or_else(|| bad(format!("{name} is not valid hexadecimal"))),
            // Browsers send CRLF line endings.
            false => Ok(text.replace("\r\n", "\n").into_bytes()),
        };
        let key = form.raw("key").filter(|key| !key.is_empty()).map(|key| bytes("the key", key));
        let value =
            form.text("null").is_none().then(|| bytes("the value", form.raw("value").unwrap_or_default()));
        let lines =
            form.text("headers").unwrap_or_default().lines().map(str::trim).filter(|line| !line.is_empty());
        if lines.clone().nth(HEADERS_MAX).is_some() {
            return Err(bad(format!("the record exceeds this form's limit of {HEADERS_MAX} headers")));
        }
        let header = |line: &str| match line.split_once('=') {
            Some((name, value)) => Ok((name.trim().to_owned(), Some(bytes(name, value.trim())?))),
            None => Ok((line.to_owned(), None)),
        };
        Ok(Self {
            key: key.transpose()?,
            value: value.transpose()?,
            headers: lines.map(header).collect::<Result<_, ApiError>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a browser's submission of a form with this draft.
    fn sent(draft: &RecordDraft) -> SubmittedRecord {
        let lines = |text: &str| text.replace('\n', "\r\n");
        let mut fields = vec![
            ("key", draft.key.clone()),
            ("value", lines(&draft.value)),
            ("headers", lines(&draft.headers)),
            ("as", if draft.is_hexadecimal { "hex" } else { "text" }.to_owned()),
        ];
        fields.extend(draft.is_null.then(|| ("null", "1".to_owned())));
        SubmittedRecord::of(&Form::from_iter(fields)).unwrap()
    }

    #[test]
    fn a_record_is_sent_again_as_it_was() {
        let texts: [Option<&'static [u8]>; 7] = [
            None,
            Some(b"x"),
            Some(b"{\n \"a\": 1}\n"),
            Some(b" a "),
            Some(b"a\r\nb"),
            Some(b"\0\xff"),
            Some(b"=\n"),
        ];
        for key in texts {
            for value in texts {
                for header in texts {
                    let bytes = |text: Option<&'static [u8]>| text.map(Bytes::from_static);
                    let headers = vec![("name".to_owned(), bytes(header)), ("n".to_owned(), None)];
                    let content =
                        |text| bytes(text).map(|bytes| RecordContent { bytes, ..RecordContent::default() });
                    let record = PageRecord {
                        key: content(key),
                        value: content(value),
                        headers,
                        ..PageRecord::default()
                    };
                    let owned = |text: Option<&[u8]>| text.map(<[u8]>::to_vec);
                    let headers = vec![("name".to_owned(), owned(header)), ("n".to_owned(), None)];
                    let expected = SubmittedRecord { key: owned(key), value: owned(value), headers };
                    assert_eq!(sent(&RecordDraft::of(&record)), expected, "{record:?}");
                }
            }
        }
    }
}
