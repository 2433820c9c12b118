//! The openraft type configuration, and the payload of a log entry.

use std::fmt;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use chronik_base::NodeId;
use chronik_meta::{CodecError, Command, Image, Results};
use openraft::type_config::alias;
use openraft::vote::RaftLeaderId;
use openraft::{BasicNode, TokioRuntime};

#[cfg(not(simulation))]
type Runtime = TokioRuntime;
#[cfg(simulation)]
pub(crate) type Runtime = openraft_rt::deterministic_rng::DeterministicRng<TokioRuntime>;

openraft::declare_raft_types!(
    /// The openraft type configuration. Its default leader id is a term and a node, as in the stored format.
    pub(crate) TypeConfig:
        D = EntryBytes,
        R = Applied,
        NodeId = u64,
        Node = BasicNode,
        AsyncRuntime = Runtime,
);

pub(crate) type Entry = alias::EntryOf<TypeConfig>;
pub(crate) type LeaderId = alias::LeaderIdOf<TypeConfig>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, BasicNode>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Snapshot = alias::SnapshotOf<TypeConfig, SnapshotImage>;
pub(crate) type Metrics = openraft::RaftMetrics<TypeConfig>;

pub(crate) fn log_id(term: u64, node: u64, index: u64) -> LogId {
    LogId::new(LeaderId::new(term, node), index)
}

/// A node's id in openraft's type. Ids are never negative: [`RaftOptions`](crate::RaftOptions) is checked
/// for that.
pub(crate) fn raft_id(node: NodeId) -> u64 {
    u64::from(node.unsigned_abs())
}

/// The node whose id openraft has as `id`.
pub(crate) fn node_id(id: u64) -> NodeId {
    NodeId::try_from(id).unwrap_or(NodeId::MAX)
}

const COMMANDS: u8 = 1;
const IMAGE: u8 = 2;

/// The content of an entry as bytes: a kind, then a list of commands or a whole image. It stays encoded,
/// because it goes to the disk and to other nodes like this.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct EntryBytes(pub(crate) Bytes);

/// A decoded payload.
pub(crate) enum PayloadContent {
    /// Commands, to be checked and applied one after the other.
    Commands(Vec<Command>),
    /// The image of the standalone node that a cluster grew from. Only earlier versions write this.
    Image(Box<Image>),
}

impl EntryBytes {
    /// Encodes commands, each with a length prefix.
    pub(crate) fn commands(commands: &[Command]) -> Self {
        let mut bytes = vec![COMMANDS];
        for command in commands {
            let command = command.encode();
            bytes.put_u32_le(u32::try_from(command.len()).unwrap_or(u32::MAX));
            bytes.extend_from_slice(&command);
        }
        Self(bytes.into())
    }

    /// Decodes the payload.
    pub(crate) fn content(&self) -> Result<PayloadContent, CodecError> {
        let (kind, mut rest) = self.0.split_first().ok_or(CodecError::Short("the kind of an entry"))?;
        match *kind {
            COMMANDS => {
                let mut commands = Vec::new();
                while !rest.is_empty() {
                    let (length, after) =
                        rest.split_first_chunk().ok_or(CodecError::Short("a command's length"))?;
                    let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
                    let (command, after) =
                        after.split_at_checked(length).ok_or(CodecError::Short("a command"))?;
                    commands.push(Command::decode(command)?);
                    rest = after;
                }
                Ok(PayloadContent::Commands(commands))
            }
            IMAGE => Ok(PayloadContent::Image(Box::new(Image::decode(rest)?))),
            kind => Err(CodecError::UnknownKind { what: "the payload", kind }),
        }
    }
}

impl fmt::Debug for EntryBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes)", self.0.len())
    }
}

impl fmt::Display for EntryBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry: one for each command in it.
#[derive(Debug, Default)]
pub(crate) struct Applied(pub(crate) Results);

/// A snapshot's content: the image itself, which shares its parts with the live one. It is encoded when it is
/// written or sent.
#[derive(Clone, Default)]
pub(crate) struct SnapshotImage(pub(crate) Arc<Image>);

impl fmt::Debug for SnapshotImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SnapshotImage(at {})", self.0.offset())
    }
}

/// How many entries there are up to a log index, which counts from 0.
pub(crate) fn count(index: Option<u64>) -> u64 {
    index.map_or(0, |index| index.saturating_add(1))
}
