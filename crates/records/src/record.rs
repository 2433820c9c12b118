//! The records inside a batch: one shared parser, and a zero-copy view.

use std::borrow::Cow;

use chronik_base::Timestamp;

use crate::compression::CompressionError;
use crate::header::{BatchHeader, TimestampType};
use crate::source::{RecordSource, SliceSource, SourceError};

/// A defect in a record's encoding.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordFault {
    /// The record is incomplete.
    #[error("the record is incomplete")]
    Incomplete,
    /// A varint with more bits than its type has.
    #[error("a varint has more than {bits} bits")]
    Varint {
        /// Bits of the type: 32 or 64.
        bits: u32,
    },
    /// A length below zero, or below -1 where -1 means null.
    #[error("invalid {field} length {length}")]
    Length {
        /// The field that the length belongs to.
        field: &'static str,
        /// The declared length.
        length: i32,
    },
    /// The size of the fields differs from the record's declared length.
    #[error("the record declares {stated} bytes but its fields have {actual}")]
    Size {
        /// The record's own length field.
        stated: u64,
        /// The actual size of the fields.
        actual: u64,
    },
    /// The offset is out of order.
    #[error("invalid offset delta {found}, expected {lowest} to {highest}")]
    OffsetDelta {
        /// The delta in the record.
        found: i32,
        /// The smallest valid delta after the previous record.
        lowest: i32,
        /// The largest valid delta in the batch.
        highest: i32,
    },
    /// The timestamp does not fit into 64 bits.
    #[error("timestamp delta {delta} is out of range for base timestamp {base}")]
    Timestamp {
        /// The batch's base timestamp in milliseconds.
        base: Timestamp,
        /// The record's delta in milliseconds.
        delta: i64,
    },
    /// More bytes follow after the last record.
    #[error("trailing bytes after the last record of the batch")]
    TrailingBytes,
}

/// Why the records of a batch cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RecordsError {
    /// A record is malformed.
    #[error("record {index} of the batch at offset {base_offset}: {fault}")]
    Record {
        /// Position of the record in its batch, from 0.
        index: usize,
        /// Base offset of the batch.
        base_offset: i64,
        /// The defect.
        fault: RecordFault,
    },
    /// The number of records is below zero.
    #[error("the batch at offset {base_offset} has invalid record count {count}")]
    Count {
        /// Base offset of the batch.
        base_offset: i64,
        /// The count in its header.
        count: i32,
    },
    /// The codec id is unassigned.
    #[error("the batch at offset {base_offset} has unknown compression type {id}")]
    UnknownCompression {
        /// Base offset of the batch.
        base_offset: i64,
        /// The number in the attributes, 5 to 7.
        id: u8,
    },
    /// The records cannot be decompressed.
    #[error("the batch at offset {base_offset}: {error}")]
    Compression {
        /// Base offset of the batch.
        base_offset: i64,
        /// The codec's error.
        error: CompressionError,
    },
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
pub(crate) fn read_record<S: RecordSource>(source: &mut S) -> Result<RecordShape, SourceError> {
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

type Span = (u64, u64);

fn read_header<S: RecordSource>(source: &mut S) -> Result<(Span, Option<Span>), SourceError> {
    let key = read_nullable(source, "header key")?
        .ok_or(RecordFault::Length { field: "header key", length: -1 })?;
    Ok((key, read_nullable(source, "header value")?))
}

fn span(bytes: &[u8], (at, length): Span) -> &[u8] {
    // The parser has already validated this range.
    bytes.get(at as usize..(at + length) as usize).unwrap_or_default()
}

/// One record. It borrows everything from its batch, or from the batch's decompressed bytes.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// Its offset in the partition.
    pub offset: i64,
    /// Its offset relative to the batch's base offset.
    pub offset_delta: i32,
    /// Its timestamp in milliseconds since the Unix epoch, -1 for none.
    pub timestamp: Timestamp,
    /// The record's attribute byte; the format defines no bit of it.
    pub attributes: u8,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value; `None` is a tombstone in a compacted topic.
    pub value: Option<&'a [u8]>,
    /// Its headers.
    pub headers: Headers<'a>,
    /// All of its bytes as they are in the batch, its length field included.
    pub(crate) encoded: &'a [u8],
}

impl Record<'_> {
    /// Returns the record's uncompressed size in its batch.
    pub fn encoded_size(&self) -> usize {
        self.encoded.len()
    }
}

/// One header of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header<'a> {
    /// Its name; UTF-8 by convention, unchecked.
    pub key: &'a [u8],
    /// Its value.
    pub value: Option<&'a [u8]>,
}

/// Maximum number of a record's headers that are copied for display or search.
const HEADERS_COPIED_MAX: usize = 10_000;

/// The headers of a record, parsed lazily.
#[derive(Clone, Copy, Debug, Default)]
pub struct Headers<'a> {
    count: usize,
    bytes: &'a [u8],
}

impl<'a> Headers<'a> {
    /// Returns the number of headers.
    pub fn len(&self) -> usize {
        self.count
    }

