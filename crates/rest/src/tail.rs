//! `/v1/topics/{topic}/tail`: streams new records as server-sent events. No record is dropped: a slow reader causes
//! backpressure, and a reconnecting reader resumes from its last event id.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use chronik_access::Operation as Right;
use chronik_client::{Client, ClientError, EARLIEST, LATEST, ReadOptions, TopicPartition};
use chronik_http::axum::body::Body;
use chronik_http::axum::extract::State;
use chronik_http::axum::http::{HeaderMap, StatusCode, header};
use chronik_http::axum::response::sse::Event;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{
    ApiError, Base64Record, InProgress, MemoryLease, MemoryShortfall, Operation, Path, Query, Requester,
    ResponseText,
};
use chronik_records::Record;
use chronik_schema_registry::Registry;
use futures_core::Stream;
use serde::Deserialize;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use crate::client::{authorize_topic, client_of, refusal};
use crate::fetched::{CopiedRecord, RecordRenderer, TailRecord};
use crate::state::SharedRestState;

/// The maximum number of queued chunks.
const WAITING_MAX: usize = 8;

/// The message for a client whose authentication is no longer valid.
pub const ENDED: &str =
    "the password, token or session of this request is no longer valid: authenticate again";

/// The maximum buffered record bytes per reader. One record may exceed it.
const HELD_BYTES: usize = 4 << 20;

/// Bytes of one fetch, and of one partition in it. A reader that stalls keeps this much in memory.
const FETCH_BYTES: i32 = 1 << 20;
const PARTITION_FETCH_BYTES: i32 = 256 << 10;

/// The interval of comments while a stream waits.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The retry backoff.
const PAUSE: Duration = Duration::from_millis(500);

/// Records that were fetched but not sent yet.
#[derive(Default)]
struct TailBuffer {
    records: Vec<CopiedRecord>,
    bytes: usize,
    /// The partition and offset of a record for which there was no memory.
    declined: Option<(i32, i64, MemoryShortfall)>,
}

impl TailBuffer {
    /// Adds a record. Returns false when the buffer is full: one fetched megabyte can decompress to a hundred.
    fn add(&mut self, partition: i32, record: &Record<'_>, memory: &MemoryLease) -> bool {
        match CopiedRecord::of(partition, record, memory) {
            Ok(copy) => {
                self.bytes += copy.bytes;
                self.records.push(copy);
            }
            Err(shortfall) => self.declined = Some((partition, record.offset, shortfall)),
        }
        self.declined.is_none() && self.bytes < HELD_BYTES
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
pub struct Events<T = Event> {
    receiver: Receiver<T>,
    _request: InProgress,
}

impl<T> Events<T> {
    /// Creates the stream and its sender, with a queue of `waiting` events. The request is in progress until the stream
    /// ends.
    pub fn new(waiting: usize, request: InProgress) -> (Sender<T>, Self) {
        let (sender, receiver) = channel(waiting);
        (sender, Self { receiver, _request: request })
    }
}

impl<T> Stream for Events<T> {
    type Item = Result<T, Infallible>;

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
) -> Result<Response, ApiError> {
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
    let (chunks, events) = Events::new(WAITING_MAX, request);
    let (registry, has_base64) = (shared.registry.clone(), begin.base64);
    let stream = TailStream { registry, requester, client, topic, has_base64, positions, chunks };
    tokio::spawn(chronik_tasks::panics::contained_task(stream.run()));
    let headers = [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-cache")];
    Ok((headers, Body::from_stream(events)).into_response())
}

/// One stream. Its methods return `None` once it has ended.
struct TailStream {
    registry: Arc<Registry>,
    requester: Requester,
    client: Client,
    topic: String,
    has_base64: bool,
    /// Where the client resumes after the last event.
    positions: BTreeMap<i32, i64>,
    chunks: Sender<Bytes>,
}

impl TailStream {
    /// Sends events until the client disconnects or is no longer authorized, or the topic cannot be read.
    async fn run(mut self) {
        let chunks = self.chunks.clone();
        tokio::select! {
            () = chunks.closed() => {}
            _ = self.send_all() => {}
        }
    }

    async fn send_all(&mut self) -> Option<()> {
        let options = ReadOptions {
            max_bytes: FETCH_BYTES,
            partition_max_bytes: PARTITION_FETCH_BYTES,
            ..ReadOptions::default()
        };
        let mut reader = self.client.read(&self.topic, self.positions.clone(), options);
        let memory = self.requester.memory.clone();
        while !self.requester.rights.has_expired() {
            let mut held = TailBuffer::default();
            let read =
                self.keep_alive(reader.poll(|partition, record| held.add(partition, record, &memory))).await;
            let (declined, is_idle) = (held.declined, held.records.is_empty());
            self.send_records(held).await?;
            memory.settle(0);
            if let Some((partition, offset, shortfall)) = declined {
                reader.seek(partition, offset);
                self.keep_alive(memory.wait_for(shortfall)).await;
            } else if let Err(error) = read {
                let text = error.to_string().replace(['\r', '\n'], " ");
                if is_permanent(&error) {
                    return self.fail(&text).await;
                }
                self.comment(&text).await?;
                tokio::time::sleep(PAUSE).await;
            } else if is_idle {
                // Detects a disconnected client.
                self.comment("").await?;
            }
        }
        self.fail(ENDED).await
    }

    async fn send_records(&mut self, mut held: TailBuffer) -> Option<()> {
        let mut renderer = RecordRenderer::new(&self.registry, &self.requester, &self.topic, self.has_base64);
        for record in held.records {
            held.bytes -= record.bytes;
            self.positions.insert(record.partition, record.offset + 1);
            let mut event = ResponseText::default();
            event.push_str(&format!("id: {}\ndata: ", id_of(&self.positions)));
            match self.keep_alive(renderer.render(record)).await {
                Some(rendered) => event.push_json(&rendered),
                None => return self.fail("failed to decode a record: see the node's log").await,
            }
            event.push_str("\n\n");
            self.requester.memory.settle(held.bytes + event.held_bytes());
            for chunk in event {
                self.chunks.send(chunk).await.ok()?;
            }
        }
        Some(())
    }

    /// Sends comments during a wait between two events, because the node closes a silent connection.
    async fn keep_alive<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            match tokio::time::timeout(KEEP_ALIVE_INTERVAL, &mut work).await {
                Ok(done) => return done,
                // With a full queue, the stream is not silent.
                Err(_) => _ = self.chunks.try_send(Bytes::from_static(b": \n\n")),
            }
        }
    }

    async fn comment(&self, line: &str) -> Option<()> {
        self.chunks.send(format!(": {line}\n\n").into()).await.ok()
    }

    async fn fail(&self, line: &str) -> Option<()> {
        self.chunks.send(format!("event: failure\ndata: {line}\n\n").into()).await.ok()?;
        None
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
        assert_eq!(
            [0; 4].map(|partition| held.add(partition, &record, &MemoryLease::unlimited())),
            [true, true, true, false]
        );
        assert_eq!(held.records.len(), 4);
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
