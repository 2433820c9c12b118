//! The HTTP framework shared by all routes of a node, and the routes about the node itself.
//!
//! - Related routes form one [`Routes`]. Each has an [`Operation`], which describes it, and a handler. The limits and
//!   the OpenAPI document (`GET /v1/openapi.json`) are derived from the same operations.
//! - All errors have one format ([`ErrorBody`]): a machine-readable code, a message and a hint.
//! - `middleware.rs` checks every request first: limits, host names (`hosts.rs`), CORS (`cors.rs`), and authentication
//!   and authorization ([`Guard`]). It also audits state changes ([`Recorder`]).
//! - Behind a reverse proxy, all routes can be under a [`PathPrefix`].
//!
//! | route | response |
//! |---|---|
//! | `GET /health/live` | 200 while the process runs |
//! | `GET /health/ready` | 200 while every request can be served, else 503 with the reason |
//! | `GET /health/in-sync` | 200 while the node is ready and its replicas and metadata are in sync, else 503 |
//! | `GET /metrics` | all metrics, as OpenMetrics or Prometheus text |
//! | `GET /v1/cluster/status` | the node's view of the cluster, and its problems |
//! | `GET /v1/cluster/lag` | follower lag; `topic=NAME`, `all=true`, `limit=N` |
//! | `GET /v1/cluster/safe-to-stop` | 200 if the node, or `node=ID`, is safe to stop, else 409 with the reasons |
//! | `GET /v1/cluster/balance` | the background balancer's plan, on the metadata leader |
//! | `POST /v1/cluster/promote` | makes the node the only voter, or previews that; 409 if it cannot |
//! | `GET /v1/openapi.json` | all routes, as an OpenAPI document |
//! | `GET /` | a short index of the routes |

mod access;
mod audit;
mod base64_record;
mod cors;
mod credentials;
mod document;
mod error;
mod extract;
mod hosts;
mod index_expression;
mod limiter;
mod metrics;
mod middleware;
#[cfg(test)]
mod middleware_tests;
mod node;
mod node_status;
mod operation;
mod peer;
mod prefix;
mod requester;
mod response_memory;
mod response_text;
mod routes;
mod session;
mod slots;
mod storage;
mod streaming;
#[cfg(test)]
mod tests;
mod value_count;

use std::sync::{Arc, OnceLock};

pub use axum;
pub use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Redirect, Response};
pub use schemars;
use schemars::JsonSchema;
use serde::Serialize;

pub use access::{Guard, OnAuthenticated, SingleSignOn, Writes};
pub use audit::{AuditDetail, HttpAuditEvent, Recorder};
pub use base64_record::{Base64Header, Base64Record};
pub use cors::Origins;
pub use credentials::Credentials;
use document::{Document, Tag};
pub use error::{ApiError, ErrorBody, NumberedError};
use extract::SEE;
pub use extract::{Json, Path, Query, check_value_count};
pub use hosts::Hosts;
pub use index_expression::IndexSelector;
pub use limiter::{InProgress, ReadPermit};
use middleware::OperationPolicy;
pub use middleware::{HttpOptions, URL_BYTES_MAX};
pub use node_status::NodeStatus;
pub use operation::Operation;
pub use peer::HttpPeer;
pub use prefix::PathPrefix;
pub use requester::{CallerPresence, ReadQuota, Requester, Rights};
pub use response_memory::{
    MemoryLease, MemoryShortfall, ResponseMemory, WeakMemoryLease, decoding_bytes, json_values_bound,
    rendering_bytes,
};
pub use response_text::{ResponseText, stream_json};
pub use routes::Routes;
pub use session::SessionHandle;
pub use slots::{NoSlot, Slot, Slots};
pub use storage::{RemoteStorageBackend, RemoteStorageFailure, storage_routes};
pub use streaming::{StreamContext, StreamingConnection};
pub use value_count::has_too_many_values;

/// The client id of HTTP requests, for quotas and logs.
pub const CLIENT_ID: &str = "chronik-http";

#[derive(Clone, Serialize, JsonSchema)]
struct RouteIndex {
    name: &'static str,
    version: &'static str,
    /// The method and path of each route.
    routes: Vec<String>,
}

