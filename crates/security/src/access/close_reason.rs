//! Why a connection is closed instead of served.

use std::fmt;

/// The reason for closing a connection, for its log line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CloseReason {
    /// A short constant text by which log lines are counted and rate-limited.
    pub kind: &'static str,
    /// The details, with the observed values.
    pub detail: String,
}

impl fmt::Display for CloseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.detail)
    }
}
