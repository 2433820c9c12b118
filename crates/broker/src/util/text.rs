//! Converts strings between the protocol, which borrows them from a request's frame, and the coordinators, which own
//! them.

use std::sync::Arc;

use chronik_protocol::Str;

/// Copies a request string for storage.
pub(crate) fn arc(text: &str) -> Arc<str> {
    Arc::from(text)
}

/// Copies a stored string for a response.
pub(crate) fn text(text: &str) -> Str {
    Str::from(text)
}
