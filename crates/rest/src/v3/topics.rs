//! Topics and their partitions.

use std::collections::BTreeMap;

use chronik_access::Operation as Right;
use chronik_client::protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponsePartition, MetadataResponseTopic,
};
use chronik_client::{ClientError, EARLIEST, LATEST, NewTopic, To};
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Path, Query, Routes};
use serde::Deserialize;
use serde_json::json;

use super::context::{CLUSTER, ClusterContext, V3State, get, refusal};
use super::resource::{List, V3Resource, in_capitals};
use crate::client::{escaped, numbered as error};
use crate::lenient::Lenient;

pub(super) const TOPIC: &str = "The topic";
pub(super) const NO_TOPIC: &str = "The topic or partition does not exist";

/// A topic to create.
#[derive(Deserialize, JsonSchema)]
struct V3CreateTopicRequest {
    topic_name: String,
    partitions_count: Option<Lenient<i32>>,
    replication_factor: Option<Lenient<i16>>,
    /// The replica assignment, by partition index. It overrides the partition count and the replication factor.
    replicas_assignments: Option<BTreeMap<i32, Vec<i32>>>,
    #[serde(default)]
    configs: Vec<ConfigToSet>,
    /// Only validates the request.
    #[serde(default)]
    validate_only: Lenient<bool>,
}

#[derive(Deserialize, JsonSchema)]
struct ConfigToSet {
    name: String,
    value: Option<Lenient<String>>,
}

#[derive(Deserialize, JsonSchema)]
struct PartitionsToHave {
    partitions_count: Lenient<i32>,
}

pub(super) fn add(routes: Routes<V3State>) -> Routes<V3State> {
    let (all, one) = ("/v3/clusters/{cluster_id}/topics", "/v3/clusters/{cluster_id}/topics/{topic_name}");
    let partitions = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions";
    let partition = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}";
    let replica_path = concat!(
        "/v3/clusters/{cluster_id}/topics/{topic_name}",
        "/partitions/{partition_id}/replicas/{broker_id}"
    );
    let change = |method, path, id, about| {
        Operation::new(method, path, id, about)
            .writes_on_behalf()
            .numbers_errors()
            .path::<String>("cluster_id", CLUSTER)
    };
    routes
        .add(
            get(all, "v3_topics", "Lists the topics")
                .responds::<List>("The topics")
                .refuses(404, "Unknown cluster id"),
            list,
        )
        .add(
            change(Method::POST, all, "v3_create_topic", "Creates a topic")
                .body::<V3CreateTopicRequest>("The topic")
                .responds_with::<V3Resource>(201, "application/json", "The topic")
                .responds::<V3Resource>("The request is valid (validate_only)")
                .refuses(404, "Unknown cluster id"),
            create,
        )
        .add(
            get(one, "v3_topic", "Describes a topic")
                .path::<String>("topic_name", TOPIC)
                .query::<bool>("include_authorized_operations", "Include the caller's authorized operations")
                .responds::<V3Resource>("The topic")
                .refuses(404, NO_TOPIC),
            show,
        )
        .add(
            change(Method::PATCH, one, "v3_alter_topic", "Adds partitions")
                .path::<String>("topic_name", TOPIC)
                .body::<PartitionsToHave>("The new partition count")
                .responds::<V3Resource>("The topic")
                .refuses(404, NO_TOPIC),
            alter,
        )
        .add(
            change(Method::DELETE, one, "v3_delete_topic", "Deletes a topic and its records")
                .path::<String>("topic_name", TOPIC)
                .responds_empty(204, "The topic was deleted")
                .refuses(404, NO_TOPIC),
            delete,
        )
        .add(
            get(partitions, "v3_partitions", "Lists the partitions of a topic")
                .path::<String>("topic_name", TOPIC)
                .responds::<List>("The partitions")
                .refuses(404, NO_TOPIC),
            partitions_of_topic,
        )
        .add(
            get(partition, "v3_partition", "Describes a partition")
                .path::<String>("topic_name", TOPIC)
                .path::<i32>("partition_id", "The partition")
                .responds::<V3Resource>("The partition")
                .refuses(404, NO_TOPIC),
            one_partition,
        )
        .add(
            get(
                "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/offset",
                "v3_partition_offset",
                "Returns the start and end offsets of a partition",
            )
            .path::<String>("topic_name", TOPIC)
            .path::<i32>("partition_id", "The partition")
            .responds::<V3Resource>("The offsets")
            .refuses(404, NO_TOPIC),
            offsets,
        )
        .add(
            get(
                "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/replicas",
                "v3_replicas",
                "Lists the replicas of a partition",
            )
            .path::<String>("topic_name", TOPIC)
            .path::<i32>("partition_id", "The partition")
            .responds::<List>("The replicas")
            .refuses(404, NO_TOPIC),
            replicas,
        )
        .add(
            get(replica_path, "v3_replica", "Describes a replica of a partition")
                .path::<String>("topic_name", TOPIC)
                .path::<i32>("partition_id", "The partition")
                .path::<i32>("broker_id", "The id of the replica's broker")
                .responds::<V3Resource>("The replica")
                .refuses(404, NO_TOPIC),
            replica,
        )
        .add(
            get(
                "/v3/clusters/{cluster_id}/brokers/{broker_id}/partition-replicas",
                "v3_broker_replicas",
                "Lists the replicas on a broker",
            )
            .path::<i32>("broker_id", "The broker id")
            .responds::<List>("The replicas")
            .refuses(404, "The broker does not exist"),
            replicas_of_broker,
        )
}

