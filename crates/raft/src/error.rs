//! The errors, by operation.

use std::io;
use std::path::PathBuf;

use chronik_base::NodeId;
use chronik_files::FileError;
use chronik_meta::CodecError;

/// An error in starting a Raft node.
#[derive(Debug, thiserror::Error)]
pub enum RaftStartError {
    /// An I/O error.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The failed operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The OS error.
        source: io::Error,
    },
    /// Another process, or an earlier run in this one, has the directory open.
    #[error("{} is in use by another process: a data directory can be used by only one node", path.display())]
    InUse {
        /// The lock file.
        path: PathBuf,
    },
    /// A file does not have the expected header.
    #[error("{} does not have the header of a Chronik Raft file: it is corrupt, or belongs to another \
         program; {REMEDY}", path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// A file is of a newer version.
    #[error("{} has format version {version}, but this version of Chronik supports up to {known}: run the \
         newer version", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u32,
        /// The highest supported version.
        known: u32,
    },
    /// Complete bytes that cannot be read: a newer version wrote them.
    #[error("{} at byte {position}: {source}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The position in bytes.
        position: u64,
        /// The decoding error.
        source: CodecError,
    },
    /// A file is corrupt.
    #[error("{} is corrupt at byte {position}: {problem}; {REMEDY}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The position in bytes.
        position: u64,
        /// The cause.
        problem: String,
    },
    /// An invalid option.
    #[error("the quorum cannot start with {option} = {value}: {problem}")]
    Option {
        /// The option.
        option: &'static str,
        /// Its value.
        value: String,
        /// The constraint that it violates.
        problem: &'static str,
    },
    /// openraft failed to start.
    #[error("failed to start the quorum: {0}")]
    Library(String),
}

impl RaftStartError {
    /// Whether the unreadable data was written by a newer version of Chronik.
    pub fn is_newer(&self) -> bool {
        matches!(self, RaftStartError::Newer { .. } | RaftStartError::Unreadable { .. })
    }
}

impl From<FileError> for RaftStartError {
    fn from(FileError { action, path, source }: FileError) -> Self {
        RaftStartError::Io { action, path, source }
    }
}

/// The remedy for a corrupt directory.
const REMEDY: &str = "keep a copy of the data directory, and start the node with an empty one: it gets the metadata from the other voters \
     (docs/guides/replace-a-node.md); if it was the only voter, restore a backup";

/// Why commands were not written, or possibly not written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// This node does not lead; nothing was written.
    #[error("this node is not the metadata leader; {}", leader_text(*leader))]
    NotLeader {
        /// The leader, if it is known here.
        leader: Option<NodeId>,
    },
    /// Less than a majority of the voters responds; nothing was written.
    #[error(
        "the metadata quorum has no majority: {responding} of {voters} voters respond, {needed} are \
         needed; metadata cannot be changed until they return"
    )]
    NoQuorum {
        /// Voters that responded within the lease, including this one.
        responding: usize,
        /// All voters.
        voters: usize,
        /// The size of a majority.
        needed: usize,
    },
    /// The write timed out. The commands may have been written, or still be.
    #[error(
        "a majority of the metadata quorum did not confirm the change within {waited_ms} ms \
         (`raft.write.timeout.ms`): it may or may not take effect"
    )]
    TimedOut {
        /// How long this node waited, in milliseconds.
        waited_ms: u64,
    },
    /// This node lost its leadership during the write. The next leader may have committed the commands.
    #[error(
        "this node lost the leadership of the metadata quorum during the change, which may or may not take effect"
    )]
    Deposed,
    /// The commands are too large for one entry.
    #[error("a command batch of {bytes} bytes exceeds the limit of {limit}: send fewer commands at a time")]
    TooLarge {
        /// Their size in bytes.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// The disk failed, and this node has left the quorum until it is started again.
    #[error("Raft has stopped on this node: {0}")]
    Stopped(String),
    /// The node is shutting down.
    #[error("the metadata quorum is closed: the node is shutting down")]
    Closed,
}

/// Why the voters did not change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The change could not be written.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// Another voter change is in progress.
    #[error("another voter change is in progress: retry when it has completed (`chronik cluster status`)")]
    InProgress,
    /// No such voter.
    #[error("node {node} is not a voter; the voters are {voters:?}")]
    NotAVoter {
        /// The node.
        node: NodeId,
        /// The voters.
        voters: Vec<NodeId>,
    },
    /// The last voter cannot be removed.
    #[error("node {0} is the only voter: add another one first")]
    LastVoter(NodeId),
    /// The initial voters don't include this node, or one has an id below 0.
    #[error(
        "invalid initial voters {voters:?} on node {node}: they must include this node, and ids must \
         not be negative"
    )]
    Voters {
        /// This node.
        node: NodeId,
        /// The requested voters.
        voters: Vec<NodeId>,
    },
}

fn leader_text(leader: Option<NodeId>) -> String {
    match leader {
        Some(leader) => format!("the leader is node {leader}"),
        None => "no leader is known: an election is in progress, or the quorum has no majority".to_owned(),
    }
}
