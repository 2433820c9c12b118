//! The rejection of one item of an administrative request.

use chronik_base::ErrorCode;
use chronik_meta::MetaError;
use chronik_protocol::Str;

/// An error code with a human-readable message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestError {
    /// The error code for the client.
    pub code: ErrorCode,
    /// The cause, for the client.
    pub message: String,
}

impl RequestError {
    /// Creates a rejection.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Returns the message in wire form.
    pub fn text(&self) -> Option<Str> {
        Some(Str::from(self.message.as_str()))
    }

    /// Creates the error for an unknown topic.
    pub fn unknown_topic() -> Self {
        Self::new(ErrorCode::UnknownTopicOrPartition, "This server does not host this topic-partition.")
    }
}

impl From<MetaError> for RequestError {
    fn from(error: MetaError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

/// Returns an outcome's error code and message in wire form.
pub fn outcome_of<T>(result: &Result<T, RequestError>) -> (i16, Option<Str>) {
    match result {
        Ok(_) => (ErrorCode::None.code(), None),
        Err(refusal) => (refusal.code.code(), refusal.text()),
    }
}
