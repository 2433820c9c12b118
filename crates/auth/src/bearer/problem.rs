//! Why a bearer token is rejected.

/// Why a token was rejected. Intended for the node's log: it may quote claims, but never the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct BearerProblem {
    /// The missing scopes.
    pub(crate) missing_scope: Option<String>,
    pub(super) reason: String,
}

impl BearerProblem {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Self { missing_scope: None, reason: reason.into() }
    }
}
