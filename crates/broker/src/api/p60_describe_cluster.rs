//! DescribeCluster (60), versions 0 to 2: returns the cluster id and the brokers (KIP-700).
//!
//! - Brokers have the same addresses as in Metadata. From version 2, fenced brokers are included on request (KIP-1073).
//! - A request for controller endpoints (KIP-919) gets `MISMATCHED_ENDPOINT_TYPE`, as from Kafka's brokers.
//! - The controller is the metadata leader, if known. In fact, every node accepts every request.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use crate::call::Call;
use crate::cluster::Address;
use crate::cluster::Cluster;
use crate::outcome::Outcome;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) fn handle(call: &Call<'_>, request: DescribeClusterRequest, cluster: &Arc<Cluster>) -> Outcome {
    let refused = match request.endpoint_type {
        BROKERS => None,
        CONTROLLERS => Some((
            ErrorCode::MismatchedEndpointType,
            "The request was sent to an endpoint of the wrong type.",
        )),
        _ => Some((ErrorCode::UnsupportedEndpointType, "Unsupported endpoint type.")),
    };
    if let Some((error, message)) = refused {
        return call.ready(&DescribeClusterResponse {
            error_code: error.code(),
            error_message: Some(Str::from(message)),
            ..DescribeClusterResponse::default()
        });
    }
    let image = cluster.image();
    let shown = image.brokers().filter(|other| !other.fenced || request.include_fenced_brokers);
    let connection = call.requester.connection();
    let addresses = shown.filter_map(|other| cluster.address_of(other, connection));
    let brokers = addresses.map(|Address { id, host, port, rack, fenced }| {
        let (host, rack) = (Str::from(host), rack.map(Str::from));
        DescribeClusterBroker { broker_id: id, host, port, rack, is_fenced: fenced }
    });
    let requested = request.include_cluster_authorized_operations;
    call.ready(&DescribeClusterResponse {
        error_message: None,
        endpoint_type: BROKERS,
        cluster_id: Str::from(image.cluster_id().to_string()),
        controller_id: cluster.controller_id(&image, connection.listener()),
        brokers: brokers.collect(),
        cluster_authorized_operations: call.requester.cluster_operations(requested),
        ..DescribeClusterResponse::default()
    })
}
