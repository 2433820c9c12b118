//! Framing for append-only logs. A frame is written and fsynced as a unit, which lets a reader distinguish a torn tail
//! from corruption.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | marker: specific to the log, used to find the next frame after corruption |
//! | 4 | length of the payload, little-endian |
//! | 4 | CRC-32C of the payload, little-endian |
//! | length | payload, at least one byte |
//!
//! A frame is only started after the previous one was fsynced. So an invalid last frame is a write that a crash
//! interrupted: it was never acknowledged and may be dropped. An invalid frame followed by a valid one was once
//! durable, and is corrupt.

/// The magic bytes that start each frame of a log.
pub type FrameMarker = [u8; 4];

/// Size of the frame header.
const HEAD_BYTES: usize = 12;

/// The result of reading at a position of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameRead<'a> {
    /// A valid frame.
    Frame {
        /// The frame's payload.
        payload: &'a [u8],
        /// The position after the frame.
        end: usize,
    },
    /// The end of the log.
    End,
    /// A torn write: no valid frame follows.
    Torn(FrameDefect),
    /// Corruption: a valid frame follows.
    Damaged {
        /// The defect at the position.
        broken: FrameDefect,
        /// The position of the next valid frame.
        next: usize,
    },
}

/// Why bytes are not a valid frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameDefect {
    /// The header is incomplete.
    Head,
    /// The marker is missing.
    Marker,
    /// The payload length is zero: only the marker reached the disk, followed by zeros.
    Empty,
    /// The payload is incomplete.
    Payload,
    /// The payload fails its CRC check.
    Crc,
}

impl FrameDefect {
    /// Returns a description for error messages.
    pub const fn reason(self) -> &'static str {
        match self {
            FrameDefect::Head => "incomplete frame header",
            FrameDefect::Marker => "missing frame marker",
            FrameDefect::Empty => "empty frame",
            FrameDefect::Payload => "incomplete frame payload",
            FrameDefect::Crc => "frame CRC mismatch",
        }
    }
}

/// Encodes a frame. `fill` appends the payload, which must be smaller than 4 GiB, to the given buffer.
pub fn encode(marker: FrameMarker, fill: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = vec![0; HEAD_BYTES];
    fill(&mut bytes);
    if let Some((head, payload)) = bytes.split_first_chunk_mut::<HEAD_BYTES>() {
        let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        let (start, numbers) = head.split_at_mut(marker.len());
        let (length_field, crc_field) = numbers.split_at_mut(size_of::<u32>());
        start.copy_from_slice(&marker);
        length_field.copy_from_slice(&length.to_le_bytes());
        crc_field.copy_from_slice(&crc32c::crc32c(payload).to_le_bytes());
    }
    bytes
}

/// Reads the frame at `position` of a log's `bytes`.
pub fn read(marker: FrameMarker, bytes: &[u8], position: usize) -> FrameRead<'_> {
    let rest = bytes.get(position..).unwrap_or(&[]);
    if rest.is_empty() {
        return FrameRead::End;
    }
    match whole(marker, rest) {
        Ok(payload) => FrameRead::Frame { payload, end: position + HEAD_BYTES + payload.len() },
        Err(broken) => match next_whole(marker, bytes, position) {
            Some(next) => FrameRead::Damaged { broken, next },
            None => FrameRead::Torn(broken),
        },
    }
}

/// Returns the position of the first valid frame after `position`, if any.
pub fn next_whole(marker: FrameMarker, bytes: &[u8], position: usize) -> Option<usize> {
    let mut at = position + 1;
    loop {
        let rest = bytes.get(at..)?;
        let found = rest.windows(marker.len()).position(|window| window == marker)?;
        if whole(marker, rest.get(found..)?).is_ok() {
            return Some(at + found);
        }
        at += found + 1;
    }
}

