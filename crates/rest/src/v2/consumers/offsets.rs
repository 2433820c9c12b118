//! Consumer positions and committed offsets.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use chronik_client::{EARLIEST, LATEST, TopicPartition};
use chronik_http::axum::extract::State;
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Path, Requester, Routes};
use serde::{Deserialize, Serialize};

use super::request::{InstancePath, RequestedPartitions, of};
use crate::client::{client_of, numbered as error, time};
use crate::lenient::Lenient;
use crate::v2::instance::{Consumers, Instance, find};
use crate::v2::response::{MEDIA_TYPE, Typed, refusal};
use crate::v2::state::V2State;

#[derive(Deserialize, JsonSchema)]
struct RequestedOffset {
    topic: String,
    partition: Lenient<i32>,
    offset: Lenient<i64>,
    /// Stored with a committed offset.
    metadata: Option<Lenient<String>>,
}

impl RequestedOffset {
    /// Returns the offset, which must have a successor.
    fn checked(&self) -> Result<i64, ApiError> {
        let Self { topic, partition: Lenient(partition), offset: Lenient(offset), .. } = self;
        if (0..i64::MAX).contains(offset) {
            return Ok(*offset);
        }
        let message =
            format!("the offset for {topic}-{partition} is {offset}: expected 0 to {}", i64::MAX - 1);
        Err(error(422, 422, message))
    }
}

#[derive(Deserialize, JsonSchema)]
struct OffsetsToCommit {
    offsets: Vec<RequestedOffset>,
}

#[derive(Serialize, JsonSchema)]
struct Offset {
    topic: String,
    partition: i32,
    offset: i64,
    metadata: String,
}

#[derive(Serialize, JsonSchema)]
struct ConsumerOffsets {
    offsets: Vec<Offset>,
}

/// The positions to seek to.
#[derive(Deserialize, JsonSchema)]
struct Positions {
    offsets: Option<Vec<RequestedOffset>>,
    /// Seeks to the first record at or after a time, or to the end if there is none.
    timestamps: Option<Vec<SeekTimestamp>>,
}

#[derive(Deserialize, JsonSchema)]
struct SeekTimestamp {
    topic: String,
    partition: Lenient<i32>,
    /// Such as `2026-01-31T12:00:00Z`.
    timestamp: String,
}

pub(super) fn add(routes: Routes<V2State>) -> Routes<V2State> {
    let offsets = "/consumers/{group}/instances/{instance}/offsets";
    let post = |path, id, about| of(Method::POST, path, id, about);
    routes
        .add(
            post(
                offsets,
                "rest_consumer_commit",
                "Commits offsets; without a body, for all consumed records",
            )
            .body_as::<Option<OffsetsToCommit>>(MEDIA_TYPE, "The last consumed offsets")
            .body_is_optional()
            .refuses(422, "Invalid body or offset")
            .responds_empty(200, "The offsets were committed"),
            commit,
        )
        .add(
            of(Method::GET, offsets, "rest_consumer_committed", "Returns the group's committed offsets")
                .body_as::<Option<RequestedPartitions>>(MEDIA_TYPE, "The partitions; without a body, all")
                .body_is_optional()
                .refuses(422, "Invalid body")
                .responds_as::<ConsumerOffsets>(MEDIA_TYPE, "The offsets"),
            committed,
        )
        .add(
            post(
                "/consumers/{group}/instances/{instance}/positions",
                "rest_consumer_seek",
                "Seeks to the given positions",
            )
            .body_as::<Positions>(MEDIA_TYPE, "Where")
            .refuses(422, "Invalid offset or timestamp")
            .responds_empty(204, "The positions were updated")
            .refuses(409, "A partition is not assigned to the consumer"),
            seek,
        )
        .add(
            post(
                "/consumers/{group}/instances/{instance}/positions/beginning",
                "rest_consumer_seek_to_beginning",
                "Seeks to the earliest offsets",
            )
            .body_as::<RequestedPartitions>(
                MEDIA_TYPE,
                "The partitions; an empty list means all that are assigned",
            )
            .responds_empty(204, "The positions were updated")
            .refuses(409, "A partition is not assigned to the consumer"),
            seek_to_beginning,
        )
        .add(
            post(
                "/consumers/{group}/instances/{instance}/positions/end",
                "rest_consumer_seek_to_end",
                "Seeks to the end offsets",
            )
            .body_as::<RequestedPartitions>(
                MEDIA_TYPE,
                "The partitions; an empty list means all that are assigned",
            )
            .responds_empty(204, "The positions were updated")
            .refuses(409, "A partition is not assigned to the consumer"),
            seek_to_end,
        )
}

