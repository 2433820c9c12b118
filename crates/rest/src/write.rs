//! Produces records to partitions, for all request formats.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use chronik_client::{Client, partition_for_key};
use chronik_http::ApiError;
use chronik_http::axum::http::StatusCode;
use chronik_records::{BatchBuilder, BatchOptions};
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use tokio::task::JoinSet;

use crate::client::refusal;

/// The produce timeout.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum batch size. Topics accept batches of 1 MiB unless `max.message.bytes` is set, and a request may be
/// larger.
const BATCH_BYTES_MAX: usize = 1_000_000;

/// The maximum records per request. Three bytes of JSON can be a record that takes hundreds in memory.
const RECORDS_MAX: usize = 100_000;

/// The maximum encoded bytes per request. A schema's defaults can make records far larger than the body.
const ENCODED_BYTES_MAX: usize = 32 << 20;

/// Counts the records of a request, and their encoded bytes.
#[derive(Default)]
pub(crate) struct RequestSize {
    records: usize,
    bytes: usize,
}

impl RequestSize {
    /// Counts a record, or the error that the response has in its place.
    ///
    /// # Errors
    /// 413 if the request exceeds a limit.
    pub(crate) fn add(&mut self, record: Result<&NewRecord, &ApiError>) -> Result<(), ApiError> {
        self.records += 1;
        self.bytes += record.map_or_else(|error| error.body().message.len(), size_of);
        let message = if self.records > RECORDS_MAX {
            too_many_records()
        } else if self.bytes > ENCODED_BYTES_MAX {
            format!("the encoded records exceed the limit of {ENCODED_BYTES_MAX} bytes: split the request")
        } else {
            return Ok(());
        };
        Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "body_too_large", message))
    }

    /// Collects records until one is an error, or the request exceeds a limit.
    pub(crate) fn collect(
        records: impl Iterator<Item = Result<NewRecord, ApiError>>,
    ) -> Result<Vec<NewRecord>, ApiError> {
        let mut size = Self::default();
        records.map(|record| record.and_then(|record| size.add(Ok(&record)).map(|()| record))).collect()
    }
}

fn too_many_records() -> String {
    format!("the request exceeds the limit of {RECORDS_MAX} records: split it")
}

/// Deserializes the records of a request, and stops at the limit.
pub(crate) fn bounded_records<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    struct Records<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for Records<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a sequence")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Vec<T>, A::Error> {
            let mut records = Vec::new();
            while let Some(record) = items.next_element()? {
                if records.len() == RECORDS_MAX {
                    return Err(A::Error::custom(too_many_records()));
                }
                records.push(record);
            }
            Ok(records)
        }
    }

    deserializer.deserialize_seq(Records(PhantomData))
}

/// A record to produce.
#[derive(Clone, Debug, Default)]
pub(crate) struct NewRecord {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<(String, Option<Bytes>)>,
    /// By default, the partition is derived from the key, or chosen round-robin.
    pub(crate) partition: Option<i32>,
    /// Milliseconds since the Unix epoch; defaults to the current time.
    pub(crate) timestamp: Option<i64>,
}

/// An idempotent producer: its records are written once, however often they are sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IdempotentProducer {
    pub(crate) id: i64,
    epoch: i16,
    turn: u32,
}

impl IdempotentProducer {
    pub(crate) async fn new(client: &Client) -> Result<Self, ApiError> {
        let (id, epoch) = client.producer_id().await.map_err(refusal)?;
        Ok(Self { id, epoch, turn: next_turn() })
    }

    /// Bumps the epoch for the next request, once all records of this one are written. Sequence numbers restart at 0 in
    /// a new epoch. Returns `None` when the epochs are exhausted.
    pub(crate) fn for_next_request(self) -> Option<Self> {
        Some(Self { epoch: self.epoch.checked_add(1)?, turn: next_turn(), ..self })
    }
}

