//! Errors of single sign-on. They never contain a token or a secret.

use std::error::Error;
use std::fmt::Display;

use openidconnect::{ErrorResponse, RequestTokenError};

/// The most characters of a provider's text that an error repeats.
const SHOWN_CHARS_MAX: usize = 400;

/// Why single sign-on failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SsoError {
    /// The provider is unreachable or misconfigured.
    #[error("cannot use the identity provider: {0}")]
    Unavailable(String),
    /// The provider responded with an error.
    #[error("the identity provider rejected the request: {0}")]
    Rejected(String),
    /// The response does not belong to this login, or its ID token is invalid.
    #[error("{0}")]
    Invalid(String),
}

impl<E: Error + 'static, R: ErrorResponse + Display + 'static> From<RequestTokenError<E, R>> for SsoError {
    fn from(error: RequestTokenError<E, R>) -> Self {
        match error {
            RequestTokenError::ServerResponse(response) => Self::Rejected(shown(&response.to_string())),
            RequestTokenError::Request(error) => Self::Unavailable(causes(&error)),
            // The parser's message can quote a token.
            RequestTokenError::Parse(error, _) => {
                Self::Unavailable(shown(&format!("its response is malformed at \"{}\"", error.path())))
            }
            RequestTokenError::Other(problem) => Self::Unavailable(shown(&problem)),
        }
    }
}

/// Joins an error and its causes, for which the library's own messages are too general.
pub(crate) fn causes(error: &(dyn Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    shown(&chain.map(ToString::to_string).collect::<Vec<_>>().join(": "))
}

/// Shortens a provider's text, and keeps it from controlling a terminal or forging a log line.
pub(crate) fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
}
