//! The codecs of the batch format: gzip, snappy, lz4 and zstd (KIP-110). Decompression stops at a limit for
//! its output, so that a small batch can't use much memory.

mod codec;
mod decoder;
mod decompressor;
mod lz4;
mod snappy;
mod zstd_stream;

use std::io::{self, Write};

pub use codec::{
    Compression, CompressionError, DEFAULT_MAX_DECOMPRESSED_BYTES, Encoding, MAX_DECOMPRESSED_BYTES_KEY,
    UnknownCompression,
};
pub(crate) use decompressor::Decompressor;

#[cfg(test)]
use codec::ZSTD_WINDOW_LOG_MAX;

/// Blocks of an lz4 frame, as Kafka's own clients write them.
const LZ4_BLOCK: lz4_flex::frame::BlockSize = lz4_flex::frame::BlockSize::Max64KB;

/// Compresses `data`. Snappy gets Xerial's framing, and lz4 is a frame of independent blocks. Every client
/// can read these.
///
/// # Errors
/// [`CompressionError::Failed`] if the codec fails, for example because of an unknown level.
pub fn compress(encoding: Encoding, data: &[u8]) -> Result<Vec<u8>, CompressionError> {
    let out = Vec::with_capacity(data.len() / 2 + 64);
    match encoding.compression {
        Compression::None => Ok(data.to_vec()),
        Compression::Gzip => {
            let level = match encoding.level.and_then(|level| u32::try_from(level).ok()) {
                Some(level) => flate2::Compression::new(level.min(9)),
                None => flate2::Compression::default(),
            };
            let mut encoder = flate2::write::GzEncoder::new(out, level);
            encoder.write_all(data).and_then(|()| encoder.finish()).map_err(CompressionError::Failed)
        }
        Compression::Snappy => snappy::compress(data),
        Compression::Lz4 => {
            let info = lz4_flex::frame::FrameInfo::new()
                .block_mode(lz4_flex::frame::BlockMode::Independent)
                .block_size(LZ4_BLOCK);
            let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, out);
            encoder.write_all(data).map_err(CompressionError::Failed)?;
            encoder.finish().map_err(|e| CompressionError::Failed(io::Error::other(e)))
        }
        Compression::Zstd => {
            let level = encoding.level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL);
            zstd::bulk::compress(data, level).map_err(CompressionError::Failed)
        }
    }
}

/// Returns whether every client can read `data`, given that [`decompress`] can. Java clients only read lz4 frames with
/// independent blocks and an end mark, and librdkafka fails on bytes after the frame.
pub(crate) fn is_for_every_client(compression: Compression, data: &[u8]) -> bool {
    compression != Compression::Lz4 || lz4::is_one_plain_frame(data)
}

/// Decompresses `data` to at most `limit` bytes.
///
/// # Errors
/// [`CompressionError::Limit`] when the output exceeds the limit, [`CompressionError::Corrupt`].
pub fn decompress(compression: Compression, data: &[u8], limit: usize) -> Result<Vec<u8>, CompressionError> {
    let mut out = Vec::with_capacity(data.len().saturating_mul(3).min(limit));
    let mut decompressor = Decompressor::new(compression, data, limit)?;
    while decompressor.advance()? {
        let piece = decompressor.piece();
        out.try_reserve(piece.len()).map_err(|error| CompressionError::Failed(error.into()))?;
        out.extend_from_slice(piece);
    }
    Ok(out)
}

#[cfg(test)]
mod tests;
