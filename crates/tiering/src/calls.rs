//! The calls between nodes for recovery points and status, as JSON.

use bytes::Bytes;
use chronik_remote::PartitionCut;
use serde::{Deserialize, Serialize};

/// A request to another node, as JSON.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum RemoteStorageCall {
    Cut {
        attempt: u64,
        phase: CutPhase,
    },
    /// The recovery point of this attempt is in the store.
    Published {
        attempt: u64,
    },
    /// Write a recovery point now.
    Sync,
    /// Commit the records that only await an fsync. Version 0.2.0 rejects this call.
    Flush,
    Status {
        topic: Option<String>,
    },
}

pub(crate) fn json(value: &impl Serialize) -> Result<Bytes, String> {
    serde_json::to_vec(value).map(Bytes::from).map_err(|error| error.to_string())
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
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct LeaderCut {
    pub(crate) topic: [u8; 16],
    pub(crate) partition: i32,
    pub(crate) epoch: i32,
    pub(crate) cut: PartitionCut,
    /// Whether the leader now uploads the records up to the cut.
    pub(crate) is_awaited: bool,
}