/// A batch of records for one partition.
struct ProduceChunk {
    batch: BatchBuilder,
    /// The indexes of the records in the request.
    indexes: Vec<usize>,
    bytes: usize,
}

impl ProduceChunk {
    /// Starts a batch that follows `records` earlier records of the partition.
    fn after(records: usize, producer: Option<IdempotentProducer>) -> Self {
        let options = match producer {
            Some(IdempotentProducer { id, epoch, .. }) => BatchOptions {
                producer_id: id,
                producer_epoch: epoch,
                base_sequence: i32::try_from(records).unwrap_or(i32::MAX),
                ..BatchOptions::default()
            },
            None => BatchOptions::default(),
        };
        Self { batch: BatchBuilder::new(options), indexes: Vec::new(), bytes: 0 }
    }
}

/// The partition and offset of a record.
pub(crate) type PartitionAndOffset = (i32, i64);

/// Produces records, preserving their order per partition, and returns the location or the error of each.
///
/// # Errors
/// Fails, without writing anything, if the topic does not exist or a record is invalid.
pub(crate) async fn write(
    client: &Client,
    topic: &str,
    records: &[NewRecord],
    producer: Option<IdempotentProducer>,
) -> Result<Vec<Result<PartitionAndOffset, ApiError>>, ApiError> {
    let known = client.topic(topic, true).await.map_err(refusal)?;
    let partitions = i32::try_from(known.partitions.len()).unwrap_or(i32::MAX);
    // Records without a key in one request go to the same partition.
    let turn = (producer.map_or_else(next_turn, |producer| producer.turn) % partitions.max(1).unsigned_abs())
        .cast_signed();
    let now = now_ms();
    // A retry must find all its batches deduplicated, and brokers retain only a producer's last five.
    let all: usize = if producer.is_some() { records.iter().map(size_of).sum() } else { 0 };
    let bytes_max = BATCH_BYTES_MAX.max(all / 3);
    let mut batches: BTreeMap<i32, Vec<ProduceChunk>> = BTreeMap::new();
    let count = records.len();
    for (at, record) in records.iter().enumerate() {
        let by_key = || record.key.as_ref().map(|key| partition_for_key(key, partitions));
        let partition = record.partition.or_else(by_key).unwrap_or(turn);
        if !known.partitions.contains_key(&partition) {
            return Err(bad(format!(
                "record {at}: {topic} has no partition {partition}; it has {partitions}"
            )));
        }
        let parts = batches.entry(partition).or_default();
        let bytes = size_of(record);
        if parts.last().is_none_or(|part| part.bytes + bytes > bytes_max) {
            let before = parts.iter().map(|part| part.indexes.len()).sum();
            parts.push(ProduceChunk::after(before, producer));
        }
        let Some(part) = parts.last_mut() else { continue };
        let headers: Vec<(&[u8], Option<&[u8]>)> =
            record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref())).collect();
        let timestamp = record.timestamp.unwrap_or(now);
        let appended = part.batch.append(timestamp, record.key.as_deref(), record.value.as_deref(), &headers);
        appended.map_err(|problem| bad(format!("record {at}: {problem}")))?;
        part.indexes.push(at);
        part.bytes += bytes;
    }
    let mut writes = JoinSet::new();
    for (partition, parts) in batches {
        let parts = parts.into_iter().map(|part| part.batch.finish().map(|batch| (batch, part.indexes)));
        let parts = parts.collect::<Result<Vec<_>, _>>().map_err(|problem| bad(problem.to_string()))?;
        let (client, topic) = (client.clone(), topic.to_owned());
        writes.spawn(chronik_tasks::panics::contained_task(async move {
            let mut ended = Vec::new();
            let mut failed: Option<ApiError> = None;
            for (batch, indexes) in parts {
                // Writing later batches after a failed one would reorder records.
                let appended = match &failed {
                    Some(error) => Err(error.clone()),
                    None => client.produce(&topic, partition, batch, -1, TIMEOUT).await.map_err(refusal),
                };
                failed = appended.as_ref().err().cloned();
                ended.push((indexes, appended));
            }
            (partition, ended)
        }));
    }
    let mut written: Vec<Result<PartitionAndOffset, ApiError>> = (0..count).map(|_| Err(lost())).collect();
    while let Some(ended) = writes.join_next().await {
        let Ok((partition, parts)) = ended else { continue };
        for (indexes, appended) in parts {
            for (offset, at) in (0..).zip(indexes) {
                let Some(place) = written.get_mut(at) else { continue };
                *place = match &appended {
                    Ok(appended) => Ok((partition, appended.base_offset.unwrap_or(-1) + offset)),
                    Err(error) => Err(error.clone()),
                };
            }
        }
    }
    Ok(written)
}

