//! `/v1/topics/{topic}/tail`: streams new records as server-sent events. No record is dropped: a slow reader causes
//! backpressure, and a reconnecting reader resumes from its last event id.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use chronik_access::Operation as Right;
use chronik_base::SchemaName;
use chronik_client::{ClientError, EARLIEST, LATEST, ReadOptions, TopicPartition, TopicReader};
use chronik_http::axum::extract::State;
use chronik_http::axum::http::{HeaderMap, StatusCode};
use chronik_http::axum::response::sse::{Event, Sse};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Base64Record, InProgress, Operation, Path, Query, Requester};
use chronik_records::{Record, RecordPart};
use chronik_schema_registry::{ParsedSchema, Registry, SchemaScope};
use chronik_schemas::parse_stored_value;
use futures_core::Stream;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use crate::SharedRestState;
use crate::client::{authorize_topic, client_of, refusal};

/// The maximum number of queued events.
const WAITING_MAX: usize = 64;

/// The message for a client whose authentication is no longer valid.
pub const ENDED: &str =
    "the password, token or session of this request is no longer valid: authenticate again";

/// The maximum buffered event bytes per reader. One record may exceed it.
const HELD_BYTES: usize = 4 << 20;

/// Bytes of one fetch, and of one partition in it. A reader that stalls keeps this much in memory.
const FETCH_BYTES: i32 = 1 << 20;
const PARTITION_FETCH_BYTES: i32 = 256 << 10;

/// The retry backoff.
const PAUSE: Duration = Duration::from_millis(500);

/// A record.
#[derive(Serialize, Deserialize, JsonSchema)]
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

/// A record that was fetched but not sent yet.
pub(crate) struct PendingEvent {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// The JSON of a [`TailRecord`]: as text it takes far less memory than parsed.
    pub(crate) json: String,
    /// The schema that the value names, and its payload.
    encoded: Option<(SchemaName, Vec<u8>)>,
}

/// Records that were fetched but not sent yet.
#[derive(Default)]
pub(crate) struct TailBuffer {
    pub(crate) lines: Vec<PendingEvent>,
    pub(crate) bytes: usize,
    pub(crate) has_base64: bool,
}

impl TailBuffer {
    /// Adds a record. Returns false when the buffer is full: one fetched megabyte can decompress to a hundred.
    pub(crate) fn add(&mut self, partition: i32, record: &Record<'_>) -> bool {
        let headers = record.headers.to_copy().map(|header| (header.key, header.value));
        let base64 = self
            .has_base64
            .then(|| Base64Record::new(record.key, record.value, headers, record.headers.len()));
        let json =
            serde_json::to_string(&TailRecord { base64, ..line_of(partition, record) }).unwrap_or_default();
        self.bytes += json.len().max(record.encoded_size());
        let encoded =
            record.written_by(RecordPart::Value).map(|value| (value.schema, value.bytes.into_owned()));
        self.bytes += encoded.as_ref().map_or(0, |(_, payload)| payload.len());
        self.lines.push(PendingEvent { partition, offset: record.offset, json, encoded });
        self.bytes < HELD_BYTES
    }
}

/// Decodes the values of one fetch with the schemas that the principal may read.
pub(crate) struct TailDecoder<'a> {
    registry: &'a Arc<Registry>,
    requester: &'a Requester,
    topic: &'a str,
    /// `None` for a schema that is unknown or unavailable.
    schemas: HashMap<SchemaName, Option<Arc<ParsedSchema>>>,
}

impl<'a> TailDecoder<'a> {
    pub(crate) fn new(registry: &'a Arc<Registry>, requester: &'a Requester, topic: &'a str) -> Self {
        Self { registry, requester, topic, schemas: HashMap::new() }
    }

