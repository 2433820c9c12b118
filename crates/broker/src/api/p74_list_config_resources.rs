//! ListConfigResources (74), versions 0 and 1: lists the resources that have configs, namely topics and brokers
//! (KIP-1142).
//!
//! Version 0 lists only client metrics, of which there are none. A resource type that Kafka does not list either is
//! rejected, because an empty list would imply that none exist.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};

use crate::administration::{BROKER, GROUP, TOPIC};
use crate::call::Call;
use crate::cluster::Cluster;
use crate::outcome::Outcome;

/// The supported resource types: topics, brokers, broker loggers, client metrics and groups.
const KINDS: [i8; 5] = [TOPIC, BROKER, 8, 16, GROUP];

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
    let wants = |kind: i8| {
        call.version > 0 && (request.resource_types.is_empty() || request.resource_types.contains(&kind))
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
    call.ready(&ListConfigResourcesResponse { config_resources, ..ListConfigResourcesResponse::default() })
}
