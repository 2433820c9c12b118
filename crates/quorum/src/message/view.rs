//! The leader and voters that a response reports.

use chronik_base::{CodecError, NodeId};

use crate::wire::{MessageReader, MessageWriter, voter_addresses};

/// A node's view of the metadata leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderView {
    pub(crate) leader: Option<NodeId>,
    /// Raft's term, or the voter's generation.
    pub(crate) term: u64,
    /// Incremented when an operator promotes a follower; initially 0.
    pub(crate) generation: u64,
    pub(crate) voters: Vec<(NodeId, String)>,
}

impl LeaderView {
    pub(crate) fn put(&self, out: &mut MessageWriter) {
        out.optional_node(self.leader);
        out.u64(self.term);
        out.u64(self.generation);
        out.addresses(&self.voters);
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(Self {
            leader: input.optional_node("a leader")?,
            term: input.u64("a term")?,
            generation: input.u64("a generation")?,
            voters: voter_addresses(input)?,
        })
    }
}
