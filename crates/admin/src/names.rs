//! Name suggestions for missing topics.

use chronik_base::ErrorCode;
use chronik_client::{Client, ClientError, TopicMetadata};
use chronik_config::nearest;

use crate::connect::RejectionCounter;

/// Returns a hint for a missing topic: the closest name, or how to list all topics.
pub async fn hint(client: &Client, code: i16, name: &str) -> Option<String> {
    if code != ErrorCode::UnknownTopicOrPartition.code() {
        return None;
    }
    let response = client.metadata(None, false).await.ok()?;
    let names = response.topics.iter().filter_map(|topic| topic.name.as_deref());
    Some(match nearest(name, names.filter(|other| *other != name)) {
        Some(near) => format!("the topic does not exist; did you mean {near}?"),
        None => "the topic does not exist; `chronik topic list` shows all topics".to_owned(),
    })
}

/// Fetches the metadata of a topic that must exist, or that the broker auto-creates if `create` is true.
///
/// # Errors
/// The topic is missing. The error suggests a similar name.
pub async fn topic(client: &Client, name: &str, create: bool) -> Result<TopicMetadata, ClientError> {
    let found = client.topic(name, create).await;
    let mut found = with_hint(client, name, found).await;
    if let Err(ClientError::Refused { code, message: Some(message), .. }) = &mut found
        && create
        && *code == ErrorCode::UnknownTopicOrPartition.code()
    {
        *message += " (auto-creation is off, or a cluster link selects this name)";
    }
    found
}

/// Adds a name suggestion to an outcome that failed because the topic is missing.
///
/// # Errors
/// The outcome's error.
pub async fn with_hint<T>(
    client: &Client,
    name: &str,
    outcome: Result<T, ClientError>,
) -> Result<T, ClientError> {
    match outcome {
        Err(ClientError::Refused { what, code, message }) => {
            let message = hint(client, code, name).await.or(message);
            Err(ClientError::Refused { what, code, message })
        }
        other => other,
    }
}

/// Returns true if the request was accepted. Otherwise prints the rejection, with a name suggestion for a missing
/// topic.
///
/// # Errors
/// Any failure other than a rejection.
pub async fn note(
    client: &Client,
    outcome: Result<(), ClientError>,
    name: &str,
    rejections: &mut RejectionCounter,
) -> Result<bool, ClientError> {
    match outcome {
        Ok(()) => Ok(true),
        Err(ClientError::Refused { code, message, .. }) => {
            let message = hint(client, code, name).await.or(message);
            Ok(rejections.check(code, message.as_deref(), || format!("topic {name}")))
        }
        Err(error) => Err(error),
    }
}