/// Produces records that succeed or fail individually, and returns the location or the error of each.
///
/// The broker rejects a whole batch for one record, such as one without a key for a compacted topic. The rejected records
/// are therefore sent again in halves, and in order, until only the invalid ones remain.
pub(crate) async fn write_each(
    client: &Client,
    topic: &str,
    records: Vec<NewRecord>,
) -> Vec<Result<PartitionAndOffset, ApiError>> {
    let mut results = vec![Err(lost()); records.len()];
    let mut pending = vec![records.into_iter().enumerate().collect::<Vec<_>>()];
    while let Some(attempt) = pending.pop().filter(|attempt| !attempt.is_empty()) {
        let (indexes, records): (Vec<usize>, Vec<NewRecord>) = attempt.into_iter().unzip();
        let count = records.len();
        let written =
            write(client, topic, &records, None).await.unwrap_or_else(|error| vec![Err(error); count]);
        let mut rejected = Vec::new();
        for ((at, record), result) in indexes.into_iter().zip(records).zip(written) {
            if count > 1 && result.as_ref().is_err_and(is_caused_by_a_record) {
                rejected.push((at, record));
            } else if let Some(place) = results.get_mut(at) {
                *place = result;
            }
        }
        let second_half = rejected.split_off(rejected.len() / 2);
        pending.extend([second_half, rejected].into_iter().filter(|half| !half.is_empty()));
    }
    results
}

/// Returns whether an error means that nothing was written, and that other records of the batch may be valid.
fn is_caused_by_a_record(error: &ApiError) -> bool {
    let codes =
        ["bad_record", "invalid_record", "invalid_timestamp", "message_too_large", "record_list_too_large"];
    codes.contains(&error.body().code.as_str())
}

pub(crate) fn lost() -> ApiError {
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", "the write ended without a response")
}

/// Returns an upper bound on a record's size in a batch, which is the same for every attempt.
fn size_of(record: &NewRecord) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|(name, value)| 10 + name.len() + length(value));
    32 + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

fn next_turn() -> u32 {
    static TURN: AtomicU32 = AtomicU32::new(0);
    TURN.fetch_add(1, Ordering::Relaxed)
}

pub(crate) fn bad(message: String) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, "bad_record", message)
}

pub(crate) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_a_bounded_number_of_records() {
        let read = |count: usize| {
            let json = format!("[{}0]", "0,".repeat(count - 1));
            bounded_records::<_, u8>(&mut serde_json::Deserializer::from_str(&json))
        };
        assert_eq!(read(RECORDS_MAX).unwrap().len(), RECORDS_MAX);
        assert!(
            read(RECORDS_MAX + 1).unwrap_err().to_string().contains("exceeds the limit of 100000 records")
        );
    }

    #[test]
    fn encoding_stops_at_the_size_limit() {
        let record = NewRecord { value: Some(Bytes::from(vec![0; 1 << 20])), ..NewRecord::default() };
        let mut encoded = 0;
        let records = std::iter::repeat_n(Ok(record), 1000).inspect(|_| encoded += 1);
        let error = RequestSize::collect(records).unwrap_err();
        assert_eq!((error.status(), encoded), (StatusCode::PAYLOAD_TOO_LARGE, 32));
    }
}
