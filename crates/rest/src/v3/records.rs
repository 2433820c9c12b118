//! Encodes and produces records, for streams and batches. Each record succeeds or fails individually.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_http::ApiError;
use chronik_http::schemars::JsonSchema;
use chronik_records::RecordPart;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::context::ClusterContext;
use super::data::{Data, Encoded};
use crate::client::{numbered as error, refusal, time};
use crate::lenient::Lenient;
use crate::schemas::SchemaResolver;
use crate::write::{NewRecord, lost, now_ms, write_each};

/// The maximum size of a batch, and of one record in a stream.
pub(super) const BODY_BYTES_MAX: usize = 8 << 20;

/// The maximum characters of a record's error. It may quote the record, or be repeated for every record.
const MESSAGE_CHARS_MAX: usize = 512;

/// A record to produce.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct V3ProduceRequest {
    pub(super) partition_id: Option<Lenient<i32>>,
    pub(super) headers: Option<Vec<V3RecordHeader>>,
    pub(super) key: Option<Data>,
    pub(super) value: Option<Data>,
    /// Such as `2026-01-31T12:00:00Z`; defaults to the current time.
    pub(super) timestamp: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct V3RecordHeader {
    name: String,
    /// The value in Base64.
    value: Option<String>,
}

/// The location and encoding of a produced record.
#[derive(Serialize, JsonSchema)]
pub(super) struct V3RecordMetadata {
    cluster_id: String,
    topic_name: String,
    partition_id: i32,
    offset: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Encoded>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Encoded>,
}

/// A record, with the encodings of its key and value.
pub(super) type PreparedRecord = (NewRecord, Option<Encoded>, Option<Encoded>);

impl V3ProduceRequest {
    pub(super) async fn into_new(self, schemas: &mut SchemaResolver<'_>) -> Result<PreparedRecord, ApiError> {
        let (key, key_encoded) = encode(self.key, RecordPart::Key, schemas).await?;
        let (value, value_encoded) = encode(self.value, RecordPart::Value, schemas).await?;
        let header = |header: V3RecordHeader| {
            let value = header.value.map(|text| BASE64_STANDARD.decode(text)).transpose();
            let value = value.map_err(|problem| {
                error(400, 400, format!("the header {:?} is not valid Base64: {problem}", header.name))
            })?;
            Ok((header.name, value.map(Bytes::from)))
        };
        let headers = self.headers.into_iter().flatten().map(header).collect::<Result<_, ApiError>>()?;
        let timestamp = Some(self.timestamp.as_deref().map_or_else(|| Ok(now_ms()), record_time)?);
        let record =
            NewRecord { key, value, headers, partition: self.partition_id.map(Lenient::get), timestamp };
        Ok((record, key_encoded, value_encoded))
    }
}

/// Parses a record's timestamp, which Kafka's producers do not allow to be negative.
fn record_time(text: &str) -> Result<i64, ApiError> {
    let message = match time(text) {
        Ok(timestamp @ 0..) => return Ok(timestamp),
        Ok(_) => format!(
            "invalid timestamp {text:?}: expected 1970-01-01T00:00:00Z or later; omit it to use the current time"
        ),
        Err(problem) => problem.body().message.clone(),
    };
    Err(error(400, 400, message))
}

async fn encode(
    data: Option<Data>,
    part: RecordPart,
    schemas: &mut SchemaResolver<'_>,
) -> Result<(Option<Bytes>, Option<Encoded>), ApiError> {
    let Some(data) = data else { return Ok((None, None)) };
    let (bytes, encoded) = data.encode(part, schemas).await?;
    Ok((bytes, Some(encoded)))
}

/// Returns the numeric code of an error. Broker errors have a textual code instead.
pub(super) fn number_of(refused: &ApiError) -> u32 {
    refused.body().code.parse().unwrap_or(match refused.status().as_u16() {
        403 => 40_301,
        404 => 40_403,
        status => status.into(),
    })
}

/// Drops the middle of a long error message. Its start names the subject, and its end the cause.
pub(super) fn shortened(message: &str) -> String {
    let half = MESSAGE_CHARS_MAX / 2;
    let start = message.char_indices().nth(half).and_then(|(at, _)| message.split_at_checked(at));
    let ends = start.and_then(|(start, rest)| {
        let (at, _) = rest.char_indices().nth_back(half)?;
        Some((start, rest.get(at..)?))
    });
    ends.map_or_else(|| message.to_owned(), |(start, end)| format!("{start}…{end}"))
}

/// Rejects records for unknown partitions, and all records if the topic is not available.
async fn check_partitions(
    cluster: &ClusterContext,
    topic: &str,
    read: &mut [Result<PreparedRecord, ApiError>],
) {
    let known = cluster.client.topic(topic, true).await.map_err(refusal);
    let known = known.map_err(|refused| {
        ApiError::new(refused.status(), &refused.body().code, shortened(&refused.body().message))
    });
    for one in read {
        let Ok((record, ..)) = one else { continue };
        match (&known, record.partition) {
            (Err(refused), _) => *one = Err(refused.clone()),
            (Ok(known), Some(partition)) if !known.partitions.contains_key(&partition) => {
                let count = known.partitions.len();
                *one = Err(error(400, 400, format!("{topic} has no partition {partition}; it has {count}")));
            }
            _ => {}
        }
    }
}

/// Produces the valid records, and returns the location or the error of each record.
pub(super) async fn write_all(
    cluster: &ClusterContext,
    topic: &str,
    mut read: Vec<Result<PreparedRecord, ApiError>>,
) -> Vec<Result<V3RecordMetadata, ApiError>> {
    // A metadata request may auto-create the topic, so none is sent without a valid record.
    if read.iter().any(Result::is_ok) {
        check_partitions(cluster, topic, &mut read).await;
    }
    let (mut records, mut encoded) = (Vec::new(), Vec::new());
    for one in read {
        encoded.push(one.map(|(record, key, value)| {
            let timestamp = record.timestamp.and_then(shown);
            records.push(record);
            (timestamp, key, value)
        }));
    }
    let mut written = write_each(&cluster.client, topic, records).await.into_iter();
    let places = encoded.into_iter().map(|one| -> Result<V3RecordMetadata, ApiError> {
        let (timestamp, key, value) = one?;
        let (partition_id, offset) = written.next().unwrap_or_else(|| Err(lost()))?;
        let (cluster_id, topic_name) = (cluster.id.clone(), topic.to_owned());
        Ok(V3RecordMetadata { cluster_id, topic_name, partition_id, offset, timestamp, key, value })
    });
    places.collect()
}

/// Formats a record's timestamp, given in milliseconds since the Unix epoch.
fn shown(ms: i64) -> Option<String> {
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000).ok()?.format(&Rfc3339).ok()
}
