//! The cluster that a request names: its path parameter, its client and the errors of that client.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_client::protocol::messages::metadata::MetadataResponse;
use chronik_client::{Client, ClientError};
use chronik_http::axum::extract::FromRequestParts;
use chronik_http::axum::http::header;
use chronik_http::axum::http::request::Parts;
use chronik_http::{ApiError, Operation, PathPrefix, Requester};
use chronik_schema_registry::Registry;
use serde_json::{Map, Value, json};

use super::resource::{List, ResourceMetadata, V3Resource};
use crate::client::{client_of, numbered as error};

pub(super) const CLUSTER: &str = "The cluster's id";
/// Confluent Server and Confluent Cloud serve the same routes under this prefix.
pub(super) const PREFIX: &str = "/kafka";

/// State shared by all requests.
pub(super) type V3State = Arc<Registry>;

/// The cluster that a request names, and the base URL of its links.
pub(super) struct ClusterContext {
    pub(super) id: String,
    /// `http://HOST/v3/clusters/ID`, with the `/kafka` prefix if the request used it.
    pub(super) base: String,
    pub(super) client: Client,
    /// The cluster's metadata, with its brokers.
    pub(super) metadata: MetadataResponse,
}

impl ClusterContext {
    /// Builds a resource under the cluster. `names` are pairs such as `topic` and its name.
    pub(super) fn resource(
        &self,
        kind: &'static str,
        path: &str,
        names: &[(&str, &str)],
        fields: Value,
    ) -> V3Resource {
        let names: String = names.iter().map(|(kind, name)| format!("/{kind}={name}")).collect();
        let metadata = ResourceMetadata {
            this: format!("{}{path}", self.base),
            resource_name: Some(format!("crn:///kafka={}{names}", self.id)),
            next: None,
        };
        let mut own = Map::from_iter([("cluster_id".to_owned(), json!(self.id))]);
        if let Value::Object(more) = fields {
            own.extend(more);
        }
        V3Resource { kind, metadata, fields: own }
    }

    pub(super) fn list(&self, kind: &'static str, path: &str, data: Vec<V3Resource>) -> List {
        let this = format!("{}{path}", self.base);
        List { kind, metadata: ResourceMetadata { this, resource_name: None, next: Some(None) }, data }
    }

    /// Builds a link to a resource under the cluster.
    pub(super) fn link(&self, path: &str) -> Value {
        json!({ "related": format!("{}{path}", self.base) })
    }
}

/// Extracts the cluster of a request under `/v3/clusters`, and checks the id in the path if there is one.
impl<S: Send + Sync> FromRequestParts<S> for ClusterContext {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let requester = Requester::from_request_parts(parts, state).await?;
        let Ok(prefix) = PathPrefix::from_request_parts(parts, state).await;
        let client = client_of(&requester);
        let metadata = client.metadata(Some(&[]), false).await.map_err(refusal)?;
        let id = metadata.cluster_id.as_ref().map(ToString::to_string).unwrap_or_default();
        let path = parts.uri.path();
        let (below, path) = path.strip_prefix(PREFIX).map_or(("", path), |path| (PREFIX, path));
        let requested = path.strip_prefix("/v3/clusters/").and_then(|rest| rest.split('/').next());
        if let Some(requested) = requested.filter(|requested| !requested.is_empty() && *requested != id) {
            return Err(error(
                404,
                404,
                format!("Cluster {requested} cannot be found: this cluster's id is {id}"),
            ));
        }
        let host = parts.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost");
        let scheme = if requester.is_over_tls { "https" } else { "http" };
        Ok(Self { base: format!("{scheme}://{host}{prefix}{below}/v3/clusters/{id}"), id, client, metadata })
    }
}

/// Declares a read-only operation.
pub(super) fn get(path: &'static str, id: &'static str, about: &'static str) -> Operation {
    Operation::get(path, id, about).for_authenticated().numbers_errors().path::<String>("cluster_id", CLUSTER)
}

/// Maps a cluster error to a REST Proxy error.
pub(super) fn refusal(refused: ClientError) -> ApiError {
    let message = refused.to_string();
    match refused.code() {
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => {
            error(404, 40_403, "This server does not host this topic-partition.")
        }
        Some(ErrorCode::GroupIdNotFound) => error(404, 404, message),
        Some(
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed,
        ) => error(403, 40_301, message),
        Some(ErrorCode::TopicAlreadyExists) => error(400, 40_002, message),
        Some(_) if !refused.is_unavailable() => error(400, 40_002, message),
        _ => error(500, 50_003, message),
    }
}
