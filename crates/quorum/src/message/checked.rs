//! A call that is served only if the caller's metadata belongs to the receiver's history.

use bytes::Bytes;
use chronik_base::{CodecError, NodeId};
use chronik_meta::{HistoryPosition, MetaOffset};

use crate::lineage::HistoryClaim;
use crate::wire::{MessageReader, MessageWriter};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CheckedRequest {
    pub(crate) claim: HistoryClaim,
    /// The kind of the call inside.
    pub(crate) kind: u8,
    pub(crate) payload: Bytes,
}

/// The response to [`CheckedRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CheckedResponse {
    /// The offset of the receiver's metadata, and the response to the call inside.
    Served(MetaOffset, Bytes),
    /// The histories conflict, and the receiver cannot determine which is authoritative. Holds the leader that it
    /// knows.
    Conflict(Option<NodeId>),
    /// The leader of this term, confirmed by a majority, has another history.
    Diverged(u64),
    /// Another data directory has taken the caller's node id.
    Replaced,
}

impl CheckedRequest {
    pub(crate) fn put(&self, out: &mut MessageWriter) {
        let HistoryClaim { position, generation, directory } = &self.claim;
        for number in [position.offset, position.epoch_start, position.digest, *generation] {
            out.u64(number);
        }
        out.uuid(directory);
        out.u8(self.kind);
        out.blob(&self.payload);
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        let position = HistoryPosition {
            offset: input.u64("an offset")?,
            epoch_start: input.u64("an epoch's start")?,
            digest: input.u64("a digest")?,
        };
        let claim = HistoryClaim {
            position,
            generation: input.u64("a generation")?,
            directory: input.uuid("a directory id")?,
        };
        Ok(Self { claim, kind: input.u8("a call's kind")?, payload: input.blob("a call")? })
    }
}

impl CheckedResponse {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = MessageWriter::default();
        match self {
            CheckedResponse::Served(offset, response) => {
                out.u8(0);
                out.u64(*offset);
                out.blob(response);
            }
            CheckedResponse::Conflict(leader) => {
                out.u8(1);
                out.optional_node(*leader);
            }
            CheckedResponse::Diverged(term) => {
                out.u8(2);
                out.u64(*term);
            }
            CheckedResponse::Replaced => out.u8(3),
        }
        out.finish()
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(match input.u8("a verdict")? {
            0 => CheckedResponse::Served(input.u64("an offset")?, input.blob("a response")?),
            1 => CheckedResponse::Conflict(input.optional_node("a leader")?),
            2 => CheckedResponse::Diverged(input.u64("a term")?),
            3 => CheckedResponse::Replaced,
            _ => return Err(CodecError::Malformed("a verdict")),
        })
    }
}
