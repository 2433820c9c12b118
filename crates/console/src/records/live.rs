//! Streams the new records that match a query, as server-sent events. A slow reader gets the count of those that it
//! missed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_base::ErrorCode;
use chronik_client::{Client, FetchedPartition, LATEST, PartitionFailure, PartitionFetch, ReadOptions};
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::sse::{Event, Sse};
use chronik_http::{ApiError, InProgress, Path, Requester};
use chronik_rest::{ENDED, Events, client_of, refusal};
use serde::Serialize;
use tokio::sync::mpsc::Sender;

use super::filter::{RecordDecoder, RecordFilter};
use super::problems::{PartitionProblems, problem_lines};
use super::query;
use super::reader::blocking;
use super::rows::RowBuilder;
use crate::form::Form;
use crate::page::PageError;
use crate::state::SharedConsole;

/// The interval between events, about as fast as a person can follow.
const PAUSE: Duration = Duration::from_millis(200);

/// The maximum records per event. If more match, the newest are sent.
const RECORDS_MAX: usize = 50;

/// The maximum bytes fetched from a partition for one event.
const PARTITION_BYTES_MAX: i32 = 8 << 20;

/// The time for which one event scans, shared among the partitions with new records. The next event reads the rest.
const SCAN_TIME: Duration = Duration::from_secs(1);

/// The records since the previous event.
#[derive(Default, Serialize)]
struct LiveUpdate {
    /// The number of new records, and of those that match.
    count: u64,
    matches: u64,
    /// The most recent matches, oldest first.
    records: Vec<LiveRecord>,
    /// The partitions that cannot be followed at the moment.
    problems: Vec<String>,
}

#[derive(Serialize)]
struct LiveRecord {
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<String>,
    value: String,
    /// The table row, in HTML.
    row: String,
}

/// The state of one stream.
struct LiveTail {
    console: SharedConsole,
    requester: Requester,
    client: Client,
    topic: String,
    filter: Arc<RecordFilter>,
    columns: Vec<String>,
    /// The next offset of each partition, or `None` until its end is known.
    positions: BTreeMap<i32, Option<i64>>,
}

