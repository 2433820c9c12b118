//! The names and ids of the codecs, their limits and their errors.

use std::fmt;
use std::io;
use std::str::FromStr;

/// The setting that bounds how many bytes one batch may decompress to.
pub const MAX_DECOMPRESSED_BYTES_KEY: &str = "max.decompressed.bytes";

/// Default of [`MAX_DECOMPRESSED_BYTES_KEY`]: 128 MiB.
pub const DEFAULT_MAX_DECOMPRESSED_BYTES: usize = 128 << 20;

/// The largest zstd window that is decoded, as a power of two. This is zstd's own default. Memory for a
/// window is only used as output fills it, so the output limit limits the memory too.
pub(super) const ZSTD_WINDOW_LOG_MAX: u32 = 27;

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

/// An invalid codec name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid compression type {0:?}: expected none (or uncompressed), gzip, snappy, lz4 or zstd")]
pub struct UnknownCompression(pub String);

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
