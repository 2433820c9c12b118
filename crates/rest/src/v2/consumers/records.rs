//! Polls records for a consumer instance.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::SchemaName;
use chronik_http::axum::extract::State;
use chronik_http::axum::http::Method;
use chronik_http::axum::response::Response;
use chronik_http::schemars::JsonSchema;
use chronik_http::{
    ApiError, MemoryLease, Path, Query, Requester, ResponseText, Routes, decoding_bytes, rendering_bytes,
};
use chronik_records::RecordPart;
use chronik_schema_registry::{ParsedSchema, Registry, SchemaScope};
use chronik_schemas::JsonForm;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::request::{InstancePath, of};
use crate::client::{client_of, numbered as error};
use crate::fetched::RawField;
use crate::v2::format::{AVRO, BINARY, EmbeddedFormat, JSON, JSON_SCHEMA, PROTOBUF};
use crate::v2::instance::{Consumers, InstanceState, find};
use crate::v2::response::refusal;
use crate::v2::state::V2State;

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
    key: Value,
    value: Value,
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
) -> Result<Response, ApiError> {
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
    let memory = requester.memory.clone();
    let (received, copied_bytes) = reading.poll(timeout.min(WAIT_MAX), share, bytes_max, &memory).await?;
    // The records count as consumed only once they are rendered, which may fail or time out.
    let polled = reading.consumer.positions().clone();
    reading.go_back(&received);

    let (scope, format) = (SchemaScope::Principal(requester), instance.format);
    let mut schemas = RecordDecoder { registry: &registry, scope, format, found: HashMap::new() };
    let (mut text, mut left) = (ResponseText::default(), received.iter());
    text.push_str("[");
    for (at, one) in left.by_ref().enumerate() {
        text.push_str(if at == 0 { "" } else { "," });
        text.push_json(&schemas.show(one, &memory).await?);
        memory.settle(copied_bytes + text.held_bytes());
        // A few encoded bytes may decode to a long value.
        if text.unsent_bytes() >= share {
            break;
        }
    }
    text.push_str("]");
    for (partition, offset) in &polled {
        reading.consumer.seek(partition, *offset);
    }
    reading.go_back(left.as_slice());
    drop(received);
    Ok(text.respond(format.media_type(), &memory))
}

impl InstanceState {
    /// Copies the next records, and returns them with the bytes that `memory` was charged.
    async fn poll(
        &mut self,
        mut timeout: Duration,
        share: usize,
        bytes_max: usize,
        memory: &MemoryLease,
    ) -> Result<(Vec<PolledRecord>, usize), ApiError> {
        let (mut received, mut bytes, mut charged) = (Vec::new(), 0, 0);
        loop {
            let mut declined = None;
            let read = self.consumer.poll(timeout, share, |topic, partition, record| {
                let (topic, offset) = (topic.to_owned(), record.offset);
                let cost = record.encoded_size() + RECORD_OVERHEAD_BYTES;
                if let Err(shortfall) = memory.try_charge(cost) {
                    declined = Some(((topic, partition), offset, shortfall));
                    return false;
                }
                charged += cost;
                let (key, value) =
                    (RawField::of(record, RecordPart::Key), RawField::of(record, RecordPart::Value));
                bytes += [&key.bytes, &key.header, &value.bytes, &value.header]
                    .into_iter()
                    .flatten()
                    .map(Vec::len)
                    .sum::<usize>();
                received.push(PolledRecord { topic, partition, offset, key, value });
                bytes < bytes_max && received.len() < RECORDS_MAX.min(share / RECORD_OVERHEAD_BYTES)
            });
            read.await.map_err(refusal)?;
            let Some((partition, offset, shortfall)) = declined else { break };
            self.consumer.seek(&partition, offset);
            if !received.is_empty() {
                break;
            }
            memory.wait_for(shortfall).await;
            timeout = Duration::ZERO;
        }
        Ok((received, charged))
    }

    /// Rewinds, so that the next poll returns these records again.
    fn go_back(&mut self, records: &[PolledRecord]) {
        for one in records.iter().rev() {
            self.consumer.seek(&(one.topic.clone(), one.partition), one.offset);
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
    async fn show(&mut self, one: &PolledRecord, memory: &MemoryLease) -> Result<ConsumerRecord, ApiError> {
        let key = (&one.key, self.schema_of(&one.topic, &one.key).await?);
        let value = (&one.value, self.schema_of(&one.topic, &one.value).await?);
        let costs = [&key, &value].map(|(part, schema)| {
            let bytes = part.bytes.as_deref().unwrap_or_default();
            rendering_bytes(bytes) + if schema.is_some() { decoding_bytes(bytes) } else { 0 }
        });
        memory.make_room(costs.into_iter().sum()).await;
        let [key, value] = [key, value].map(|(part, schema)| {
            let decoded = schema
                .and_then(|schema| schema.decode_as(JsonForm::Standard, &part.written_by()?.bytes).ok());
            decoded.unwrap_or_else(|| self.format.value(part.bytes.as_deref()))
        });
        Ok(ConsumerRecord {
            topic: one.topic.clone(),
            key,
            value,
            partition: one.partition,
            offset: one.offset,
        })
    }

    /// Returns the schema of a key or a value, if one applies.
    async fn schema_of(
        &mut self,
        topic: &str,
        part: &RawField,
    ) -> Result<Option<Arc<ParsedSchema>>, ApiError> {
        let Some(written) = part.written_by().filter(|_| matches!(self.format, EmbeddedFormat::BySchema(_)))
        else {
            return Ok(None);
        };
        let name = (topic.to_owned(), written.schema);
        if !self.found.contains_key(&name) {
            let found = self.registry.schema_in(self.scope.clone(), topic, written.schema).await;
            let found = found.map_err(|problem| error(500, 50_003, problem))?;
            self.found.insert(name.clone(), found);
        }
        Ok(self.found.get(&name).cloned().flatten())
    }
}
