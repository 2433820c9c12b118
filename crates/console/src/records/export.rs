//! Streams all records that match a query as CSV, partition by partition, up to the end that each had at the start.
//!
//! One round of records is in memory at a time. The body ends properly only after the last of them, so clients report
//! every other end as a failed download. A file that may lack matches for a known reason ends with rows that say so.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_client::{Client, FetchedPartition};
use chronik_http::axum::body::Body;
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::axum::http::{StatusCode, Version, header};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{
    ApiError, InProgress, MemoryLease, MemoryShortfall, Path, Requester, ResponseText, has_too_many_values,
    rendering_bytes,
};
use chronik_records::{Record, RecordPart};
use chronik_rest::{ENDED, client_of};
use chronik_schemas::parse_stored_value;
use http_body::Frame;
use maud::{Html, html};
use serde_json::Value;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::csv_rows::{self, CsvCell};
use super::cursor::Cursor;
use super::filter::{DecodedPart, RecordDecoder, RecordFilter};
use super::find::TopicAccess;
use super::index::IndexState;
use super::merge::{Direction, RangeRequest};
use super::problems::{PartitionProblems, problem_lines};
use super::query::{self, QueryLink, RecordColumn, RecordQuery, StartPosition};
use super::reader::{NEARBY_OFFSETS, ROUND_TIME, RangeReader, blocking, partition_count};
use super::rows::{TOO_LARGE, field_values};
use crate::form::Form;
use crate::page::PageError;
use crate::state::SharedConsole;

/// A round ends with the row that reaches this size.
const ROUND_BYTES: usize = 4 << 20;

/// With more matches than this, a scan takes less time than paging through the index.
const INDEXED_MATCHES_MAX: u64 = 50_000;

/// The time for the last row to reach the client, before its connection is closed.
const LAST_ROW_TIME: Duration = Duration::from_millis(200);

const UNSEARCHED: &str = "some records could not be decoded, so their fields were not searched";

/// Renders the link for a page's search.
pub(super) fn link(topic: &str, form: &Form, query: &RecordQuery, is_filtered: bool) -> Html {
    let search = QueryLink::first_page(form).without(|name, _| name == "limit").href();
    html! {
        p #export {
            a href={ "/console/topics/" (topic) "/records/export" (search) } {
                "Download all " @if is_filtered { "matches" } @else { "records" } " as CSV"
            }
            @match query.start {
                StartPosition::Time(_) => ", from the start time on",
                StartPosition::Offset(_) => ", from the start offset on",
                StartPosition::Newest | StartPosition::Oldest => {},
            }
            @if !query.columns.is_empty() { ", with these columns" }
            "."
        }
    }
}

/// The state of one download.
struct CsvExport {
    console: SharedConsole,
    requester: Requester,
    in_progress: InProgress,
    client: Client,
    topic: String,
    filter: Arc<RecordFilter>,
    query: RecordQuery,
    /// `None` follows the last chunk of a complete file.
    chunks: Sender<Option<Bytes>>,
    /// Whether the query may have missed records that were not decoded.
    has_unsearched: AtomicBool,
}