    /// Returns an event's JSON with the decoded value, if the value has a schema and matches it.
    pub(crate) async fn decode(&mut self, event: &mut PendingEvent) -> Option<String> {
        let (name, payload) = event.encoded.take()?;
        if !self.schemas.contains_key(&name) {
            let scope = SchemaScope::Principal(self.requester.clone());
            self.schemas.insert(name, self.registry.schema_in(scope, self.topic, name).await.ok().flatten());
        }
        let (schema, json) = (self.schemas.get(&name)?.clone()?, event.json.clone());
        let decoded = chronik_tasks::spawn_blocking(move || {
            let mut record: TailRecord = serde_json::from_str(&json).ok()?;
            record.value = schema.decode(&payload).ok()?;
            record.not_text.retain(|field| field != "value");
            serde_json::to_string(&record).ok()
        });
        decoded.await.ok()?
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TailQuery {
    #[serde(default)]
    from_start: bool,
    #[serde(default)]
    base64: bool,
}

pub(crate) fn operation() -> Operation {
    Operation::get(
        "/v1/topics/{topic}/tail",
        "tail_topic",
        "Streams new records, starting at the end of the topic",
    )
    .for_authenticated()
    .path::<String>("topic", "The topic")
    .query::<bool>("from_start", "Start at the earliest offsets")
    .query::<bool>("base64", Base64Record::ABOUT)
    .responds_as::<TailRecord>(
        "text/event-stream",
        "One event per record. The event id holds each partition's position: send it as \
             `Last-Event-ID` to resume",
    )
    .refuses(404, "The topic does not exist")
}

/// A stream of events from another task.
pub struct Events {
    receiver: Receiver<Event>,
    _request: InProgress,
}

impl Events {
    /// Creates the stream and its sender, with a queue of `waiting` events. The request is in progress until the stream
    /// ends.
    pub fn new(waiting: usize, request: InProgress) -> (Sender<Event>, Self) {
        let (sender, receiver) = channel(waiting);
        (sender, Self { receiver, _request: request })
    }
}

impl Stream for Events {
    type Item = Result<Event, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.receiver.poll_recv(cx).map(|event| event.map(Ok))
    }
}

pub(crate) async fn follow(
    State(shared): State<SharedRestState>,
    requester: Requester,
    request: InProgress,
    Path(topic): Path<String>,
    Query(begin): Query<TailQuery>,
    headers: HeaderMap,
) -> Result<Sse<Events>, ApiError> {
    authorize_topic(&requester, Right::Read, &topic)?;
    let client = client_of(&requester);
    let known = client.topic(&topic, false).await.map_err(refusal)?;
    let keys: Vec<TopicPartition> =
        known.partitions.keys().map(|partition| (topic.clone(), *partition)).collect();
    let place = if begin.from_start { EARLIEST } else { LATEST };
    let offsets = client.stable_offsets_at(&keys, place).await.map_err(refusal)?;
    let mut positions: BTreeMap<i32, i64> =
        offsets.into_iter().map(|((_, partition), offset)| (partition, offset)).collect();
    if let Some(id) = headers.get("last-event-id") {
        let resume_positions = id.to_str().ok().and_then(positions_of);
        positions.extend(resume_positions.ok_or_else(|| {
            let message = format!("Last-Event-ID is {id:?}: expected the id of an event of this topic");
            ApiError::new(StatusCode::BAD_REQUEST, "bad_event_id", message)
        })?);
    }
    if let Some((_, partition)) = keys.iter().find(|(_, partition)| !positions.contains_key(partition)) {
        let message = format!("{topic}-{partition} has no leader, so the stream would lack its records");
        return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "leader_not_available", message)
            .hint("retry; `chronik cluster status` shows why the partition is offline"));
    }
    let (sender, events) = Events::new(WAITING_MAX, request);
    let options = ReadOptions {
        max_bytes: FETCH_BYTES,
        partition_max_bytes: PARTITION_FETCH_BYTES,
        ..ReadOptions::default()
    };
    let reader = client.read(&topic, positions, options);
    tokio::spawn(chronik_tasks::panics::contained_task(send(
        shared.registry.clone(),
        requester,
        topic,
        reader,
        sender,
        begin.base64,
    )));
    Ok(Sse::new(events))
}

