//! The errors of opening and starting the metadata.

use std::path::PathBuf;

use chronik_base::NodeId;
use chronik_files::FileError;
use chronik_meta::{MetaError, StoreError};

use crate::generation::VoterStateError;

/// An error in opening or starting the metadata.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    /// Its files cannot be read or written, or have unknown content.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// `quorum.toml` cannot be used.
    #[error(transparent)]
    Standing(#[from] VoterStateError),
    /// The node cannot register.
    #[error("failed to register the node: {0}")]
    Register(#[from] MetaError),
    /// The Raft log cannot be used.
    #[error(transparent)]
    Raft(#[from] chronik_raft::RaftStartError),
    /// The directory belongs to a Raft quorum with other voters.
    #[error(
        "this data directory belongs to a voter of a Raft quorum (voters {voters:?}): start it with `raft-cluster`; to make it standalone again, first remove the \
         other voters with `chronik cluster remove-voter`; if their disks are lost, run `chronik cluster recover`"
    )]
    InQuorum {
        /// The voters.
        voters: Vec<NodeId>,
    },
    /// An offline command finds no metadata.
    #[error("{} contains no cluster metadata: use the data directory of a node that has run in the cluster", path.display())]
    NoMetadata {
        /// The directory.
        path: PathBuf,
    },
    /// `node.toml` is missing, and several nodes in the metadata could be this one.
    #[error(
        "{} is missing or empty, and the metadata lists the nodes {known:?}: use --node-id to specify \
         which of them this is",
        path.display()
    )]
    IdentityLost {
        /// The file.
        path: PathBuf,
        /// The nodes.
        known: Vec<NodeId>,
    },
    /// No thread could be started.
    #[error("failed to start the metadata thread: {0}; see ulimit -u")]
    Thread(#[from] std::io::Error),
    /// The mode needs other nodes, but there is no transport.
    #[error("a node that shares metadata with other nodes requires a transport")]
    NoTransport,
}

impl From<FileError> for QuorumError {
    fn from(error: FileError) -> Self {
        QuorumError::Store(error.into())
    }
}

impl QuorumError {
    /// Whether the unreadable data was written by a newer version of Chronik.
    pub fn is_newer(&self) -> bool {
        match self {
            QuorumError::Store(error) => error.is_newer(),
            QuorumError::Raft(error) => error.is_newer(),
            _ => false,
        }
    }
}