pub(super) async fn send(
    State(console): State<SharedConsole>,
    requester: Requester,
    in_progress: InProgress,
    version: Version,
    Path(topic): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<Response, PageError> {
    let (client, form) = (client_of(&requester), Form::of_query(&query.unwrap_or_default()));
    // Only a valid topic name may go into a header.
    let count = partition_count(&client, &requester, &topic).await?;
    if version < Version::HTTP_11 {
        let message = "this download needs HTTP/1.1: with HTTP/1.0, a truncated file would look complete";
        let error = ApiError::new(StatusCode::BAD_REQUEST, "bad_request", message);
        return Err(error.hint("let the proxy use HTTP/1.1; in nginx, set `proxy_http_version 1.1`").into());
    }
    let filter = Arc::new(RecordFilter::of(&console, &topic, &form).await?);
    if let Some(warning) = &filter.names.warning {
        return Err(unavailable(warning.clone()).into());
    }
    let mut query = RecordQuery::of(&form, count)?;
    (query.partitions, query.cursor) = (query::partitions(&form, count)?, Cursor::default());
    if query.start == StartPosition::Newest {
        query.start = StartPosition::Oldest;
    }
    let (chunks, receiver) = channel(1);
    let export = CsvExport {
        console,
        requester,
        in_progress,
        client,
        topic,
        filter,
        query,
        chunks,
        has_unsearched: false.into(),
    };
    let (ranges, unstable) = export.ranges().await?;
    let name = format!(
        "attachment; filename=\"{}{}.csv\"",
        export.topic,
        if unstable > 0 { "-partial" } else { "" }
    );
    tokio::spawn(chronik_tasks::panics::contained_task(export.run(ranges, unstable)));
    let headers = [(header::CONTENT_TYPE, "text/csv; charset=utf-8"), (header::CONTENT_DISPOSITION, &name)];
    Ok((headers, Body::new(CsvBody(receiver))).into_response())
}

fn unavailable(message: String) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "not_ready", message)
}

/// Returns the row that says why a file is incomplete.
fn incomplete(cause: &str) -> Vec<u8> {
    let mut row = Vec::new();
    csv_rows::write(&mut row, [CsvCell::text(format!("INCOMPLETE: {cause}"))]);
    row
}

fn disconnected() -> ApiError {
    unavailable("the client has disconnected".to_owned())
}

