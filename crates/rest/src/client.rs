//! The Kafka client of a handler.

use std::sync::Arc;
use std::time::Duration;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_client::{Client, ClientError, Options};
use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, Asker};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// How long the cluster may take: less than a request has.
const TIMEOUT: Duration = Duration::from_secs(25);

/// A client that asks in the name of `asker`.
pub fn client_of(asker: &Asker) -> Client {
    let options = Options {
        client_id: chronik_http::CLIENT_ID.to_owned(),
        connect_timeout: TIMEOUT,
        request_timeout: TIMEOUT,
        ..Options::default()
    };
    Client::within(Arc::new(asker.clone()), options)
}

/// Authorizes a request before it takes anything that clients share. The broker checks again when it is called.
///
/// # Errors
/// 403 if the principal may not perform `operation` on the topic.
pub fn authorize_topic(asker: &Asker, operation: Operation, topic: &str) -> Result<(), ApiError> {
    if asker.rights.may(operation, ResourceKind::Topic, topic) {
        return Ok(());
    }
    let message = format!("{} is not authorized to {operation} the topic {topic:?}", asker.principal);
    Err(ApiError::new(StatusCode::FORBIDDEN, "topic_authorization_failed", message)
        .hint("an administrator allows it with `chronik acl allow`"))
}

/// An error with a number, for programs of Confluent's REST proxy.
pub(crate) fn numbered(status: u16, number: u32, message: impl Into<String>) -> ApiError {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    ApiError::new(status, &number.to_string(), message)
}

/// A time in milliseconds since 1970.
pub(crate) fn time(text: &str) -> Result<i64, ApiError> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok();
    let ms = time.and_then(|time| i64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok());
    ms.ok_or_else(|| {
        numbered(422, 422, format!("{text:?} is no time: expected one such as 2026-01-31T12:00:00Z"))
    })
}

/// A name as a part of a path.
pub(crate) fn escaped(name: &str) -> String {
    form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>().replace('+', "%20")
}

/// What a failed request to the cluster means to whoever asked over HTTP.
pub fn refusal(error: ClientError) -> ApiError {
    let ClientError::Refused { code, .. } = &error else {
        let hint = "try again; GET /v1/cluster/status says what is wrong";
        return ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", error.to_string()).hint(hint);
    };
    let code = ErrorCode::from_code(*code).unwrap_or(ErrorCode::UnknownServerError);
    let status = match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::GroupIdNotFound => {
            StatusCode::NOT_FOUND
        }
        ErrorCode::TopicAlreadyExists | ErrorCode::NonEmptyGroup => StatusCode::CONFLICT,
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed => StatusCode::FORBIDDEN,
        ErrorCode::UnknownServerError => StatusCode::INTERNAL_SERVER_ERROR,
        _ if error.is_temporary() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };
    ApiError::new(status, &code.name().to_lowercase(), error.to_string())
}
