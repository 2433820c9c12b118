//! The errors of calls to a source. They are shown in statuses and logs, so they are short and contain no secrets.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use chronik_base::{ErrorCode, TopicPartition};

const TEXT_CHARS_MAX: usize = 300;
const MESSAGE_CHARS_MAX: usize = 1000;

/// The result of a call to a source.
pub type SourceResult<T> = Result<T, SourceError>;

/// A result for each partition.
pub type ByPartition<T> = BTreeMap<TopicPartition, SourceResult<T>>;

/// A result for each topic or group.
pub type ByName<T> = BTreeMap<String, SourceResult<T>>;

/// Why a call to a source, or one item of it, failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SourceError {
    kind: SourceErrorKind,
    message: Arc<str>,
}

/// The class of a [`SourceError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceErrorKind {
    /// The link's servers or properties are invalid.
    Settings,
    /// There is no connection, so the request was not sent.
    Unreachable,
    /// The connection broke or timed out. The request may have been executed.
    Interrupted,
    /// The TLS handshake or SASL authentication failed.
    Authentication,
    /// The address belongs to another cluster than the link's source.
    DifferentCluster,
    /// The source does not have the API, or no usable version of it.
    Unsupported,
    /// The response is malformed, incomplete or too large. The request may have been executed.
    InvalidResponse,
    /// The source returned this error code.
    Rejected(i16),
}

impl SourceError {
    /// Creates an error. The message is truncated, and its control characters are escaped.
    pub fn new(kind: SourceErrorKind, message: impl Display) -> Self {
        Self { kind, message: escaped(&message.to_string(), MESSAGE_CHARS_MAX).into() }
    }

    /// Turns an error code and its message into a result. `what` is the subject, such as `topic orders`.
    ///
    /// # Errors
    /// [`SourceErrorKind::Rejected`], unless the code is 0.
    pub fn check(code: i16, message: Option<&str>, what: impl Display) -> SourceResult<()> {
        if code == 0 { Ok(()) } else { Err(Self::rejected(code, message, what)) }
    }

    pub(super) fn rejected(code: i16, message: Option<&str>, what: impl Display) -> Self {
        let known = ErrorCode::from_code(code);
        let name = known.map_or_else(|| format!("error code {code}"), |known| known.name().to_owned());
        let detail = message.filter(|text| !text.is_empty()).map(|text| format!(" ({})", printable(text)));
        let (what, detail) = (printable(&what.to_string()), detail.unwrap_or_default());
        let remedy = match known {
            Some(ErrorCode::TopicAuthorizationFailed) => {
                "; at the source, allow the link's principal Read and DescribeConfigs on the topic, and Write for \
                 forwarding"
            }
            Some(ErrorCode::GroupAuthorizationFailed) => {
                "; at the source, allow the link's principal Describe on the group"
            }
            Some(ErrorCode::ClusterAuthorizationFailed) => {
                "; at the source, allow the link's principal Describe and DescribeConfigs on the cluster, \
                 ClusterAction before Kafka 2.3, and IdempotentWrite for forwarding before Kafka 2.8"
            }
            _ => "",
        };
        Self::new(
            SourceErrorKind::Rejected(code),
            format!("{what}: the source returned {name}{detail}{remedy}"),
        )
    }

    pub(super) fn invalid(problem: impl Display) -> Self {
        let message =
            format!("invalid response from the source: {problem}; check its logs, and any proxy before it");
        Self::new(SourceErrorKind::InvalidResponse, message)
    }

    /// Returns the class of the error.
    pub fn kind(&self) -> SourceErrorKind {
        self.kind
    }

    /// Returns the error code, if the source returned a known one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self.kind {
            SourceErrorKind::Rejected(code) => ErrorCode::from_code(code),
            _ => None,
        }
    }

    /// Returns whether the error is normal during a restart or an election, and needs no operator.
    pub fn is_retriable(&self) -> bool {
        matches!(self.kind, SourceErrorKind::Unreachable | SourceErrorKind::Interrupted)
            || self.code().is_some_and(|code| RETRIABLE.contains(&code))
    }
}

const RETRIABLE: &[ErrorCode] = &[
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::InconsistentTopicId,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::ReplicaNotAvailable,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::RequestTimedOut,
    ErrorCode::NetworkException,
    ErrorCode::KafkaStorageError,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::UnstableOffsetCommit,
    ErrorCode::RebootstrapRequired,
];

/// Makes text from a source safe for a log or a terminal: at most 300 characters, with unprintable ones escaped.
pub fn printable(text: &str) -> String {
    escaped(text, TEXT_CHARS_MAX)
}

fn escaped(text: &str, chars_max: usize) -> String {
    // Quotes and backslashes stay as they are, so escaping twice changes nothing.
    let mut chars =
        text.chars().flat_map(|c| c.escape_debug().skip(usize::from(matches!(c, '"' | '\'' | '\\'))));
    let mut shown: String = chars.by_ref().take(chars_max).collect();
    if chars.next().is_some() {
        shown.pop();
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_escaped_and_truncated() {
        assert_eq!(printable("größe \"a\\b\"\n\u{1b}[2J\u{202e}"), r#"größe "a\b"\n\u{1b}[2J\u{202e}"#);
        assert_eq!(printable(&"ä".repeat(301)), format!("{}…", "ä".repeat(299)));
    }

    #[test]
    fn long_text_does_not_displace_the_remedy() {
        let long = "\n".repeat(10_000);
        let error = SourceError::rejected(ErrorCode::GroupAuthorizationFailed.code(), Some(&long), &long);
        assert!(error.to_string().ends_with("Describe on the group"), "{error}");
    }
}
