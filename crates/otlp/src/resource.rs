//! The OpenTelemetry resource: the attributes that identify a node to the collector.

use chronik_base::Uuid;
use opentelemetry::{Key, KeyValue};
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_sdk::Resource;

/// Returns the cluster id, or `None` until the node has joined a cluster.
pub type ClusterIdSource = Box<dyn Fn() -> Option<Uuid> + Send + Sync>;

pub(crate) struct NodeResource {
    node_id: i32,
    version: &'static str,
    cluster_id: ClusterIdSource,
    /// Keeps the instance id unique while there is no cluster id.
    provisional_id: Uuid,
}

impl NodeResource {
    pub(crate) fn new(node_id: i32, version: &'static str, cluster_id: ClusterIdSource) -> Self {
        Self { node_id, version, cluster_id, provisional_id: chronik_base::random::uuid() }
    }

    /// Returns the current attributes. `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` override the node's own.
    pub(crate) fn attributes(&self) -> ResourceAttributesWithSchema {
        let cluster_id = (self.cluster_id)();
        let instance = format!("{}-{}", cluster_id.unwrap_or(self.provisional_id), self.node_id);
        let mut own = vec![
            KeyValue::new("service.name", "chronik"),
            KeyValue::new("service.version", self.version),
            KeyValue::new("service.instance.id", instance),
            KeyValue::new("chronik.node.id", i64::from(self.node_id)),
        ];
        own.extend(cluster_id.map(|id| KeyValue::new("chronik.cluster.id", id.to_string())));
        let provided = Resource::builder().build();
        let is_set =
            |key: &Key| provided.get(key).is_some_and(|value| !value.as_str().starts_with("unknown_service"));
        own.retain(|one| !is_set(&one.key));
        (&Resource::builder().with_attributes(own).build()).into()
    }
}