pub(super) async fn follow(
    State(console): State<SharedConsole>,
    requester: Requester,
    request: InProgress,
    Path(topic): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<Sse<Events>, PageError> {
    let (client, form) = (client_of(&requester), Form::of_query(&query.unwrap_or_default()));
    let count = super::reader::partition_count(&client, &requester, &topic).await?;
    let positions = query::partitions(&form, count)?.map(|partition| (partition, None)).collect();
    let (filter, columns) =
        (Arc::new(RecordFilter::of(&console, &topic, &form).await?), query::columns(&form)?);
    let mut tail = LiveTail { console, requester, client, topic, filter, columns, positions };
    // Every record that is produced after the response begins is followed.
    tail.find_ends().await?;
    let (sender, events) = Events::new(1, request);
    tokio::spawn(chronik_tasks::panics::contained_task(tail.send(sender)));
    Ok(Sse::new(events))
}

impl LiveTail {
    /// Sends events until the client disconnects. If it is no longer authorized, or the topic is deleted, one
    /// `failure` event ends the stream.
    async fn send(mut self, events: Sender<Event>) {
        let failure = |text: &str| Event::default().event("failure").data(text.replace(['\r', '\n'], " "));
        loop {
            if self.requester.rights.has_expired() {
                let _ = events.send(failure(ENDED)).await;
                return;
            }
            let update = match self.read().await {
                Ok(update) => update,
                Err(error) if matches!(error.status(), StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) => {
                    let message = match error.status() {
                        StatusCode::FORBIDDEN => {
                            format!("You are no longer authorized to read topic {}.", self.topic)
                        }
                        _ => format!("Topic {} was deleted.", self.topic),
                    };
                    let _ = events.send(failure(&message)).await;
                    return;
                }
                Err(error) => {
                    LiveUpdate { problems: vec![error.body().message.clone()], ..LiveUpdate::default() }
                }
            };
            let event = Event::default().json_data(&update).unwrap_or_default();
            // Sent even without records, to detect a disconnected client.
            if events.send(event).await.is_err() {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Moves the partitions without a position to their end.
    async fn find_ends(&mut self) -> Result<PartitionProblems, ApiError> {
        let unknown: Vec<i32> =
            self.positions.iter().filter(|(_, at)| at.is_none()).map(|(it, _)| *it).collect();
        let ends =
            self.client.offsets_by_partition(&self.topic, unknown, LATEST, true).await.map_err(refusal)?;
        let mut problems = PartitionProblems::new();
        for (partition, end) in ends {
            match end {
                Ok(end) => self.positions.extend([(partition, end)]),
                Err(failure) => problems.extend([(partition, temporary(failure)?)]),
            }
        }
        Ok(problems)
    }

    async fn read(&mut self) -> Result<LiveUpdate, ApiError> {
        let mut problems = self.find_ends().await?;
        let fetches = self.positions.iter().filter_map(|(partition, offset)| {
            Some((*partition, PartitionFetch { offset: (*offset)?, max_bytes: PARTITION_BYTES_MAX }))
        });
        let fetches: BTreeMap<_, _> = fetches.collect();
        let results = self.client.fetch_by_partition(&self.topic, &fetches, &ReadOptions::default()).await;
        let mut arrived = Vec::new();
        for (partition, result) in results.map_err(refusal)? {
            match result {
                Ok(fetched) if fetched.is_empty() => {}
                Ok(fetched) => {
                    arrived.extend(fetches.get(&partition).map(|it| (partition, it.offset, fetched)))
                }
                Err(failure) => {
                    if failure.code == Some(ErrorCode::OffsetOutOfRange.code()) {
                        self.positions.insert(partition, None);
                    }
                    problems.insert(partition, temporary(failure)?);
                }
            }
        }
        // A new decoder for each event finds the schemas that were registered since.
        let scan = LiveScan {
            decoder: RecordDecoder::new(&self.console, &self.requester, &self.topic, &self.filter.formats),
            filter: self.filter.clone(),
            topic: self.topic.clone(),
            columns: self.columns.clone(),
        };
        let (update, positions) = blocking(move || scan.run(&arrived, problems)).await?;
        self.positions.extend(positions);
        Ok(update)
    }
}

/// Returns the reason of a failure that may pass, and an error for a denial.
fn temporary(failure: PartitionFailure) -> Result<String, ApiError> {
    if failure.code == Some(ErrorCode::TopicAuthorizationFailed.code()) {
        return Err(ApiError::new(StatusCode::FORBIDDEN, "topic_authorization_failed", failure.reason));
    }
    Ok(failure.reason)
}

/// The work of one event.
struct LiveScan {
    decoder: RecordDecoder,
    filter: Arc<RecordFilter>,
    topic: String,
    columns: Vec<String>,
}

impl LiveScan {
    /// Matches each partition's records from its offset on. Returns the update and the new positions.
    fn run(
        mut self,
        arrived: &[(i32, i64, FetchedPartition)],
        mut problems: PartitionProblems,
    ) -> (LiveUpdate, Vec<(i32, Option<i64>)>) {
        let (mut update, mut positions, mut newest) = (LiveUpdate::default(), Vec::new(), BTreeSet::new());
        let share = SCAN_TIME / u32::try_from(arrived.len().max(1)).unwrap_or(u32::MAX);
        for &(partition, mut next, ref fetched) in arrived {
            // Decompressing the first batch does not count, or a slow one would be repeated for each record.
            let mut began = None;
            let read = fetched.visit_blocking(&mut next, |record| {
                update.count += 1;
                if self.filter.matches(&mut self.decoder, partition, record) {
                    update.matches += 1;
                    newest.insert((record.timestamp, partition, record.offset));
                    if newest.len() > RECORDS_MAX {
                        newest.pop_first();
                    }
                }
                began.get_or_insert_with(Instant::now).elapsed() < share
            });
            problems.extend(read.err().map(|error| (partition, error.to_string())));
            positions.push((partition, Some(next)));
        }
        let mut builder = RowBuilder::new(self.decoder, self.columns.clone(), self.filter.names.clone());
        for (partition, _, fetched) in arrived {
            let offsets: BTreeSet<i64> =
                newest.iter().filter(|it| it.1 == *partition).map(|it| it.2).collect();
            let (Some(&(mut next)), Some(&last)) = (offsets.first(), offsets.last()) else { continue };
            // These records were read above, so this cannot fail.
            let _ = fetched.visit_blocking(&mut next, |record| {
                (!offsets.contains(&record.offset) || builder.add(*partition, record)) && record.offset < last
            });
        }
        builder.rows.sort_by_key(|row| (row.timestamp, row.partition, row.offset));
        let records = builder.rows.into_iter().map(|row| LiveRecord {
            row: row.render(&self.topic, &self.columns, &self.filter.formats).into_string(),
            partition: row.partition,
            offset: row.offset,
            timestamp: row.timestamp,
            key: row.key,
            value: row.value.unwrap_or_else(|| "null".to_owned()),
        });
        let mut problems = problem_lines(&problems);
        problems.extend(self.filter.names.warning.clone());
        (LiveUpdate { records: records.collect(), problems, ..update }, positions)
    }
}