fn topic_of(cluster: &ClusterContext, topic: &MetadataResponseTopic) -> V3Resource {
    let name = topic.name.as_deref().unwrap_or_default();
    let path = format!("/topics/{}", escaped(name));
    let fields = json!({
        "topic_name": name,
        "is_internal": topic.is_internal,
        "replication_factor": topic.partitions.first().map_or(0, |one| one.replica_nodes.len()),
        "partitions_count": topic.partitions.len(),
        "partitions": cluster.link(&format!("{path}/partitions")),
        "configs": cluster.link(&format!("{path}/configs")),
        "partition_reassignments": cluster.link(&format!("{path}/partitions/-/reassignment")),
        "authorized_operations": [],
    });
    cluster.resource("KafkaTopic", &path, &[("topic", name)], fields)
}

pub(super) async fn find(cluster: &ClusterContext, name: &str) -> Result<MetadataResponseTopic, ApiError> {
    let metadata = cluster.client.metadata(Some(&[name]), false).await.map_err(refusal)?;
    let found = metadata.topics.into_iter().next().unwrap_or_default();
    ClientError::check(found.error_code, None, || format!("topic {name}")).map_err(refusal)?;
    Ok(found)
}

async fn list(cluster: ClusterContext) -> Result<Json<List>, ApiError> {
    let metadata = cluster.client.metadata(None, false).await.map_err(refusal)?;
    let by_name: BTreeMap<&str, &MetadataResponseTopic> =
        metadata.topics.iter().map(|topic| (topic.name.as_deref().unwrap_or_default(), topic)).collect();
    let topics = by_name.into_values().map(|topic| topic_of(&cluster, topic)).collect();
    Ok(Json(cluster.list("KafkaTopicList", "/topics", topics)))
}

async fn create(
    cluster: ClusterContext,
    Json(topic): Json<V3CreateTopicRequest>,
) -> Result<Response, ApiError> {
    let V3CreateTopicRequest {
        topic_name: name,
        partitions_count,
        replication_factor,
        replicas_assignments,
        configs,
        validate_only: Lenient(validate_only),
    } = topic;
    let configs = configs.into_iter().filter_map(|config| Some((config.name, config.value?.0))).collect();
    let assignments = replicas_assignments.unwrap_or_default();
    let is_counted = assignments.is_empty();
    let new = NewTopic {
        name: name.clone(),
        partitions: partitions_count.filter(|_| is_counted).map(Lenient::get),
        replicas: replication_factor.filter(|_| is_counted).map(Lenient::get),
        assignments,
        configs,
    };
    for (_, outcome) in cluster.client.create_topics(&[new], validate_only).await.map_err(refusal)? {
        outcome.map_err(refusal)?;
    }
    if validate_only {
        let topic = MetadataResponseTopic { name: Some(name.as_str().into()), ..Default::default() };
        return Ok(Json(topic_of(&cluster, &topic)).into_response());
    }
    // The metadata leader has created the topic, and this node may learn of it a moment later.
    let mut found = find(&cluster, &name).await;
    for delay_ms in [5, 20, 100, 400, 1_500] {
        if found.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(delay_ms)).await;
            found = find(&cluster, &name).await;
        }
    }
    let made = topic_of(&cluster, &found?);
    Ok((StatusCode::CREATED, Json(made)).into_response())
}

