//! The records inside a batch: a zero-copy view.

use std::borrow::Cow;

use chronik_base::Timestamp;

use crate::compression::CompressionError;
use crate::fault::RecordFault;
use crate::header::{BatchHeader, TimestampType};
use crate::source::{RecordSource, SliceSource, SourceError, Span, read_header, read_record_in_slice};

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
