//! The source of record bytes: a slice, or a decompressor that returns them piece by piece. One parser reads
//! both, so that the same rules hold for compressed and plain batches.

use crate::compression::{CompressionError, Decompressor};
use crate::fault::RecordFault;
use crate::varint::{unzigzag32, unzigzag64};

/// Why the next record could not be read.
#[derive(Debug)]
pub(crate) enum SourceError {
    /// The records are malformed.
    Fault(RecordFault),
    /// The bytes could not be decompressed. Boxed to keep results of the hot path small.
    Compression(Box<CompressionError>),
}

impl From<RecordFault> for SourceError {
    fn from(fault: RecordFault) -> Self {
        SourceError::Fault(fault)
    }
}

/// A forward-only byte stream.
pub(crate) trait RecordSource {
    /// Bytes read or skipped so far.
    fn position(&self) -> u64;

    /// The next byte.
    fn byte(&mut self) -> Result<u8, SourceError>;

    /// Skips `count` bytes.
    fn skip(&mut self, count: u64) -> Result<(), SourceError>;

    /// True if no byte is left.
    fn at_end(&mut self) -> Result<bool, SourceError>;

    /// The next bytes, as far as they are in memory.
    fn buffered(&self) -> &[u8];

    /// The next record.
    #[inline(always)]
    fn record(&mut self) -> Result<RecordShape, SourceError>
    where
        Self: Sized,
    {
        read_record(self)
    }

    /// A varint of 32 bits. More than 32 bits are an error, because readers treat them differently.
    #[inline(always)]
    fn varint32(&mut self) -> Result<i32, SourceError> {
        let first = self.byte()?;
        if first < 0x80 {
            return Ok(unzigzag32(u32::from(first)));
        }
        let mut value = u32::from(first & 0x7f);
        let mut shift = 7;
        loop {
            let byte = self.byte()?;
            if shift == 28 && byte > 0x0f {
                return Err(RecordFault::Varint { bits: 32 }.into());
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(unzigzag32(value));
            }
            shift += 7;
        }
    }

    /// A varint of 64 bits, with the same rule.
    #[inline(always)]
    fn varint64(&mut self) -> Result<i64, SourceError> {
        let first = self.byte()?;
        if first < 0x80 {
            return Ok(unzigzag64(u64::from(first)));
        }
        let mut value = u64::from(first & 0x7f);
        let mut shift = 7;
        loop {
            let byte = self.byte()?;
            if shift == 63 && byte > 0x01 {
                return Err(RecordFault::Varint { bits: 64 }.into());
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(unzigzag64(value));
            }
            shift += 7;
        }
    }
}

/// Bytes that are all in memory.
pub(crate) struct SliceSource<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> SliceSource<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, position: 0 }
    }

    /// Splits off the next `count` bytes as a separate source, whose positions continue from here.
    #[inline(always)]
    pub(crate) fn split(&mut self, count: usize) -> Result<SliceSource<'a>, SourceError> {
        if count > self.remaining() {
            return Err(RecordFault::Incomplete.into());
        }
        let start = self.position;
        self.position += count;
        let bytes = self.bytes.get(..self.position).ok_or(RecordFault::Incomplete)?;
        Ok(SliceSource { bytes, position: start })
    }

    /// Returns the number of remaining bytes.
    #[inline(always)]
    pub(crate) fn remaining(&self) -> usize {
        self.bytes.len() - self.position
    }
}

impl RecordSource for SliceSource<'_> {
    #[inline(always)]
    fn position(&self) -> u64 {
        self.position as u64
    }

    #[inline(always)]
    fn byte(&mut self) -> Result<u8, SourceError> {
        let byte = *self.bytes.get(self.position).ok_or(RecordFault::Incomplete)?;
        self.position += 1;
        Ok(byte)
    }

    #[inline(always)]
    fn skip(&mut self, count: u64) -> Result<(), SourceError> {
        if count > self.remaining() as u64 {
            return Err(RecordFault::Incomplete.into());
        }
        // At most the slice's length.
        self.position += count as usize;
        Ok(())
    }

    #[inline(always)]
    fn at_end(&mut self) -> Result<bool, SourceError> {
        Ok(self.position >= self.bytes.len())
    }

    #[inline(always)]
    fn buffered(&self) -> &[u8] {
        self.bytes.get(self.position..).unwrap_or_default()
    }

    #[inline(always)]
    fn record(&mut self) -> Result<RecordShape, SourceError> {
        read_record_in_slice(self)
    }
}

/// The output of a decompressor.
pub(crate) struct DecompressedSource<'a> {
    decompressor: Decompressor<'a>,
    /// Size of all pieces before the current one.
    piece_start: u64,
    /// Position in the current piece.
    at: usize,
}

impl<'a> DecompressedSource<'a> {
    pub(crate) fn new(decompressor: Decompressor<'a>) -> Self {
        Self { decompressor, piece_start: 0, at: 0 }
    }

    /// Moves on from a piece that has been read completely; false at the end.
    fn advance(&mut self) -> Result<bool, SourceError> {
        self.piece_start += self.at as u64;
        self.at = 0;
        self.decompressor.advance().map_err(|error| SourceError::Compression(Box::new(error)))
    }
}