#[derive(Deserialize)]
struct DescribeTopicQuery {
    #[serde(default)]
    include_authorized_operations: bool,
}

async fn show(
    cluster: ClusterContext,
    Path((_, name)): Path<(String, String)>,
    Query(query): Query<DescribeTopicQuery>,
) -> Result<Json<V3Resource>, ApiError> {
    let mut topic = topic_of(&cluster, &find(&cluster, &name).await?);
    if query.include_authorized_operations {
        let allowed = authorized_operations(&cluster, &name).await?;
        topic.fields.insert("authorized_operations".to_owned(), json!(allowed));
    }
    Ok(Json(topic))
}

/// Returns the operations that the caller is authorized for on a topic.
async fn authorized_operations(cluster: &ClusterContext, name: &str) -> Result<Vec<String>, ApiError> {
    let topic = MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let response = cluster.client.send(To::Any, &request).await.map_err(refusal)?;
    // One bit per operation.
    let bits = response.topics.first().map_or(0, |topic| topic.topic_authorized_operations);
    let allowed = Right::ALL.iter().filter(|right| bits & (1 << right.code()) != 0);
    Ok(allowed.map(|right| in_capitals(right.name())).collect())
}

async fn alter(
    cluster: ClusterContext,
    Path((_, name)): Path<(String, String)>,
    Json(wanted): Json<PartitionsToHave>,
) -> Result<Json<V3Resource>, ApiError> {
    cluster.client.add_partitions(&name, wanted.partitions_count.0).await.map_err(refusal)?;
    Ok(Json(topic_of(&cluster, &find(&cluster, &name).await?)))
}

async fn delete(
    cluster: ClusterContext,
    Path((_, name)): Path<(String, String)>,
) -> Result<StatusCode, ApiError> {
    for (_, outcome) in cluster.client.delete_topics(&[name]).await.map_err(refusal)? {
        outcome.map_err(refusal)?;
    }
    Ok(StatusCode::NO_CONTENT)
}

pub(super) fn path_of(topic: &str, partition: i32) -> String {
    format!("/topics/{}/partitions/{partition}", escaped(topic))
}

fn partition_of(cluster: &ClusterContext, topic: &str, one: &MetadataResponsePartition) -> V3Resource {
    let path = path_of(topic, one.partition_index);
    let leader = (one.leader_id >= 0).then(|| cluster.link(&format!("{path}/replicas/{}", one.leader_id)));
    let fields = json!({
        "topic_name": topic,
        "partition_id": one.partition_index,
        "leader": leader,
        "replicas": cluster.link(&format!("{path}/replicas")),
        "reassignment": cluster.link(&format!("{path}/reassignment")),
    });
    let index = one.partition_index.to_string();
    cluster.resource("KafkaPartition", &path, &[("topic", topic), ("partition", &index)], fields)
}

async fn partitions_of_topic(
    cluster: ClusterContext,
    Path((_, name)): Path<(String, String)>,
) -> Result<Json<List>, ApiError> {
    let mut topic = find(&cluster, &name).await?;
    topic.partitions.sort_by_key(|one| one.partition_index);
    let partitions = topic.partitions.iter().map(|one| partition_of(&cluster, &name, one)).collect();
    Ok(Json(cluster.list(
        "KafkaPartitionList",
        &format!("/topics/{}/partitions", escaped(&name)),
        partitions,
    )))
}

