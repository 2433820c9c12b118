//! The codecs of the batch format: gzip, snappy, lz4 and zstd (KIP-110). Decompression stops at a limit for
//! its output, so that a small batch can't use much memory.

mod decompressor;
mod lz4;
mod snappy;
mod zstd_stream;

use std::fmt;
use std::io::{self, Write};
use std::str::FromStr;

pub(crate) use decompressor::Decompressor;

/// The setting that bounds how many bytes one batch may decompress to.
pub const MAX_DECOMPRESSED_BYTES_KEY: &str = "max.decompressed.bytes";

/// Default of [`MAX_DECOMPRESSED_BYTES_KEY`]: 128 MiB.
pub const DEFAULT_MAX_DECOMPRESSED_BYTES: usize = 128 << 20;

/// The largest zstd window that is decoded, as a power of two. This is zstd's own default. Memory for a
/// window is only used as output fills it, so the output limit limits the memory too.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;

/// Blocks of an lz4 frame, as Kafka's own clients write them.
const LZ4_BLOCK: lz4_flex::frame::BlockSize = lz4_flex::frame::BlockSize::Max64KB;

/// How the records of a batch are compressed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// gzip, id 1.
    Gzip,
    /// Snappy, id 2: with Xerial framing, as the Java client writes it, or as one raw block.
    Snappy,
    /// LZ4 frames, id 3.
    Lz4,
    /// Zstandard, id 4; in Produce requests from version 7 on.
    Zstd,
}

impl Compression {
    /// Every codec, by id.
    pub const ALL: [Compression; 5] =
        [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    /// Returns the codec's id in a batch's attributes.
    pub const fn id(self) -> u8 {
        match self {
            Compression::None => 0,
            Compression::Gzip => 1,
            Compression::Snappy => 2,
            Compression::Lz4 => 3,
            Compression::Zstd => 4,
        }
    }

    /// Returns the codec with this id.
    pub const fn from_id(id: u8) -> Option<Self> {
        match id {
            0 => Some(Compression::None),
            1 => Some(Compression::Gzip),
            2 => Some(Compression::Snappy),
            3 => Some(Compression::Lz4),
            4 => Some(Compression::Zstd),
            _ => None,
        }
    }

    /// Returns the name in Kafka's settings: `none` for no compression, which a topic's `compression.type` calls
    /// `uncompressed`.
    pub const fn name(self) -> &'static str {
        match self {
            Compression::None => "none",
            Compression::Gzip => "gzip",
            Compression::Snappy => "snappy",
            Compression::Lz4 => "lz4",
            Compression::Zstd => "zstd",
        }
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An invalid codec name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid compression type {0:?}: expected none (or uncompressed), gzip, snappy, lz4 or zstd")]
pub struct UnknownCompression(pub String);

impl FromStr for Compression {
    type Err = UnknownCompression;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "none" | "uncompressed" => Ok(Compression::None),
            "gzip" => Ok(Compression::Gzip),
            "snappy" => Ok(Compression::Snappy),
            "lz4" => Ok(Compression::Lz4),
            "zstd" => Ok(Compression::Zstd),
            _ => Err(UnknownCompression(text.to_owned())),
        }
    }
}

/// A codec with its level.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Encoding {
    /// The codec.
    pub compression: Compression,
    /// gzip 1 to 9, zstd -131072 to 22; the codec's default if `None`. Snappy and lz4 have no levels.
    pub level: Option<i32>,
}

impl From<Compression> for Encoding {
    fn from(compression: Compression) -> Self {
        Self { compression, level: None }
    }
}

/// Why bytes could not be compressed or decompressed.
#[derive(Debug, thiserror::Error)]
pub enum CompressionError {
    /// The output would be larger than allowed.
    #[error(
        "decompressed records exceed the limit of {limit} bytes ({MAX_DECOMPRESSED_BYTES_KEY}): send \
         smaller batches or raise the setting"
    )]
    Limit {
        /// The limit in bytes.
        limit: usize,
    },
    /// The input is not valid for the codec.
    #[error("corrupt {compression} data: {reason}")]
    Corrupt {
        /// The codec.
        compression: Compression,
        /// The decoder's error message.
        reason: String,
    },
    /// The codec itself failed.
    #[error("compression failed: {0}")]
    Failed(io::Error),
}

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
