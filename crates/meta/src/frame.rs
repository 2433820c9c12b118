//! Frames of the metadata log: commands that are written and fsynced together. [`chronik_files::frame`] defines the
//! framing.
//!
//! A payload is the offset of the first command, a count, and the encoded commands.

use chronik_files::frame::{self, FrameMarker, FrameRead};

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};
use crate::command::Command;
use crate::command_codec::{get_commands, put_commands};
use crate::history::MetaOffset;

/// The marker at the start of each frame.
const MARKER: FrameMarker = *b"cmf\x01";

/// The commands of one frame, and the offset of the first.
#[derive(Debug, PartialEq)]
pub(crate) struct CommandFrame {
    pub(crate) first: MetaOffset,
    pub(crate) commands: Vec<Command>,
}

/// Builds a frame from encoded commands, starting at offset `first`.
pub(crate) fn encode(first: MetaOffset, commands: &[Vec<u8>]) -> Vec<u8> {
    frame::encode(MARKER, |bytes| {
        let mut payload = MetaEncoder { bytes: std::mem::take(bytes) };
        payload.unsigned(first);
        put_commands(&mut payload, commands.iter());
        *bytes = payload.bytes;
    })
}

/// The maximum payload size, which must fit the length field.
pub(crate) const MAX_PAYLOAD: usize = 1 << 30;

/// Reads the frame at `position` of the log's `bytes`; [`decode`] decodes the payload.
pub(crate) fn read(bytes: &[u8], position: usize) -> FrameRead<'_> {
    frame::read(MARKER, bytes, position)
}

/// Decodes the commands in a payload.
pub(crate) fn decode(payload: &[u8]) -> Result<CommandFrame, CodecError> {
    let mut input = MetaDecoder::new(payload);
    let first = input.unsigned("a frame's offset")?;
    let commands = get_commands(&mut input)?;
    input.finish()?;
    Ok(CommandFrame { first, commands })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_one(log: &[u8]) -> Result<CommandFrame, CodecError> {
        let FrameRead::Frame { payload, .. } = read(log, 0) else { panic!("no frame") };
        decode(payload)
    }

    #[test]
    fn commands_come_back_with_their_number() {
        let commands =
            vec![Command::AllocateProducerIds { count: 7 }, Command::AllocateProducerIds { count: 8 }];
        let encoded: Vec<_> = commands.iter().map(Command::encode).collect();
        assert_eq!(read_one(&encode(300, &encoded)), Ok(CommandFrame { first: 300, commands }));
    }

    #[test]
    fn a_newer_command_is_named() {
        let mut command = Command::AllocateProducerIds { count: 7 }.encode();
        command[1] = 9;
        let error = read_one(&encode(1, &[command])).unwrap_err();
        assert!(error.to_string().contains("version 9 of the command AllocateProducerIds"), "{error}");
    }
}
