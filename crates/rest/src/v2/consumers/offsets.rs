//! Consumer positions and committed offsets.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use chronik_client::{EARLIEST, LATEST, TopicPartition};
use chronik_http::axum::extract::State;
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Path, Requester, Routes};
use serde::{Deserialize, Serialize};

use super::{ConsumerPartitions, Consumers, Instance, InstancePath, find, of};
use crate::client::{client_of, time};
use crate::v2::{MEDIA_TYPE, Typed, V2State, error, refusal};

#[derive(Serialize, Deserialize, JsonSchema)]
struct Offset {
    topic: String,
    partition: i32,
    offset: i64,
    #[serde(default)]
    metadata: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct ConsumerOffsets {
    offsets: Vec<Offset>,
}

/// The positions to seek to.
#[derive(Deserialize, JsonSchema)]
struct Positions {
    offsets: Option<Vec<Offset>>,
    /// Seeks to the first record at or after a time, or to the end if there is none.
    timestamps: Option<Vec<SeekTimestamp>>,
}

#[derive(Deserialize, JsonSchema)]
struct SeekTimestamp {
    topic: String,
    partition: i32,
    /// Such as `2026-01-31T12:00:00Z`.
    timestamp: String,
}

pub(super) fn add(routes: Routes<V2State>) -> Routes<V2State> {
    let offsets = "/consumers/{group}/instances/{instance}/offsets";
    let post = |path, id, about| of(Method::POST, path, id, about);
    routes
        .add(
            post(offsets, "rest_consumer_commit", "Commits offsets; by default, for all consumed records")
                .body_as::<ConsumerOffsets>(MEDIA_TYPE, "The last consumed offsets")
                .responds_empty(200, "The offsets were committed"),
            commit,
        )
        .add(
            of(Method::GET, offsets, "rest_consumer_committed", "Returns the group's committed offsets")
                .body_as::<ConsumerPartitions>(MEDIA_TYPE, "The partitions; all by default")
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
            .responds_empty(204, "The positions were updated"),
            seek,
        )
        .add(
            post(
                "/consumers/{group}/instances/{instance}/positions/beginning",
                "rest_consumer_seek_to_beginning",
                "Seeks to the earliest offsets",
            )
            .body_as::<ConsumerPartitions>(MEDIA_TYPE, "The partitions")
            .responds_empty(204, "The positions were updated"),
            seek_to_beginning,
        )
        .add(
            post(
                "/consumers/{group}/instances/{instance}/positions/end",
                "rest_consumer_seek_to_end",
                "Seeks to the end offsets",
            )
            .body_as::<ConsumerPartitions>(MEDIA_TYPE, "The partitions")
            .responds_empty(204, "The positions were updated"),
            seek_to_end,
        )
}

/// Parses an optional body.
fn if_any<T: Default + serde::de::DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    if body.trim_ascii().is_empty() {
        return Ok(T::default());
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
    let given = if_any::<ConsumerOffsets>(&body)?.offsets;
    let offsets: BTreeMap<TopicPartition, i64> = if given.is_empty() {
        reading.consumer.positions().clone()
    } else {
        given.into_iter().map(|one| ((one.topic, one.partition), one.offset.saturating_add(1))).collect()
    };
    reading.consumer.commit(&offsets).await.map_err(refusal)?;
    Ok(StatusCode::OK)
}

async fn committed(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
    body: Bytes,
) -> Result<Typed<ConsumerOffsets>, ApiError> {
    let group = key.0.clone();
    find(&consumers, &requester, key)?;
    let requested = if_any::<ConsumerPartitions>(&body)?.partitions;
    let committed = client_of(&requester).committed_offsets(&group).await.map_err(refusal)?;
    let requested: HashSet<TopicPartition> =
        requested.into_iter().map(|one| (one.topic, one.partition)).collect();
    let is_wanted = |partition: &TopicPartition| requested.is_empty() || requested.contains(partition);
    let found = committed.into_iter().filter(|(partition, _)| is_wanted(partition));
    let offset =
        |((topic, partition), offset)| Offset { topic, partition, offset, metadata: Some(String::new()) };
    Ok(Typed(MEDIA_TYPE, ConsumerOffsets { offsets: found.map(offset).collect() }))
}

async fn seek(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
    Json(requested): Json<Positions>,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    let offsets = requested.offsets.into_iter().flatten();
    let mut places: Vec<(TopicPartition, i64)> =
        offsets.map(|one| ((one.topic, one.partition), one.offset)).collect();
    let client = client_of(&requester);
    // Each lookup costs a request to the leader. If a partition is repeated, the last entry wins.
    let moments = requested.timestamps.into_iter().flatten();
    let moments: BTreeMap<_, _> = moments.map(|one| ((one.topic, one.partition), one.timestamp)).collect();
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
    Json(places): Json<ConsumerPartitions>,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    seek_to(&instance, &requester, places, EARLIEST).await
}

async fn seek_to_end(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
    Json(places): Json<ConsumerPartitions>,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    seek_to(&instance, &requester, places, LATEST).await
}

async fn seek_to(
    instance: &Instance,
    requester: &Requester,
    places: ConsumerPartitions,
    time: i64,
) -> Result<StatusCode, ApiError> {
    let partitions: Vec<TopicPartition> =
        places.partitions.into_iter().map(|one| (one.topic, one.partition)).collect();
    let offsets = client_of(requester).stable_offsets_at(&partitions, time).await.map_err(refusal)?;
    go_to(instance, offsets).await
}

async fn go_to(
    instance: &Instance,
    places: impl IntoIterator<Item = (TopicPartition, i64)>,
) -> Result<StatusCode, ApiError> {
    let mut reading = instance.consumer.lock().await;
    for (partition, offset) in places {
        if !reading.consumer.seek(&partition, offset) {
            let (topic, index) = partition;
            let message = format!("Illegal state: No current assignment for partition {topic}-{index}");
            return Err(error(409, 40_903, message));
        }
    }
    Ok(StatusCode::NO_CONTENT)
}
