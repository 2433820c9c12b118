//! The calls between nodes for recovery points and status, as JSON.

use std::time::Duration;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_context::node_calls::{JsonCall, REMOTE_STORAGE, json_payload, json_response};
use chronik_identity::DirectoryOrigin;
use chronik_remote::{BundledTail, PartitionCut, RequestedChange};
use chronik_status::TopicRestoreRequest;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::context::{TICK, TieringContext};
use crate::error::TieringError;

/// The timeout of a call that makes at most one request to the object store.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the metadata leader may take for an operator's request.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(600);

/// A request to another node, as JSON.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum RemoteStorageCall {
    Cut {
        attempt: u64,
        phase: CutPhase,
        #[serde(default)]
        options: CutOptions,
    },
    /// The recovery point of this attempt is in the store.
    Published {
        attempt: u64,
    },
    /// Write a recovery point now.
    Sync,
    Status {
        topic: Option<String>,
    },
    /// Commit the records that only await an fsync. Version 0.2.0 rejects this call and the following ones.
    Flush,
    /// Write the bundles of this attempt, for the recovery point with this number.
    Bundle {
        attempt: u64,
        number: u64,
    },
    /// Like `Bundle`, for partitions with open transactions: from these offsets up to their cuts. Data format 7 has it.
    BundleUnstable {
        attempt: u64,
        number: u64,
        starts: PartitionOffsets,
    },
    /// List the partitions without a DeleteRecords request since this attempt's cut.
    Undeleted {
        attempt: u64,
    },
    /// Look for this object.
    Probe {
        key: String,
    },
    /// Report where a replica's local log starts.
    LocalStart {
        topic: [u8; 16],
        partition: i32,
    },
    /// Report the log end offsets of the partitions that the node leads.
    LogEnds {
        topics: Vec<[u8; 16]>,
    },
    /// Write a recovery point if these topics have new records.
    Preserve {
        topics: Vec<[u8; 16]>,
    },
    /// Start a change in all led partitions, once for each id.
    Change {
        id: u64,
        change: RequestedChange,
    },
    /// Treat the data directory as the original.
    Claim,
    Purge,
    RestoreTopic(TopicRestoreRequest),
}

impl JsonCall for RemoteStorageCall {
    const KIND: u8 = REMOTE_STORAGE;
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct CutOptions {
    /// Whether pending records may go into bundles.
    pub(crate) bundles: bool,
    /// Whether a coordinator is offline, or cannot write its markers. No upload then waits for a transaction.
    pub(crate) has_stuck_transactions: bool,
}

/// The response to [`RemoteStorageCall::Bundle`], by topic id and partition.
pub(crate) type BundledTails = Vec<([u8; 16], i32, BundledTail)>;

/// An offset by topic id and partition.
pub(crate) type PartitionOffsets = Vec<([u8; 16], i32, i64)>;

/// The response to [`RemoteStorageCall::LogEnds`].
pub(crate) type LogEnds = PartitionOffsets;

/// The response to [`RemoteStorageCall::Preserve`]: the topics that must not be deleted yet, and why. Earlier versions
/// send `None`.
pub(crate) type UnsavedTopics = Option<Vec<([u8; 16], String)>>;

/// The response to [`RemoteStorageCall::Probe`].
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct StoreView {
    pub(crate) sees_probe: bool,
    pub(crate) is_verified: bool,
    pub(crate) origin: DirectoryOrigin,
}

/// The first data format whose nodes all read [`WireError::Typed`].
const TYPED_ERROR_FORMAT: u32 = 7;

/// The error in a response.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum WireError {
    /// The only form before [`TYPED_ERROR_FORMAT`].
    Text(String),
    Typed(TieringError),
}

impl WireError {
    /// Text has no cause, so it promises no success of a retry.
    fn decode(self, node: NodeId) -> TieringError {
        let stuck = TieringError::StuckCommits(node);
        match self {
            Self::Typed(error) => error,
            Self::Text(text) if text == stuck.to_string() => stuck,
            Self::Text(text) => TieringError::Conflict(text),
        }
    }
}

