//! Polls records for a consumer instance.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::SchemaName;
use chronik_http::axum::extract::State;
use chronik_http::axum::http::Method;
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Path, Query, Requester, Routes};
use chronik_records::{Record, RecordPart, written_by};
use chronik_schema_registry::{ParsedSchema, Registry, SchemaScope};
use chronik_schemas::JsonForm;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use super::{Consumers, InstancePath, InstanceState, find, of};
use crate::client::client_of;
use crate::v2::format::{AVRO, BINARY, EmbeddedFormat, JSON, JSON_SCHEMA, PROTOBUF};
use crate::v2::{Typed, V2State, error, refusal};

/// The default and the maximum time that a request waits for records.
const WAIT: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(20);

/// The default and the maximum record bytes in one response.
const BYTES_MAX: usize = 64 << 20;

/// With many consumer instances, each gets an equal share of this many bytes per poll, but at least the minimum below.
const SHARED_BYTES: usize = 128 << 20;
const SHARE_BYTES_MIN: usize = 256 << 10;

/// The maximum records in one response. Empty records take memory too.
const RECORDS_MAX: usize = 100_000;
const RECORD_OVERHEAD_BYTES: usize = 256;

/// The auto-commit interval.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Serialize, JsonSchema)]
struct ConsumerRecord {
    topic: String,
    // Kept as text, which takes less memory than the parsed value.
    #[schemars(with = "Value")]
    key: Box<RawValue>,
    #[schemars(with = "Value")]
    value: Box<RawValue>,
    partition: i32,
    offset: i64,
}

#[derive(Deserialize)]
struct PollQuery {
    timeout: Option<i64>,
    max_bytes: Option<i64>,
}

/// A fetched record.
struct PolledRecord {
    topic: String,
    partition: i32,
    offset: i64,
    key: RawField,
    value: RawField,
}

struct RawField {
    bytes: Option<Vec<u8>>,
    /// The header that identifies the schema, if any.
    header: Option<Vec<u8>>,
}

pub(super) fn add(routes: Routes<V2State>) -> Routes<V2State> {
    let path = "/consumers/{group}/instances/{instance}/records";
    routes.add(
        of(Method::GET, path, "rest_consumer_records", "Fetches records")
            .query::<i64>("timeout", "How long to wait for records, in ms; 1000 by default")
            .query::<i64>("max_bytes", "The maximum total bytes of keys and values")
            .responds_as::<Vec<ConsumerRecord>>(JSON, "Records, with keys and values in JSON")
            .responds_as::<Vec<ConsumerRecord>>(BINARY, "Records, with keys and values in Base64")
            .responds_as::<Vec<ConsumerRecord>>(AVRO, "Records in JSON, decoded with Avro schemas")
            .responds_as::<Vec<ConsumerRecord>>(JSON_SCHEMA, "Records in JSON, decoded with JSON Schemas")
            .responds_as::<Vec<ConsumerRecord>>(PROTOBUF, "Records in JSON, decoded with Protobuf schemas"),
        records,
    )
}

