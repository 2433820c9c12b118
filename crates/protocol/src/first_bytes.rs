//! Detects a connection's protocol from its first bytes, so that all protocols can share one port.

/// The number of bytes that is sufficient to detect the protocol.
pub const FIRST_BYTES: usize = 8;

/// The minimum size of a request: API key, version, correlation id and client id.
const MIN_FRAME_LENGTH: u32 = 10;

/// The first byte of a TLS record that carries a handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// The magic bytes that start a connection from another Chronik node. Interpreted as a Kafka frame length, they are
/// negative.
pub const PEER_MAGIC: [u8; 4] = [0xC7, b'C', b'H', b'K'];

/// The prefixes of the HTTP methods and of the HTTP/2 preface.
const HTTP: [&[u8; 4]; 11] =
    [b"GET ", b"POST", b"PUT ", b"HEAD", b"DELE", b"OPTI", b"PATC", b"QUER", b"CONN", b"TRAC", b"PRI "];

/// The protocol detected from a connection's first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstBytes {
    /// More bytes are needed; four are enough.
    TooFew,
    /// A Kafka protocol frame.
    Kafka {
        /// The number of bytes that follow the length prefix. Never exceeds the limit.
        length: u32,
    },
    /// An HTTP request.
    Http,
    /// A connection from another Chronik node.
    Peer,
    /// A TLS `ClientHello`.
    TlsClientHello,
    /// An unknown protocol. Interpreted as a Kafka frame length, the bytes either exceed the limit or are too small for
    /// a header.
    Unknown {
        /// The first four bytes, interpreted as a frame length.
        length: i32,
    },
}

/// Detects the protocol from the first bytes of a connection ([`FIRST_BYTES`] are enough).
///
/// `frame_max` is the maximum frame length in bytes. HTTP and TLS are never mistaken for a Kafka frame: interpreted as
/// lengths, their first bytes exceed 352 MiB.
pub fn first_bytes(bytes: &[u8], frame_max: u32) -> FirstBytes {
    let Some(first) = bytes.first_chunk::<4>() else { return FirstBytes::TooFew };
    if HTTP.contains(&first) {
        return FirstBytes::Http;
    }
    if *first == PEER_MAGIC {
        return FirstBytes::Peer;
    }
    if first[0] == TLS_HANDSHAKE && first[1] == 3 && first[2] <= 4 {
        return FirstBytes::TlsClientHello;
    }
    let length = i32::from_be_bytes(*first);
    match u32::try_from(length) {
        Ok(length) if (MIN_FRAME_LENGTH..=frame_max).contains(&length) => FirstBytes::Kafka { length },
        _ => FirstBytes::Unknown { length },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_each_protocol() {
        let limit = 100 << 20;
        assert_eq!(first_bytes(b"GE", limit), FirstBytes::TooFew);
        assert_eq!(first_bytes(b"GET /hea", limit), FirstBytes::Http);
        assert_eq!(first_bytes(b"DELETE /", limit), FirstBytes::Http);
        assert_eq!(first_bytes(b"\xc7CHK\x01", limit), FirstBytes::Peer);
        assert_eq!(first_bytes(b"\xc7CHK", u32::MAX), FirstBytes::Peer);
        assert_eq!(first_bytes(&[0x16, 3, 1, 2, 0, 1, 0, 1], limit), FirstBytes::TlsClientHello);
        assert_eq!(first_bytes(&[0, 0, 0, 43, 0, 18, 0, 3], limit), FirstBytes::Kafka { length: 43 });
        assert_eq!(first_bytes(&[0x7f, 0xff, 0xff, 0xff], limit), FirstBytes::Unknown { length: i32::MAX });
        assert_eq!(first_bytes(&[0xff; 8], limit), FirstBytes::Unknown { length: -1 });
        assert_eq!(first_bytes(&[0, 0, 0, 0], limit), FirstBytes::Unknown { length: 0 });
        assert_eq!(first_bytes(&[0x16, 3, 3, 0], u32::MAX), FirstBytes::TlsClientHello);
    }
}
