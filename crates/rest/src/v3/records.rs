//! Produces one record per JSON value in the body, and returns the results in the same order.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_http::axum::extract::State;
use chronik_http::axum::http::header;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, ErrorBody, Operation, Path, Requester, Routes, check_value_count};
use chronik_records::RecordPart;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::data::{Data, Encoded};
use super::{CLUSTER, ClusterContext, V3State, error};
use crate::client::{refusal, time};
use crate::schemas::SchemaResolver;
use crate::write::{NewRecord, RequestSize, write};

/// The maximum body size.
pub(super) const BODY_BYTES_MAX: usize = 8 << 20;

/// A record to produce.
#[derive(Deserialize, JsonSchema)]
pub(super) struct V3ProduceRequest {
    partition_id: Option<i32>,
    #[serde(default)]
    headers: Vec<V3RecordHeader>,
    key: Option<Data>,
    value: Option<Data>,
    /// Such as `2026-01-31T12:00:00Z`; defaults to the current time.
    timestamp: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct V3RecordHeader {
    name: String,
    /// The value in Base64.
    value: Option<String>,
}

/// The result for a record.
#[derive(Serialize, JsonSchema)]
struct V3ProduceResponse {
    /// 200 if the record was written.
    error_code: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    #[serde(flatten)]
    place: Option<V3RecordMetadata>,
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

pub(super) fn add(routes: Routes<V3State>) -> Routes<V3State> {
    let about = "Produces records: the body and the response are each one or more JSON values";
    routes.add(
        Operation::post("/v3/clusters/{cluster_id}/topics/{topic_name}/records", "v3_write_records", about)
            .writes_data()
            .recorded_by_cluster()
            .numbers_errors()
            .path::<String>("cluster_id", CLUSTER)
            .path::<String>("topic_name", "The topic")
            .body::<V3ProduceRequest>("A record")
            .body_limit(BODY_BYTES_MAX)
            .responds::<V3ProduceResponse>("The result for the record")
            .refuses(404, "Unknown cluster id, or the topic does not exist")
            .refuses(422, "No record is valid, or no schema is usable"),
        respond,
    )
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
                error(422, 422, format!("the header {:?} is not valid Base64: {problem}", header.name))
            })?;
            Ok((header.name, value.map(Bytes::from)))
        };
        let headers = self.headers.into_iter().map(header).collect::<Result<_, ApiError>>()?;
        let timestamp = self.timestamp.map(|text| time(&text)).transpose()?;
        let record = NewRecord { key, value, headers, partition: self.partition_id, timestamp };
        Ok((record, key_encoded, value_encoded))
    }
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

async fn respond(
    State(registry): State<V3State>,
    requester: Requester,
    cluster: ClusterContext,
    Path((_, topic)): Path<(String, String)>,
    body: Bytes,
) -> Response {
    let mut schemas = SchemaResolver::new(&registry, &requester, &topic);
    let written = write_records(&mut schemas, &cluster, &topic, &body).await;
    schemas.respond(written)
}

/// Rejects a request without any valid record.
fn check_any(read: &[Result<PreparedRecord, ApiError>]) -> Result<(), ApiError> {
    match read.first() {
        None => Err(error(400, 400, "the body is empty: send a record")),
        Some(Err(refused)) if read.iter().all(Result::is_err) => Err(refused.clone()),
        _ => Ok(()),
    }
}