impl CsvExport {
    fn access(&self) -> TopicAccess<'_> {
        let Self { console, requester, in_progress, client, topic, .. } = self;
        TopicAccess { console, requester, in_progress, client, topic }
    }

    /// Returns the offsets to read, and how many more are behind open transactions. Fails unless every partition is readable.
    async fn ranges(&self) -> Result<(BTreeMap<i32, Range<i64>>, u64), ApiError> {
        let (access, mut problems) = (self.access(), PartitionProblems::new());
        let (mut logs, unstable) = access.logs(self.query.partitions.clone(), &mut problems).await?;
        let starts = access.positions(&self.query, &mut logs, &mut problems).await?;
        if !problems.is_empty() {
            let error = unavailable(problem_lines(&problems).join(" "));
            return Err(error.hint("retry later, or choose partitions that are readable"));
        }
        logs.values_mut().zip(starts.values()).for_each(|(log, start)| log.start = *start);
        Ok((logs, unstable))
    }

    async fn run(self, ranges: BTreeMap<i32, Range<i64>>, unstable: u64) {
        let Err(error) = self.write(ranges).await else {
            let open = (unstable > 0).then(|| {
                format!("open transactions hide {}", chronik_status::count(unstable, "offset", "offsets"))
            });
            let unsearched = self.has_unsearched.load(Ordering::Relaxed).then_some(UNSEARCHED);
            let rows = open.as_deref().into_iter().chain(unsearched).flat_map(incomplete).collect();
            if self.send(rows).await.is_ok() {
                let _ = self.chunks.send(None).await;
            }
            return;
        };
        // Some clients keep what they received of a failed download.
        if self.send(incomplete(&error.body().message)).await.is_ok() && self.chunks.reserve().await.is_ok() {
            tokio::time::sleep(LAST_ROW_TIME).await;
        }
    }

    async fn write(&self, ranges: BTreeMap<i32, Range<i64>>) -> Result<(), ApiError> {
        self.send(csv_rows::header(&self.query.columns)).await?;
        let access = self.access();
        let mut reader = RangeReader::new(&self.client, &self.topic);
        let mut index =
            access.index(&self.filter, self.query.may_use_index, Direction::Newer, &ranges).await?;
        if !index.state.warnings.is_empty() || index.state.total > Some(INDEXED_MATCHES_MAX) {
            index.state = IndexState::default();
        }
        for (partition, mut unread) in ranges {
            // The index only skips offsets. The filter decides about every row.
            while !unread.is_empty()
                && let mut request =
                    (RangeRequest { partition, unread: unread.clone(), window: unread.clone() })
                && index.covers(&mut request)
                && let Some(searched) = index.search(&request).await?
            {
                for hits in searched.hits.chunk_by(|one, next| next.offset - one.offset <= NEARBY_OFFSETS) {
                    let Some((first, last)) = hits.first().zip(hits.last()) else { continue };
                    self.scan(&mut reader, partition, first.offset..last.offset + 1).await?;
                }
                unread.start = searched.offsets.end;
            }
            self.scan(&mut reader, partition, unread).await?;
        }
        Ok(())
    }

    /// Sends the rows of a range.
    async fn scan(
        &self,
        reader: &mut RangeReader<'_>,
        partition: i32,
        mut unread: Range<i64>,
    ) -> Result<(), ApiError> {
        let memory = &self.requester.memory;
        let unreadable = |reason| unavailable(problem_lines(&[(partition, reason)].into()).join(" "));
        while !unread.is_empty() {
            if self.chunks.is_closed() {
                return Err(disconnected());
            }
            if self.requester.rights.has_expired() {
                return Err(unavailable(ENDED.to_owned()));
            }
            let fetched = reader.fetch_one(partition, unread.clone()).await?.map_err(unreadable)?;
            let mut round = CsvRound {
                decoder: RecordDecoder::new(
                    &self.console,
                    &self.requester,
                    &self.topic,
                    &self.filter.formats,
                ),
                filter: self.filter.clone(),
                columns: self.query.columns.clone(),
                memory: memory.clone(),
                partition,
                rows: Vec::new(),
                shortfall: None,
            };
            let read = move || round.read(&fetched, unread).map(|unread| (unread, round));
            let (rows, shortfall, decoder);
            (unread, CsvRound { rows, shortfall, decoder, .. }) =
                blocking(read).await?.map_err(unreadable)?;
            if !self.filter.matches_all()
                && (decoder.has_undecoded || decoder.has_unparsed || decoder.has_oversized)
            {
                self.has_unsearched.store(true, Ordering::Relaxed);
            }
            memory.settle(rows.capacity());
            self.send(rows).await?;
            memory.settle(0);
            if let Some(shortfall) = shortfall {
                memory.wait_for(shortfall).await;
            }
        }
        Ok(())
    }

    async fn send(&self, rows: Vec<u8>) -> Result<(), ApiError> {
        for chunk in ResponseText::from(rows) {
            self.chunks.send(Some(chunk)).await.map_err(|_| disconnected())?;
        }
        Ok(())
    }
}

/// Turns the records of one fetch into rows, on a blocking thread.
struct CsvRound {
    decoder: RecordDecoder,
    filter: Arc<RecordFilter>,
    columns: Vec<String>,
    memory: MemoryLease,
    partition: i32,
    rows: Vec<u8>,
    /// The memory that the next row lacks.
    shortfall: Option<MemoryShortfall>,
}

