//! ApiVersions (18), versions 0 to 5: lists the supported APIs, from the dispatch table.
//!
//! - Any other version gets a version 0 response with `UNSUPPORTED_VERSION` and the supported range (KIP-511).
//! - With `telemetry.enabled=false`, the two APIs for client metrics are omitted.
//! - The client's software name and version are stored with its connection.
//! - From version 5, a client may name the cluster and node that it expects: both or neither, else `INVALID_REQUEST`. A
//!   mismatch gets `REBOOTSTRAP_REQUIRED` (KIP-1242). An empty node that has no cluster id yet compares only its node id.
//! - The features (KIP-584) are those of `chronik_meta::FEATURES`. A feature with minimum level 0 is omitted before
//!   version 4, because older clients cannot parse it.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_context::{Node, NodeSettings};
use chronik_meta::{FEATURES, FeatureLevel};
use chronik_protocol::messages::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use chronik_protocol::{ApiKey, Str};
use chronik_security::access::ClientSoftware;

use crate::call::Call;
use crate::cluster::Cluster;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: ApiVersionsRequest,
    node: &Arc<Node>,
    cluster: &Arc<Cluster>,
    settings: &Arc<NodeSettings>,
    served_versions: &[ApiVersion],
) -> Outcome {
    let image = cluster.image();
    let names_node = request.node_id != -1;
    let is_valid = call.version < 3
        || (is_plain(&request.client_software_name)
            && is_plain(&request.client_software_version)
            && request.cluster_id.is_some() == names_node);
    if !is_valid {
        return call.ready(&refused(ErrorCode::InvalidRequest));
    }
    let is_other_cluster =
        |named: &str| !image.cluster_id().is_zero() && named != image.cluster_id().to_string();
    if let Some(named) = &request.cluster_id
        && (is_other_cluster(named) || request.node_id != node.id)
    {
        tracing::debug!(client = %call.requester.connection().peer, expected_node = request.node_id, expected_cluster = %named, node = node.id, cluster = %image.cluster_id(), "client expects a different node or cluster; requesting rebootstrap");
        return call.ready(&refused(ErrorCode::RebootstrapRequired));
    }
    if call.version >= 3 {
        call.requester.connection().set_software(ClientSoftware {
            name: request.client_software_name.to_string(),
            version: request.client_software_version.to_string(),
        });
    }
    let supported = FEATURES.iter().filter(|feature| call.version >= 4 || *feature.levels.start() > 0);
    let finalized = FEATURES.iter().map(|feature| (feature.name, wire(image.feature(feature.name))));
    let mut api_keys = served_versions.to_vec();
    if !settings.fixed.telemetry_enabled {
        let hidden = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry].map(|key| key as i16);
        api_keys.retain(|api| !hidden.contains(&api.api_key));
    }
    call.ready(&ApiVersionsResponse {
        api_keys,
        supported_features: supported
            .map(|feature| SupportedFeatureKey {
                name: Str::from_static(feature.name),
                min_version: wire(*feature.levels.start()),
                max_version: wire(*feature.levels.end()),
            })
            .collect(),
        finalized_features_epoch: i64::try_from(image.offset()).unwrap_or(i64::MAX),
        finalized_features: finalized
            .filter(|(_, level)| *level > 0)
            .map(|(name, level)| FinalizedFeatureKey {
                name: Str::from_static(name),
                min_version_level: level,
                max_version_level: level,
            })
            .collect(),
        ..ApiVersionsResponse::default()
    })
}

fn wire(level: FeatureLevel) -> i16 {
    i16::try_from(level).unwrap_or(i16::MAX)
}

fn refused(error: ErrorCode) -> ApiVersionsResponse {
    ApiVersionsResponse { error_code: error.code(), ..ApiVersionsResponse::default() }
}

/// KIP-511: letters and digits at both ends, with `-` and `.` also allowed in between.
fn is_plain(text: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    let ends = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    text.len() <= 256 && text.chars().all(inner) && ends(text.chars().next()) && ends(text.chars().last())
}

#[cfg(test)]
mod tests {
    use super::is_plain;

    #[test]
    fn names_of_clients() {
        assert!(is_plain("apache-kafka-java"));
        assert!(is_plain("4.1.0"));
        for bad in ["", "-x", "x-", "a b", "x\n", "é"] {
            assert!(!is_plain(bad), "{bad:?}");
        }
    }
}
