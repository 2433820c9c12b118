//! The error of an operation on a link.

use chronik_base::ErrorCode;
use chronik_meta::MetaError;

use crate::source::{SourceError, SourceErrorKind};

/// Why an operation on a link failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct LinkError {
    /// The class of the cause.
    pub kind: LinkErrorKind,
    /// The cause and the remedy, without secrets.
    pub message: String,
}

/// The class of a [`LinkError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkErrorKind {
    /// The request has an invalid value.
    Invalid,
    /// The link or the topic does not exist.
    NotFound,
    /// The current state does not allow the operation, or a promotion was rolled back.
    Conflict,
    /// The source is unreachable, or rejects the link.
    Source,
    /// This cluster did not complete the operation in time. It may still take effect.
    Unavailable,
}

impl LinkErrorKind {
    pub(crate) fn error(self, message: impl Into<String>) -> LinkError {
        LinkError { kind: self, message: message.into() }
    }
}

impl From<MetaError> for LinkError {
    fn from(error: MetaError) -> Self {
        let kind = match error.code() {
            ErrorCode::InvalidConfig => LinkErrorKind::Invalid,
            ErrorCode::ResourceNotFound | ErrorCode::UnknownTopicId => LinkErrorKind::NotFound,
            ErrorCode::RequestTimedOut
            | ErrorCode::NotController
            | ErrorCode::KafkaStorageError
            | ErrorCode::BrokerNotAvailable => LinkErrorKind::Unavailable,
            _ => LinkErrorKind::Conflict,
        };
        kind.error(error.to_string())
    }
}

impl From<SourceError> for LinkError {
    fn from(error: SourceError) -> Self {
        match error.kind() {
            SourceErrorKind::Settings => LinkErrorKind::Invalid.error(error.to_string()),
            _ => LinkErrorKind::Source.error(error.to_string()),
        }
    }
}
