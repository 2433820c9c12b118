//! Streaming produce: each JSON value in the body is a record, and gets a report in the response, in the same order.
//!
//! The records that have arrived are produced as one batch, and reported at once. As in Confluent's proxy, the status is
//! 200 whatever happens to them. A problem that ends the stream is its last report. Only a request of known length can
//! fail as a whole: if nothing was written because the topic is forbidden, unknown or unavailable.

use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_http::axum::body::{Body, HttpBody};
use chronik_http::axum::extract::State;
use chronik_http::axum::http::header;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::schemars::JsonSchema;
use chronik_http::{
    ApiError, InProgress, Operation, Path, Requester, Routes, StreamContext, StreamingConnection,
    check_value_count,
};
use serde::Serialize;
use serde::de::IgnoredAny;
use tokio::time::{Instant, timeout, timeout_at};

use super::context::{CLUSTER, ClusterContext, V3State};
use super::records::{BODY_BYTES_MAX, V3ProduceRequest, V3RecordMetadata, number_of, shortened, write_all};
use super::reports::ReportQueue;
use super::splitter::{JsonSplitter, JsonValues};
use crate::client::{client_of, numbered as error};
use crate::schemas::SchemaResolver;
use crate::tail::ENDED;
use crate::write::RequestSize;

/// How often an idle stream checks for shutdown, expired credentials and its timeout.
const TICK: Duration = Duration::from_millis(500);

/// How long a batch waits for the next chunk of the body, and for all further chunks. Clients send each record as a
/// chunk, and the connection delivers them one by one even if they arrived together.
const LINGER: Duration = Duration::from_millis(1);
const LINGER_MAX: Duration = Duration::from_millis(20);

/// The range of a stream's batch size, in bytes of JSON. It starts small, doubles after a large batch, and halves after
/// a slow one: a quota throttles a batch in proportion to its size, and must not make it time out.
const BATCH_BYTES_MIN: usize = 16 << 10;
const BATCH_BYTES_MAX: usize = 1 << 20;
const SLOW_BATCH: Duration = Duration::from_secs(5);

/// A batch waits for no more chunks once the next record has this many bytes. They stay in memory when the batch's
/// reservation ends, so they must be few.
const INCOMPLETE_BYTES_MAX: usize = 64 << 10;

/// The maximum records in one batch.
const BATCH_RECORDS_MAX: usize = 10_000;

/// The result for a record.
#[derive(Serialize, JsonSchema)]
struct V3ProduceResponse {
    /// 200 if the record was written, and 400 if it is invalid.
    error_code: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    #[serde(flatten)]
    place: Option<V3RecordMetadata>,
}

pub(super) fn add(routes: Routes<V3State>) -> Routes<V3State> {
    let about = "Produces a stream of records: the body and the response are each one or more JSON values";
    routes.add(
        Operation::post("/v3/clusters/{cluster_id}/topics/{topic_name}/records", "v3_write_records", about)
            .writes_data()
            .recorded_by_cluster()
            .numbers_errors()
            .path::<String>("cluster_id", CLUSTER)
            .path::<String>("topic_name", "The topic")
            .body::<V3ProduceRequest>("A record. Any number may follow, for as long as the request is open")
            .streams_body()
            .responds::<V3ProduceResponse>("The result for each record, as soon as it is written or rejected")
            .refuses(404, "Unknown cluster id, or the topic does not exist")
            .refuses(422, "The body is empty (42206)"),
        respond,
    )
}

async fn respond(
    State(registry): State<V3State>,
    requester: Requester,
    cluster: ClusterContext,
    context: StreamContext,
    request: InProgress,
    Path((_, topic)): Path<(String, String)>,
    body: Body,
) -> Result<Response, ApiError> {
    let is_one_piece = body.size_hint().exact().is_some_and(|bytes| bytes <= BODY_BYTES_MAX as u64);
    let mut stream = ProduceStream {
        registry,
        requester,
        cluster,
        topic,
        context,
        _request: request,
        body,
        body_end: None,
        active_at: Instant::now(),
        splitter: JsonSplitter::default(),
        unwritten: JsonValues::default(),
        batch_bytes: if is_one_piece { BODY_BYTES_MAX } else { BATCH_BYTES_MIN },
        reported: 0,
        has_written: false,
        topic_error: None,
        lines: Vec::new(),
    };
    if is_one_piece {
        while stream.body_end.is_none() {
            stream.read_chunk().await;
        }
        stream.body_end.clone().transpose()?;
    }
    let progress = stream.advance().await.unwrap_or_else(|problem| stream.fail(&problem));
    let content_type = (header::CONTENT_TYPE, "application/json");
    // A request that is already over gets an ordinary response, which keeps its connection open.
    if progress.is_break() && stream.body_end == Some(Ok(())) {
        if stream.lines.is_empty() {
            return Err(error(422, 42_206, "the body is empty: send a record"));
        }
        if let Some(problem) = stream.topic_error.filter(|_| is_one_piece && !stream.has_written) {
            return Err(problem);
        }
        return Ok(([content_type], stream.lines).into_response());
    }
    let open = OpenStream::begin(stream.context.connection.clone());
    let (reports, body) = ReportQueue::new(stream.context.connection.clone());
    tokio::spawn(chronik_tasks::panics::contained_task(stream.run(progress, reports, open)));
    Ok(([content_type, (header::CONNECTION, "close")], body).into_response())
}

