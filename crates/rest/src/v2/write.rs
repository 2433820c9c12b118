//! Produces records.

use std::sync::Arc;

use chronik_http::axum::extract::State;
use chronik_http::axum::http::{HeaderMap, header};
use chronik_http::axum::response::Response;
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Path, Requester, Routes};
use chronik_records::RecordPart;
use chronik_schema_registry::{Registry, SchemaSelector, SubjectSchema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::format::{AVRO, BINARY, EmbeddedFormat, JSON, JSON_SCHEMA, PROTOBUF};
use super::response::{MEDIA_TYPE, Typed};
use super::state::V2State;
use super::topics::{NO_TOPIC, PARTITION, TOPIC, no_partition};
use crate::client::{client_of, numbered as error, refusal};
use crate::lenient::Lenient;
use crate::schemas::{RequestedSchema, SchemaChoice, SchemaResolver, SubjectStrategy, encode_blocking};
use crate::write::{NewRecord, RequestSize, bounded_records, write_each};

/// The maximum body size.
const BODY_BYTES_MAX: usize = 8 << 20;

/// The records to produce. The schema fields apply only to schema-based content types.
#[derive(Deserialize, JsonSchema)]
struct V2ProduceRequest {
    #[serde(deserialize_with = "bounded_records")]
    #[schemars(length(min = 1))]
    records: Vec<V2ProduceRecord>,
    /// The schema of all keys, which is registered if necessary.
    key_schema: Option<String>,
    /// The schema id of all keys.
    key_schema_id: Option<Lenient<i32>>,
    /// The schema of all values, which is registered if necessary.
    value_schema: Option<String>,
    /// The schema id of all values.
    value_schema_id: Option<Lenient<i32>>,
}

#[derive(Deserialize, JsonSchema)]
struct V2ProduceRecord {
    #[serde(default, deserialize_with = "chronik_schemas::deserialize_value")]
    key: Value,
    #[serde(default, deserialize_with = "chronik_schemas::deserialize_value")]
    value: Value,
    /// It overrides the partition in the path.
    partition: Option<Lenient<i32>>,
}

#[derive(Serialize, JsonSchema)]
struct V2ProduceResponse {
    /// One entry per record, in request order.
    offsets: Vec<V2ProduceResult>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Serialize, JsonSchema)]
struct V2ProduceResult {
    partition: Option<i32>,
    offset: Option<i64>,
    /// 1 for a non-retriable error, 2 for a retriable error.
    error_code: Option<i32>,
    error: Option<String>,
}

pub(super) fn add(routes: Routes<V2State>) -> Routes<V2State> {
    let post = |path, id| {
        Operation::post(path, id, "Produces records, in the format that the content type selects")
            .writes_data()
            .recorded_by_cluster()
            .numbers_errors()
            .path::<String>("topic", TOPIC)
            .body_as::<V2ProduceRequest>(JSON, "The records, with keys and values in JSON")
            .body_as::<V2ProduceRequest>(BINARY, "The records, with keys and values in Base64")
            .body_as::<V2ProduceRequest>(AVRO, "The records in JSON, to be encoded with Avro schemas")
            .body_as::<V2ProduceRequest>(JSON_SCHEMA, "The records in JSON, to be encoded with JSON Schemas")
            .body_as::<V2ProduceRequest>(PROTOBUF, "The records in JSON, to be encoded with Protobuf schemas")
            .body_limit(BODY_BYTES_MAX)
            .responds_as::<V2ProduceResponse>(MEDIA_TYPE, "The partition and offset of each record")
            .refuses(404, NO_TOPIC)
            .refuses(422, "No records, or an invalid key, value or schema")
    };
    routes.add(post("/topics/{topic}", "rest_write"), write_to_topic).add(
        post("/topics/{topic}/partitions/{partition}", "rest_write_to_partition")
            .path::<i32>("partition", PARTITION),
        write_to_partition,
    )
}

async fn write_to_topic(
    State(registry): State<Arc<Registry>>,
    requester: Requester,
    Path(topic): Path<String>,
    headers: HeaderMap,
    Json(records): Json<V2ProduceRequest>,
) -> Response {
    respond(&registry, &requester, (&topic, None), &headers, records).await
}

async fn write_to_partition(
    State(registry): State<Arc<Registry>>,
    requester: Requester,
    Path((topic, partition)): Path<(String, i32)>,
    headers: HeaderMap,
    Json(records): Json<V2ProduceRequest>,
) -> Response {
    respond(&registry, &requester, (&topic, Some(partition)), &headers, records).await
}

async fn respond(
    registry: &Arc<Registry>,
    requester: &Requester,
    place: (&str, Option<i32>),
    headers: &HeaderMap,
    records: V2ProduceRequest,
) -> Response {
    let mut schemas = SchemaResolver::new(registry, requester, place.0);
    let written = write_records(&mut schemas, requester, place, headers, records).await;
    schemas.respond(written)
}

