//! The inter-broker RPC trait, which decouples callers from the transport.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;

use crate::NodeId;

/// A boxed future that can be sent to another thread.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Calls other nodes of the cluster. The caller sets a timeout, and a late response is dropped.
pub trait Transport: Send + Sync + 'static {
    /// Sends a request of kind `kind` to node `to` and returns the response.
    ///
    /// # Errors
    /// See [`CallError`]. After [`CallError::TimedOut`] and [`CallError::Disconnected`] the request may have been
    /// executed.
    fn call(
        &self,
        to: NodeId,
        kind: u8,
        payload: Bytes,
        timeout: Duration,
    ) -> BoxFuture<Result<Bytes, CallError>>;

    /// Returns the incarnation of the process that now calls this one as the given node, if it is known.
    fn caller_incarnation(&self, _node: NodeId) -> Option<crate::Uuid> {
        None
    }
}

/// Serves Kafka protocol requests for one in-process client, without a connection.
pub trait KafkaApi: Send + Sync + 'static {
    /// Sends `request` to a node of the cluster, by default this node. Request and response are complete frames without
    /// the length prefix.
    ///
    /// # Errors
    /// A human-readable reason why there was no response within the timeout.
    fn send_request(
        &self,
        node: Option<NodeId>,
        request: Bytes,
        limit: Duration,
    ) -> BoxFuture<Result<Bytes, String>>;
}

/// Why a call to another node failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No node with this id is known.
    #[error("unknown node {0}: no address is known for it")]
    UnknownNode(NodeId),
    /// There is no connection, or it was lost before the response arrived.
    #[error("node {node} is unreachable: {problem}")]
    Disconnected {
        /// The target node.
        node: NodeId,
        /// The connection error.
        problem: String,
    },
    /// The request timed out.
    #[error("node {node} did not respond within {waited_ms} ms")]
    TimedOut {
        /// The target node.
        node: NodeId,
        /// The timeout, in milliseconds.
        waited_ms: u64,
    },
    /// The node rejected the request.
    #[error("node {node} rejected the request: {problem}")]
    Refused {
        /// The target node.
        node: NodeId,
        /// The node's error message.
        problem: String,
    },
    /// The node has executed the request, but its response cannot be decoded.
    #[error("node {node} sent an invalid response: {problem}")]
    InvalidResponse {
        /// The target node.
        node: NodeId,
        /// The decoding error.
        problem: String,
    },
}

impl CallError {
    /// Returns whether the node runs a version without this call. A rejection is only text between nodes, so this knows
    /// the wording of each release.
    pub fn is_unknown_call(&self) -> bool {
        // Earlier versions take every call for a service outside the broker for one of search.
        const WORDINGS: [&str; 3] =
            ["not known here", "a search of an unknown version", "unsupported search request version"];
        matches!(self, Self::Refused { problem, .. } if WORDINGS.iter().any(|part| problem.contains(part)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_call_is_recognized_in_the_wording_of_each_release() {
        let is_unknown =
            |problem: &str| CallError::Refused { node: 1, problem: problem.to_owned() }.is_unknown_call();
        assert!(is_unknown("calls of kind 70 are not known here"));
        assert!(is_unknown(
            "a call of kind 9 is not known here: run the same version of Chronik on all nodes"
        ));
        assert!(is_unknown("a search of an unknown version"));
        assert!(is_unknown("unsupported search request version"));
        assert!(!is_unknown("the node is starting"));
    }
}
