//! Reads and decodes selected records whole, for a record's page and for downloads.

use bytes::Bytes;
use chronik_client::Client;
use chronik_http::{ApiError, MemoryLease, MemoryShortfall, Requester, rendering_bytes};
use chronik_records::{Record, RecordPart, written_by};
use chronik_schema_registry::{Decoded, SchemaScope};
use chronik_schemas::parse_stored_value;
use serde_json::Value;

use super::formats::RecordFormats;
use super::packed::PackedFormat;
use super::problems::PartitionProblems;
use super::reader::{RangeReader, blocking};
use super::selection::RecordSelection;
use crate::form::bad;
use crate::state::Console;
use crate::values::DisplayFormat;

/// The maximum record bytes in one file: 32 MiB.
pub(super) const BYTES_MAX: usize = 32 << 20;

/// The overhead charged per header, in bytes. Empty headers take memory too.
const HEADER_BYTES: usize = 64;

/// A whole record.
#[derive(Clone, Debug, Default)]
pub(super) struct PageRecord {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) key: Option<RecordContent>,
    pub(super) value: Option<RecordContent>,
    pub(super) headers: Vec<(Bytes, Option<Bytes>)>,
}

/// A key or a value.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordContent {
    pub(super) bytes: Bytes,
    /// The header that identifies the schema.
    pub(super) schema_header: Option<Bytes>,
    /// The decoded content, if its schema is known.
    pub(super) meaning: Option<Decoded>,
    /// The content in the chosen format, or why it does not fit.
    pub(super) formatted: Option<Result<(DisplayFormat, String), String>>,
    /// The format that was applied without being chosen.
    pub(super) automatic_format: Option<String>,
}

impl RecordContent {
    /// Returns the decoded content if available, or else the raw bytes.
    pub(super) fn shown(&self) -> &[u8] {
        match (&self.formatted, &self.meaning) {
            (Some(Ok((_, text))), _) => text.as_bytes(),
            (None, Some(meaning)) => meaning.json.as_bytes(),
            _ => &self.bytes,
        }
    }
}

impl PageRecord {
    fn of(partition: i32, record: &Record<'_>) -> Self {
        let copy = Bytes::copy_from_slice;
        let content = |part: RecordPart| {
            let header = record.headers.find_last(part.schema_header().as_bytes());
            let schema_header = header.and_then(|header| header.value).map(copy);
            Some(RecordContent { bytes: copy(record.part(part)?), schema_header, ..RecordContent::default() })
        };
        Self {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: content(RecordPart::Key),
            value: content(RecordPart::Value),
            headers: record
                .headers
                .to_copy()
                .map(|header| (copy(header.key), header.value.map(copy)))
                .collect(),
        }
    }

    /// Returns the key and the value, unless they are null.
    pub(super) fn parts(&self) -> impl Iterator<Item = (RecordPart, &RecordContent)> {
        let parts = [(RecordPart::Key, &self.key), (RecordPart::Value, &self.value)];
        parts.into_iter().filter_map(|(part, content)| Some((part, content.as_ref()?)))
    }

    fn part_mut(&mut self, part: RecordPart) -> Option<&mut RecordContent> {
        match part {
            RecordPart::Key => self.key.as_mut(),
            RecordPart::Value => self.value.as_mut(),
        }
    }
}

/// The selected records that were read so far.
struct SelectedCopies {
    records: Vec<PageRecord>,
    size: usize,
    memory: MemoryLease,
    shortfall: Option<MemoryShortfall>,
}

impl SelectedCopies {
    fn add(&mut self, partition: i32, record: &Record<'_>) -> bool {
        let size = record.encoded_size() + HEADER_BYTES * record.headers.len();
        self.size += size;
        if self.size > BYTES_MAX {
            return false;
        }
        let rendering: usize = record.key.into_iter().chain(record.value).map(rendering_bytes).sum();
        self.shortfall = self.memory.try_charge(2 * size + rendering).err();
        self.records.extend(self.shortfall.is_none().then(|| PageRecord::of(partition, record)));
        self.shortfall.is_none()
    }
}