/// Parses an optional body.
fn if_any<T: serde::de::DeserializeOwned>(body: &[u8]) -> Result<Option<T>, ApiError> {
    if body.trim_ascii().is_empty() {
        return Ok(None);
    }
    serde_json::from_slice(body)
        .map_err(|problem| error(422, 422, format!("invalid request body: {problem}")))
}

async fn commit(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
    body: Bytes,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    let reading = instance.consumer.lock().await;
    let Some(given) = if_any::<OffsetsToCommit>(&body)? else {
        reading.commit_positions().await.map_err(refusal)?;
        return Ok(StatusCode::OK);
    };
    let mut offsets = BTreeMap::new();
    for one in given.offsets {
        // The request has the last consumed offset, which is -1 for a client that restarts at offset 0.
        let next = if one.offset.0 == -1 { 0 } else { one.checked()? + 1 };
        offsets.insert((one.topic, one.partition.0), (next, one.metadata.unwrap_or_default().0));
    }
    reading.consumer.commit(&offsets).await.map_err(refusal)?;
    Ok(StatusCode::OK)
}

async fn committed(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
    body: Bytes,
) -> Result<Typed<ConsumerOffsets>, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    let requested = if_any::<RequestedPartitions>(&body)?;
    let requested: Option<HashSet<TopicPartition>> =
        requested.map(|requested| HashSet::from_iter(requested.into_vec()));
    let committed = instance.consumer.lock().await.consumer.committed().await.map_err(refusal)?;
    let is_wanted =
        |partition: &TopicPartition| requested.as_ref().is_none_or(|requested| requested.contains(partition));
    let found = committed.into_iter().filter(|(partition, _)| is_wanted(partition));
    let offset = |((topic, partition), (offset, metadata))| Offset { topic, partition, offset, metadata };
    Ok(Typed(MEDIA_TYPE, ConsumerOffsets { offsets: found.map(offset).collect() }))
}

async fn seek(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
    Json(requested): Json<Positions>,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    let mut places: Vec<(TopicPartition, i64)> = Vec::new();
    for one in requested.offsets.into_iter().flatten() {
        let offset = one.checked()?;
        places.push(((one.topic, one.partition.0), offset));
    }
    let client = client_of(&requester);
    // Each lookup costs a request to the leader. If a partition is repeated, the last entry wins.
    let moments = requested.timestamps.into_iter().flatten();
    let moments: BTreeMap<_, _> = moments.map(|one| ((one.topic, one.partition.0), one.timestamp)).collect();
    for ((topic, partition), timestamp) in moments {
        // Negative timestamps have special meanings.
        let from = time(&timestamp)?.max(0);
        let found = match client.stable_offset_at(&topic, partition, from).await.map_err(refusal)? {
            None => client.stable_offset_at(&topic, partition, LATEST).await.map_err(refusal)?,
            found => found,
        };
        places.push(((topic, partition), found.unwrap_or_default()));
    }
    go_to(&instance, places).await
}

async fn seek_to_beginning(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
    Json(places): Json<RequestedPartitions>,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    seek_to(&instance, &requester, places, EARLIEST).await
}

async fn seek_to_end(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
    Json(places): Json<RequestedPartitions>,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    seek_to(&instance, &requester, places, LATEST).await
}

async fn seek_to(
    instance: &Instance,
    requester: &Requester,
    places: RequestedPartitions,
    time: i64,
) -> Result<StatusCode, ApiError> {
    let mut partitions = places.into_vec();
    if partitions.is_empty() {
        partitions.extend(instance.consumer.lock().await.consumer.positions().keys().cloned());
    }
    let client = client_of(requester);
    let mut offsets = client.stable_offsets_at(&partitions, time).await.map_err(refusal)?;
    // The batched lookup omits the partitions that fail.
    partitions.retain(|key| !offsets.contains_key(key));
    for key in std::collections::BTreeSet::from_iter(partitions) {
        let offset = client.stable_offset_at(&key.0, key.1, time).await.map_err(refusal)?;
        offsets.extend(offset.map(|offset| (key, offset)));
    }
    go_to(instance, offsets).await
}

async fn go_to(
    instance: &Instance,
    places: impl IntoIterator<Item = (TopicPartition, i64)>,
) -> Result<StatusCode, ApiError> {
    let mut reading = instance.consumer.lock().await;
    reading.consumer.refresh_topics().await.map_err(refusal)?;
    for (partition, offset) in places {
        if !reading.consumer.seek(&partition, offset) {
            let (topic, index) = partition;
            let message = format!("Illegal state: No current assignment for partition {topic}-{index}");
            return Err(error(409, 40_903, message));
        }
    }
    Ok(StatusCode::NO_CONTENT)
}
