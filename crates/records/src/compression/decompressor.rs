//! Decompresses piece by piece into a buffer that each thread reuses, so that a batch needs no zeroing or copying.

use std::cell::Cell;

use super::codec::{Compression, CompressionError};
use super::decoder::Decoder;
use super::lz4::Lz4Decoder;
use super::snappy::SnappyDecoder;
use super::zstd_stream::ZstdDecoder;

/// A buffer larger than this is not reused, so that one large block does not occupy memory permanently. It is the
/// largest block of an lz4 frame.
const KEEP_MAX: usize = 4 << 20;

thread_local! {
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Decompresses the records of one batch, up to a limit.
pub(crate) struct Decompressor<'a> {
    decoder: Box<dyn Decoder + 'a>,
    compression: Compression,
    limit: usize,
    left: usize,
    buffer: Vec<u8>,
    piece_size: usize,
}

impl<'a> Decompressor<'a> {
    pub(crate) fn new(
        compression: Compression,
        data: &'a [u8],
        limit: usize,
    ) -> Result<Self, CompressionError> {
        let decoder: Box<dyn Decoder> = match compression {
            Compression::None => Box::new(data),
            Compression::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(data)),
            Compression::Snappy => Box::new(SnappyDecoder::new(data, limit)),
            Compression::Lz4 => match Lz4Decoder::new(data) {
                Some(decoder) => Box::new(decoder),
                // Linked blocks and legacy frames, which are recompressed anyway, and invalid headers.
                None => Box::new(lz4_flex::frame::FrameDecoder::new(data)),
            },
            Compression::Zstd => Box::new(ZstdDecoder::new(data)?),
        };
        Ok(Self { decoder, compression, limit, left: limit, buffer: SPARE.take(), piece_size: 0 })
    }

    /// The current piece, which is empty before the first [`Decompressor::advance`].
    #[inline(always)]
    pub(crate) fn piece(&self) -> &[u8] {
        self.buffer.get(..self.piece_size).unwrap_or_default()
    }

    /// Decompresses the next piece. Returns false at the end, after which it must not be called again.
    pub(crate) fn advance(&mut self) -> Result<bool, CompressionError> {
        self.piece_size = 0;
        let size = self.decoder.decode(&mut self.buffer).map_err(|error| {
            error.downcast::<CompressionError>().unwrap_or_else(|error| CompressionError::Corrupt {
                compression: self.compression,
                reason: error.to_string(),
            })
        })?;
        self.left = self.left.checked_sub(size).ok_or(CompressionError::Limit { limit: self.limit })?;
        self.piece_size = size;
        Ok(size > 0)
    }
}

impl Drop for Decompressor<'_> {
    fn drop(&mut self) {
        if self.buffer.capacity() <= KEEP_MAX {
            SPARE.set(std::mem::take(&mut self.buffer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decompress;

    #[test]
    fn a_thread_keeps_only_a_small_buffer() {
        for (size, kept) in [(10, 10), (KEEP_MAX, KEEP_MAX), (10, KEEP_MAX), (KEEP_MAX + 1, 0)] {
            let block = snap::raw::Encoder::new().compress_vec(&vec![7; size]).unwrap();
            assert_eq!(decompress(Compression::Snappy, &block, size).unwrap().len(), size);
            let spare = SPARE.take();
            assert_eq!(spare.capacity(), kept, "after {size} bytes");
            SPARE.set(spare);
        }
    }
}
