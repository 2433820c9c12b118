//! Decodes records with their schemas or the chosen formats, and matches them against a page's query.

use std::collections::HashMap;
use std::sync::Arc;

use chronik_base::SchemaName;
use chronik_http::{ApiError, Requester};
use chronik_records::{Record, RecordPart};
use chronik_schema_registry::{ParsedSchema, Registry, SchemaScope};
use chronik_search::{FieldNames, RecordMatcher, TypedParts, searchable_value};
use serde_json::Value;
use tokio::runtime::Handle;

use super::formats::RecordFormats;
use super::packed::PackedFormat;
use super::query::{self, RecordColumn};
use crate::form::Form;
use crate::state::Console;

/// The most schemas that one request looks up for keys, and for values. Binary data can look like any schema id.
const SCHEMAS_MAX: usize = 256;

/// A decoded key or value, or why it does not fit its format. `None` if it is null, or has neither a format nor a usable
/// schema.
pub(super) type DecodedPart = Result<Option<Value>, String>;

/// Decodes keys and values to the form that search indexes, with the schemas that the principal may read.
pub(super) struct RecordDecoder {
    registry: Arc<Registry>,
    scope: SchemaScope,
    topic: String,
    pub(super) formats: RecordFormats,
    runtime: Handle,
    /// The schemas of keys, and of values.
    schemas: [HashMap<SchemaName, Option<Arc<ParsedSchema>>>; 2],
    /// A value named a schema, but could not be decoded, or a key or value did not fit its format.
    pub(super) has_undecoded: bool,
    /// A value was JSON beyond the parser's limits, so its fields were not searched.
    pub(super) has_unparsed: bool,
    /// A key or value was detected as MessagePack or CBOR, which an index does not decode.
    pub(super) has_packed: bool,
    /// One of those exceeded a limit, so it was not decoded.
    pub(super) has_oversized: bool,
    /// Why a schema could not be looked up.
    pub(super) registry_failure: Option<String>,
}

impl RecordDecoder {
    pub(super) fn new(
        console: &Console,
        requester: &Requester,
        topic: &str,
        formats: &RecordFormats,
    ) -> Self {
        Self {
            registry: console.registry.clone(),
            scope: SchemaScope::Principal(requester.clone()),
            topic: topic.to_owned(),
            formats: formats.clone(),
            runtime: Handle::current(),
            schemas: Default::default(),
            has_undecoded: false,
            has_unparsed: false,
            has_packed: false,
            has_oversized: false,
            registry_failure: None,
        }
    }

    /// Waits for the registry, so it needs a blocking thread.
    pub(super) fn decode(&mut self, record: &Record<'_>, part: RecordPart) -> DecodedPart {
        let by_schema = self.by_schema(record, part);
        let Some(bytes) = record.part(part).filter(|_| !self.formats.is_default_for(part)) else {
            return by_schema.map(Ok).or_else(|| self.detect(record, part)).transpose();
        };
        let decoded = self.formats.decode(part, bytes, record.key, by_schema);
        self.has_undecoded |= decoded.is_err();
        decoded.map(Some)
    }

    fn detect(&mut self, record: &Record<'_>, part: RecordPart) -> Option<Result<Value, String>> {
        let decoded = detected(record, part)?;
        self.has_packed = true;
        self.has_oversized |= decoded.is_err();
        Some(decoded)
    }

    fn by_schema(&mut self, record: &Record<'_>, part: RecordPart) -> Option<Value> {
        let written = record.written_by(part)?;
        let payload = self.formats.schema_payload(part, &written.bytes)?;
        let [keys, values] = &mut self.schemas;
        let schemas = if part == RecordPart::Key { keys } else { values };
        if schemas.len() < SCHEMAS_MAX {
            schemas.entry(written.schema).or_insert_with(|| {
                let lookup = self.registry.schema_in(self.scope.clone(), &self.topic, written.schema);
                self.runtime.block_on(lookup).unwrap_or_else(|reason| {
                    self.registry_failure = Some(reason);
                    None
                })
            });
        }
        let schema = schemas.get(&written.schema).and_then(Option::as_ref);
        let decoded = schema.and_then(|schema| searchable_value(schema, payload));
        self.has_undecoded |= decoded.is_none() && part == RecordPart::Value;
        decoded
    }
}

