//! The offsets and epochs of the metadata history.

use chronik_base::Uuid;

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};

/// The offset of a command in the metadata log, starting at 1; 0 means "before the first".
pub type MetaOffset = u64;

/// The commands of one metadata leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Epoch {
    pub(crate) id: Uuid,
    /// The offset of its first command.
    pub(crate) start: MetaOffset,
    /// A hash of the id and start of this epoch and of all earlier ones.
    pub(crate) digest: u64,
}

pub(crate) fn put_epoch(out: &mut MetaEncoder, epoch: &Epoch) {
    out.uuid(&epoch.id);
    out.unsigned(epoch.start);
    out.unsigned(epoch.digest);
}

pub(crate) fn get_epoch(input: &mut MetaDecoder<'_>) -> Result<Epoch, CodecError> {
    Ok(Epoch {
        id: input.uuid("an epoch id")?,
        start: input.unsigned("an epoch's start")?,
        digest: input.unsigned("an epoch's digest")?,
    })
}
