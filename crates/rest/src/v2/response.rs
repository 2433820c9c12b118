//! The media type and the errors of responses.

use chronik_base::ErrorCode;
use chronik_client::ClientError;
use chronik_http::axum::http::{HeaderValue, header};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{ApiError, Json};
use serde::Serialize;

use crate::client::numbered as error;

/// The media type of responses without records.
pub(super) const MEDIA_TYPE: &str = "application/vnd.kafka.v2+json";

/// A response with a specific media type.
pub(super) struct Typed<T>(pub(super) &'static str, pub(super) T);

impl<T: Serialize> IntoResponse for Typed<T> {
    fn into_response(self) -> Response {
        let mut response = Json(self.1).into_response();
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(self.0));
        response
    }
}

/// Maps a cluster error to a REST Proxy error.
pub(super) fn refusal(refused: ClientError) -> ApiError {
    match refused.code() {
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => {
            error(404, 40_401, "Topic not found.")
        }
        Some(
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed,
        ) => error(403, 40_301, refused.to_string()),
        _ if refused.is_unavailable() => error(500, 50_003, refused.to_string()),
        Some(code) if code != ErrorCode::UnknownServerError => error(400, 40_002, refused.to_string()),
        _ => error(500, 50_002, format!("Kafka error: {refused}")),
    }
}