async fn write_records(
    schemas: &mut SchemaResolver<'_>,
    cluster: &ClusterContext,
    topic: &str,
    body: &[u8],
) -> Result<Response, ApiError> {
    check_value_count(body)?;
    let (mut read, mut size) = (Vec::new(), RequestSize::default());
    // Parse each record separately, so that an invalid one does not affect the others.
    for (at, text) in serde_json::Deserializer::from_slice(body).into_iter::<&RawValue>().enumerate() {
        let text = text.map_err(|problem| error(400, 400, format!("record {at}: {problem}")))?;
        let record = match serde_json::from_str::<V3ProduceRequest>(text.get()) {
            Ok(record) => record.into_new(schemas).await,
            Err(problem) => Err(error(400, 400, problem.to_string())),
        };
        size.add(record.as_ref().map(|(record, ..)| record))?;
        read.push(record.map_err(|refused| {
            let ErrorBody { code, message, .. } = refused.body();
            ApiError::new(refused.status(), code, format!("record {at}: {message}"))
        }));
    }
    check_any(&read)?;
    check_partitions(cluster, topic, &mut read).await?;
    check_any(&read)?;
    let mut lines = Vec::new();
    for place in write_all(cluster, topic, read).await? {
        let result = match place {
            Ok(place) => V3ProduceResponse { error_code: 200, message: None, place: Some(place) },
            Err(refused) => {
                let message = Some(refused.body().message.clone());
                V3ProduceResponse { error_code: number_of(&refused), message, place: None }
            }
        };
        serde_json::to_writer(&mut lines, &result).map_err(|problem| error(500, 500, problem.to_string()))?;
        lines.extend_from_slice(b"\r\n");
    }
    Ok(([(header::CONTENT_TYPE, "application/json")], lines).into_response())
}

/// Returns the numeric code of an error. Broker errors have a textual code instead.
pub(super) fn number_of(refused: &ApiError) -> u32 {
    refused.body().code.parse().unwrap_or(refused.status().as_u16().into())
}

/// Converts an error that prevents writing any record.
fn unwritten(refused: ApiError) -> ApiError {
    let status = refused.status().as_u16();
    error(status, if status == 404 { 40_403 } else { u32::from(status) }, refused.body().message.clone())
}

/// Rejects records for unknown partitions, and all records if the topic does not exist.
pub(super) async fn check_partitions(
    cluster: &ClusterContext,
    topic: &str,
    read: &mut [Result<PreparedRecord, ApiError>],
) -> Result<(), ApiError> {
    let known = cluster.client.topic(topic, true).await;
    let known = known.map_err(|refused| unwritten(refusal(refused)))?.partitions;
    for (at, one) in read.iter_mut().enumerate() {
        let partition = one.as_ref().ok().and_then(|(record, ..)| record.partition);
        if let Some(partition) = partition.filter(|partition| !known.contains_key(partition)) {
            let message =
                format!("record {at}: {topic} has no partition {partition}; it has {}", known.len());
            *one = Err(error(400, 400, message));
        }
    }
    Ok(())
}

/// Produces the parsed records, and returns the location or the error of each.
pub(super) async fn write_all(
    cluster: &ClusterContext,
    topic: &str,
    read: Vec<Result<PreparedRecord, ApiError>>,
) -> Result<Vec<Result<V3RecordMetadata, ApiError>>, ApiError> {
    let (mut records, mut encoded) = (Vec::new(), Vec::new());
    for one in read {
        encoded.push(one.map(|(record, key, value)| {
            let timestamp = record.timestamp;
            records.push(record);
            (timestamp, key, value)
        }));
    }
    let mut written = write(&cluster.client, topic, records, None).await.map_err(unwritten)?.into_iter();
    let places = encoded.into_iter().map(|one| -> Result<V3RecordMetadata, ApiError> {
        let (timestamp, key, value) = one?;
        let lost = || Err(error(500, 500, "the write ended without a response"));
        let (partition_id, offset) = written.next().unwrap_or_else(lost)?;
        let (cluster_id, topic_name) = (cluster.id.clone(), topic.to_owned());
        Ok(V3RecordMetadata {
            cluster_id,
            topic_name,
            partition_id,
            offset,
            timestamp: shown(timestamp),
            key,
            value,
        })
    });
    Ok(places.collect())
}

/// Formats a record's timestamp, given in milliseconds since the Unix epoch. Defaults to the current time.
fn shown(timestamp: Option<i64>) -> Option<String> {
    let time = match timestamp {
        Some(ms) => OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000).ok()?,
        None => OffsetDateTime::now_utc(),
    };
    time.format(&Rfc3339).ok()
}