/// Returns the payload of the frame at the start of `bytes`.
fn whole(marker: FrameMarker, bytes: &[u8]) -> Result<&[u8], FrameDefect> {
    let (start, rest) = bytes.split_first_chunk().ok_or(FrameDefect::Head)?;
    if *start != marker {
        return Err(FrameDefect::Marker);
    }
    let (length, rest) = rest.split_first_chunk().ok_or(FrameDefect::Head)?;
    let (crc, rest) = rest.split_first_chunk().ok_or(FrameDefect::Head)?;
    let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
    // A marker followed by zeros would look valid, because the CRC of no bytes is 0.
    if length == 0 {
        return Err(FrameDefect::Empty);
    }
    let payload = rest.get(..length).ok_or(FrameDefect::Payload)?;
    if crc32c::crc32c(payload) != u32::from_le_bytes(*crc) {
        return Err(FrameDefect::Crc);
    }
    Ok(payload)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARKER: FrameMarker = *b"tst\x01";

    fn frame(payload: &[u8]) -> Vec<u8> {
        encode(MARKER, |bytes| bytes.extend_from_slice(payload))
    }

    #[test]
    fn the_bytes_are_as_documented() {
        let crc = crc32c::crc32c(b"hello").to_le_bytes();
        assert_eq!(frame(b"hello"), [&MARKER[..], &[5, 0, 0, 0], &crc, b"hello"].concat());
    }

    #[test]
    fn whole_frames_are_read_one_after_the_other() {
        let (one, two) = (frame(b"one"), frame(b"two"));
        let log = [&one[..], &two].concat();
        assert_eq!(read(MARKER, &log, 0), FrameRead::Frame { payload: b"one", end: one.len() });
        assert_eq!(read(MARKER, &log, one.len()), FrameRead::Frame { payload: b"two", end: log.len() });
        assert_eq!(read(MARKER, &log, log.len()), FrameRead::End);
        assert_eq!(read(MARKER, &log, log.len() + 1), FrameRead::End);
    }

    #[test]
    fn an_incomplete_write_is_a_torn_tail() {
        let one = frame(b"one");
        let log = [&one[..], &frame(b"two")].concat();
        for end in one.len() + 1..log.len() {
            let broken = if end < one.len() + HEAD_BYTES { FrameDefect::Head } else { FrameDefect::Payload };
            assert_eq!(read(MARKER, &log[..end], one.len()), FrameRead::Torn(broken), "truncated at {end}");
        }
    }

    #[test]
    fn a_write_whose_rest_is_zeros_is_a_torn_end() {
        let whole = frame(b"two");
        for written in 0..whole.len() {
            let mut torn = whole[..written].to_vec();
            torn.resize(whole.len() + 20, 0);
            let broken = match written {
                0..4 => FrameDefect::Marker,
                4 => FrameDefect::Empty,
                _ => FrameDefect::Crc,
            };
            assert_eq!(read(MARKER, &torn, 0), FrameRead::Torn(broken), "{written} bytes were written");
        }
    }

    #[test]
    fn a_broken_frame_before_a_whole_one_is_damage() {
        let one = frame(b"one");
        let log = [&one[..], &frame(b"two")].concat();
        for at in 0..one.len() {
            let mut damaged = log.clone();
            damaged[at] ^= 0x40;
            let found = read(MARKER, &damaged, 0);
            assert!(
                matches!(found, FrameRead::Damaged { next, .. } if next == one.len()),
                "byte {at}: {found:?}"
            );
        }
        // Also where bytes are missing, and where they are zeros.
        let found = read(MARKER, &log[1..], 0);
        assert_eq!(found, FrameRead::Damaged { broken: FrameDefect::Marker, next: one.len() - 1 });
        let zeros = [&vec![0; one.len()][..], &frame(b"two")].concat();
        let found = read(MARKER, &zeros, 0);
        assert_eq!(found, FrameRead::Damaged { broken: FrameDefect::Marker, next: one.len() });
    }

    #[test]
    fn markers_without_a_frame_are_passed_over() {
        let noise = [&[9][..], &MARKER, &MARKER, b"no frame", &MARKER].concat();
        assert_eq!(next_whole(MARKER, &noise, 0), None);
        assert_eq!(read(MARKER, &noise, 0), FrameRead::Torn(FrameDefect::Marker));
        let log = [&noise[..], &frame(b"found")].concat();
        assert_eq!(next_whole(MARKER, &log, 0), Some(noise.len()));
        // A frame of another log is ignored.
        assert_eq!(next_whole(*b"oth\x01", &log, 0), None);
    }
}
