//! Snappy as Kafka's clients write it. Most use the framing of Xerial's Java library: a header of 16 bytes,
//! then blocks that each begin with their length. Others send one raw block.

use std::io;

use super::codec::{Compression, CompressionError};
use super::decoder::{Decoder, room};

/// Magic number of a framed stream. Two 4-byte version numbers follow.
const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const FRAME_HEADER_SIZE: usize = 16;
const VERSION: u32 = 1;

/// Input bytes per block, as in the Java client.
const BLOCK_SIZE: usize = 32 << 10;

/// The largest possible ratio of output to input. Snappy's densest element encodes 64 bytes in 3.
const EXPANSION_MAX: usize = 22;

pub(super) fn compress(data: &[u8]) -> Result<Vec<u8>, CompressionError> {
    let failed = |e: snap::Error| CompressionError::Failed(io::Error::other(e));
    let mut out = Vec::with_capacity(FRAME_HEADER_SIZE + data.len() / 2 + 64);
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&VERSION.to_be_bytes());
    out.extend_from_slice(&VERSION.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    let mut block = vec![0; snap::raw::max_compress_len(BLOCK_SIZE.min(data.len()))];
    for chunk in data.chunks(BLOCK_SIZE) {
        let size = encoder.compress(chunk, &mut block).map_err(failed)?;
        out.extend_from_slice(&(size as u32).to_be_bytes());
        out.extend_from_slice(block.get(..size).unwrap_or_default());
    }
    Ok(out)
}

/// Decodes block by block. No block may decompress to more than `limit` bytes.
pub(super) struct SnappyDecoder<'a> {
    rest: &'a [u8],
    framed: bool,
    limit: usize,
}

impl<'a> SnappyDecoder<'a> {
    pub(super) fn new(data: &'a [u8], limit: usize) -> Self {
        let (rest, framed) = match strip_header(data) {
            Some(blocks) => (blocks, true),
            None => (data, false),
        };
        Self { rest, framed, limit }
    }

    /// Splits the next block off the input. Returns `None` at the end.
    fn next_block(&mut self) -> Result<Option<&'a [u8]>, CompressionError> {
        if !self.framed {
            let block = std::mem::take(&mut self.rest);
            return Ok((!block.is_empty()).then_some(block));
        }
        // Concatenated streams form one stream.
        while let Some(rest) = strip_header(self.rest) {
            self.rest = rest;
        }
        if self.rest.is_empty() {
            return Ok(None);
        }
        let Some((length, rest)) = self.rest.split_first_chunk::<4>() else {
            return Err(corrupt("incomplete block length"));
        };
        let length = u32::from_be_bytes(*length) as usize;
        let Some((block, rest)) = rest.split_at_checked(length) else {
            return Err(corrupt("incomplete block"));
        };
        self.rest = rest;
        Ok(Some(block))
    }

    fn decompress(&self, block: &[u8], buffer: &mut Vec<u8>) -> Result<usize, CompressionError> {
        let size = snap::raw::decompress_len(block).map_err(|e| corrupt(&e.to_string()))?;
        if size > block.len().saturating_mul(EXPANSION_MAX) {
            return Err(corrupt("a block declares an impossible decompressed size"));
        }
        if size > self.limit {
            return Err(CompressionError::Limit { limit: self.limit });
        }
        snap::raw::Decoder::new().decompress(block, room(buffer, size)).map_err(|e| corrupt(&e.to_string()))
    }
}

impl Decoder for SnappyDecoder<'_> {
    fn decode(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        while let Some(block) = self.next_block().map_err(io::Error::other)? {
            let size = self.decompress(block, buffer).map_err(io::Error::other)?;
            if size > 0 {
                return Ok(size);
            }
        }
        Ok(0)
    }
}

fn strip_header(data: &[u8]) -> Option<&[u8]> {
    data.strip_prefix(&MAGIC)?.get(FRAME_HEADER_SIZE - MAGIC.len()..)
}

fn corrupt(reason: &str) -> CompressionError {
    CompressionError::Corrupt { compression: Compression::Snappy, reason: reason.to_owned() }
}
