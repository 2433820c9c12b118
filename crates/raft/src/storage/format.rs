//! The header and the checksum that all Raft files use.

use std::path::Path;

use crate::error::RaftStartError;

/// The size of each file's header: an 8-byte magic and a version.
pub(super) const HEAD: usize = 12;

const VERSION: u32 = 1;

pub(super) fn head(name: &[u8; 8]) -> Vec<u8> {
    let mut bytes = name.to_vec();
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    bytes
}

/// Validates a file header, and returns the bytes after it.
pub(super) fn check_head<'a>(
    path: &Path,
    bytes: &'a [u8],
    name: &[u8; 8],
) -> Result<&'a [u8], RaftStartError> {
    let foreign = || RaftStartError::Foreign { path: path.to_owned() };
    let rest = bytes.strip_prefix(name).ok_or_else(foreign)?;
    let (version, rest) = rest.split_first_chunk().ok_or_else(foreign)?;
    match u32::from_le_bytes(*version) {
        VERSION => Ok(rest),
        version => Err(RaftStartError::Newer { path: path.to_owned(), version, known: VERSION }),
    }
}

/// Splits the CRC-32C off the end of `bytes` and checks it.
pub(super) fn check_crc(bytes: &[u8]) -> Option<&[u8]> {
    let (body, crc) = bytes.split_last_chunk::<4>()?;
    (crc32c::crc32c(body) == u32::from_le_bytes(*crc)).then_some(body)
}

/// Appends the CRC-32C of `bytes[from..]`.
pub(super) fn put_crc(bytes: &mut Vec<u8>, from: usize) {
    let crc = crc32c::crc32c(bytes.get(from..).unwrap_or(&[]));
    bytes.extend_from_slice(&crc.to_le_bytes());
}