/// Decodes a key or a value that names no schema, if it is evidently MessagePack or CBOR.
pub(super) fn detected(record: &Record<'_>, part: RecordPart) -> Option<Result<Value, String>> {
    let (_, decoded) = PackedFormat::detect(record.part(part)?)?;
    record.written_by(part).is_none().then_some(decoded)
}

/// The condition of the parameters `q`, `key` and `text`.
#[derive(Debug)]
pub(super) struct RecordFilter {
    /// `q` and `key`, in the search syntax.
    query: String,
    matcher: RecordMatcher,
    /// A substring of the key, the value or a header. Unlike `*text*`, it is case-sensitive, and
    /// also matches field names and binary data.
    text: String,
    /// The formats in which records are matched and shown.
    pub(super) formats: RecordFormats,
    /// The fields of the query and the columns.
    pub(super) names: FieldNames,
}

impl RecordFilter {
    pub(super) async fn of(console: &Console, topic: &str, form: &Form) -> Result<Self, ApiError> {
        // Untrimmed, so that the position of a syntax error is that in the query box.
        let mut query = form.text("q").and(form.raw("q")).unwrap_or_default().to_owned();
        let (formats, columns) = (RecordFormats::of(&console.protobuf, topic, form)?, query::columns(form)?);
        let names =
            FieldNames::parse(&query, columns.iter().filter_map(|name| RecordColumn::of(name).field()))?;
        let mut names = console.search.resolve_names(topic, names).await?;
        if let Some(message) = formats.message(RecordPart::Value) {
            names.add_json_paths(|name| message.json_path(name));
        }
        let mut matcher = console.search.matcher(topic, &query, &names)?;
        if let Some(key) = form.raw("key").filter(|key| !key.is_empty()) {
            let key = format!("key:\"{}\"", key.replace('\\', "\\\\").replace('"', "\\\""));
            query = if query.is_empty() { key } else { format!("({query}) AND {key}") };
            matcher = console.search.matcher(topic, &query, &names)?;
        }
        Ok(Self { query, matcher, formats, names, text: form.raw("text").unwrap_or_default().to_owned() })
    }

    pub(super) fn matches_all(&self) -> bool {
        self.matcher.matches_all() && self.text.is_empty()
    }

    /// Returns the query for the index, if the index can find the matches.
    pub(super) fn index_query(&self) -> Option<&str> {
        (!self.matcher.matches_all()
            && !self.matcher.needs_scan()
            && self.text.is_empty()
            && self.formats.is_default())
        .then_some(&self.query)
    }

    pub(super) fn matches(&self, decoder: &mut RecordDecoder, partition: i32, record: &Record<'_>) -> bool {
        if self.matches_all() {
            return true;
        }
        let [key, value] =
            [RecordPart::Key, RecordPart::Value].map(|part| decoder.decode(record, part).unwrap_or_default());
        let key = key.as_ref().map(|key| self.formats.inner_key(key));
        let decoded = TypedParts { key, value: value.as_ref() };
        let result = self.matcher.evaluate(partition, record, decoded);
        decoder.has_unparsed |= result.is_partial;
        result.is_match && self.has_text(record, decoded)
    }

    fn has_text(&self, record: &Record<'_>, decoded: TypedParts<'_>) -> bool {
        // `str::contains` takes linear time, whatever the text is.
        let has = |bytes: &[u8]| bytes.utf8_chunks().any(|chunk| chunk.valid().contains(&self.text));
        self.text.is_empty()
            || record.key.into_iter().chain(record.value).any(has)
            || { record.headers }.any(|header| has(header.key) || header.value.is_some_and(has))
            || decoded.key.into_iter().chain(decoded.value).any(|json| json.to_string().contains(&self.text))
    }
}
