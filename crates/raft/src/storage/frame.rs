//! Frames of the Raft log: the unit that is written and fsynced together. [`chronik_files::frame`] defines the framing.
//!
//! A payload is a kind (one byte) and its fields.

use bytes::{BufMut, Bytes};
use chronik_files::frame::{self, FrameDefect, FrameMarker, FrameRead};
use chronik_meta::CodecError;

use crate::codec::{RaftReader, get_entries, get_log_id, put_entries, put_log_id};
use crate::types::{Entry, LogId};

/// The marker at the start of each frame.
const MARKER: FrameMarker = *b"crf\x01";

const ENTRIES: u8 = 1;
const TRUNCATE: u8 = 2;
const PURGE: u8 = 3;

/// An operation recorded in the log.
#[derive(Debug, PartialEq)]
pub(super) enum RaftLogRecord {
    /// Entries were appended.
    Entries(Vec<Entry>),
    /// The entries from this index on were removed: they contradict the leader's.
    Truncate(u64),
    /// The entries up to and including this one were removed: a snapshot has them.
    Purge(LogId),
}

/// The frame of appended entries.
pub(super) fn entries(entries: &[Entry]) -> Vec<u8> {
    frame(|out| {
        out.put_u8(ENTRIES);
        put_entries(out, entries);
    })
}

/// The frame of a truncation.
pub(super) fn truncate(since: u64) -> Vec<u8> {
    frame(|out| {
        out.put_u8(TRUNCATE);
        out.put_u64_le(since);
    })
}

/// The frame of a purge.
pub(super) fn purge(upto: &LogId) -> Vec<u8> {
    frame(|out| {
        out.put_u8(PURGE);
        put_log_id(out, upto);
    })
}

fn frame(fill: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    frame::encode(MARKER, fill)
}

/// Reads the frame at `position` of the log's `bytes`; [`decode`] decodes the payload.
pub(super) fn read(bytes: &[u8], position: usize) -> FrameRead<'_> {
    let rest = bytes.get(position..).unwrap_or(&[]);
    // Preallocated zeros.
    if rest.iter().all(|byte| *byte == 0) {
        return FrameRead::End;
    }
    match frame::read(MARKER, bytes, position) {
        // Zeros follow the log, so a header of which only the marker was written looks like an empty frame.
        FrameRead::Torn(FrameDefect::Empty) => FrameRead::Torn(FrameDefect::Head),
        FrameRead::Damaged { broken: FrameDefect::Empty, next } => {
            FrameRead::Damaged { broken: FrameDefect::Head, next }
        }
        found => found,
    }
}

/// Whether there is a complete frame anywhere after the first byte.
pub(super) fn has_whole_frame(bytes: &[u8]) -> bool {
    frame::next_whole(MARKER, bytes, 0).is_some()
}

/// Decodes a payload.
pub(super) fn decode(payload: Bytes) -> Result<RaftLogRecord, CodecError> {
    let mut input = RaftReader::new(payload);
    let record = match input.u8("a frame's kind")? {
        ENTRIES => RaftLogRecord::Entries(get_entries(&mut input)?),
        TRUNCATE => RaftLogRecord::Truncate(input.u64("an index")?),
        PURGE => RaftLogRecord::Purge(get_log_id(&mut input)?),
        kind => return Err(CodecError::UnknownKind { what: "the frame", kind }),
    };
    input.finish()?;
    Ok(record)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use chronik_base::DATA_FORMAT_VERSION;

    use super::*;
    use crate::types::EntryBytes;

    #[test]
    fn a_new_kind_takes_a_new_format() {
        let known = |what: &str, read: &dyn Fn(u8) -> Option<CodecError>| -> Vec<String> {
            let is_known = |kind: &u8| !matches!(read(*kind), Some(CodecError::UnknownKind { .. }));
            (0..=u8::MAX).filter(is_known).map(|kind| format!("raft {what}: {kind}")).collect()
        };
        let frames = known("frame", &|kind| decode(Bytes::from(vec![kind])).err());
        let entry = |kind| {
            crate::codec::get_entry(&mut RaftReader::new(Bytes::from([&[0; 24][..], &[kind]].concat()))).err()
        };
        let payload = |kind| EntryBytes(Bytes::from(vec![kind])).content().err();
        let all = [frames, known("entry", &entry), known("payload", &payload)].concat();
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fixtures");
        let list = |format| fs::read_to_string(fixtures.join(format!("format-{format}/brought.txt")));
        let lists: Vec<String> = (1..=DATA_FORMAT_VERSION).map(|format| list(format).unwrap()).collect();
        let listed = lists.iter().flat_map(|list| list.lines()).filter(|line| line.starts_with("raft "));
        let listed: Vec<String> =
            listed.map(|line| line.rsplit_once(' ').map_or(line, |(kind, _)| kind).to_owned()).collect();
        assert_eq!(
            all, listed,
            "a change that older versions cannot read requires a new data format: see CONTRIBUTING.md"
        );
    }
}