/// Marks a connection as streaming while it exists.
struct OpenStream(Arc<dyn StreamingConnection>);

impl OpenStream {
    fn begin(connection: Arc<dyn StreamingConnection>) -> Self {
        connection.begin_stream();
        Self(connection)
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.end_stream();
    }
}

/// The state of one request.
struct ProduceStream {
    registry: V3State,
    requester: Requester,
    cluster: ClusterContext,
    topic: String,
    context: StreamContext,
    _request: InProgress,
    body: Body,
    /// Why no more records are read. Those before are still produced.
    body_end: Option<Result<(), ApiError>>,
    /// Since when the stream has been waiting for the client.
    active_at: Instant,
    splitter: JsonSplitter,
    unwritten: JsonValues,
    /// The size at which the next batch is full.
    batch_bytes: usize,
    /// The number of records that have a report, which is the index of the next.
    reported: u64,
    has_written: bool,
    /// The first error that is not the fault of its record.
    topic_error: Option<ApiError>,
    /// Reports that are not queued yet.
    lines: Vec<u8>,
}

impl ProduceStream {
    /// Continues the request after its response has begun.
    async fn run(mut self, mut progress: ControlFlow<()>, reports: ReportQueue, _open: OpenStream) {
        loop {
            reports.push(std::mem::take(&mut self.lines));
            if progress.is_break() {
                break;
            }
            let advanced = match reports.wait_for_room().await {
                Ok(()) => self.advance().await,
                Err(problem) => Err(problem),
            };
            progress = advanced.unwrap_or_else(|problem| self.fail(&problem));
        }
        drop(reports);
        self.discard_body().await;
    }

    /// Produces the next batch, if its records arrive within a [`TICK`]. Breaks when all records have a report.
    ///
    /// # Errors
    /// The problem that ends the stream early.
    async fn advance(&mut self) -> Result<ControlFlow<()>, ApiError> {
        if self.unwritten.is_empty() {
            self.read_batch().await;
            self.unwritten = self.splitter.take();
        }
        if self.requester.rights.has_expired() {
            return Err(error(401, 40_101, ENDED));
        }
        if !self.unwritten.is_empty() {
            self.context.connection.pause_body();
            self.write_batch().await?;
            if !self.unwritten.is_empty() {
                return Ok(ControlFlow::Continue(()));
            }
            self.unwritten = JsonValues::default();
            self.context.connection.release_body(self.splitter.incomplete_bytes());
            self.active_at = Instant::now();
        } else if self.body_end.is_none() {
            self.check_idle_time()?;
        }
        match &self.body_end {
            Some(end) => end.clone().map(ControlFlow::Break),
            None if self.context.connection.is_draining() => {
                Err(error(503, 503, "the node is shutting down: send the remaining records to another node"))
            }
            None => Ok(ControlFlow::Continue(())),
        }
    }

    fn check_idle_time(&self) -> Result<(), ApiError> {
        let StreamContext { idle_limit, time_limit, .. } = self.context;
        let (limit, setting) = if self.splitter.incomplete_bytes() > 0 && time_limit < idle_limit {
            (time_limit, "http.request.timeout.ms")
        } else {
            (idle_limit, "connections.max.idle.ms")
        };
        if self.active_at.elapsed() < limit {
            return Ok(());
        }
        let ms = limit.as_millis();
        Err(error(408, 408, format!("nothing was received for {ms} ms ({setting}): open a new request")))
    }

    /// Reads until there is a complete record, and then the records that directly follow it.
    async fn read_batch(&mut self) {
        let deadline = Instant::now() + TICK;
        while self.body_end.is_none() && self.splitter.complete_bytes() == 0 {
            if timeout_at(deadline, self.read_chunk()).await.is_err() {
                return;
            }
        }
        let deadline = Instant::now() + LINGER_MAX;
        while self.body_end.is_none()
            && self.splitter.complete_bytes() < self.batch_bytes
            && self.splitter.incomplete_bytes() < INCOMPLETE_BYTES_MAX
            && Instant::now() < deadline
            && timeout(LINGER, self.read_chunk()).await.is_ok()
        {}
    }

