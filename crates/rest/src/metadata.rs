//! The server metadata that clients of Confluent's Schema Registry and platform tools request.

use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Requester, Routes};
use serde::Serialize;

use crate::client::{client_of, numbered};

/// The Confluent Schema Registry version reported to clients. Part of its API is not supported.
const VERSION: &str = "8.0.0";
/// The default name of a registry cluster.
const REGISTRY: &str = "schema-registry";
/// The registry's error code for temporary unavailability.
const UNAVAILABLE: u32 = 50_001;

/// The clusters that the server belongs to.
#[derive(Serialize, JsonSchema)]
struct ServerId {
    /// Always empty: the scope identifies the server.
    id: &'static str,
    scope: ServerScope,
}

#[derive(Serialize, JsonSchema)]
struct ServerScope {
    /// Always empty.
    path: Vec<String>,
    clusters: Clusters,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
struct Clusters {
    /// The cluster's id.
    kafka_cluster: String,
    schema_registry_cluster: &'static str,
}

/// A version.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ServerVersion {
    version: &'static str,
    /// Identifies the actual implementation.
    commit_id: &'static str,
}

/// The deployment type, which is always unknown.
#[derive(Serialize, JsonSchema)]
struct Deployment {
    attributes: Vec<String>,
}

/// Returns the routes, which are also served under the registry's prefix.
pub(crate) fn routes() -> Routes {
    let about = "Server metadata, for Confluent's clients and tools";
    let get = |path, id, about| Operation::get(path, id, about).for_authenticated().numbers_errors();
    Routes::new("server metadata", about)
        .add(
            get("/v1/metadata/id", "metadata_id", "Returns the cluster id")
                .responds::<ServerId>("The cluster id"),
            cluster_id,
        )
        .add(
            get("/v1/metadata/version", "metadata_version", "Returns the version of the registry API")
                .responds::<ServerVersion>("The version"),
            async || {
                Json(ServerVersion {
                    version: VERSION,
                    commit_id: concat!("chronik-", env!("CARGO_PKG_VERSION")),
                })
            },
        )
        .add(
            get("/v1/metadata/deployment", "metadata_deployment", "Returns the deployment type")
                .responds::<Deployment>("Nothing"),
            async || Json(Deployment { attributes: Vec::new() }),
        )
        .also_below("/registry")
        .also_below("/contexts/{context}")
        .also_below("/registry/contexts/{context}")
}

async fn cluster_id(requester: Requester) -> Result<Json<ServerId>, ApiError> {
    let metadata = client_of(&requester).metadata(Some(&[]), false).await;
    let metadata = metadata.map_err(|problem| numbered(500, UNAVAILABLE, problem.to_string()))?;
    let kafka_cluster = metadata.cluster_id.as_ref().map(ToString::to_string).unwrap_or_default();
    let clusters = Clusters { kafka_cluster, schema_registry_cluster: REGISTRY };
    Ok(Json(ServerId { id: "", scope: ServerScope { path: Vec::new(), clusters } }))
}