async fn records(
    State(consumers): State<Consumers>,
    State(registry): State<Arc<Registry>>,
    requester: Requester,
    Path(key): InstancePath,
    Query(requested): Query<PollQuery>,
) -> Result<Typed<Vec<ConsumerRecord>>, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    let mut reading = instance.consumer.lock().await;
    // A new request implies that the previous response was received.
    if instance.commits && reading.committed.elapsed() >= COMMIT_INTERVAL {
        reading.commit().await;
    }
    reading.refresh_pattern(&client_of(&requester), instance.commits).await.map_err(refusal)?;
    let timeout = requested.timeout.and_then(|ms| u64::try_from(ms).ok()).map_or(WAIT, Duration::from_millis);
    let share = (SHARED_BYTES / consumers.lock().len().max(1)).clamp(SHARE_BYTES_MIN, BYTES_MAX);
    let bytes_max =
        requested.max_bytes.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(share).min(share);
    let (mut received, mut bytes) = (Vec::new(), 0);
    let read = reading.consumer.poll(timeout.min(WAIT_MAX), share, |topic, partition, record| {
        bytes += record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        let (key, value) = (RawField::of(record, RecordPart::Key), RawField::of(record, RecordPart::Value));
        bytes += [&key, &value].map(|part| part.header.as_ref().map_or(0, Vec::len)).iter().sum::<usize>();
        received.push(PolledRecord { topic: topic.to_owned(), partition, offset: record.offset, key, value });
        bytes < bytes_max && received.len() < RECORDS_MAX.min(share / RECORD_OVERHEAD_BYTES)
    });
    read.await.map_err(refusal)?;

    let scope = SchemaScope::Principal(requester);
    let mut schemas =
        RecordDecoder { registry: &registry, scope, format: instance.format, found: HashMap::new() };
    let (mut decoded, mut bytes) = (Vec::with_capacity(received.len()), 0);
    for (at, one) in received.iter().enumerate() {
        let record = match schemas.show(one).await {
            Ok(record) => record,
            Err(problem) => {
                reading.go_back(&received);
                return Err(problem);
            }
        };
        bytes += record.key.get().len() + record.value.get().len();
        decoded.push(record);
        // A few encoded bytes may decode to a long value.
        if bytes >= share {
            reading.go_back(received.get(at + 1..).unwrap_or_default());
            break;
        }
    }
    Ok(Typed(instance.format.media_type(), decoded))
}

impl InstanceState {
    /// Rewinds, so that the next poll returns these records again.
    fn go_back(&mut self, records: &[PolledRecord]) {
        for one in records.iter().rev() {
            self.consumer.seek(&(one.topic.clone(), one.partition), one.offset);
        }
    }
}

impl RawField {
    fn of(record: &Record<'_>, part: RecordPart) -> Self {
        let header = record.headers.find_last(part.schema_header().as_bytes());
        Self {
            bytes: record.part(part).map(<[u8]>::to_vec),
            header: header.and_then(|header| header.value).map(<[u8]>::to_vec),
        }
    }
}

/// Caches the schemas of the keys and values in one response.
struct RecordDecoder<'a> {
    registry: &'a Arc<Registry>,
    scope: SchemaScope,
    format: EmbeddedFormat,
    /// The schemas by topic; `None` for unknown ones.
    found: HashMap<(String, SchemaName), Option<Arc<ParsedSchema>>>,
}

impl RecordDecoder<'_> {
    async fn show(&mut self, one: &PolledRecord) -> Result<ConsumerRecord, ApiError> {
        Ok(ConsumerRecord {
            key: self.part(&one.topic, &one.key).await?,
            value: self.part(&one.topic, &one.value).await?,
            topic: one.topic.clone(),
            partition: one.partition,
            offset: one.offset,
        })
    }

    async fn part(&mut self, topic: &str, part: &RawField) -> Result<Box<RawValue>, ApiError> {
        let value = match self.by_schema(topic, part).await? {
            Some(value) => value,
            None => self.format.value(part.bytes.as_deref()),
        };
        to_raw_value(&value).map_err(|problem| error(500, 500, problem.to_string()))
    }

    /// Decodes a key or a value with its schema. Returns `None` if no schema applies.
    async fn by_schema(&mut self, topic: &str, part: &RawField) -> Result<Option<Value>, ApiError> {
        let Some(bytes) =
            part.bytes.as_deref().filter(|_| matches!(self.format, EmbeddedFormat::BySchema(_)))
        else {
            return Ok(None);
        };
        let Some(written) = written_by(bytes, part.header.as_deref()) else { return Ok(None) };
        let name = (topic.to_owned(), written.schema);
        if !self.found.contains_key(&name) {
            let found = self.registry.schema_in(self.scope.clone(), topic, written.schema).await;
            let found = found.map_err(|problem| error(500, 50_003, problem))?;
            self.found.insert(name.clone(), found);
        }
        let schema = self.found.get(&name).and_then(Option::as_ref);
        Ok(schema.and_then(|schema| schema.decode_as(JsonForm::Standard, &written.bytes).ok()))
    }
}
