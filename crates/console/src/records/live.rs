//! Streams new records as server-sent events. A slow reader gets the count of the records that it missed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use chronik_access::Operation as Right;
use chronik_client::{LATEST, ReadOptions, TopicPartition, TopicReader};
use chronik_http::axum::extract::State;
use chronik_http::axum::response::sse::{Event, Sse};
use chronik_http::{InProgress, Path, Requester};
use chronik_rest::{ENDED, Events, authorize_topic, client_of};
use serde::Serialize;
use tokio::sync::mpsc::Sender;

use super::find::PageRecord;
use super::{DECODED_BYTES_MAX, in_short, key_in_short};
use crate::SharedConsole;
use crate::page::PageError;

/// The interval between events, about as fast as a person can follow.
const PAUSE: Duration = Duration::from_millis(200);

/// The maximum records per event. If more arrive, the last ones are sent.
const RECORDS_MAX: usize = 50;

/// The maximum decompressed bytes read for one event.
const SCANNED_BYTES_MAX: usize = 128 << 20;

/// The records since the previous event.
#[derive(Serialize)]
struct LiveUpdate {
    /// The number of new records.
    count: u64,
    /// The most recent of them.
    records: Vec<LiveRecord>,
}

#[derive(Serialize)]
struct LiveRecord {
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<String>,
    value: String,
}

impl LiveRecord {
    fn of(record: &PageRecord) -> Self {
        Self {
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: key_in_short(record),
            value: in_short(record),
        }
    }
}

pub(super) async fn follow(
    State(console): State<SharedConsole>,
    requester: Requester,
    request: InProgress,
    Path(topic): Path<String>,
) -> Result<Sse<Events>, PageError> {
    authorize_topic(&requester, Right::Read, &topic)?;
    let client = client_of(&requester);
    let known = client.topic(&topic, false).await?;
    let keys: Vec<TopicPartition> =
        known.partitions.keys().map(|partition| (topic.clone(), *partition)).collect();
    let ends = client.stable_offsets_at(&keys, LATEST).await?;
    let positions: BTreeMap<i32, i64> =
        ends.into_iter().map(|((_, partition), end)| (partition, end)).collect();
    let reader = client.read(&topic, positions, ReadOptions::default());
    let (sender, events) = Events::new(1, request);
    tokio::spawn(send(console, requester, topic, reader, sender));
    Ok(Sse::new(events))
}

/// Sends events until the client disconnects or is no longer authorized.
async fn send(
    console: SharedConsole,
    requester: Requester,
    topic: String,
    mut reader: TopicReader,
    events: Sender<Event>,
) {
    loop {
        if requester.rights.has_expired() {
            let _ = events.send(Event::default().event("failure").data(ENDED)).await;
            return;
        }
        let (mut count, mut bytes, mut last) = (0, 0, VecDeque::new());
        let read = reader.poll(|partition, record| {
            count += 1;
            if last.len() == RECORDS_MAX {
                last.pop_front();
            }
            last.push_back(PageRecord::of(partition, record));
            bytes += record.encoded_size();
            bytes < SCANNED_BYTES_MAX
        });
        let event = match read.await {
            Ok(_) => {
                super::decode(&console, &requester, &topic, last.make_contiguous(), DECODED_BYTES_MAX).await;
                let news = LiveUpdate { count, records: last.iter().map(LiveRecord::of).collect() };
                Event::default().json_data(&news).unwrap_or_default()
            }
            Err(error) => {
                Event::default().event("failure").data(error.to_string().replace(['\r', '\n'], " "))
            }
        };
        // Sent even without records, to detect a disconnected client.
        if events.send(event).await.is_err() {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}
