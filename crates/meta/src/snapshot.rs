//! The snapshot file format: a header, the image length, its CRC-32C, and the image.

use std::path::Path;

use crate::image::Image;
use crate::store_error::{StoreError, check_head};

/// The magic and the format version. They are followed by the length (8 bytes) and CRC-32C (4), little-endian, and the
/// image.
const HEAD: [u8; 12] = *b"CHRONSNP\x01\0\0\0";

pub(crate) fn encode(image: &Image) -> Vec<u8> {
    let body = image.encode();
    let mut bytes = Vec::with_capacity(HEAD.len() + 12 + body.len());
    bytes.extend_from_slice(&HEAD);
    bytes.extend_from_slice(&(body.len() as u64).to_le_bytes());
    bytes.extend_from_slice(&crc32c::crc32c(&body).to_le_bytes());
    bytes.extend_from_slice(&body);
    bytes
}

/// Decodes the output of [`encode`], read from the file at `path`.
pub(crate) fn decode(path: &Path, bytes: &[u8]) -> Result<Image, StoreError> {
    check_head(path, bytes, HEAD)?;
    let damaged = |problem: &str| StoreError::Damaged {
        path: path.to_owned(),
        position: 12,
        problem: problem.to_owned(),
    };
    let body = bytes.get(HEAD.len() + 12..).ok_or_else(|| damaged("the file is truncated"))?;
    let length = bytes.get(12..20).and_then(|field| field.try_into().ok()).map(u64::from_le_bytes);
    let crc = bytes.get(20..24).and_then(|field| field.try_into().ok()).map(u32::from_le_bytes);
    if length != Some(body.len() as u64) {
        return Err(damaged("the file length does not match its header"));
    }
    if crc != Some(crc32c::crc32c(body)) {
        return Err(damaged("CRC mismatch"));
    }
    Image::decode(body).map_err(|source| StoreError::Unreadable {
        path: path.to_owned(),
        position: 24,
        source,
    })
}