impl CsvRound {
    /// Reads the beginning of a range, and returns the rest.
    fn read(&mut self, fetched: &FetchedPartition, range: Range<i64>) -> Result<Range<i64>, String> {
        // Decompressing the first batch does not count, or a slow one would be repeated for each record.
        let (mut next, mut began, mut postponed) = (range.start, None, None);
        let read = fetched.visit_blocking(&mut next, |record| {
            if record.offset < range.end && self.filter.matches(&mut self.decoder, self.partition, record) {
                let rendering: usize = record.key.into_iter().chain(record.value).map(rendering_bytes).sum();
                let needed = 2 * (self.rows.len() + record.encoded_size()) + rendering;
                self.shortfall = self.memory.try_make_room(needed).err();
                match self.shortfall {
                    Some(_) => postponed = Some(record.offset),
                    None => self.add(record),
                }
            }
            postponed.is_none()
                && record.offset < range.end - 1
                && self.rows.len() < ROUND_BYTES
                && began.get_or_insert_with(Instant::now).elapsed() < ROUND_TIME
        });
        // A corrupt batch beyond the range is not this file's problem.
        read.or_else(|error| if next >= range.end { Ok(()) } else { Err(error.to_string()) })?;
        match self.decoder.registry_failure.take() {
            Some(reason) => Err(format!("its schemas are unavailable: {reason}")),
            None if next <= range.start && postponed.is_none() => {
                Err(format!("the leader returned no records at offset {next}"))
            }
            None => Ok(postponed.unwrap_or(next)..range.end),
        }
    }

    fn add(&mut self, record: &Record<'_>) {
        let [key, value] = [RecordPart::Key, RecordPart::Value].map(|part| self.decoder.decode(record, part));
        let has_fields =
            self.columns.iter().any(|name| matches!(RecordColumn::of(name), RecordColumn::Field(_)));
        let plain = match (&value, record.value) {
            (Ok(None), Some(raw)) if has_fields && has_too_many_values(raw) => Err(TOO_LARGE.to_owned()),
            (Ok(None), Some(raw)) if has_fields => match parse_stored_value(raw) {
                Err(_) if record.written_by(RecordPart::Value).is_some() => {
                    Err("(not decoded with its schema)".to_owned())
                }
                parsed => Ok(parsed.ok()),
            },
            (Err(reason), _) => Err(format!("({reason})")),
            _ => Ok(None),
        };
        let json = value.iter().chain(&plain).flatten().next();
        let mut cells = vec![part(&key, record.key)];
        if self.columns.is_empty() {
            let headers = record.headers.to_copy().map(|header| (header.key, header.value));
            cells.extend([part(&value, record.value), CsvCell::headers(headers)]);
        }
        cells.extend(self.columns.iter().map(|name| match (RecordColumn::of(name), &plain) {
            (RecordColumn::Value, _) => part(&value, record.value),
            (RecordColumn::Header(name), _) => {
                let named = || record.headers.to_copy().filter(|header| header.key == name.as_bytes());
                match named().nth(1) {
                    Some(_) => CsvCell::headers(named().map(|header| (header.key, header.value))),
                    None => named().find_map(|header| header.value).map(CsvCell::bytes).unwrap_or_default(),
                }
            }
            (RecordColumn::Field(_), Err(reason)) => CsvCell::text(reason),
            (RecordColumn::Field(field), _) => {
                let values = json.map(|json| field_values(json, field, &self.filter.names, usize::MAX));
                match values.unwrap_or_default().as_slice() {
                    [] => CsvCell::default(),
                    &[only] => CsvCell::json(only),
                    several => CsvCell::text(serde_json::to_string(several).unwrap_or_default()),
                }
            }
        }));
        csv_rows::write_record(&mut self.rows, (self.partition, record.offset, record.timestamp), cells);
    }
}

/// Returns a key or a value: decoded if possible, and empty if it is null.
fn part<'a>(decoded: &'a DecodedPart, raw: Option<&'a [u8]>) -> CsvCell<'a> {
    let decoded: Option<&Value> = decoded.iter().flatten().next();
    decoded.map(CsvCell::json).or_else(|| raw.map(CsvCell::bytes)).unwrap_or_default()
}

/// Fails, and so closes the connection without the final chunk, unless it receives the end of the file.
struct CsvBody(Receiver<Option<Bytes>>);

impl http_body::Body for CsvBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.poll_recv(cx).map(|received| match received {
            Some(chunk) => chunk.map(|chunk| Ok(Frame::data(chunk))),
            None => Some(Err(io::Error::other("the download is incomplete"))),
        })
    }
}
