//! The interface of a codec's decoder.

use std::io;
use std::io::Read;

/// Size of a piece for the decoders that do not return whole blocks.
const PIECE_SIZE: usize = 64 << 10;

/// A codec's decoder.
pub(super) trait Decoder {
    /// Writes the next piece to the start of `buffer`, and returns its size, or 0 at the end. The buffer holds bytes
    /// of earlier batches.
    fn decode(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize>;
}

impl<R: Read> Decoder for R {
    fn decode(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        self.read(room(buffer, PIECE_SIZE))
    }
}

/// Returns the first `size` bytes of `buffer`, after replacing it if it is too small.
pub(super) fn room(buffer: &mut Vec<u8>, size: usize) -> &mut [u8] {
    if buffer.len() < size {
        *buffer = vec![0; size];
    }
    buffer.get_mut(..size).unwrap_or_default()
}
