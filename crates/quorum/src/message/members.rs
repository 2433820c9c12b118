//! Probe responses and voter set changes.

use bytes::Bytes;
use chronik_base::{CodecError, NodeId, Uuid};

use super::LeaderView;
use crate::wire::{MessageReader, MessageWriter};

/// A node's metadata role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumRole {
    /// The only voter.
    Voter,
    /// A node of a Raft quorum, or one that will become part of one.
    Raft,
    /// A node that follows the voters.
    Observer,
}

/// A node's response to a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProbeResponse {
    pub(crate) node: NodeId,
    pub(crate) incarnation: Uuid,
    pub(crate) role: QuorumRole,
    pub(crate) cluster_id: Uuid,
    /// True if it has metadata, from its own run or from a quorum.
    pub(crate) has_metadata: bool,
    /// True if the node's Raft log has begun. A node of a quorum without a log waits to be added.
    pub(crate) initialized: bool,
    pub(crate) view: LeaderView,
}

impl ProbeResponse {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = MessageWriter::default();
        out.node(self.node);
        out.uuid(&self.incarnation);
        out.u8(match self.role {
            QuorumRole::Voter => 0,
            QuorumRole::Raft => 1,
            QuorumRole::Observer => 2,
        });
        out.uuid(&self.cluster_id);
        out.flag(self.has_metadata);
        out.flag(self.initialized);
        self.view.put(&mut out);
        out.finish()
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(Self {
            node: input.node("a node")?,
            incarnation: input.uuid("an incarnation")?,
            role: match input.u8("a role")? {
                0 => QuorumRole::Voter,
                1 => QuorumRole::Raft,
                2 => QuorumRole::Observer,
                _ => return Err(CodecError::Malformed("a role")),
            },
            cluster_id: input.uuid("a cluster id")?,
            has_metadata: input.flag("a flag")?,
            initialized: input.flag("a flag")?,
            view: LeaderView::get(input)?,
        })
    }
}

/// A change of the voter set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VoterChange {
    /// Adds this node, at this address, as a voter.
    Add(NodeId, String),
    /// Removes this voter.
    Remove(NodeId),
    /// An empty node requests admission to its quorum.
    TakeIn(NodeId),
}

/// The leader's response to [`VoterChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VoterChangeResponse {
    Done,
    NotLeader(Option<NodeId>),
    Refused(String),
}

impl VoterChange {
    pub(crate) fn put(&self, out: &mut MessageWriter) {
        match self {
            VoterChange::Add(node, address) => {
                out.u8(0);
                out.node(*node);
                out.text(address);
            }
            VoterChange::Remove(node) => {
                out.u8(1);
                out.node(*node);
            }
            VoterChange::TakeIn(node) => {
                out.u8(2);
                out.node(*node);
            }
        }
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(match input.u8("a change of voters")? {
            0 => VoterChange::Add(input.node("a node")?, input.string("an address")?),
            1 => VoterChange::Remove(input.node("a node")?),
            2 => VoterChange::TakeIn(input.node("a node")?),
            _ => return Err(CodecError::Malformed("a change of voters")),
        })
    }
}

impl VoterChangeResponse {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = MessageWriter::default();
        match self {
            VoterChangeResponse::Done => out.u8(0),
            VoterChangeResponse::NotLeader(leader) => {
                out.u8(1);
                out.optional_node(*leader);
            }
            VoterChangeResponse::Refused(problem) => {
                out.u8(2);
                out.text(problem);
            }
        }
        out.finish()
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(match input.u8("a response")? {
            0 => VoterChangeResponse::Done,
            1 => VoterChangeResponse::NotLeader(input.optional_node("a leader")?),
            2 => VoterChangeResponse::Refused(input.string("an error message")?),
            _ => return Err(CodecError::Malformed("a response")),
        })
    }
}