/// Sends events until the client disconnects or is no longer authorized, or the topic cannot be read.
async fn send(
    registry: Arc<Registry>,
    requester: Requester,
    topic: String,
    mut reader: TopicReader,
    events: Sender<Event>,
    has_base64: bool,
) {
    let mut resume_positions = reader.positions().clone();
    loop {
        // Fetch again only once all events are sent, so that large ones don't pile up.
        if events.reserve_many(WAITING_MAX).await.is_err() {
            return;
        }
        if requester.rights.has_expired() {
            let _ = events.send(Event::default().event("failure").data(ENDED)).await;
            return;
        }
        let mut held = TailBuffer { has_base64, ..TailBuffer::default() };
        let problem = reader.poll(|partition, record| held.add(partition, record)).await.err();
        if held.lines.is_empty() && problem.is_none() {
            // Detects a disconnected client.
            if events.send(Event::default().comment("")).await.is_err() {
                return;
            }
        }
        let mut decoder = TailDecoder::new(&registry, &requester, &topic);
        for mut line in held.lines {
            let decoded = decoder.decode(&mut line).await;
            // A few bytes may decode to a long value, which must not pile up either.
            let is_long = decoded.as_ref().is_some_and(|json| json.len() > HELD_BYTES / WAITING_MAX);
            if is_long && events.reserve_many(WAITING_MAX).await.is_err() {
                return;
            }
            let json = decoded.unwrap_or(line.json);
            resume_positions.insert(line.partition, line.offset + 1);
            if events.send(Event::default().id(id_of(&resume_positions)).data(json)).await.is_err() {
                return;
            }
        }
        let Some(error) = problem else { continue };
        let text = error.to_string().replace(['\r', '\n'], " ");
        if is_permanent(&error) {
            let _ = events.send(Event::default().event("failure").data(text)).await;
            return;
        }
        if events.send(Event::default().comment(text)).await.is_err() {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns whether an error is permanent. Leader elections and brief node outages are transient.
fn is_permanent(error: &ClientError) -> bool {
    match error {
        ClientError::Refused { .. } => !error.is_temporary(),
        ClientError::Batches { .. } | ClientError::Records { .. } => true,
        _ => false,
    }
}

/// Formats the next offset of each partition as an event id: `0:17,1:4`.
fn id_of(resume_positions: &BTreeMap<i32, i64>) -> String {
    resume_positions
        .iter()
        .map(|(partition, offset)| format!("{partition}:{offset}"))
        .collect::<Vec<_>>()
        .join(",")
}

fn positions_of(id: &str) -> Option<BTreeMap<i32, i64>> {
    let place = |text: &str| {
        let (partition, offset) = text.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok().filter(|offset| *offset >= 0)?))
    };
    id.split(',').map(place).collect()
}

fn line_of(partition: i32, record: &Record<'_>) -> TailRecord {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let value = |bytes: &[u8]| parse_stored_value(bytes).unwrap_or_else(|_| Value::String(text(bytes)));
    let is_binary = |bytes: Option<&[u8]>| bytes.is_some_and(|bytes| std::str::from_utf8(bytes).is_err());
    let has_binary_header =
        record.headers.to_copy().any(|header| is_binary(Some(header.key)) || is_binary(header.value));
    let fields =
        [("key", is_binary(record.key)), ("value", is_binary(record.value)), ("headers", has_binary_header)];
    TailRecord {
        base64: None,
        not_text: fields
            .into_iter()
            .filter(|(_, is_binary)| *is_binary)
            .map(|(name, _)| name.to_owned())
            .collect(),
        partition,
        offset: record.offset,
        timestamp: record.timestamp,
        key: record.key.map(text),
        value: record.value.map_or(Value::Null, value),
        headers: record.headers.to_copy().map(|header| (text(header.key), header.value.map(text))).collect(),
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ErrorCode;
    use chronik_records::{Batch, BatchBuilder, BatchOptions, RecordsError};

    use super::*;

    #[test]
    fn a_permanent_error_ends_the_stream() {
        let source = RecordsError::UnknownCompression { base_offset: 3, id: 7 };
        let error = ClientError::Records { topic: "news".to_owned(), partition: 0, offset: 3, source };
        assert!(is_permanent(&error));
        let refused = |code: ErrorCode| ClientError::Refused {
            what: "news-0".to_owned(),
            code: code.code(),
            message: None,
        };
        assert!(is_permanent(&refused(ErrorCode::OffsetOutOfRange)));
        assert!(!is_permanent(&refused(ErrorCode::NotLeaderOrFollower)));
    }

    #[test]
    fn the_tail_buffer_is_bounded() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(0, None, Some(&vec![b' '; HELD_BYTES / 4]), &[]).unwrap();
        let bytes = builder.finish().unwrap();
        let records = Batch::parse(&bytes).unwrap().records(HELD_BYTES).unwrap();
        let record = records.iter().next().unwrap().unwrap();
        let mut held = TailBuffer::default();
        assert_eq!([0; 4].map(|partition| held.add(partition, &record)), [true, true, true, false]);
        assert_eq!(held.lines.len(), 4);
    }

    #[test]
    fn replaced_bytes_are_reported() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(0, Some(b"key"), Some(b"\xff"), &[]).unwrap();
        let bytes = builder.finish().unwrap();
        let records = Batch::parse(&bytes).unwrap().records(HELD_BYTES).unwrap();
        assert_eq!(line_of(0, &records.iter().next().unwrap().unwrap()).not_text, ["value"]);
    }

    #[test]
    fn an_event_id_encodes_all_positions() {
        let resume_positions = BTreeMap::from([(0, 17), (12, 0)]);
        assert_eq!(id_of(&resume_positions), "0:17,12:0");
        assert_eq!(positions_of(&id_of(&resume_positions)), Some(resume_positions));
        for other in ["", "1", "a:1", "1:-1", "0:1,"] {
            assert_eq!(positions_of(other), None, "{other}");
        }
    }
}
