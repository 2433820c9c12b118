//! Copies fetched records and renders them for `tail` and queues, within the request's memory lease.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use chronik_base::SchemaName;
use chronik_http::schemars::JsonSchema;
use chronik_http::{Base64Record, MemoryLease, MemoryShortfall, Requester, decoding_bytes, rendering_bytes};
use chronik_records::{Record, RecordPart, WrittenBy, written_by};
use chronik_schema_registry::{ParsedSchema, Registry, SchemaScope};
use chronik_schemas::parse_stored_value;
use serde::Serialize;
use serde_json::Value;

/// A record.
#[derive(Serialize, JsonSchema)]
pub(crate) struct TailRecord {
    partition: i32,
    offset: i64,
    /// Milliseconds since the Unix epoch.
    timestamp: i64,
    /// The key as text.
    key: Option<String>,
    /// The value as JSON if it has a schema or is valid JSON, or else as text.
    value: Value,
    headers: BTreeMap<String, Option<String>>,
    /// The fields above that were not valid UTF-8, and whose invalid bytes were replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    not_text: Vec<String>,
    /// The exact bytes, with `base64=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    base64: Option<Base64Record>,
}

/// A key or a value.
pub(crate) struct RawField {
    pub(crate) bytes: Option<Vec<u8>>,
    /// The header that identifies the schema, if any.
    pub(crate) header: Option<Vec<u8>>,
}

impl RawField {
    pub(crate) fn of(record: &Record<'_>, part: RecordPart) -> Self {
        let header = record.headers.find_last(part.schema_header().as_bytes());
        Self {
            bytes: record.part(part).map(<[u8]>::to_vec),
            header: header.and_then(|header| header.value).map(<[u8]>::to_vec),
        }
    }

    pub(crate) fn written_by(&self) -> Option<WrittenBy<'_>> {
        written_by(self.bytes.as_deref()?, self.header.as_deref())
    }
}

type CopiedHeader = (Vec<u8>, Option<Vec<u8>>);

/// A record that was fetched but not rendered yet.
pub(crate) struct CopiedRecord {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// What the copy was charged.
    pub(crate) bytes: usize,
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: RawField,
    headers: Vec<CopiedHeader>,
    header_count: usize,
}

impl CopiedRecord {
    pub(crate) fn of(
        partition: i32,
        record: &Record<'_>,
        memory: &MemoryLease,
    ) -> Result<Self, MemoryShortfall> {
        let headers = || record.headers.to_copy();
        let bytes = size_of::<Self>() + record.encoded_size() + headers().count() * size_of::<CopiedHeader>();
        memory.try_charge(bytes)?;
        Ok(Self {
            partition,
            offset: record.offset,
            bytes,
            timestamp: record.timestamp,
            key: record.key.map(<[u8]>::to_vec),
            value: RawField::of(record, RecordPart::Value),
            headers: headers()
                .map(|header| (header.key.to_vec(), header.value.map(<[u8]>::to_vec)))
                .collect(),
            header_count: record.headers.len(),
        })
    }

    fn rendering_bytes(&self) -> usize {
        let headers = self.headers.iter().flat_map(|(name, value)| value.iter().chain([name]));
        self.key.iter().chain(&self.value.bytes).chain(headers).map(|part| rendering_bytes(part)).sum()
    }

    fn render(self, schema: Option<&ParsedSchema>, has_base64: bool) -> TailRecord {
        let Self { partition, offset, timestamp, key, value, headers, header_count, .. } = self;
        let exact = headers.iter().map(|(name, value)| (name.as_slice(), value.as_deref()));
        let base64 = has_base64
            .then(|| Base64Record::new(key.as_deref(), value.bytes.as_deref(), exact, header_count));
        let mut not_text = Vec::new();
        let mut text = |bytes: Vec<u8>, field: &str| {
            String::from_utf8(bytes).unwrap_or_else(|error| {
                not_text.push(field.to_owned());
                String::from_utf8_lossy(error.as_bytes()).into_owned()
            })
        };
        let key = key.map(|key| text(key, "key"));
        let decoded = schema.and_then(|schema| schema.decode(&value.written_by()?.bytes).ok());
        let plain =
            |bytes: Vec<u8>| parse_stored_value(&bytes).unwrap_or_else(|_| text(bytes, "value").into());
        let value = decoded.or_else(|| value.bytes.map(plain)).unwrap_or_default();
        let header =
            |(name, value): CopiedHeader| (text(name, "headers"), value.map(|it| text(it, "headers")));
        let headers = headers.into_iter().map(header).collect();
        not_text.dedup();
        TailRecord { partition, offset, timestamp, key, value, headers, not_text, base64 }
    }
}

/// Renders the records of one fetch, with the schemas that the principal may read.
pub(crate) struct RecordRenderer<'a> {
    registry: &'a Arc<Registry>,
    requester: &'a Requester,
    topic: &'a str,
    has_base64: bool,
    /// `None` for a schema that is unknown or unavailable.
    schemas: HashMap<SchemaName, Option<Arc<ParsedSchema>>>,
}

impl<'a> RecordRenderer<'a> {
    pub(crate) fn new(
        registry: &'a Arc<Registry>,
        requester: &'a Requester,
        topic: &'a str,
        has_base64: bool,
    ) -> Self {
        Self { registry, requester, topic, has_base64, schemas: HashMap::new() }
    }

    /// Waits for the memory to render and serialize a record, and renders it. Returns `None` if the decoder panicked.
    pub(crate) async fn render(&mut self, record: CopiedRecord) -> Option<TailRecord> {
        let (schema, has_base64) = (self.schema_of(&record.value).await, self.has_base64);
        let decoding = schema.as_ref().and(record.value.bytes.as_deref()).map_or(0, decoding_bytes);
        let base64 = if has_base64 { 3 * record.bytes } else { 0 };
        self.requester.memory.make_room(record.rendering_bytes() + decoding + base64).await;
        match schema {
            Some(schema) => {
                chronik_tasks::spawn_blocking(move || record.render(Some(&schema), has_base64)).await.ok()
            }
            None => Some(record.render(None, has_base64)),
        }
    }

    async fn schema_of(&mut self, value: &RawField) -> Option<Arc<ParsedSchema>> {
        let name = value.written_by()?.schema;
        if !self.schemas.contains_key(&name) {
            let scope = SchemaScope::Principal(self.requester.clone());
            self.schemas.insert(name, self.registry.schema_in(scope, self.topic, name).await.ok().flatten());
        }
        self.schemas.get(&name)?.clone()
    }
}

#[cfg(test)]
mod tests {
    use chronik_records::{Batch, BatchBuilder, BatchOptions};

    use super::*;

    #[test]
    fn replaced_bytes_are_reported() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(0, Some(b"key"), Some(b"\xff"), &[]).unwrap();
        let bytes = builder.finish().unwrap();
        let records = Batch::parse(&bytes).unwrap().records(usize::MAX).unwrap();
        let copy = CopiedRecord::of(0, &records.iter().next().unwrap().unwrap(), &MemoryLease::unlimited());
        assert_eq!(copy.unwrap().render(None, false).not_text, ["value"]);
    }
}
