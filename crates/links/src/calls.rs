//! The calls between nodes, as JSON.

use std::time::Duration;

use chronik_base::{CallError, NodeId};
use chronik_context::node_calls::{CLUSTER_LINKS, JsonCall, json_response};
use chronik_meta::MetaOffset;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::context::LinkContext;

/// The timeout of a call that does not contact a source.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A request to another node. The response is a `Result` whose error is a message.
#[derive(Serialize, Deserialize)]
pub(crate) enum LinkCall {
    /// Report the led partitions of these topics, once the metadata has reached `offset`.
    Report {
        offset: MetaOffset,
        topics: Vec<[u8; 16]>,
    },
    Controller(ControllerCall),
}

impl JsonCall for LinkCall {
    const KIND: u8 = CLUSTER_LINKS;
}

/// A request to the metadata leader.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum ControllerCall {
    Report {
        link: [u8; 16],
    },
    SyncTopics {
        link: [u8; 16],
    },
    SyncAll {
        link: [u8; 16],
    },
    /// Unlike the other syncs, it fails with its error.
    SyncSchemas {
        link: [u8; 16],
    },
    /// Read the wall clock by which promotions time out.
    WallClock,
}

pub(crate) async fn call_peer<T: DeserializeOwned + 'static>(
    context: &LinkContext,
    node: NodeId,
    call: &LinkCall,
    timeout: Duration,
) -> Result<T, String> {
    call.send(&context.peers, node, timeout).await.map_err(|error| match error {
        CallError::InvalidResponse { .. } => error.to_string(),
        error => format!("no response from node {node}: {error}"),
    })?
}

pub(crate) fn parse_response<T: DeserializeOwned>(node: NodeId, response: &[u8]) -> Result<T, String> {
    json_response(node, response).map_err(|error| error.to_string())?
}
