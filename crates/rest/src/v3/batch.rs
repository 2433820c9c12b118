//! Produces a batch of records, each with an id that identifies its result in the response.

use std::collections::HashSet;

use chronik_http::axum::extract::State;
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::Response;
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Path, Requester, Routes};
use serde::{Deserialize, Serialize};

use super::context::{CLUSTER, ClusterContext, V3State};
use super::data::Data;
use super::records::{
    BODY_BYTES_MAX, V3ProduceRequest, V3RecordHeader, V3RecordMetadata, number_of, shortened, write_all,
};
use crate::client::numbered as error;
use crate::lenient::Lenient;
use crate::schemas::SchemaResolver;
use crate::write::{RequestSize, bounded_records};

/// The maximum length of a record id.
const ID_BYTES_MAX: usize = 80;
/// The REST Proxy's error code for an invalid batch.
const WRONG_BATCH: u32 = 42_208;

/// The records to produce.
#[derive(Deserialize, JsonSchema)]
struct ProduceBatchRequest {
    #[serde(deserialize_with = "bounded_records")]
    entries: Vec<ProduceBatchEntry>,
}

/// A record with its id.
// The record's fields are repeated, because serde supports neither unknown-field checks nor exact numbers in a
// flattened struct.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ProduceBatchEntry {
    /// 1 to 80 letters, digits, `-` and `_`, unique within the batch.
    id: String,
    partition_id: Option<Lenient<i32>>,
    headers: Option<Vec<V3RecordHeader>>,
    key: Option<Data>,
    value: Option<Data>,
    /// Such as `2026-01-31T12:00:00Z`; defaults to the current time.
    timestamp: Option<String>,
}

/// The result for each record.
#[derive(Default, Serialize, JsonSchema)]
struct BatchWritten {
    successes: Vec<ProduceBatchSuccess>,
    failures: Vec<ProduceBatchFailure>,
}

/// A record that was written.
#[derive(Serialize, JsonSchema)]
struct ProduceBatchSuccess {
    id: String,
    #[serde(flatten)]
    place: V3RecordMetadata,
}

/// A record that was not written.
#[derive(Serialize, JsonSchema)]
struct ProduceBatchFailure {
    id: String,
    error_code: u32,
    message: String,
}

pub(super) fn add(routes: Routes<V3State>) -> Routes<V3State> {
    let path = "/v3/clusters/{cluster_id}/topics/{topic_name}/records:batch";
    routes.add(
        Operation::post(path, "v3_write_batch", "Produces a batch of records, each with an id")
            .writes_data()
            .recorded_by_cluster()
            .numbers_errors()
            .path::<String>("cluster_id", CLUSTER)
            .path::<String>("topic_name", "The topic")
            .body::<ProduceBatchRequest>("The records")
            .body_limit(BODY_BYTES_MAX)
            .responds_with::<BatchWritten>(207, "application/json", "The result for each record")
            .refuses(404, "Unknown cluster id")
            .refuses(422, "The batch is empty, or has invalid ids (42208)"),
        respond,
    )
}

async fn respond(
    State(registry): State<V3State>,
    requester: Requester,
    cluster: ClusterContext,
    Path((_, topic)): Path<(String, String)>,
    Json(ProduceBatchRequest { entries }): Json<ProduceBatchRequest>,
) -> Response {
    let mut schemas = SchemaResolver::new(&registry, &requester, &topic);
    let written = write_batch(&mut schemas, &cluster, &topic, entries).await;
    schemas.respond(written.map(|written| (StatusCode::MULTI_STATUS, Json(written))))
}

/// Rejects a batch that is empty, or has invalid or duplicate ids.
fn check(entries: &[ProduceBatchEntry]) -> Result<(), ApiError> {
    let refused = |why: String| Err(error(422, WRONG_BATCH, why));
    if entries.is_empty() {
        return refused("the batch is empty: send a record".to_owned());
    }
    let mut ids = HashSet::new();
    for (at, ProduceBatchEntry { id, .. }) in entries.iter().enumerate() {
        let is_plain = id.bytes().all(|each| each.is_ascii_alphanumeric() || matches!(each, b'-' | b'_'));
        if !is_plain || id.is_empty() || id.len() > ID_BYTES_MAX {
            return refused(format!(
                "invalid id in entry {at}: expected 1 to {ID_BYTES_MAX} letters, digits, - and _"
            ));
        }
        if !ids.insert(id) {
            return refused(format!("two entries have the id {id}"));
        }
    }
    Ok(())
}

async fn write_batch(
    schemas: &mut SchemaResolver<'_>,
    cluster: &ClusterContext,
    topic: &str,
    entries: Vec<ProduceBatchEntry>,
) -> Result<BatchWritten, ApiError> {
    check(&entries)?;
    let (mut ids, mut read, mut size) = (Vec::new(), Vec::new(), RequestSize::default());
    for ProduceBatchEntry { id, partition_id, headers, key, value, timestamp } in entries {
        ids.push(id);
        let record =
            V3ProduceRequest { partition_id, headers, key, value, timestamp }.into_new(schemas).await;
        size.add(record.as_ref().map(|(record, ..)| record))?;
        read.push(record);
    }
    let places = write_all(cluster, topic, read).await;
    let mut written = BatchWritten::default();
    for (id, place) in ids.into_iter().zip(places) {
        match place {
            Ok(place) => written.successes.push(ProduceBatchSuccess { id, place }),
            Err(refused) => {
                let (error_code, message) = (number_of(&refused), shortened(&refused.body().message));
                written.failures.push(ProduceBatchFailure { id, error_code, message });
            }
        }
    }
    Ok(written)
}
