//! Why an operation of tiered storage failed.

use chronik_base::{CallError, ErrorCode, NodeId};
use chronik_meta::MetaError;
use chronik_remote::RemoteError;
use chronik_store::{ProbeError, StoreError};
use serde::{Deserialize, Serialize};
use tokio::task::JoinError;

/// Why an operation of tiered storage failed. The message has the cause and the remedy.
///
/// It travels between nodes as JSON, so a new or renamed variant needs a new data format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum TieringError {
    /// The request, a setting, or the state of the cluster or the bucket must change first.
    #[error("{0}")]
    Conflict(String),
    /// The object store, a node or a leader is unavailable, or has changed meanwhile.
    #[error("{0}")]
    Unavailable(String),
    /// This node has paused its commits for a recovery point, but the decided ones lack markers.
    // Before an upgrade is finalized, other nodes recognize it by this exact message.
    #[error("a transaction coordinator on node {0} is loading, or cannot finish a commit")]
    StuckCommits(NodeId),
}

impl TieringError {
    /// Returns whether the same request may succeed later.
    pub fn is_unavailable(&self) -> bool {
        !matches!(self, Self::Conflict(_))
    }

    /// Changes the message, but not [`Self::is_unavailable`].
    pub(crate) fn reworded(self, reword: impl FnOnce(String) -> String) -> Self {
        Self::new(self.is_unavailable(), reword(self.to_string()))
    }

    fn new(is_unavailable: bool, message: String) -> Self {
        if is_unavailable { Self::Unavailable(message) } else { Self::Conflict(message) }
    }
}

impl From<StoreError> for TieringError {
    fn from(error: StoreError) -> Self {
        Self::new(matches!(error, StoreError::Failed(_)), error.to_string())
    }
}

impl From<ProbeError> for TieringError {
    fn from(error: ProbeError) -> Self {
        Self::new(matches!(error, ProbeError::Unavailable(_)), error.to_string())
    }
}

impl From<RemoteError> for TieringError {
    fn from(error: RemoteError) -> Self {
        let is_unavailable =
            matches!(error, RemoteError::Store(StoreError::Failed(_)) | RemoteError::Local(_));
        Self::new(is_unavailable, error.to_string())
    }
}

impl From<MetaError> for TieringError {
    fn from(error: MetaError) -> Self {
        // An error from the metadata leader has only its code.
        let is_unavailable = matches!(
            error.code(),
            ErrorCode::NotController
                | ErrorCode::RequestTimedOut
                | ErrorCode::BrokerNotAvailable
                | ErrorCode::KafkaStorageError
                | ErrorCode::UnknownServerError
        );
        Self::new(is_unavailable, error.to_string())
    }
}

/// A node rejects a call only if it cannot serve it, as while it starts. A failed operation has a response.
impl From<CallError> for TieringError {
    fn from(error: CallError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl From<JoinError> for TieringError {
    fn from(error: JoinError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// For callers that only show the message.
impl From<TieringError> for String {
    fn from(error: TieringError) -> Self {
        error.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_outage_is_unavailable_also_after_rewording() {
        let table: [(TieringError, bool); 7] = [
            (RemoteError::from(StoreError::Failed(String::new())).into(), true),
            (RemoteError::from(StoreError::NotFound(String::new())).into(), false),
            (ProbeError::Unsuitable(String::new()).into(), false),
            (MetaError::NoQuorum.into(), true),
            (MetaError::TopicExists(String::new()).into(), false),
            (CallError::TimedOut { node: 2, waited_ms: 1 }.into(), true),
            (TieringError::StuckCommits(2), true),
        ];
        for (error, is_unavailable) in table {
            let expected = (is_unavailable, format!("failed: {error}"));
            let error = error.reworded(|error| format!("failed: {error}"));
            assert_eq!((error.is_unavailable(), error.to_string()), expected);
        }
    }
}
