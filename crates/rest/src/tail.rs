//! `/v1/topics/{topic}/tail`: streams new records as server-sent events. No record is dropped: a slow reader causes
//! backpressure, and a reconnecting reader resumes from its last event id.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use chronik_access::Operation as Right;
use chronik_client::{ClientError, EARLIEST, LATEST, ReadOptions, TopicPartition, TopicReader};
use chronik_http::axum::http::{HeaderMap, StatusCode};
use chronik_http::axum::response::sse::{Event, Sse};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Exact, InProgress, Operation, Path, Query, Requester};
use chronik_records::Record;
use futures_core::Stream;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::mpsc::{Receiver, Sender, channel};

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

/// A record in an event.
#[derive(Serialize, JsonSchema)]
struct TailRecord {
    partition: i32,
    offset: i64,
    /// Milliseconds since the Unix epoch.
    timestamp: i64,
    /// The key as text.
    key: Option<String>,
    /// The value as JSON if it is valid JSON, or else as text.
    #[schemars(with = "Value")]
    value: Exact,
    headers: BTreeMap<String, Option<String>>,
}

/// Records that were fetched but not sent yet.
#[derive(Default)]
struct TailBuffer {
    /// The partition, the offset, and the JSON of a [`TailRecord`]: as text it takes far less memory than parsed.
    lines: Vec<(i32, i64, String)>,
    bytes: usize,
}

impl TailBuffer {
    /// Adds a record. Returns false when the buffer is full: one fetched megabyte can decompress to a hundred.
    fn add(&mut self, partition: i32, record: &Record<'_>) -> bool {
        let json = serde_json::to_string(&line_of(partition, record)).unwrap_or_default();
        self.bytes += json.len().max(record.encoded_size());
        self.lines.push((partition, record.offset, json));
        self.bytes < HELD_BYTES
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TailQuery {
    #[serde(default)]
    from_start: bool,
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
    tokio::spawn(send(requester, client.read(&topic, positions, options), sender));
    Ok(Sse::new(events))
}

/// Sends events until the client disconnects or is no longer authorized, or the topic cannot be read.
async fn send(requester: Requester, mut reader: TopicReader, events: Sender<Event>) {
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
        let mut held = TailBuffer::default();
        let problem = reader.poll(|partition, record| held.add(partition, record)).await.err();
        if held.lines.is_empty() && problem.is_none() {
            // Detects a disconnected client.
            if events.send(Event::default().comment("")).await.is_err() {
                return;
            }
        }
        for (partition, offset, json) in held.lines {
            resume_positions.insert(partition, offset + 1);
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
    let value = |bytes: &[u8]| Exact::parse(bytes).unwrap_or_else(|| Value::String(text(bytes)).into());
    TailRecord {
        partition,
        offset: record.offset,
        timestamp: record.timestamp,
        key: record.key.map(text),
        value: record.value.map_or_else(Exact::default, value),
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
    fn an_event_id_encodes_all_positions() {
        let resume_positions = BTreeMap::from([(0, 17), (12, 0)]);
        assert_eq!(id_of(&resume_positions), "0:17,12:0");
        assert_eq!(positions_of(&id_of(&resume_positions)), Some(resume_positions));
        for other in ["", "1", "a:1", "1:-1", "0:1,"] {
            assert_eq!(positions_of(other), None, "{other}");
        }
    }
}
