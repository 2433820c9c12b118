//! `/v1/topics`: listing, creating, describing, changing and deleting topics.

use std::collections::BTreeMap;

use chronik_client::protocol::messages::metadata::MetadataResponseTopic;
use chronik_client::{ClientError, EARLIEST, EARLIEST_LOCAL, LATEST, NewTopic, TopicPartition};
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Path, Query, Requester, Routes};
use serde::{Deserialize, Serialize};

use crate::client::{client_of, refusal};

const TOPIC: &str = "The topic";

/// The DescribeConfigs source of a topic-level override.
const SET_FOR_THE_TOPIC: i8 = 1;

/// The topics that the caller is authorized to describe.
#[derive(Serialize, JsonSchema)]
struct TopicList {
    topics: Vec<TopicListEntry>,
}

#[derive(Serialize, JsonSchema)]
struct TopicListEntry {
    name: String,
    id: String,
    /// True for internal topics.
    internal: bool,
    partitions: usize,
    /// The replication factor.
    replicas: usize,
}

/// A topic to create. Omitted fields use the cluster's defaults.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TopicToCreate {
    name: String,
    partitions: Option<i32>,
    /// The replication factor.
    replicas: Option<i16>,
    /// The topic configs, by name.
    #[serde(default)]
    settings: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateQuery {
    #[serde(default)]
    validate_only: bool,
}

/// The changes to a topic.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TopicChanges {
    /// The new partition count, which cannot be lower than the current one.
    partitions: Option<i32>,
    /// Configs and their new values; `null` resets a config to the broker default.
    #[serde(default)]
    settings: BTreeMap<String, Option<String>>,
}

#[derive(Serialize, JsonSchema)]
struct TopicResource {
    #[serde(flatten)]
    topic: TopicListEntry,
    /// The topic's config overrides.
    settings: BTreeMap<String, Option<String>>,
    /// The partitions, ordered by index.
    partition_details: Vec<PartitionResource>,
    /// Set if `bytes` omits records that are only in the object store.
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<&'static str>,
}

#[derive(Serialize, JsonSchema)]
struct PartitionResource {
    partition: i32,
    /// The leader's node id; `null` if there is no leader.
    leader: Option<i32>,
    replicas: Vec<i32>,
    /// The in-sync replicas.
    in_sync: Vec<i32>,
    /// The log start offset.
    start_offset: Option<i64>,
    /// The first offset on the leader's disk. Earlier records are only in the object store.
    local_start_offset: Option<i64>,
    /// The offset after the last committed record.
    end_offset: Option<i64>,
    /// The local size of the largest replica, if the caller is authorized to see it.
    bytes: Option<i64>,
}

/// A deleted topic.
#[derive(Serialize, JsonSchema)]
struct DeletedTopic {
    deleted: String,
}

pub(crate) fn add(routes: Routes<crate::state::SharedRestState>) -> Routes<crate::state::SharedRestState> {
    let path = "/v1/topics/{topic}";
    routes
        .add(
            Operation::get("/v1/topics", "list_topics", "Lists the topics")
                .for_authenticated()
                .responds::<TopicList>("The topics, sorted by name"),
            list,
        )
        .add(
            Operation::post("/v1/topics", "create_topic", "Creates a topic")
                .writes_on_behalf()
                .query::<bool>("validate_only", "Only validate the request")
                .body::<TopicToCreate>("The topic")
                .responds::<TopicResource>("The created topic")
                .refuses(409, "The topic already exists"),
            create,
        )
        .add(
            Operation::get(path, "describe_topic", "Describes a topic with its partitions and configs")
                .for_authenticated()
                .path::<String>("topic", TOPIC)
                .responds::<TopicResource>("The topic")
                .refuses(404, "The topic does not exist"),
            describe,
        )
        .add(
            Operation::new(Method::PATCH, path, "alter_topic", "Adds partitions and alters configs")
                .writes_on_behalf()
                .path::<String>("topic", TOPIC)
                .body::<TopicChanges>("The changes")
                .responds::<TopicResource>("The updated topic")
                .refuses(404, "The topic does not exist"),
            alter,
        )
        .add(
            Operation::new(Method::DELETE, path, "delete_topic", "Deletes a topic and its records")
                .writes_on_behalf()
                .path::<String>("topic", TOPIC)
                .responds::<DeletedTopic>("The topic was deleted")
                .refuses(404, "The topic does not exist"),
            delete,
        )
}

async fn list(requester: Requester) -> Result<Json<TopicList>, ApiError> {
    let metadata = client_of(&requester).metadata(None, false).await.map_err(refusal)?;
    let mut topics: Vec<TopicListEntry> = metadata.topics.iter().map(TopicListEntry::from).collect();
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(Json(TopicList { topics }))
}

