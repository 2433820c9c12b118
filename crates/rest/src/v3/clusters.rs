//! Cluster and broker routes.

use chronik_client::protocol::messages::metadata::MetadataResponseBroker;
use chronik_http::{ApiError, Json, Operation, Path, Routes};
use serde_json::json;

use super::context::{ClusterContext, V3State, get};
use super::resource::{List, V3Resource};
use crate::client::numbered as error;

pub(super) fn add(routes: Routes<V3State>) -> Routes<V3State> {
    routes
        .add(
            Operation::get("/v3/clusters", "v3_clusters", "Lists the clusters (always one)")
                .for_authenticated()
                .numbers_errors()
                .responds::<List>("One cluster"),
            async |cluster: ClusterContext| {
                let own = of(&cluster);
                let mut list = cluster.list("KafkaClusterList", "", vec![own]);
                list.metadata.this =
                    cluster.base.trim_end_matches(&cluster.id).trim_end_matches('/').to_owned();
                Json(list)
            },
        )
        .add(
            get("/v3/clusters/{cluster_id}", "v3_cluster", "Describes the cluster")
                .responds::<V3Resource>("The cluster")
                .refuses(404, "Unknown cluster id"),
            async |cluster: ClusterContext| Json(of(&cluster)),
        )
        .add(
            get("/v3/clusters/{cluster_id}/brokers", "v3_brokers", "Lists the brokers")
                .responds::<List>("The brokers")
                .refuses(404, "Unknown cluster id"),
            async |cluster: ClusterContext| {
                let brokers = cluster.metadata.brokers.iter().map(|one| broker_of(&cluster, one)).collect();
                Json(cluster.list("KafkaBrokerList", "/brokers", brokers))
            },
        )
        .add(
            get("/v3/clusters/{cluster_id}/brokers/{broker_id}", "v3_broker", "Describes a broker")
                .path::<i32>("broker_id", "The broker id")
                .responds::<V3Resource>("The broker")
                .refuses(404, "The broker does not exist"),
            broker,
        )
}

fn of(cluster: &ClusterContext) -> V3Resource {
    let controller = format!("/brokers/{}", cluster.metadata.controller_id);
    let fields = json!({
        "controller": cluster.link(&controller),
        "acls": cluster.link("/acls"),
        "brokers": cluster.link("/brokers"),
        "broker_configs": cluster.link("/broker-configs"),
        "consumer_groups": cluster.link("/consumer-groups"),
        "topics": cluster.link("/topics"),
        "partition_reassignments": cluster.link("/topics/-/partitions/-/reassignment"),
    });
    cluster.resource("KafkaCluster", "", &[], fields)
}

fn broker_of(cluster: &ClusterContext, broker: &MetadataResponseBroker) -> V3Resource {
    let id = broker.node_id.to_string();
    let path = format!("/brokers/{id}");
    let fields = json!({
        "broker_id": broker.node_id,
        "host": &*broker.host,
        "port": broker.port,
        "rack": broker.rack.as_deref(),
        "configs": cluster.link(&format!("{path}/configs")),
        "partition_replicas": cluster.link(&format!("{path}/partition-replicas")),
    });
    cluster.resource("KafkaBroker", &path, &[("broker", &id)], fields)
}

async fn broker(
    cluster: ClusterContext,
    Path((_, id)): Path<(String, i32)>,
) -> Result<Json<V3Resource>, ApiError> {
    let found = cluster.metadata.brokers.iter().find(|one| one.node_id == id);
    let found = found.ok_or_else(|| error(404, 404, format!("Broker {id} not found.")))?;
    Ok(Json(broker_of(&cluster, found)))
}
