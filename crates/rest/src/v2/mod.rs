//! The Confluent REST Proxy v2 API, for compatibility with its clients: topics, producing, and group consumers.

mod consumers;
mod format;
mod topics;
mod write;

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_client::ClientError;
use chronik_http::axum::extract::FromRef;
use chronik_http::axum::http::{HeaderValue, header};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{ApiError, Json, Routes};
use chronik_schema_registry::Registry;
use serde::Serialize;

use self::consumers::Consumers;
use crate::client::numbered as error;

/// The media type of responses without records.
const MEDIA_TYPE: &str = "application/vnd.kafka.v2+json";

/// State shared by all requests. Each handler extracts the part that it needs.
#[derive(Clone)]
struct V2State {
    consumers: Consumers,
    registry: Arc<Registry>,
}

impl FromRef<V2State> for Consumers {
    fn from_ref(shared: &V2State) -> Self {
        shared.consumers.clone()
    }
}

impl FromRef<V2State> for Arc<Registry> {
    fn from_ref(shared: &V2State) -> Self {
        shared.registry.clone()
    }
}

pub(crate) fn routes(registry: Arc<Registry>) -> Routes {
    let routes = Routes::new("rest-proxy", "Confluent REST Proxy v2 compatible API");
    let routes = write::add(topics::add(routes));
    consumers::add(routes).also_with_slash().with_state(V2State { consumers: Arc::default(), registry })
}

/// A response with a specific media type.
struct Typed<T>(&'static str, T);

impl<T: Serialize> IntoResponse for Typed<T> {
    fn into_response(self) -> Response {
        let mut response = Json(self.1).into_response();
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(self.0));
        response
    }
}

/// Maps a cluster error to a REST Proxy error.
fn refusal(refused: ClientError) -> ApiError {
    match refused.code() {
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => {
            error(404, 40_401, "Topic not found.")
        }
        Some(
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed,
        ) => error(403, 40_301, refused.to_string()),
        _ if refused.is_temporary() => error(500, 50_003, refused.to_string()),
        Some(code) if code != ErrorCode::UnknownServerError => error(400, 40_002, refused.to_string()),
        _ => error(500, 50_002, format!("Kafka error: {refused}")),
    }
}
