//! Authentication errors.

use super::Mechanism;
use crate::kerberos::KerberosError;

/// Why authentication failed. The `Display` text is for the node's log, and may name the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct AuthError {
    /// The message sent to the client with `SASL_AUTHENTICATION_FAILED`. It matches Kafka's, and does not reveal
    /// whether the user exists.
    pub to_client: String,
    reason: String,
}

/// An authentication failure whose message to the client may not be determined yet.
#[derive(Debug)]
pub(super) struct SaslRejection {
    to_client: Option<String>,
    reason: String,
}

impl SaslRejection {
    /// The client receives only the generic invalid-credentials message.
    pub(super) fn silent(reason: impl Into<String>) -> Self {
        Self { to_client: None, reason: reason.into() }
    }

    /// The client receives `to_client`.
    pub(super) fn with_message(to_client: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { to_client: Some(to_client.into()), reason: reason.into() }
    }

    /// The client receives the reason, which must not be sensitive.
    pub(super) fn open(text: impl Into<String>) -> Self {
        let text = text.into();
        Self::with_message(text.clone(), text)
    }

    pub(super) fn into_error(self, mechanism: Mechanism, again: bool) -> AuthError {
        let what = if again { "re-authentication" } else { "authentication" };
        let to_client = self.to_client.unwrap_or_else(|| {
            format!(
                "Authentication failed during {what} due to invalid credentials with SASL mechanism {mechanism}"
            )
        });
        AuthError { to_client, reason: self.reason }
    }
}

/// Why a client aborts the exchange.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslClientError {
    /// The user name or password cannot be sent.
    #[error("{0}")]
    Unsendable(&'static str),
    /// The server's message is invalid for this mechanism.
    #[error("the server's response is malformed: {0}")]
    Malformed(&'static str),
    /// The iteration count is low enough to ease password guessing, or so high that hashing takes too long.
    #[error(
        "the server requests {0} iterations: fewer than 4096 are unsafe, and more than 2000000 take too \
         long"
    )]
    Iterations(u32),
    /// The server reported an error.
    #[error("the server rejected authentication: {0}")]
    Refused(String),
    /// The server cannot prove that it has the user's credential.
    #[error(
        "invalid server signature: the server does not have this user's credential and may be an impostor"
    )]
    WrongServer,
    /// The server's GSSAPI message is invalid.
    #[error(transparent)]
    Kerberos(#[from] KerberosError),
    /// The exchange was already complete.
    #[error("the server sent a message after the SASL exchange completed")]
    Over,
}
