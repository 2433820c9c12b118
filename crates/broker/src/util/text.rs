//! Texts between the protocol, which shares them with a request's frame, and the coordinators, which keep
//! them.

use std::sync::Arc;

use chronik_protocol::Str;

/// A text of a request, to be kept.
pub(crate) fn arc(text: &str) -> Arc<str> {
    Arc::from(text)
}

/// A text that was kept, for an answer.
pub(crate) fn text(text: &str) -> Str {
    Str::from(text)
}
