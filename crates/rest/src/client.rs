//! The Kafka client that handlers use.

use std::sync::Arc;
use std::time::Duration;

use chronik_access::{Operation, ResourceKind};
use chronik_base::{ErrorCode, KafkaApi};
use chronik_client::{Client, ClientError, ClientOptions};
use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, Requester};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The timeout for cluster requests, shorter than the HTTP request timeout.
const TIMEOUT: Duration = Duration::from_secs(25);

/// Creates a client that acts as the principal of `requester`.
pub fn client_of(requester: &Requester) -> Client {
    client_within(Arc::new(requester.clone()))
}

pub(crate) fn client_within(api: Arc<dyn KafkaApi>) -> Client {
    let options = ClientOptions {
        client_id: chronik_http::CLIENT_ID.to_owned(),
        connect_timeout: TIMEOUT,
        request_timeout: TIMEOUT,
        ..ClientOptions::default()
    };
    Client::within(api, options)
}

/// Authorizes a request before it acquires any shared resource. The broker authorizes again when it is called.
///
/// # Errors
/// 403 if the principal may not perform `operation` on the topic.
pub fn authorize_topic(requester: &Requester, operation: Operation, topic: &str) -> Result<(), ApiError> {
    if requester.rights.may(operation, ResourceKind::Topic, topic) {
        return Ok(());
    }
    let message = format!("{} is not authorized to {operation} the topic {topic:?}", requester.principal);
    Err(ApiError::new(StatusCode::FORBIDDEN, "topic_authorization_failed", message)
        .hint(requester.rights.denial_cause(operation, ResourceKind::Topic, topic).remedy()))
}

/// Creates an error with a numeric code, for clients of Confluent's REST Proxy.
pub(crate) fn numbered(status: u16, number: u32, message: impl Into<String>) -> ApiError {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    ApiError::new(status, &number.to_string(), message)
}

/// Parses a timestamp into milliseconds since the Unix epoch.
pub(crate) fn time(text: &str) -> Result<i64, ApiError> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok();
    let ms = time.and_then(|time| i64::try_from(time.unix_timestamp_nanos().div_euclid(1_000_000)).ok());
    ms.ok_or_else(|| {
        numbered(
            422,
            422,
            format!("invalid timestamp {text:?}: expected a format such as 2026-01-31T12:00:00Z"),
        )
    })
}

/// Percent-encodes a path segment.
pub(crate) fn escaped(name: &str) -> String {
    form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>().replace('+', "%20")
}

/// Maps a failed cluster request to an HTTP error.
pub fn refusal(error: ClientError) -> ApiError {
    use ClientError as E;
    let failed = |status, code: &str| ApiError::new(status, code, error.to_string());
    let code = match &error {
        E::Refused { code, .. } => ErrorCode::from_code(*code).unwrap_or(ErrorCode::UnknownServerError),
        E::NothingCommitted { .. } => {
            let hint = "reset the partition to a position or a time first, and then shift it";
            return failed(StatusCode::CONFLICT, "no_committed_offset").hint(hint);
        }
        E::TopicReplaced(_) => ErrorCode::UnknownTopicId,
        E::BadPassword(_) => return failed(StatusCode::BAD_REQUEST, "bad_body"),
        E::TooLarge { .. } => return failed(StatusCode::PAYLOAD_TOO_LARGE, "body_too_large"),
        E::BadAddress(_)
        | E::NoBootstrap(_)
        | E::Authentication { .. }
        | E::BrokerUnreachable { .. }
        | E::UnknownBroker { .. }
        | E::Io { .. }
        | E::NotKafka { .. }
        | E::TimedOut { .. }
        | E::Unsupported { .. }
        | E::Decode { .. }
        | E::Batches { .. }
        | E::Records { .. } => {
            let hint = "retry; GET /v1/cluster/status shows the cluster's problems";
            return failed(StatusCode::SERVICE_UNAVAILABLE, "unavailable").hint(hint);
        }
    };
    let status = match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::GroupIdNotFound => {
            StatusCode::NOT_FOUND
        }
        ErrorCode::TopicAlreadyExists | ErrorCode::NonEmptyGroup | ErrorCode::GroupSubscribedToTopic => {
            StatusCode::CONFLICT
        }
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed => StatusCode::FORBIDDEN,
        ErrorCode::UnknownServerError => StatusCode::INTERNAL_SERVER_ERROR,
        _ if error.is_unavailable() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };
    let failed = failed(status, &code.name().to_lowercase());
    match code {
        ErrorCode::KafkaStorageError => failed.hint("retry once the disk or the object store is available"),
        _ => failed,
    }
}

#[cfg(test)]
mod tests {
    use chronik_http::axum::response::IntoResponse;

    use super::*;

    #[test]
    fn a_fault_of_the_cluster_is_not_a_bad_request() {
        let status = |code: ErrorCode| {
            let error =
                ClientError::Refused { what: "orders-0".to_owned(), code: code.code(), message: None };
            refusal(error).into_response().status()
        };
        for fault in [ErrorCode::RequestTimedOut, ErrorCode::KafkaStorageError, ErrorCode::CorruptMessage] {
            assert_eq!(status(fault), StatusCode::SERVICE_UNAVAILABLE, "{fault}");
        }
        assert_eq!(status(ErrorCode::InvalidTopicException), StatusCode::BAD_REQUEST);
    }
}
