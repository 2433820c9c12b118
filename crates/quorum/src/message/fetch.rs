//! Metadata fetch requests and responses.

use bytes::Bytes;
use chronik_base::{CodecError, Uuid};
use chronik_meta::MetaOffset;

use super::LeaderView;
use crate::wire::{MessageReader, MessageWriter};

/// An observer's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MetadataFetch {
    /// The last offset in its image.
    pub(crate) after: MetaOffset,
    /// The voter's generation in which its image was made.
    pub(crate) generation: u64,
    /// The leader and voters that it knows. A change of these also triggers a response.
    pub(crate) view: LeaderView,
    /// How long it waits for a change, in milliseconds.
    pub(crate) wait_ms: u32,
    pub(crate) want: FetchMode,
}

/// The form in which metadata is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchMode {
    /// Commands if they are still available, or the beginning of a snapshot.
    Changes,
    /// A snapshot from its beginning, because the commands could not be applied.
    Snapshot,
    /// The snapshot of `offset`, from `position` on.
    Rest { offset: MetaOffset, position: u64 },
}

/// The response to a metadata fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MetadataFetchResponse {
    pub(crate) cluster_id: Uuid,
    pub(crate) view: LeaderView,
    /// The responding node's last applied offset.
    pub(crate) applied: MetaOffset,
    pub(crate) content: FetchedContent,
}

/// The metadata itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FetchedContent {
    /// The commands after the observer's image; possibly none.
    Commands(Vec<Bytes>),
    /// A chunk of the encoded image at `offset`.
    Snapshot { offset: MetaOffset, total: u64, position: u64, piece: Bytes },
}

impl MetadataFetch {
    pub(crate) fn put(&self, out: &mut MessageWriter) {
        out.u64(self.after);
        out.u64(self.generation);
        self.view.put(out);
        out.u32(self.wait_ms);
        match self.want {
            FetchMode::Changes => out.u8(0),
            FetchMode::Snapshot => out.u8(1),
            FetchMode::Rest { offset, position } => {
                out.u8(2);
                out.u64(offset);
                out.u64(position);
            }
        }
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(Self {
            after: input.u64("an offset")?,
            generation: input.u64("a generation")?,
            view: LeaderView::get(input)?,
            wait_ms: input.u32("a timeout")?,
            want: match input.u8("a content type")? {
                0 => FetchMode::Changes,
                1 => FetchMode::Snapshot,
                2 => FetchMode::Rest { offset: input.u64("an offset")?, position: input.u64("a position")? },
                _ => return Err(CodecError::Malformed("a content type")),
            },
        })
    }
}

impl MetadataFetchResponse {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = MessageWriter::default();
        out.uuid(&self.cluster_id);
        self.view.put(&mut out);
        out.u64(self.applied);
        match &self.content {
            FetchedContent::Commands(commands) => {
                out.u8(0);
                out.list(commands.iter(), |out, command| out.blob(command));
            }
            FetchedContent::Snapshot { offset, total, position, piece } => {
                out.u8(1);
                out.u64(*offset);
                out.u64(*total);
                out.u64(*position);
                out.blob(piece);
            }
        }
        out.finish()
    }

    pub(crate) fn get(input: &mut MessageReader) -> Result<Self, CodecError> {
        Ok(Self {
            cluster_id: input.uuid("a cluster id")?,
            view: LeaderView::get(input)?,
            applied: input.u64("an offset")?,
            content: match input.u8("a content type")? {
                0 => FetchedContent::Commands(input.list("commands", |input| input.blob("a command"))?),
                1 => FetchedContent::Snapshot {
                    offset: input.u64("an offset")?,
                    total: input.u64("a length")?,
                    position: input.u64("a position")?,
                    piece: input.blob("a snapshot chunk")?,
                },
                _ => return Err(CodecError::Malformed("a content type")),
            },
        })
    }
}