async fn write_records(
    schemas: &mut SchemaResolver<'_>,
    requester: &Requester,
    (topic, partition): (&str, Option<i32>),
    headers: &HeaderMap,
    body: V2ProduceRequest,
) -> Result<Typed<V2ProduceResponse>, ApiError> {
    let format = format_of(headers)?;
    if body.records.is_empty() {
        return Err(error(422, 422, "records must not be empty: send a record"));
    }
    let key_schema = schema_of(schemas, format, RecordPart::Key, body.key_schema_id, body.key_schema).await?;
    let value_schema =
        schema_of(schemas, format, RecordPart::Value, body.value_schema_id, body.value_schema).await?;
    let [key_schema_id, value_schema_id] =
        [&key_schema, &value_schema].map(|schema| schema.as_ref().map(|schema| schema.id));
    let has_schema = key_schema.is_some() || value_schema.is_some();
    let record = move |one: V2ProduceRecord| {
        Ok(NewRecord {
            key: format.bytes(RecordPart::Key, key_schema.as_deref(), &one.key)?,
            value: format.bytes(RecordPart::Value, value_schema.as_deref(), &one.value)?,
            partition: one.partition.map(Lenient::get).or(partition),
            ..NewRecord::default()
        })
    };
    let encode_all = move || RequestSize::collect(body.records.into_iter().map(record));
    let records = if has_schema { encode_blocking(encode_all).await? } else { encode_all()? };
    let unwritten = |refused: ApiError| {
        let status = refused.status().as_u16();
        let number = match status {
            403 => 40_301,
            404 => 40_401,
            _ => u32::from(status),
        };
        error(status, number, refused.body().message.clone())
    };
    let client = client_of(requester);
    let known = client.topic(topic, true).await.map_err(|refused| unwritten(refusal(refused)))?;
    if records.iter().filter_map(|one| one.partition).any(|one| !known.partitions.contains_key(&one)) {
        return Err(no_partition());
    }
    let written = write_each(&client, topic, records).await;
    let is_denied = |one: &Result<_, ApiError>| one.as_ref().is_err_and(|refused| refused.status() == 403);
    if let Some(Err(denied)) = written.first().filter(|_| written.iter().all(is_denied)) {
        return Err(unwritten(denied.clone()));
    }
    let place = |one: Result<(i32, i64), ApiError>| match one {
        Ok((partition, offset)) => V2ProduceResult {
            partition: Some(partition),
            offset: Some(offset),
            error_code: None,
            error: None,
        },
        Err(refused) => {
            let may_pass = refused.status().is_server_error();
            let error = Some(refused.body().message.clone());
            V2ProduceResult {
                partition: None,
                offset: None,
                error_code: Some(if may_pass { 2 } else { 1 }),
                error,
            }
        }
    };
    let written = V2ProduceResponse {
        offsets: written.into_iter().map(place).collect(),
        key_schema_id,
        value_schema_id,
    };
    Ok(Typed(MEDIA_TYPE, written))
}

fn format_of(headers: &HeaderMap) -> Result<EmbeddedFormat, ApiError> {
    let media_type =
        headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    match media_type.split(';').next().map(str::trim).unwrap_or_default() {
        "application/json" => Ok(EmbeddedFormat::Json),
        media_type => EmbeddedFormat::of_media_type(media_type).ok_or_else(|| {
            let served = [JSON, BINARY, AVRO, JSON_SCHEMA, PROTOBUF].join(", ");
            error(415, 415, format!("unsupported content type {media_type}: use one of {served}"))
        }),
    }
}

/// Resolves the schema that a request names for its keys or values.
async fn schema_of(
    schemas: &mut SchemaResolver<'_>,
    format: EmbeddedFormat,
    part: RecordPart,
    id: Option<Lenient<i32>>,
    text: Option<String>,
) -> Result<Option<Arc<SubjectSchema>>, ApiError> {
    let EmbeddedFormat::BySchema(kind) = format else { return Ok(None) };
    let choice = match (id, text) {
        (None, None) => return Ok(None),
        (Some(Lenient(id)), None) => SchemaChoice::Known(SchemaSelector::Id(id)),
        (None, Some(text)) => SchemaChoice::Text(kind, text),
        (Some(_), Some(_)) => {
            let name = part.name();
            return Err(error(
                400,
                400,
                format!("{name}_schema and {name}_schema_id are mutually exclusive"),
            ));
        }
    };
    let found = schemas.find(RequestedSchema { part, subject: SubjectStrategy::OfTopic, choice }).await;
    found.map(Some).map_err(|problem| problem.numbered())
}
