//! The frame format: a fixed-size header, then the payload. See `docs/internals/peer-protocol.md`.

use bytes::Bytes;

/// The first bytes of every frame. Neither Kafka's protocol nor TLS nor HTTP begins like this.
pub const MAGIC: [u8; 4] = [0xC7, b'C', b'H', b'K'];

/// The version of the protocol in this build.
pub const PROTOCOL_VERSION: u8 = 1;

/// Bytes of a frame's header.
pub const HEADER_BYTES: usize = 32;

/// The largest payload: 128 MiB.
pub const PAYLOAD_BYTES_MAX: usize = 128 << 20;

/// The largest payload before the handshake completes: 64 KiB.
pub const GREETING_BYTES_MAX: usize = 64 << 10;

/// The maximum payload bytes that a frame from a [`BulkSource`](crate::BulkSource) should have: 256 KiB. A heartbeat
/// waits for one such frame at most.
pub const BULK_FRAME_BYTES: usize = 256 << 10;

/// Bytes of the header that its own checksum covers.
const HEADER_CHECKED: usize = HEADER_BYTES - 4;

/// The type of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameType {
    /// The first frame in each direction.
    Hello,
    /// The sender closes the connection; the payload has the reason.
    Refused,
    /// Shows that the sender is alive.
    Heartbeat,
    /// A request.
    Call,
    /// The response to the call with the same request id.
    Response,
    /// The rejection of the call with the same request id; the payload is the error message.
    CallRefused,
    /// A one-way message.
    Message,
    /// A SCRAM message, sent before the acceptor's hello.
    Proof,
    /// The acceptor's response to an encryption offer: the TLS handshake follows.
    Encrypt,
}

impl FrameType {
    fn code(self) -> u8 {
        match self {
            FrameType::Hello => 1,
            FrameType::Refused => 2,
            FrameType::Heartbeat => 3,
            FrameType::Call => 4,
            FrameType::Response => 5,
            FrameType::CallRefused => 6,
            FrameType::Message => 7,
            FrameType::Proof => 8,
            FrameType::Encrypt => 9,
        }
    }

    fn from_code(code: u8) -> Option<Self> {
        Some(match code {
            1 => FrameType::Hello,
            2 => FrameType::Refused,
            3 => FrameType::Heartbeat,
            4 => FrameType::Call,
            5 => FrameType::Response,
            6 => FrameType::CallRefused,
            7 => FrameType::Message,
            8 => FrameType::Proof,
            9 => FrameType::Encrypt,
            _ => return None,
        })
    }
}

/// A frame's header, without its checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerFrameHeader {
    pub(crate) frame_type: FrameType,
    /// The kind of a call or a message; 0 in other frames.
    pub(crate) kind: u8,
    /// Matches a response to its call; 0 in other frames.
    pub(crate) request: u64,
    /// Bytes of the payload.
    pub(crate) length: u32,
    /// Bytes at the payload's start that its checksum covers.
    pub(crate) checked: u32,
    /// CRC-32C of these bytes.
    pub(crate) payload_crc: u32,
}

/// A received frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerFrame {
    pub(crate) frame_type: FrameType,
    pub(crate) kind: u8,
    pub(crate) request: u64,
    pub(crate) payload: Bytes,
}

/// A frame decoding error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The magic bytes are missing.
    #[error("frame starts with \"{}\" instead of the magic bytes of Chronik's peer protocol", .0.escape_ascii())]
    Magic([u8; 4]),
    /// The frame is of another version of the protocol.
    #[error("frame has version {0} of the peer protocol; this node uses version {PROTOCOL_VERSION}")]
    Version(u8),
    /// The header is corrupt.
    #[error("frame header checksum mismatch")]
    HeaderChecksum,
    /// Flags that this version does not have.
    #[error("frame has unknown flags {0:#04x}")]
    Flags(u8),
    /// A type that this version does not have.
    #[error("unknown frame type {0}")]
    Type(u8),
    /// The payload is too large.
    #[error("frame payload of {length} bytes exceeds the limit of {limit}")]
    TooLong {
        /// Bytes that the frame claims.
        length: u32,
        /// The largest allowed number.
        limit: usize,
    },
    /// The payload's checksum claims to cover more bytes than there are.
    #[error("frame checksum covers {checked} bytes, but the payload has only {length}")]
    Checked {
        /// Bytes that the checksum claims to cover.
        checked: u32,
        /// Bytes of the payload.
        length: u32,
    },
    /// The payload is corrupt.
    #[error("frame payload checksum mismatch")]
    PayloadChecksum,
}