/// The API description: the OpenAPI document and the index.
struct Description {
    tags: Vec<Tag>,
    /// The OpenAPI document as JSON. It is large and needs no authentication, so all responses share it.
    document: OnceLock<bytes::Bytes>,
    /// The path that browsers are redirected to.
    console: Option<&'static str>,
}

/// Builds the router from the node's own routes and `others`.
pub fn router(node: Arc<dyn NodeStatus>, options: HttpOptions, others: Vec<Routes>) -> Router {
    let options = Arc::new(options);
    let mut parts = vec![node::observability(node.clone()), node::cluster(node)];
    parts.extend(others);
    // The description includes its own routes.
    let own = description_routes();
    let tags = parts.iter().map(Routes::as_tag).chain([own.as_tag()]);
    let tags = tags.filter(|tag| !tag.operations.is_empty()).collect();
    let mut as_web_page =
        parts.iter().flat_map(|part| &part.routes).filter(|route| route.operation.is_web_page);
    let console = as_web_page.next().map(|route| route.operation.path);
    let description = Arc::new(Description { tags, document: OnceLock::new(), console });
    parts.push(own.with_state(description));
    let mut router = Router::new();
    for part in parts {
        for route in part.routes {
            let path = route.operation.path;
            let rule = Arc::new(OperationPolicy { operation: route.operation, options: options.clone() });
            let limit = DefaultBodyLimit::max(rule.body_bytes_max());
            let handler = route.handler.layer(limit).layer(from_fn_with_state(rule, middleware::serve));
            for prefix in part.prefixes.iter().chain([&""]) {
                for end in part.ends {
                    router = router.route(&format!("{prefix}{path}{end}"), handler.clone());
                }
            }
        }
    }
    let router = router
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(from_fn_with_state(options.clone(), middleware::enter));
    options.path_prefix.clone().strip_before(router)
}

impl Description {
    fn index(&self) -> RouteIndex {
        let operations = self.tags.iter().flat_map(|tag| &tag.operations);
        let routes = operations.map(|one| format!("{} {}", one.method, one.path)).collect();
        RouteIndex { name: "chronik", version: env!("CARGO_PKG_VERSION"), routes }
    }

    fn document(&self) -> bytes::Bytes {
        self.document.get_or_init(|| document::render(&self.tags).to_string().into()).clone()
    }
}

fn description_routes() -> Routes<Arc<Description>> {
    Routes::new("description", "API description")
        .add(
            Operation::get("/", "index", "Lists the routes").public().responds::<RouteIndex>("All routes"),
            index,
        )
        .add(
            Operation::get("/v1/openapi.json", "openapi", "Returns the OpenAPI document")
                .public()
                .responds::<Document>("This document"),
            openapi,
        )
}

/// Serves the index. Browsers, which accept HTML, are redirected to the console if there is one.
async fn index(
    State(description): State<Arc<Description>>,
    prefix: PathPrefix,
    headers: HeaderMap,
) -> Response {
    let accepted = headers.get(header::ACCEPT).and_then(|accepted| accepted.to_str().ok());
    let is_browser = accepted.is_some_and(|accepted| accepted.contains("text/html"));
    let mut response = match description.console {
        Some(console) if is_browser => Redirect::to(&format!("{prefix}{console}")).into_response(),
        _ => Json(description.index()).into_response(),
    };
    response.headers_mut().insert(header::VARY, HeaderValue::from_static("accept"));
    response
}

async fn openapi(State(description): State<Arc<Description>>) -> Response {
    ([(header::CONTENT_TYPE, operation::JSON)], description.document()).into_response()
}

/// The path may be meant for the schema registry or the REST proxy, as `/schemas/ids/` is, whose clients expect
/// an `error_code`. The body therefore has the fields of both error formats.
async fn not_found(uri: Uri) -> Response {
    let path: String = uri.path().chars().take(200).collect();
    let error =
        ApiError::new(StatusCode::NOT_FOUND, "not_found", format!("no route matches {path}")).hint(SEE);
    let mut body = serde_json::json!(error.body());
    body["error_code"] = error.status().as_u16().into();
    (error.status(), Json(body)).into_response()
}

async fn method_not_allowed(method: Method, uri: Uri) -> ApiError {
    let path: String = uri.path().chars().take(200).collect();
    let message = format!("{path} does not support {method}");
    ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", message).hint(SEE)
}