    /// True if there are none.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the first 10,000 headers, for callers that copy them. A few kilobytes of a compressed batch can hold
    /// millions of empty headers, whose copies take far more memory.
    pub fn to_copy(self) -> impl Iterator<Item = Header<'a>> {
        self.take(HEADERS_COPIED_MAX)
    }

    /// Returns the last header named `key`, as Kafka's clients do.
    pub fn find_last(&self, key: &[u8]) -> Option<Header<'a>> {
        (*self).filter(|header| header.key == key).last()
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    fn next(&mut self) -> Option<Header<'a>> {
        self.count = self.count.checked_sub(1)?;
        let mut source = SliceSource::new(self.bytes);
        // The record parser has already validated the headers, so this cannot fail.
        let (key, value) = read_header(&mut source).ok()?;
        let header = Header { key: span(self.bytes, key), value: value.map(|value| span(self.bytes, value)) };
        self.bytes = self.bytes.get(source.position() as usize..).unwrap_or_default();
        Some(header)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

/// The records of a batch, borrowed or decompressed.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    header: BatchHeader,
    bytes: Cow<'a, [u8]>,
}

impl<'a> Records<'a> {
    pub(crate) fn new(header: BatchHeader, bytes: Cow<'a, [u8]>) -> Self {
        Self { header, bytes }
    }

    /// Iterates over the records in order, ending after an error.
    pub fn iter(&self) -> RecordIter<'_> {
        RecordIter {
            header: self.header,
            bytes: &self.bytes,
            source: SliceSource::new(&self.bytes),
            index: 0,
            last_delta: -1,
            is_as_sent: false,
            done: false,
        }
    }

    /// Iterates over the records of a freshly produced batch. Offsets are assigned by position, as in
    /// [`validate_produce`](crate::validate_produce), regardless of the encoded deltas.
    pub fn as_sent(&self) -> RecordIter<'_> {
        RecordIter { is_as_sent: true, ..self.iter() }
    }

    /// Returns the uncompressed size of the records.
    pub fn uncompressed_size(&self) -> usize {
        self.bytes.len()
    }
}

impl<'s> IntoIterator for &'s Records<'_> {
    type Item = Result<Record<'s>, RecordsError>;
    type IntoIter = RecordIter<'s>;

    fn into_iter(self) -> RecordIter<'s> {
        self.iter()
    }
}

/// Reads the records of a batch one by one. Nothing is copied.
pub struct RecordIter<'a> {
    header: BatchHeader,
    bytes: &'a [u8],
    source: SliceSource<'a>,
    index: usize,
    last_delta: i32,
    /// Whether offsets are assigned by position instead of decoded.
    is_as_sent: bool,
    done: bool,
}

impl<'a> RecordIter<'a> {
    fn read(&mut self) -> Result<Record<'a>, SourceError> {
        let begin = self.source.position();
        let shape = read_record_in_slice(&mut self.source)?;
        // The index is below the batch's count, which is an i32.
        let delta = if self.is_as_sent { self.index as i32 } else { shape.offset_delta };
        // Compaction leaves gaps, but offsets always increase.
        if delta <= self.last_delta || delta > self.header.last_offset_delta {
            return Err(RecordFault::OffsetDelta {
                found: delta,
                lowest: self.last_delta.saturating_add(1),
                highest: self.header.last_offset_delta,
            }
            .into());
        }
        self.last_delta = delta;
        let timestamp = match self.header.attributes.timestamp_type() {
            TimestampType::LogAppendTime => self.header.max_timestamp,
            TimestampType::CreateTime => timestamp(&self.header, shape.timestamp_delta)?,
        };
        let bytes = self.bytes;
        Ok(Record {
            offset: self.header.base_offset.wrapping_add(i64::from(delta)),
            offset_delta: delta,
            timestamp,
            attributes: shape.attributes,
            key: shape.key.map(|key| span(bytes, key)),
            value: shape.value.map(|value| span(bytes, value)),
            headers: Headers {
                count: usize::try_from(shape.header_count).unwrap_or(0),
                bytes: span(bytes, (shape.headers_start, shape.end - shape.headers_start)),
            },
            encoded: span(bytes, (begin, shape.end - begin)),
        })
    }

    fn fail(&mut self, error: SourceError) -> RecordsError {
        self.done = true;
        records_error(&self.header, self.index, error)
    }
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<Record<'a>, RecordsError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        if self.index >= usize::try_from(self.header.record_count).unwrap_or(0) {
            self.done = true;
            return match self.source.position() < self.bytes.len() as u64 {
                true => Some(Err(self.fail(RecordFault::TrailingBytes.into()))),
                false => None,
            };
        }
        match self.read() {
            Ok(record) => {
                self.index += 1;
                Some(Ok(record))
            }
            Err(error) => Some(Err(self.fail(error))),
        }
    }
}

pub(crate) fn records_error(header: &BatchHeader, index: usize, error: SourceError) -> RecordsError {
    let base_offset = header.base_offset;
    match error {
        SourceError::Fault(fault) => RecordsError::Record { index, base_offset, fault },
        SourceError::Compression(error) => RecordsError::Compression { base_offset, error: *error },
    }
}

#[inline(always)]
pub(crate) fn timestamp(header: &BatchHeader, delta: i64) -> Result<Timestamp, RecordFault> {
    let base = header.base_timestamp;
    base.checked_add(delta).ok_or(RecordFault::Timestamp { base, delta })
}
