//! Errors in certificates, keys and stores.

use std::fmt::Display;

/// A one-line error with the file, the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {problem}")]
pub struct TlsError {
    /// The file, or the setting that contains the PEM text.
    pub place: String,
    /// The cause and the remedy.
    pub problem: String,
}

impl TlsError {
    pub(super) fn new(place: impl Display, problem: impl Display) -> Self {
        Self { place: place.to_string(), problem: problem.to_string() }
    }
}
