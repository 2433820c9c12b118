//! Topics and their partitions.

use std::collections::BTreeMap;

use chronik_client::protocol::messages::metadata::MetadataResponsePartition;
use chronik_client::{ClientError, EARLIEST, LATEST};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Operation, Path, Requester, Routes};
use serde::Serialize;

use super::response::{MEDIA_TYPE, Typed, refusal};
use super::state::V2State;
use crate::client::{client_of, numbered as error};

pub(super) const TOPIC: &str = "The topic";
pub(super) const PARTITION: &str = "The partition";
pub(super) const NO_TOPIC: &str = "The topic or partition does not exist";

#[derive(Serialize, JsonSchema)]
struct Brokers {
    brokers: Vec<i32>,
}

#[derive(Serialize, JsonSchema)]
struct V2Topic {
    name: String,
    /// The topic configs.
    configs: BTreeMap<String, String>,
    partitions: Vec<V2Partition>,
}

#[derive(Serialize, JsonSchema)]
struct V2Partition {
    partition: i32,
    /// The leader's node id; -1 if there is no leader.
    leader: i32,
    replicas: Vec<Replica>,
}

#[derive(Serialize, JsonSchema)]
struct Replica {
    broker: i32,
    leader: bool,
    in_sync: bool,
}

#[derive(Serialize, JsonSchema)]
struct PartitionOffsetRange {
    beginning_offset: i64,
    end_offset: i64,
}

pub(super) fn add(routes: Routes<V2State>) -> Routes<V2State> {
    let get = |path, id, about| Operation::get(path, id, about).for_authenticated().numbers_errors();
    routes
        .add(
            get("/brokers", "rest_brokers", "Lists the broker ids")
                .responds_as::<Brokers>(MEDIA_TYPE, "The ids"),
            brokers,
        )
        .add(
            get("/topics", "rest_topics", "Lists the topic names")
                .responds_as::<Vec<String>>(MEDIA_TYPE, "The names"),
            topics,
        )
        .add(
            get("/topics/{topic}", "rest_topic", "Describes a topic with its configs and partitions")
                .path::<String>("topic", TOPIC)
                .responds_as::<V2Topic>(MEDIA_TYPE, "The topic")
                .refuses(404, NO_TOPIC),
            topic,
        )
        .add(
            get("/topics/{topic}/partitions", "rest_partitions", "Lists the partitions of a topic")
                .path::<String>("topic", TOPIC)
                .responds_as::<Vec<V2Partition>>(MEDIA_TYPE, "The partitions")
                .refuses(404, NO_TOPIC),
            partitions,
        )
        .add(
            get("/topics/{topic}/partitions/{partition}", "rest_partition", "Describes a partition")
                .path::<String>("topic", TOPIC)
                .path::<i32>("partition", PARTITION)
                .responds_as::<V2Partition>(MEDIA_TYPE, "The partition")
                .refuses(404, NO_TOPIC),
            partition,
        )
        .add(
            get(
                "/topics/{topic}/partitions/{partition}/offsets",
                "rest_offsets",
                "Returns the start and end offsets of a partition",
            )
            .path::<String>("topic", TOPIC)
            .path::<i32>("partition", PARTITION)
            .responds_as::<PartitionOffsetRange>(MEDIA_TYPE, "The offsets")
            .refuses(404, NO_TOPIC),
            offsets,
        )
}

async fn brokers(requester: Requester) -> Result<Typed<Brokers>, ApiError> {
    let metadata = client_of(&requester).metadata(Some(&[]), false).await.map_err(refusal)?;
    Ok(Typed(MEDIA_TYPE, Brokers { brokers: metadata.brokers.iter().map(|broker| broker.node_id).collect() }))
}

async fn topics(requester: Requester) -> Result<Typed<Vec<String>>, ApiError> {
    let metadata = client_of(&requester).metadata(None, false).await.map_err(refusal)?;
    let mut names: Vec<String> =
        metadata.topics.iter().filter_map(|topic| topic.name.as_ref()).map(ToString::to_string).collect();
    names.sort();
    Ok(Typed(MEDIA_TYPE, names))
}

async fn topic(requester: Requester, Path(name): Path<String>) -> Result<Typed<V2Topic>, ApiError> {
    let partitions = partitions_of(&requester, &name).await?;
    let configs = client_of(&requester).topic_configs(&name, None).await.unwrap_or_default();
    let configs =
        configs.iter().filter_map(|one| Some((one.name.to_string(), one.value.as_ref()?.to_string())));
    Ok(Typed(MEDIA_TYPE, V2Topic { configs: configs.collect(), name, partitions }))
}

async fn partitions(
    requester: Requester,
    Path(name): Path<String>,
) -> Result<Typed<Vec<V2Partition>>, ApiError> {
    Ok(Typed(MEDIA_TYPE, partitions_of(&requester, &name).await?))
}

async fn partition(
    requester: Requester,
    Path((name, index)): Path<(String, i32)>,
) -> Result<Typed<V2Partition>, ApiError> {
    let found = partitions_of(&requester, &name).await?.into_iter().find(|one| one.partition == index);
    Ok(Typed(MEDIA_TYPE, found.ok_or_else(no_partition)?))
}

pub(super) fn no_partition() -> ApiError {
    error(404, 40_402, "Partition not found.")
}

async fn partitions_of(requester: &Requester, name: &str) -> Result<Vec<V2Partition>, ApiError> {
    let metadata = client_of(requester).metadata(Some(&[name]), false).await.map_err(refusal)?;
    let found = metadata.topics.into_iter().next().unwrap_or_default();
    ClientError::check(found.error_code, None, || format!("topic {name}")).map_err(refusal)?;
    let mut partitions: Vec<V2Partition> = found.partitions.iter().map(V2Partition::from).collect();
    partitions.sort_by_key(|one| one.partition);
    Ok(partitions)
}

impl From<&MetadataResponsePartition> for V2Partition {
    fn from(one: &MetadataResponsePartition) -> Self {
        let replica = |broker: &i32| Replica {
            broker: *broker,
            leader: *broker == one.leader_id,
            in_sync: one.isr_nodes.contains(broker),
        };
        let replicas = one.replica_nodes.iter().map(replica).collect();
        Self { partition: one.partition_index, leader: one.leader_id, replicas }
    }
}

async fn offsets(
    requester: Requester,
    Path((name, index)): Path<(String, i32)>,
) -> Result<Typed<PartitionOffsetRange>, ApiError> {
    if !partitions_of(&requester, &name).await?.iter().any(|one| one.partition == index) {
        return Err(no_partition());
    }
    let client = client_of(&requester);
    let begin = client.offset_at(&name, index, EARLIEST).await.map_err(refusal)?;
    let end = client.offset_at(&name, index, LATEST).await.map_err(refusal)?;
    let ends = PartitionOffsetRange {
        beginning_offset: begin.unwrap_or_default(),
        end_offset: end.unwrap_or_default(),
    };
    Ok(Typed(MEDIA_TYPE, ends))
}