async fn create(
    requester: Requester,
    Query(query): Query<CreateQuery>,
    Json(topic): Json<TopicToCreate>,
) -> Result<Json<TopicResource>, ApiError> {
    let TopicToCreate { name, partitions, replicas, settings } = topic;
    let configs: Vec<(String, String)> = settings.into_iter().collect();
    let new = NewTopic {
        name: name.clone(),
        partitions,
        replicas,
        configs: configs.clone(),
        ..NewTopic::default()
    };
    let client = client_of(&requester);
    for (_, outcome) in client.create_topics(&[new], query.validate_only).await.map_err(refusal)? {
        outcome.map_err(refusal)?;
    }
    if query.validate_only {
        let settings = configs.into_iter().map(|(name, value)| (name, Some(value))).collect();
        let count = |number: Option<i32>| usize::try_from(number.unwrap_or_default()).unwrap_or_default();
        let (partitions, replicas) = (count(partitions), count(replicas.map(i32::from)));
        let topic = TopicListEntry { name, id: String::new(), internal: false, partitions, replicas };
        return Ok(Json(TopicResource { topic, settings, partition_details: Vec::new(), note: None }));
    }
    details(&client, &name).await.map(Json)
}

async fn describe(requester: Requester, Path(topic): Path<String>) -> Result<Json<TopicResource>, ApiError> {
    details(&client_of(&requester), &topic).await.map(Json)
}

async fn alter(
    requester: Requester,
    Path(topic): Path<String>,
    Json(changes): Json<TopicChanges>,
) -> Result<Json<TopicResource>, ApiError> {
    let client = client_of(&requester);
    if changes.partitions.is_none() && changes.settings.is_empty() {
        return Err(ApiError::new(StatusCode::BAD_REQUEST, "bad_body", "the request contains no changes")
            .hint("specify partitions or settings"));
    }
    let (set, unset): (Vec<_>, Vec<_>) = changes.settings.into_iter().partition(|(_, value)| value.is_some());
    if !set.is_empty() || !unset.is_empty() {
        let set: Vec<(String, String)> =
            set.into_iter().map(|(name, value)| (name, value.unwrap_or_default())).collect();
        let unset: Vec<String> = unset.into_iter().map(|(name, _)| name).collect();
        client.alter_topic(&topic, &set, &unset).await.map_err(refusal)?;
    }
    if let Some(count) = changes.partitions {
        client.add_partitions(&topic, count).await.map_err(refusal)?;
    }
    details(&client, &topic).await.map(Json)
}

async fn delete(requester: Requester, Path(topic): Path<String>) -> Result<Json<DeletedTopic>, ApiError> {
    for (_, outcome) in
        client_of(&requester).delete_topics(std::slice::from_ref(&topic)).await.map_err(refusal)?
    {
        outcome.map_err(refusal)?;
    }
    Ok(Json(DeletedTopic { deleted: topic }))
}

async fn details(client: &chronik_client::Client, name: &str) -> Result<TopicResource, ApiError> {
    let metadata = client.metadata(Some(&[name]), false).await.map_err(refusal)?;
    let found = metadata.topics.into_iter().next().unwrap_or_default();
    ClientError::check(found.error_code, None, || format!("topic {name}")).map_err(refusal)?;
    let keys: Vec<TopicPartition> =
        found.partitions.iter().map(|partition| (name.to_owned(), partition.partition_index)).collect();
    // In this order, retention between the requests is not mistaken for tiering.
    let local_starts = client.offsets_at(&keys, EARLIEST_LOCAL).await.map_err(refusal)?;
    let starts = client.offsets_at(&keys, EARLIEST).await.map_err(refusal)?;
    let ends = client.offsets_at(&keys, LATEST).await.map_err(refusal)?;
    let sizes = client.replica_sizes(Some(&[name])).await.unwrap_or_default();
    // Permission to describe a topic does not imply permission to describe its configs.
    let configs = client.topic_configs(name, None).await.unwrap_or_default();
    let own = configs.iter().filter(|config| config.config_source == SET_FOR_THE_TOPIC);
    let settings =
        own.map(|config| (config.name.to_string(), config.value.as_ref().map(ToString::to_string))).collect();
    let partition = |(partition, key): (&_, &TopicPartition)| {
        let partition: &chronik_client::protocol::messages::metadata::MetadataResponsePartition = partition;
        PartitionResource {
            partition: partition.partition_index,
            leader: (partition.leader_id >= 0).then_some(partition.leader_id),
            replicas: partition.replica_nodes.clone(),
            in_sync: partition.isr_nodes.clone(),
            start_offset: starts.get(key).copied(),
            local_start_offset: local_starts
                .get(key)
                .zip(starts.get(key))
                .map(|(local, start)| *local.max(start)),
            end_offset: ends.get(key).copied(),
            bytes: sizes.get(key).and_then(|nodes| nodes.values().max().copied()),
        }
    };
    let mut partition_details: Vec<PartitionResource> =
        found.partitions.iter().zip(&keys).map(partition).collect();
    partition_details.sort_by_key(|partition| partition.partition);
    let note = partition_details.iter().any(|one| one.local_start_offset > one.start_offset).then_some(
        "bytes is the local size, without the records that are only in the object store; GET /v1/storage/status has both",
    );
    Ok(TopicResource { topic: TopicListEntry::from(&found), settings, partition_details, note })
}

impl From<&MetadataResponseTopic> for TopicListEntry {
    fn from(topic: &MetadataResponseTopic) -> Self {
        Self {
            name: topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default(),
            id: topic.topic_id.to_string(),
            internal: topic.is_internal,
            partitions: topic.partitions.len(),
            replicas: topic.partitions.first().map_or(0, |partition| partition.replica_nodes.len()),
        }
    }
}