    /// Reads the next chunk of the body. It is safe to cancel.
    async fn read_chunk(&mut self) {
        match poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx)).await {
            Some(Ok(frame)) => self.splitter.push(frame.data_ref().map_or(&[], |data| data)),
            Some(Err(problem)) => {
                self.body_end = Some(Err(error(400, 400, format!("failed to read the body: {problem}"))));
            }
            None => {
                self.splitter.finish();
                self.body_end = Some(Ok(()));
            }
        }
        if self.splitter.incomplete_bytes() > BODY_BYTES_MAX {
            self.body_end = Some(Err(record_too_large()));
        }
        self.active_at = Instant::now();
    }

    /// Produces and reports as many of the unwritten records as fit in a batch.
    ///
    /// # Errors
    /// The next record is too large or is not JSON, so the start of the one after it is uncertain.
    async fn write_batch(&mut self) -> Result<(), ApiError> {
        // Schemas, partitions and permissions may change during a stream, so nothing is cached across batches.
        let mut schemas = SchemaResolver::new(&self.registry, &self.requester, &self.topic);
        let (mut read, mut size, mut outcome) = (Vec::new(), RequestSize::default(), Ok(()));
        let (began, mut bytes) = (Instant::now(), 0);
        while let Some(text) = self.unwritten.next_text() {
            bytes += text.len();
            let record = match parse(text) {
                Ok(Ok(record)) => record.into_new(&mut schemas).await,
                Ok(Err(invalid)) => Err(invalid),
                Err(problem) => {
                    outcome = Err(problem);
                    break;
                }
            };
            let is_full = size.add(record.as_ref().map(|(record, ..)| record)).is_err();
            read.push(record);
            if is_full || bytes >= self.batch_bytes || read.len() == BATCH_RECORDS_MAX {
                break;
            }
            tokio::task::consume_budget().await;
        }
        if let Some(registered) = schemas.into_audit_detail() {
            self.context.audit(registered);
        }
        for result in write_all(&self.cluster, &self.topic, read).await {
            match result {
                Ok(place) => {
                    self.has_written = true;
                    self.report(&V3ProduceResponse { error_code: 200, message: None, place: Some(place) });
                }
                Err(problem) => {
                    self.report_error(&problem, "");
                    if matches!(problem.status().as_u16(), 403 | 404 | 500..) {
                        let message = shortened(&problem.body().message);
                        let status = problem.status().as_u16();
                        self.topic_error.get_or_insert_with(|| error(status, number_of(&problem), message));
                    }
                }
            }
        }
        self.cluster.client = client_of(&self.requester);
        if began.elapsed() >= SLOW_BATCH {
            self.batch_bytes = (self.batch_bytes / 2).max(BATCH_BYTES_MIN);
        } else if bytes >= self.batch_bytes / 2 && self.batch_bytes < BATCH_BYTES_MAX {
            self.batch_bytes *= 2;
        }
        outcome
    }

    /// Reports the problem that ends the stream.
    fn fail(&mut self, problem: &ApiError) -> ControlFlow<()> {
        self.report_error(problem, " and later records were not written");
        ControlFlow::Break(())
    }

    fn report_error(&mut self, problem: &ApiError, consequence: &str) {
        let message =
            format!("record {}{consequence}: {}", self.reported, shortened(&problem.body().message));
        self.report(&V3ProduceResponse {
            error_code: number_of(problem),
            message: Some(message),
            place: None,
        });
    }

    fn report(&mut self, report: &V3ProduceResponse) {
        // Writing strings and integers to a vector cannot fail.
        let _ = serde_json::to_writer(&mut self.lines, report);
        self.lines.extend_from_slice(b"\r\n");
        self.reported += 1;
    }

    /// Drops the rest of the body. A client may read only after it has sent everything, and closing a socket with
    /// unread bytes resets the connection, which can destroy the reports.
    async fn discard_body(&mut self) {
        (self.splitter, self.unwritten) = Default::default();
        let mut deadline = Instant::now() + self.context.time_limit;
        while Instant::now() < deadline {
            self.context.connection.release_body(0);
            if self.context.connection.is_draining() {
                deadline = deadline.min(Instant::now() + TICK);
            }
            let chunk = timeout(TICK, poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx))).await;
            if matches!(chunk, Ok(None | Some(Err(_)))) {
                return;
            }
        }
    }
}

/// Parses a record. The inner error affects only this record, and the outer one ends the stream.
fn parse(text: &[u8]) -> Result<Result<V3ProduceRequest, ApiError>, ApiError> {
    if text.len() > BODY_BYTES_MAX {
        return Err(record_too_large());
    }
    let invalid = |problem: serde_json::Error| error(400, 400, problem.to_string());
    let record = check_value_count(text).and_then(|()| match text.first() {
        Some(b'{') => serde_json::from_slice(text).map_err(invalid),
        _ => Err(error(400, 400, "expected a JSON object: send records one after another, not in an array")),
    });
    if record.is_err() {
        serde_json::from_slice::<IgnoredAny>(text).map_err(invalid)?;
    }
    Ok(record)
}

fn record_too_large() -> ApiError {
    error(
        413,
        413,
        format!("the record exceeds the limit of {BODY_BYTES_MAX} bytes of JSON: send a smaller one"),
    )
}