impl PeerFrameHeader {
    /// Encodes the header.
    pub(crate) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let mut at = 0;
        let mut put = |field: &[u8]| {
            if let Some(place) = bytes.get_mut(at..at + field.len()) {
                place.copy_from_slice(field);
            }
            at += field.len();
        };
        put(&MAGIC);
        put(&[PROTOCOL_VERSION, self.frame_type.code(), self.kind, 0]);
        put(&self.request.to_be_bytes());
        put(&self.length.to_be_bytes());
        put(&self.checked.to_be_bytes());
        put(&self.payload_crc.to_be_bytes());
        let crc = crc32c::crc32c(bytes.get(..HEADER_CHECKED).unwrap_or_default());
        if let Some(place) = bytes.last_chunk_mut::<4>() {
            *place = crc.to_be_bytes();
        }
        bytes
    }

    /// Decodes a header. Payloads above `payload_bytes_max` are rejected.
    pub(crate) fn decode(bytes: &[u8; HEADER_BYTES], payload_bytes_max: usize) -> Result<Self, FrameError> {
        let [
            m0,
            m1,
            m2,
            m3,
            version,
            code,
            kind,
            flags,
            r0,
            r1,
            r2,
            r3,
            r4,
            r5,
            r6,
            r7,
            l0,
            l1,
            l2,
            l3,
            c0,
            c1,
            c2,
            c3,
            p0,
            p1,
            p2,
            p3,
            h0,
            h1,
            h2,
            h3,
        ] = *bytes;
        let magic = [m0, m1, m2, m3];
        if magic != MAGIC {
            return Err(FrameError::Magic(magic));
        }
        if version != PROTOCOL_VERSION {
            return Err(FrameError::Version(version));
        }
        let crc = crc32c::crc32c(bytes.get(..HEADER_CHECKED).unwrap_or_default());
        if crc != u32::from_be_bytes([h0, h1, h2, h3]) {
            return Err(FrameError::HeaderChecksum);
        }
        let frame_type = FrameType::from_code(code).ok_or(FrameError::Type(code))?;
        if flags != 0 {
            return Err(FrameError::Flags(flags));
        }
        let length = u32::from_be_bytes([l0, l1, l2, l3]);
        if length as usize > payload_bytes_max {
            return Err(FrameError::TooLong { length, limit: payload_bytes_max });
        }
        let checked = u32::from_be_bytes([c0, c1, c2, c3]);
        if checked > length {
            return Err(FrameError::Checked { checked, length });
        }
        Ok(PeerFrameHeader {
            frame_type,
            kind,
            request: u64::from_be_bytes([r0, r1, r2, r3, r4, r5, r6, r7]),
            length,
            checked,
            payload_crc: u32::from_be_bytes([p0, p1, p2, p3]),
        })
    }

    /// Checks magic and version of a frame of which only the start has arrived.
    pub(crate) fn check_start(bytes: &[u8]) -> Result<(), FrameError> {
        let mut start = MAGIC;
        for (place, byte) in start.iter_mut().zip(bytes) {
            *place = *byte;
        }
        if start != MAGIC {
            return Err(FrameError::Magic(start));
        }
        match bytes.get(4) {
            Some(&version) if version != PROTOCOL_VERSION => Err(FrameError::Version(version)),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> PeerFrameHeader {
        PeerFrameHeader {
            frame_type: FrameType::Call,
            kind: 17,
            request: 0x0102_0304_0506_0708,
            length: 300,
            checked: 20,
            payload_crc: 0xdead_beef,
        }
    }

    #[test]
    fn a_header_is_read_as_it_was_written() {
        assert_eq!(PeerFrameHeader::decode(&header().encode(), 300), Ok(header()));
    }

    #[test]
    fn the_layout_matches_the_documentation() {
        let bytes = header().encode();
        assert_eq!(bytes[..8], [0xC7, b'C', b'H', b'K', 1, 4, 17, 0]);
        assert_eq!(bytes[8..16], [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(bytes[16..24], [0, 0, 1, 44, 0, 0, 0, 20]);
        assert_eq!(bytes[24..28], [0xde, 0xad, 0xbe, 0xef]);
        assert_eq!(bytes[28..], crc32c::crc32c(&bytes[..28]).to_be_bytes());
    }

    #[test]
    fn every_flipped_bit_is_noticed() {
        for bit in 0..8 * HEADER_BYTES {
            let mut bytes = header().encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(PeerFrameHeader::decode(&bytes, 300).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn lengths_beyond_the_limit_are_refused_by_name() {
        let refused = PeerFrameHeader::decode(&header().encode(), 299);
        assert_eq!(refused, Err(FrameError::TooLong { length: 300, limit: 299 }));
        let checked = PeerFrameHeader { checked: 301, ..header() };
        assert_eq!(
            PeerFrameHeader::decode(&checked.encode(), 300),
            Err(FrameError::Checked { checked: 301, length: 300 })
        );
    }

    #[test]
    fn the_start_is_judged_before_the_header_is_whole() {
        assert_eq!(PeerFrameHeader::check_start(&[]), Ok(()));
        assert_eq!(PeerFrameHeader::check_start(&[0xC7, b'C']), Ok(()));
        assert_eq!(PeerFrameHeader::check_start(b"HT"), Err(FrameError::Magic(*b"HTHK")));
        assert_eq!(PeerFrameHeader::check_start(&[0xC7, b'C', b'H', b'K', 9]), Err(FrameError::Version(9)));
    }
}
