//! Decodes an lz4 frame of independent blocks, which is what Kafka's clients write.
//!
//! `lz4_flex`'s frame decoder allocates and zeroes a whole block of up to 4 MiB for each frame, and copies its input
//! and its output. This one uses only its block decoder, and accepts the same frames.

use std::hash::Hasher;
use std::io::{self, Read};

use lz4_flex::block::decompress_into;
use lz4_flex::frame::Error;
use twox_hash::XxHash32;

use super::decoder::{Decoder, room};

/// Magic number of a frame. The flags follow.
const MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();

const VERSION_1: u8 = 0x40;
const INDEPENDENT_BLOCKS: u8 = 0x20;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;

/// The bit in a block's length that marks it as uncompressed.
const UNCOMPRESSED: u32 = 1 << 31;

/// Returns whether `data` is exactly one complete frame of independent blocks. Its contents are not checked.
pub(super) fn is_one_plain_frame(data: &[u8]) -> bool {
    let after_frame = || {
        let Lz4Decoder { mut rest, has_block_checksums, content_hasher, .. } = Lz4Decoder::new(data)?;
        let checksum_size = |is_present| if is_present { 4 } else { 0 };
        loop {
            rest = match u32::from_le_bytes(take(&mut rest).ok()?) {
                0 => return rest.get(checksum_size(content_hasher.is_some())..),
                // Decoders disagree about whether an empty block ends the frame.
                UNCOMPRESSED => return None,
                length => {
                    rest.get((length & !UNCOMPRESSED) as usize + checksum_size(has_block_checksums)..)?
                }
            };
        }
    };
    after_frame().is_some_and(<[u8]>::is_empty)
}

/// Decodes one frame, block by block.
pub(super) struct Lz4Decoder<'a> {
    rest: &'a [u8],
    block_size_max: usize,
    has_block_checksums: bool,
    stated_size: Option<u64>,
    decoded_size: u64,
    /// Present if the frame ends with a checksum of its content.
    content_hasher: Option<XxHash32>,
}

impl<'a> Lz4Decoder<'a> {
    /// Returns `None` unless `data` begins with a valid header for independent blocks without a dictionary.
    pub(super) fn new(data: &'a [u8]) -> Option<Self> {
        let header = data.strip_prefix(&MAGIC)?;
        let (&[flags, block_size], mut rest) = header.split_first_chunk()?;
        if flags & !(BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM) != VERSION_1 | INDEPENDENT_BLOCKS {
            return None;
        }
        let block_size_max = match block_size {
            0x40 => 64 << 10,
            0x50 => 256 << 10,
            0x60 => 1 << 20,
            0x70 => 4 << 20,
            _ => return None,
        };
        let stated_size = match flags & CONTENT_SIZE {
            0 => None,
            _ => Some(u64::from_le_bytes(take(&mut rest).ok()?)),
        };
        let checksum = (XxHash32::oneshot(0, header.get(..header.len() - rest.len())?) >> 8) as u8;
        Some(Self {
            rest: rest.strip_prefix(&[checksum])?,
            block_size_max,
            has_block_checksums: flags & BLOCK_CHECKSUMS != 0,
            stated_size,
            decoded_size: 0,
            content_hasher: (flags & CONTENT_CHECKSUM != 0).then(|| XxHash32::with_seed(0)),
        })
    }

    /// Splits a block and its checksum off the input.
    fn block(&mut self, length: usize) -> io::Result<&'a [u8]> {
        if length > self.block_size_max {
            return Err(Error::BlockTooBig.into());
        }
        let incomplete = || io::Error::new(io::ErrorKind::UnexpectedEof, "incomplete block");
        let block = self.rest.split_off(..length).ok_or_else(incomplete)?;
        if self.has_block_checksums && take(&mut self.rest)? != XxHash32::oneshot(0, block).to_le_bytes() {
            return Err(Error::BlockChecksumError.into());
        }
        Ok(block)
    }

    /// Checks the size and the checksum of the content, after the end mark.
    fn finish(&mut self) -> io::Result<()> {
        if let Some(expected) = self.stated_size.filter(|&size| size != self.decoded_size) {
            return Err(Error::ContentLengthError { expected, actual: self.decoded_size }.into());
        }
        if let Some(hasher) = &self.content_hasher
            && take(&mut self.rest)? != hasher.finish_32().to_le_bytes()
        {
            return Err(Error::ContentChecksumError.into());
        }
        Ok(())
    }
}

impl Decoder for Lz4Decoder<'_> {
    fn decode(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        // `lz4_flex` accepts a frame without an end mark, so stored batches may lack one.
        let Ok(length) = take(&mut self.rest).map(u32::from_le_bytes) else {
            return Ok(0);
        };
        if length == 0 {
            return self.finish().map(|()| 0);
        }
        let mut block = self.block((length & !UNCOMPRESSED) as usize)?;
        let output = room(buffer, self.block_size_max);
        let size = match length & UNCOMPRESSED {
            0 => decompress_into(block, output).map_err(Error::DecompressionError)?,
            _ => block.read(output)?,
        };
        self.decoded_size += size as u64;
        if let Some(hasher) = &mut self.content_hasher {
            hasher.write(output.get(..size).unwrap_or_default());
        }
        Ok(size)
    }
}

/// Splits `N` bytes off `rest`.
fn take<const N: usize>(rest: &mut &[u8]) -> io::Result<[u8; N]> {
    let incomplete = || io::Error::new(io::ErrorKind::UnexpectedEof, "incomplete frame");
    let (bytes, after) = rest.split_first_chunk().ok_or_else(incomplete)?;
    *rest = after;
    Ok(*bytes)
}

#[cfg(test)]
mod tests;
