//! ListConfigResources (74), versions 0 and 1: lists the resources that have configs, namely topics, brokers, client
//! metrics subscriptions and groups with overrides (KIP-1142).
//!
//! Version 0 lists only client metrics. A resource type that Kafka does not list either is rejected, because an empty
//! list would imply that none exist.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_meta::ConfigResourceKind;
use chronik_protocol::Str;
use chronik_protocol::messages::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};

use crate::administration::{BROKER, CLIENT_METRICS, GROUP, TOPIC};
use crate::call::Call;
use crate::cluster::Cluster;
use crate::outcome::Outcome;

/// The supported resource types: topics, brokers, broker loggers, client metrics and groups.
const KINDS: [i8; 5] = [TOPIC, BROKER, 8, CLIENT_METRICS, GROUP];

/// Builds the response for an unauthorized client.
pub(crate) fn refused(
    _request: &ListConfigResourcesRequest,
    error: ErrorCode,
) -> ListConfigResourcesResponse {
    ListConfigResourcesResponse { error_code: error.code(), ..ListConfigResourcesResponse::default() }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: ListConfigResourcesRequest,
    cluster: &Arc<Cluster>,
) -> Outcome {
    if request.resource_types.iter().any(|kind| !KINDS.contains(kind)) {
        return call.ready(&refused(&request, ErrorCode::UnsupportedVersion));
    }
    let wants = |kind: i8| match call.version {
        0 => kind == CLIENT_METRICS,
        _ => request.resource_types.is_empty() || request.resource_types.contains(&kind),
    };
    let image = cluster.image();
    let mut config_resources = Vec::new();
    if wants(TOPIC) {
        config_resources.extend(
            image
                .topics()
                .map(|topic| ConfigResource { resource_name: Str::from(&*topic.name), resource_type: TOPIC }),
        );
    }
    if wants(BROKER) {
        config_resources.extend(image.brokers().map(|broker| ConfigResource {
            resource_name: Str::from(broker.id.to_string()),
            resource_type: BROKER,
        }));
    }
    for (resource_type, kind) in
        [(CLIENT_METRICS, ConfigResourceKind::ClientMetrics), (GROUP, ConfigResourceKind::Group)]
    {
        if wants(resource_type) {
            let names = image.configured_resources(kind).map(|(name, _)| Str::from(&**name));
            config_resources
                .extend(names.map(|resource_name| ConfigResource { resource_name, resource_type }));
        }
    }
    call.ready(&ListConfigResourcesResponse { config_resources, ..ListConfigResourcesResponse::default() })
}