async fn find_partition(
    cluster: &ClusterContext,
    name: &str,
    index: i32,
) -> Result<MetadataResponsePartition, ApiError> {
    let topic = find(cluster, name).await?;
    let found = topic.partitions.into_iter().find(|one| one.partition_index == index);
    found.ok_or_else(|| error(404, 40_402, format!("Partition {index} of topic {name} not found.")))
}

async fn one_partition(
    cluster: ClusterContext,
    Path((_, name, index)): Path<(String, String, i32)>,
) -> Result<Json<V3Resource>, ApiError> {
    let found = find_partition(&cluster, &name, index).await?;
    Ok(Json(partition_of(&cluster, &name, &found)))
}

async fn offsets(
    cluster: ClusterContext,
    Path((_, name, index)): Path<(String, String, i32)>,
) -> Result<Json<V3Resource>, ApiError> {
    find_partition(&cluster, &name, index).await?;
    let earliest = cluster.client.offset_at(&name, index, EARLIEST).await.map_err(refusal)?;
    let latest = cluster.client.offset_at(&name, index, LATEST).await.map_err(refusal)?;
    let fields = json!({
        "topic_name": name,
        "partition_id": index,
        "earliest_offset": earliest.unwrap_or_default(),
        "latest_offset": latest.unwrap_or_default(),
    });
    let names = [("topic", name.as_str()), ("partition", &index.to_string())];
    let path = format!("{}/offset", path_of(&name, index));
    Ok(Json(cluster.resource("KafkaPartitionWithOffsets", &path, &names, fields)))
}

fn replica_of(
    cluster: &ClusterContext,
    topic: &str,
    one: &MetadataResponsePartition,
    broker: i32,
) -> V3Resource {
    let index = one.partition_index;
    let fields = json!({
        "topic_name": topic,
        "partition_id": index,
        "broker_id": broker,
        "is_leader": broker == one.leader_id,
        "is_in_sync": one.isr_nodes.contains(&broker),
        "broker": cluster.link(&format!("/brokers/{broker}")),
    });
    let (partition, replica) = (index.to_string(), broker.to_string());
    let names = [("topic", topic), ("partition", partition.as_str()), ("replica", replica.as_str())];
    cluster.resource("KafkaReplica", &format!("{}/replicas/{broker}", path_of(topic, index)), &names, fields)
}

async fn replicas(
    cluster: ClusterContext,
    Path((_, name, index)): Path<(String, String, i32)>,
) -> Result<Json<List>, ApiError> {
    let found = find_partition(&cluster, &name, index).await?;
    let brokers = found.replica_nodes.iter();
    let replicas = brokers.map(|broker| replica_of(&cluster, &name, &found, *broker)).collect();
    Ok(Json(cluster.list("KafkaReplicaList", &format!("{}/replicas", path_of(&name, index)), replicas)))
}

async fn replica(
    cluster: ClusterContext,
    Path((_, name, index, broker)): Path<(String, String, i32, i32)>,
) -> Result<Json<V3Resource>, ApiError> {
    let found = find_partition(&cluster, &name, index).await?;
    if !found.replica_nodes.contains(&broker) {
        let message = format!("Partition {index} of topic {name} has no replica on broker {broker}.");
        return Err(error(404, 404, message));
    }
    Ok(Json(replica_of(&cluster, &name, &found, broker)))
}

async fn replicas_of_broker(
    cluster: ClusterContext,
    Path((_, broker)): Path<(String, i32)>,
) -> Result<Json<List>, ApiError> {
    if cluster.metadata.brokers.iter().all(|one| one.node_id != broker) {
        return Err(error(404, 404, format!("Broker {broker} not found.")));
    }
    let metadata = cluster.client.metadata(None, false).await.map_err(refusal)?;
    let mut found = BTreeMap::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for one in topic.partitions.iter().filter(|one| one.replica_nodes.contains(&broker)) {
            found.insert((name, one.partition_index), replica_of(&cluster, name, one, broker));
        }
    }
    let path = format!("/brokers/{broker}/partition-replicas");
    Ok(Json(cluster.list("KafkaReplicaList", &path, found.into_values().collect())))
}