/// Encodes the response to a call. An error travels as text while the cluster may have nodes that read nothing else.
pub(crate) fn encode_response(
    context: &TieringContext,
    outcome: Result<impl Serialize, TieringError>,
) -> Result<Bytes, String> {
    let is_typed = context.metadata.image().data_format() >= TYPED_ERROR_FORMAT;
    json_payload(&outcome.map_err(|error| match is_typed {
        true => WireError::Typed(error),
        false => WireError::Text(error.to_string()),
    }))
}

pub(crate) async fn call_peer<T: DeserializeOwned + 'static>(
    context: &TieringContext,
    node: NodeId,
    call: &RemoteStorageCall,
    timeout: Duration,
) -> Result<T, TieringError> {
    let response: Result<T, WireError> = call.send(&context.peers, node, timeout).await?;
    response.map_err(|error| error.decode(node))
}

pub(crate) fn parse_response<T: DeserializeOwned>(node: NodeId, response: &[u8]) -> Result<T, TieringError> {
    json_response::<Result<T, WireError>>(node, response)?.map_err(|error| error.decode(node))
}

/// Makes a call to the metadata leader, or runs `here` if that is this node. An election only delays it.
pub(crate) async fn on_leader<T: DeserializeOwned + 'static, F: Future<Output = Result<T, TieringError>>>(
    context: &TieringContext,
    call: RemoteStorageCall,
    here: impl Fn() -> F,
) -> Result<T, TieringError> {
    const ATTEMPTS: usize = 40;
    let mut outcome = Err(TieringError::Unavailable(
        "the cluster has no metadata leader: see `chronik cluster status`".to_owned(),
    ));
    for _ in 0..ATTEMPTS {
        if let Some(leader) = context.metadata.quorum().leader() {
            outcome = match leader == context.node.id {
                true => here().await,
                false => call_peer(context, leader, &call, LEADER_TIMEOUT + CALL_TIMEOUT).await,
            };
            if outcome.is_ok() || context.metadata.quorum().leader() == Some(leader) {
                break;
            }
        }
        tokio::time::sleep(TICK).await;
    }
    outcome
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CutPhase {
    /// Delay new commits, and wait until the decided ones have all their markers.
    Pause,
    /// Read the committed offsets' partitions. The others are read later, so they reach at least that far.
    Offsets,
    Records,
    /// Confirm that the pause has lasted until now, and end it.
    Resume,
}

/// A partition's state, as its leader reports it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LeaderCut {
    pub(crate) topic: [u8; 16],
    pub(crate) partition: i32,
    pub(crate) epoch: i32,
    pub(crate) cut: PartitionCut,
    /// Whether the leader now uploads the records up to the cut.
    pub(crate) is_awaited: bool,
    /// The offset up to which it does, if known.
    pub(crate) upload_end: Option<i64>,
    /// Whether they go into a bundle.
    pub(crate) is_bundled: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_read_with_their_cause_or_as_text() {
        let stuck = "a transaction coordinator on node 2 is loading, or cannot finish a commit";
        let (text, down) =
            (|text: &str| WireError::Text(text.to_owned()), TieringError::Unavailable("down".to_owned()));
        let table = [
            (text("down"), r#"{"Err":"down"}"#.to_owned(), TieringError::Conflict("down".to_owned())),
            (text(stuck), format!(r#"{{"Err":"{stuck}"}}"#), TieringError::StuckCommits(2)),
            (WireError::Typed(down.clone()), r#"{"Err":{"Unavailable":"down"}}"#.to_owned(), down),
            (
                WireError::Typed(TieringError::StuckCommits(3)),
                r#"{"Err":{"StuckCommits":3}}"#.to_owned(),
                TieringError::StuckCommits(3),
            ),
        ];
        for (sent, json, received) in table {
            assert_eq!(json_payload(&Err::<(), _>(sent)).unwrap(), json);
            assert_eq!(parse_response::<()>(2, json.as_bytes()), Err(received));
        }
    }
}