impl RecordSource for DecompressedSource<'_> {
    fn position(&self) -> u64 {
        self.piece_start + self.at as u64
    }

    #[inline]
    fn byte(&mut self) -> Result<u8, SourceError> {
        if self.at_end()? {
            return Err(RecordFault::Incomplete.into());
        }
        let byte = *self.decompressor.piece().get(self.at).ok_or(RecordFault::Incomplete)?;
        self.at += 1;
        Ok(byte)
    }

    fn skip(&mut self, count: u64) -> Result<(), SourceError> {
        let mut left = count;
        while left > 0 {
            if self.at_end()? {
                return Err(RecordFault::Incomplete.into());
            }
            let step = left.min((self.decompressor.piece().len() - self.at) as u64);
            // At most the piece's length.
            self.at += step as usize;
            left -= step;
        }
        Ok(())
    }

    #[inline]
    fn at_end(&mut self) -> Result<bool, SourceError> {
        Ok(self.at == self.decompressor.piece().len() && !self.advance()?)
    }

    fn buffered(&self) -> &[u8] {
        self.decompressor.piece().get(self.at..).unwrap_or_default()
    }
}

/// The positions of one record's parts, relative to the start of the first record.
#[derive(Clone, Copy)]
pub(crate) struct RecordShape {
    pub end: u64,
    pub attributes: u8,
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    /// Position and length; `None` for null.
    pub key: Option<(u64, u64)>,
    pub value: Option<(u64, u64)>,
    pub header_count: i32,
    pub headers_start: u64,
}

/// Reads one record and checks all of its lengths.
#[inline(always)]
fn read_record<S: RecordSource>(source: &mut S) -> Result<RecordShape, SourceError> {
    let length = source.varint32()?;
    let length = u64::try_from(length).map_err(|_| RecordFault::Length { field: "record", length })?;
    let start = source.position();
    let shape = read_fields(source)?;
    if shape.end - start != length {
        return Err(RecordFault::Size { stated: length, actual: shape.end - start }.into());
    }
    Ok(shape)
}

/// Like [`read_record`], but locates the next record from this one's length instead of its fields, so that the CPU can
/// start on the next record earlier.
#[inline(always)]
pub(crate) fn read_record_in_slice(source: &mut SliceSource<'_>) -> Result<RecordShape, SourceError> {
    let length = source.varint32()?;
    let length = usize::try_from(length).map_err(|_| RecordFault::Length { field: "record", length })?;
    let mut record = source.split(length)?;
    let shape = read_fields(&mut record)?;
    if !record.at_end()? {
        let left = record.remaining() as u64;
        return Err(RecordFault::Size { stated: length as u64, actual: length as u64 - left }.into());
    }
    Ok(shape)
}

#[inline(always)]
fn read_fields<S: RecordSource>(source: &mut S) -> Result<RecordShape, SourceError> {
    let attributes = source.byte()?;
    let timestamp_delta = source.varint64()?;
    let offset_delta = source.varint32()?;
    let key = read_nullable(source, "key")?;
    let value = read_nullable(source, "value")?;
    let header_count = source.varint32()?;
    if header_count < 0 {
        return Err(RecordFault::Length { field: "header list", length: header_count }.into());
    }
    let headers_start = source.position();
    for _ in 0..header_count {
        read_header(source)?;
    }
    let end = source.position();
    Ok(RecordShape {
        end,
        attributes,
        timestamp_delta,
        offset_delta,
        key,
        value,
        header_count,
        headers_start,
    })
}

#[inline(always)]
fn read_nullable<S: RecordSource>(
    source: &mut S,
    field: &'static str,
) -> Result<Option<(u64, u64)>, SourceError> {
    let length = source.varint32()?;
    if length < 0 {
        return if length == -1 { Ok(None) } else { Err(RecordFault::Length { field, length }.into()) };
    }
    let at = source.position();
    source.skip(length as u64)?;
    Ok(Some((at, length as u64)))
}

pub(crate) type Span = (u64, u64);

pub(crate) fn read_header<S: RecordSource>(source: &mut S) -> Result<(Span, Option<Span>), SourceError> {
    let key = read_nullable(source, "header key")?
        .ok_or(RecordFault::Length { field: "header key", length: -1 })?;
    Ok((key, read_nullable(source, "header value")?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Compression, compress, varint};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn varints_round_trip(value in any::<i64>(), small in any::<i32>()) {
            let mut out = Vec::new();
            varint::put(&mut out, value);
            prop_assert_eq!(out.len(), varint::size(value));
            let first = out.len();
            varint::put(&mut out, i64::from(small));
            prop_assert_eq!(out.len() - first, varint::size(i64::from(small)));
            let mut slice = SliceSource::new(&out);
            prop_assert_eq!(slice.varint64().unwrap(), value);
            prop_assert_eq!(slice.varint32().unwrap(), small);
            // Each of these streams is one piece.
            let streams = out.chunks(3).flat_map(|piece| compress(Compression::Snappy.into(), piece).unwrap());
            let streams: Vec<u8> = streams.collect();
            let mut read = DecompressedSource::new(Decompressor::new(Compression::Snappy, &streams, 15).unwrap());
            prop_assert_eq!(read.varint64().unwrap(), value);
            prop_assert_eq!(read.varint32().unwrap(), small);
            prop_assert!(read.at_end().unwrap());
        }
    }

    #[test]
    fn overlong_varints_are_faults() {
        let too_many = [0xff, 0xff, 0xff, 0xff, 0x1f];
        assert!(SliceSource::new(&too_many).varint32().is_err());
        let endless = [0xff; 11];
        assert!(SliceSource::new(&endless).varint64().is_err());
        assert!(SliceSource::new(&endless[..2]).varint64().is_err());
        let edge = [0xff, 0xff, 0xff, 0xff, 0x0f];
        assert_eq!(SliceSource::new(&edge).varint32().unwrap(), i32::MIN);
    }
}