/// Reads the selected records that still exist, oldest first. Fails if they exceed [`BYTES_MAX`].
pub(super) async fn read(
    client: &Client,
    topic: &str,
    selection: &RecordSelection,
    memory: &MemoryLease,
) -> Result<(Vec<PageRecord>, PartitionProblems), ApiError> {
    let (SelectedCopies { mut records, size, .. }, problems) = loop {
        let empty = SelectedCopies { records: Vec::new(), size: 0, memory: memory.clone(), shortfall: None };
        let read = RangeReader::new(client, topic).load(selection, empty, SelectedCopies::add).await?;
        let Some(shortfall) = read.0.shortfall else { break read };
        drop(read);
        memory.settle(0);
        memory.wait_for(shortfall).await;
    };
    if size > BYTES_MAX {
        let limit = chronik_status::bytes(BYTES_MAX as u64);
        return Err(bad(format!(
            "the selected records exceed {limit}: select fewer, or use `chronik consume`"
        )));
    }
    records.sort_by_key(|record| (record.timestamp, record.partition, record.offset));
    Ok((records, problems))
}

/// Decodes keys and values with the schemas that the principal may read, and with `formats` if there are any, each to at
/// most [`BYTES_MAX`] in total.
pub(super) async fn decode(
    console: &Console,
    requester: &Requester,
    topic: &str,
    formats: Option<&RecordFormats>,
    mut records: Vec<PageRecord>,
) -> Result<Vec<PageRecord>, ApiError> {
    for part in [RecordPart::Key, RecordPart::Value] {
        let payload = |record: &mut PageRecord| {
            let content = record.part_mut(part)?;
            let payload =
                formats.map_or(Some(&*content.bytes), |it| it.schema_payload(part, &content.bytes))?;
            Some((content.bytes.slice_ref(payload), content.schema_header.clone()))
        };
        let bytes = records.iter_mut().map(|record| payload(record).unwrap_or_default());
        let (scope, bytes) = (SchemaScope::Principal(requester.clone()), bytes.collect());
        let decoded = console.registry.decode(scope, topic, part, bytes, BYTES_MAX).await;
        for (record, decoded) in records.iter_mut().zip(decoded) {
            if let Some(content) = record.part_mut(part) {
                content.meaning = decoded;
            }
        }
        if let Some(formats) = formats.cloned() {
            records = blocking(move || apply_format(records, part, &formats, BYTES_MAX)).await??;
        }
    }
    Ok(records)
}

fn apply_format(
    mut records: Vec<PageRecord>,
    part: RecordPart,
    formats: &RecordFormats,
    bytes_max: usize,
) -> Result<Vec<PageRecord>, ApiError> {
    let mut size = 0;
    for record in &mut records {
        let key = record.key.as_ref().map(|key| key.bytes.clone());
        let Some(content) = record.part_mut(part) else { continue };
        let decoded = if formats.is_default_for(part) {
            let has_no_schema = written_by(&content.bytes, content.schema_header.as_deref()).is_none();
            let Some((format, decoded)) = PackedFormat::detect(&content.bytes).filter(|_| has_no_schema)
            else {
                continue;
            };
            content.automatic_format = Some(format.name().to_owned());
            decoded
        } else {
            let by_schema =
                content.meaning.as_ref().and_then(|it| parse_stored_value(it.json.as_bytes()).ok());
            let message = formats.message(part).filter(|_| by_schema.is_none());
            content.automatic_format = message.map(|message| message.name().to_owned());
            formats.decode(part, &content.bytes, key.as_deref(), by_schema)
        };
        if size > bytes_max {
            let limit = chronik_status::bytes(bytes_max as u64);
            return Err(bad(format!(
                "the decoded records exceed {limit}: select fewer, or download JSON lines"
            )));
        }
        content.automatic_format.take_if(|_| decoded.is_err());
        content.meaning.take_if(|_| decoded.is_err());
        content.formatted = Some(decoded.map(|json| match json {
            Value::String(text) => (DisplayFormat::Text, text),
            json => (DisplayFormat::Json, json.to_string()),
        }));
        size += content.shown().len();
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_format_applies_to_all_records_or_fails() {
        let formats =
            RecordFormats::of(&Default::default(), "t", &crate::form::Form::of_query("value_format=short"))
                .unwrap();
        let value =
            Some(RecordContent { bytes: Bytes::from_static(b"\x12\x67"), ..RecordContent::default() });
        let records = vec![PageRecord { value, ..PageRecord::default() }; 3];
        let decode = |bytes_max| apply_format(records.clone(), RecordPart::Value, &formats, bytes_max);
        assert_eq!(decode(12).unwrap()[2].value.as_ref().unwrap().shown(), b"4711");
        assert!(decode(7).is_err());
    }
}
