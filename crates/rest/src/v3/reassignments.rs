//! Partition reassignment routes.

use chronik_client::protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
};
use chronik_client::{ClientError, To};
use chronik_http::{ApiError, Json, Path, Routes};
use serde_json::json;

use super::context::{ClusterContext, V3State, get, refusal};
use super::resource::{List, V3Resource};
use super::topics::{NO_TOPIC, TOPIC, find, path_of};
use crate::client::{escaped, numbered as error};

const TIMEOUT_MS: i32 = 20_000;

pub(super) fn add(routes: Routes<V3State>) -> Routes<V3State> {
    routes
        .add(
            get(
                "/v3/clusters/{cluster_id}/topics/-/partitions/-/reassignment",
                "v3_reassignments",
                "Lists the ongoing reassignments",
            )
            .responds::<List>("The reassignments")
            .refuses(404, "Unknown cluster id"),
            async |cluster: ClusterContext| {
                let moving = moving(&cluster, None).await?;
                Ok::<_, ApiError>(Json(cluster.list(LIST, "/topics/-/partitions/-/reassignment", moving)))
            },
        )
        .add(
            get(
                "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/-/reassignment",
                "v3_topic_reassignments",
                "Lists the ongoing reassignments of a topic",
            )
            .path::<String>("topic_name", TOPIC)
            .responds::<List>("The reassignments")
            .refuses(404, NO_TOPIC),
            of_topic,
        )
        .add(
            get(
                "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/reassignment",
                "v3_reassignment",
                "Describes the ongoing reassignment of a partition",
            )
            .path::<String>("topic_name", TOPIC)
            .path::<i32>("partition_id", "The partition")
            .responds::<V3Resource>("The reassignment")
            .refuses(404, "The partition does not exist, or is not being reassigned"),
            of_partition,
        )
}

const LIST: &str = "KafkaReassignmentList";

/// Lists the ongoing reassignments of all topics, or of these partitions.
async fn moving(
    cluster: &ClusterContext,
    of: Option<ListPartitionReassignmentsTopics>,
) -> Result<Vec<V3Resource>, ApiError> {
    let request =
        ListPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics: of.map(|topic| vec![topic]) };
    let response = cluster.client.send(To::Controller, &request).await.map_err(refusal)?;
    let about = || "cannot list reassignments".to_owned();
    ClientError::check(response.error_code, response.error_message.as_deref(), about).map_err(refusal)?;
    let mut moving = Vec::new();
    for topic in &response.topics {
        for one in &topic.partitions {
            let path = path_of(&topic.name, one.partition_index);
            let fields = json!({
                "topic_name": &*topic.name,
                "partition_id": one.partition_index,
                "adding_replicas": one.adding_replicas,
                "removing_replicas": one.removing_replicas,
                "replicas": cluster.link(&format!("{path}/replicas")),
            });
            let index = one.partition_index.to_string();
            let names = [("topic", &*topic.name), ("partition", &*index)];
            let path = format!("{path}/reassignment");
            let mut resource = cluster.resource("KafkaReassignment", &path, &names, fields);
            resource.metadata.resource_name =
                resource.metadata.resource_name.map(|name| name + "/reassignment");
            moving.push(resource);
        }
    }
    Ok(moving)
}

async fn of_topic(
    cluster: ClusterContext,
    Path((_, name)): Path<(String, String)>,
) -> Result<Json<List>, ApiError> {
    let topic = find(&cluster, &name).await?;
    let partition_indexes = topic.partitions.iter().map(|one| one.partition_index).collect();
    let of = ListPartitionReassignmentsTopics { name: name.as_str().into(), partition_indexes };
    let moving = moving(&cluster, Some(of)).await?;
    Ok(Json(cluster.list(LIST, &format!("/topics/{}/partitions/-/reassignment", escaped(&name)), moving)))
}

async fn of_partition(
    cluster: ClusterContext,
    Path((_, name, index)): Path<(String, String, i32)>,
) -> Result<Json<V3Resource>, ApiError> {
    let of = ListPartitionReassignmentsTopics { name: name.as_str().into(), partition_indexes: vec![index] };
    let found = moving(&cluster, Some(of)).await?.pop();
    found
        .map(Json)
        .ok_or_else(|| error(404, 404, format!("Partition {index} of topic {name} is not being reassigned.")))
}
