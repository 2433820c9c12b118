//! Reads and writes single DER values, to repackage keys and certificates for the libraries that process them.
//!
//! `asn1-rs` parses headers and encodes lengths. The `der` crate is not used because it rejects lengths that are not
//! in their shortest form, which BER allows and key stores may contain. Callers splice values instead of decoding them
//! into typed structures, so that signed and encrypted bytes stay exactly as they were.

use x509_parser::asn1_rs::{FromBer, Header, Length, ToDer};

pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
/// `[0] EXPLICIT`.
pub(super) const CONTEXT_0: u8 = 0xa0;
/// `[1] EXPLICIT`.
pub(super) const CONTEXT_1: u8 = 0xa1;

/// The longest accepted header: the tag, the size of the length, and a length of three bytes.
const HEADER_BYTES_MAX: usize = 5;

/// Returns the content of the value at the start of `der`, if it has this tag, and the bytes that follow it.
pub(super) fn read(tag: u8, der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, header) = Header::from_ber(der).ok()?;
    if der.first() != Some(&tag) || der.len() - rest.len() > HEADER_BYTES_MAX {
        return None;
    }
    rest.split_at_checked(header.length().definite().ok()?)
}

/// Encodes a value whose content is the concatenation of `parts`.
pub(super) fn write(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut der = vec![tag];
    // Writing to a vector cannot fail.
    let _ = Length::Definite(parts.iter().map(|part| part.len()).sum()).write_der_header(&mut der);
    der.extend(parts.iter().copied().flatten());
    der
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_written_in_their_shortest_form() {
        for (length, header_bytes) in [(0, 2), (0x7f, 2), (0x80, 3), (0xff, 3), (0x100, 4), (0x1_0000, 5)] {
            let content = vec![7; length];
            let der = write(OCTET_STRING, &[&content]);
            assert_eq!(der.len(), header_bytes + length);
            assert_eq!(read(OCTET_STRING, &der), Some((&content[..], &[][..])));
        }
    }

    #[test]
    fn padded_lengths_are_accepted() {
        assert_eq!(read(SEQUENCE, &[SEQUENCE, 0x83, 0, 0, 1, 7, 8]), Some((&[7][..], &[8][..])));
    }

    #[test]
    fn invalid_values_are_rejected() {
        assert_eq!(read(SEQUENCE, &[INTEGER, 1, 7]), None, "another tag");
        assert_eq!(read(SEQUENCE, &[SEQUENCE, 2, 7]), None, "truncated");
        assert_eq!(read(SEQUENCE, &[SEQUENCE, 0x80, 0, 0]), None, "indefinite length");
        assert_eq!(read(SEQUENCE, &[SEQUENCE, 0x84, 0, 0, 0, 1, 7]), None, "a length of four bytes");
    }
}
