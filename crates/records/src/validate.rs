//! Validates a client's records before the broker appends them.
//!
//! The checks and error codes are Apache Kafka's, except that this broker:
//!
//! - rejects formats before v2 with `UNSUPPORTED_FOR_MESSAGE_FORMAT`;
//! - rejects unused attribute bits and the cleaner's delete horizon bit from clients;
//! - rejects bytes after the batch;
//! - renumbers records whose offset deltas do not count up from 0, which Kafka does only for compressed batches;
//! - recompresses lz4 that Java clients cannot read, which Kafka rejects.

use bytes::{Buf, Bytes};
use chronik_base::{ErrorCode, Timestamp};

use crate::batch::Batch;
use crate::compression::{self, Compression, CompressionError, Decompressor, Encoding};
use crate::header::{BatchError, BatchHeader, HEADER_SIZE, LENGTH_PREFIX_SIZE, MAGIC_V2, TimestampType};
use crate::produce_rules::ProduceRules;
use crate::record::records_error;
use crate::scan::{number, scan};
use crate::scan_result::{Issues, RecordIssue, RecordScan};
use crate::source::{DecompressedSource, SliceSource, SourceError};

/// The first Produce version whose clients may use zstd (KIP-110).
const ZSTD_SINCE_PRODUCE: i16 = 7;

/// A validated batch: the header to store, and the records. These are the producer's bytes unless the topic requires
/// another codec.
#[derive(Clone, Debug)]
pub struct ProduceBatch {
    /// The header. The broker sets base offset and leader epoch with [`BatchHeader::with_position`].
    /// Everything else is final, including length and CRC.
    pub header: BatchHeader,
    /// The bytes after the header.
    pub records: Bytes,
    /// Offset delta of the first record with the largest timestamp, -1 if no record has a timestamp.
    pub max_timestamp_delta: i32,
    /// Uncompressed size of the records.
    pub uncompressed_size: u64,
    /// True if the header (timestamp type, largest timestamp) or the records differ from what the producer
    /// sent.
    pub rewritten: bool,
}

impl ProduceBatch {
    /// Bytes of the batch, header included.
    pub fn size(&self) -> usize {
        HEADER_SIZE + self.records.len()
    }

    /// Records in the batch, at least 1.
    pub fn count(&self) -> usize {
        usize::try_from(self.header.record_count).unwrap_or(0)
    }

    /// Encodes the header for a position in the log. [`ProduceBatch::records`] follows it.
    pub fn encode_header(&self, base_offset: i64, partition_leader_epoch: i32) -> [u8; HEADER_SIZE] {
        self.header.with_position(base_offset, partition_leader_epoch).encode()
    }

    /// Copies the whole batch into one buffer.
    pub fn to_bytes(&self, base_offset: i64, partition_leader_epoch: i32) -> Bytes {
        let mut bytes = Vec::with_capacity(self.size());
        bytes.extend_from_slice(&self.encode_header(base_offset, partition_leader_epoch));
        bytes.extend_from_slice(&self.records);
        bytes.into()
    }
}

/// Why a produced batch is rejected: the partition's error in the Produce response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{code}: {message}")]
pub struct RecordError {
    /// The partition's error code.
    pub code: ErrorCode,
    /// The cause, the offending value and the governing setting.
    pub message: String,
    /// The invalid records, at most [`RECORD_ISSUES_MAX`](crate::RECORD_ISSUES_MAX). Produce responses include them
    /// from version 8 on.
    pub records: Vec<RecordIssue>,
}

impl RecordError {
    #[cold]
    fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), records: Vec::new() }
    }

    fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidRecord, message)
    }
}

/// Validates the records of one partition in a Produce request. They must be exactly one complete batch of format v2
/// with a valid CRC, and every record must satisfy `rules` at time `now_ms` (milliseconds since the Unix epoch).
///
/// Records are copied only if `compression.type` requires another codec, if they need renumbering, or if some clients
/// could not read them.
///
/// # Errors
/// [`RecordError`] with Kafka's code:
///
/// - `INVALID_RECORD`: no or more than one batch, control batch, counts, offsets, lengths, keys, producer fields
/// - `UNSUPPORTED_FOR_MESSAGE_FORMAT`: magic 0 or 1
/// - `CORRUPT_MESSAGE`: magic, length, CRC
/// - `UNSUPPORTED_COMPRESSION_TYPE`
/// - `MESSAGE_TOO_LARGE`: `max.message.bytes`, `max.decompressed.bytes`
/// - `RECORD_LIST_TOO_LARGE`: `segment.bytes`
/// - `INVALID_TIMESTAMP`
pub fn validate_produce(
    mut records: Bytes,
    rules: &ProduceRules,
    now_ms: Timestamp,
) -> Result<ProduceBatch, RecordError> {
    let batch = one_batch(&records)?;
    let header = *batch.header();
    check_size(batch.bytes().len(), rules)?;
    batch.verify_crc().map_err(|e| RecordError::new(ErrorCode::CorruptMessage, e.to_string()))?;
    let source_codec = check_header(&header, rules)?;
    let scan = scan_batch(&batch, source_codec, rules, now_ms)?;
    refuse_issues(&scan.issues)?;
    records.advance(HEADER_SIZE);

    let mut stored = ProduceBatch {
        header,
        records,
        max_timestamp_delta: scan.max_timestamp_delta,
        uncompressed_size: scan.uncompressed_size,
        rewritten: false,
    };
    let is_rewritten = scan.is_misnumbered
        || rules.encoding.is_some_and(|to| to.compression != source_codec)
        || !compression::is_for_every_client(source_codec, &stored.records);
    if is_rewritten {
        let encoding = rules.encoding.unwrap_or(source_codec.into());
        rewrite(&mut stored, source_codec, encoding, scan.is_misnumbered, rules)?;
    }
    // Kafka, too, trusts the records and not the header for the largest timestamp.
    match rules.timestamp_type {
        TimestampType::CreateTime => stored.header.max_timestamp = scan.max_timestamp,
        TimestampType::LogAppendTime => {
            stored.header.max_timestamp = now_ms;
            stored.max_timestamp_delta = 0;
        }
    }
    stored.header.attributes = stored.header.attributes.with_timestamp_type(rules.timestamp_type);
    if is_rewritten || stored.header != header {
        stored.header.crc = stored.header.compute_crc(&stored.records);
        stored.rewritten = true;
    }
    Ok(stored)
}

fn one_batch(records: &Bytes) -> Result<Batch<'_>, RecordError> {
    if records.is_empty() {
        return Err(RecordError::invalid(
            "no records: a Produce request must contain one batch per partition",
        ));
    }
    let batch = Batch::parse(records).map_err(|error| {
        let code = match error {
            BatchError::Magic(0..MAGIC_V2) => {
                return RecordError::new(
                    ErrorCode::UnsupportedForMessageFormat,
                    format!("{error}; use a client that supports Kafka 0.11 or later"),
                );
            }
            BatchError::Incomplete { .. } => ErrorCode::InvalidRecord,
            _ => ErrorCode::CorruptMessage,
        };
        RecordError::new(code, error.to_string())
    })?;
    let extra = records.len() - batch.bytes().len();
    if extra > 0 {
        return Err(RecordError::invalid(format!(
            "{extra} bytes follow the record batch: a Produce request must contain exactly one batch \
             per partition"
        )));
    }
    Ok(batch)
}

fn check_size(size: usize, rules: &ProduceRules) -> Result<(), RecordError> {
    if size > rules.max_message_bytes {
        return Err(RecordError::new(
            ErrorCode::MessageTooLarge,
            format!(
                "record batch of {size} bytes exceeds max.message.bytes ({}); send smaller batches or \
                 raise the setting",
                rules.max_message_bytes
            ),
        ));
    }
    if size > rules.segment_bytes {
        return Err(RecordError::new(
            ErrorCode::RecordListTooLarge,
            format!("record batch of {size} bytes exceeds segment.bytes ({})", rules.segment_bytes),
        ));
    }
    Ok(())
}

/// Validates the header. Returns the codec.
fn check_header(header: &BatchHeader, rules: &ProduceRules) -> Result<Compression, RecordError> {
    let attributes = header.attributes;
    let Some(codec) = attributes.compression() else {
        return Err(RecordError::new(
            ErrorCode::UnsupportedCompressionType,
            format!(
                "unsupported compression type {}: expected 0 (none) to 4 (zstd)",
                attributes.compression_id()
            ),
        ));
    };
    if codec == Compression::Zstd && rules.produce_version < ZSTD_SINCE_PRODUCE {
        return Err(RecordError::new(
            ErrorCode::UnsupportedCompressionType,
            format!(
                "Produce version {} does not support zstd: use version {ZSTD_SINCE_PRODUCE} or later",
                rules.produce_version
            ),
        ));
    }
    let (count, last) = (header.record_count, header.last_offset_delta);
    if count <= 0 || i64::from(last) != i64::from(count) - 1 {
        return Err(RecordError::invalid(format!(
            "batch of {count} records with last offset delta {last}: a produced batch must have at \
             least one record and no offset gaps"
        )));
    }
    if attributes.is_control() {
        return Err(RecordError::invalid("control batch: clients may not write control records"));
    }
    if attributes.unused_bits() != 0 || attributes.has_delete_horizon() {
        return Err(RecordError::invalid(format!(
            "invalid attributes {:#06x}: a producer may only set bits 0 to 4",
            attributes.0
        )));
    }
    if attributes.timestamp_type() == TimestampType::LogAppendTime {
        return Err(RecordError::new(
            ErrorCode::InvalidTimestamp,
            "invalid timestamp type LogAppendTime: only the broker may set it, and producers must use \
             CreateTime",
        ));
    }
    if header.has_producer_id() {
        if header.base_sequence < 0 || header.producer_epoch < 0 {
            return Err(RecordError::invalid(format!(
                "producer id {} with epoch {} and sequence {}: epoch and sequence must not be negative",
                header.producer_id, header.producer_epoch, header.base_sequence
            )));
        }
    } else if attributes.is_transactional() {
        return Err(RecordError::invalid("transactional batch without a producer id"));
    }
    Ok(codec)
}

fn scan_batch(
    batch: &Batch<'_>,
    codec: Compression,
    rules: &ProduceRules,
    now_ms: Timestamp,
) -> Result<RecordScan, RecordError> {
    let (header, bytes) = (batch.header(), batch.record_bytes());
    let result = if codec == Compression::None {
        scan(&mut SliceSource::new(bytes), header, rules, now_ms)
    } else {
        Decompressor::new(codec, bytes, rules.max_decompressed_bytes)
            .map_err(|error| (0, SourceError::Compression(Box::new(error))))
            .and_then(|decompressor| scan(&mut DecompressedSource::new(decompressor), header, rules, now_ms))
    };
    result.map_err(|(index, error)| {
        let too_large =
            matches!(&error, SourceError::Compression(e) if matches!(**e, CompressionError::Limit { .. }));
        let code = if too_large { ErrorCode::MessageTooLarge } else { ErrorCode::InvalidRecord };
        RecordError::new(code, records_error(header, index, error).to_string())
    })
}

fn refuse_issues(issues: &Issues) -> Result<(), RecordError> {
    let Some(first) = issues.listed.first() else {
        return Ok(());
    };
    // One bad timestamp decides for the whole batch, as it does in Kafka.
    let code = if issues.has_timestamp { ErrorCode::InvalidTimestamp } else { ErrorCode::InvalidRecord };
    Err(RecordError {
        code,
        message: format!(
            "{} records rejected, the first at index {}: {}",
            issues.total, first.batch_index, first.message
        ),
        records: issues.listed.clone(),
    })
}

/// Recompresses the records, and renumbers them if necessary.
fn rewrite(
    stored: &mut ProduceBatch,
    from: Compression,
    to: Encoding,
    is_misnumbered: bool,
    rules: &ProduceRules,
) -> Result<(), RecordError> {
    // The scan has already decompressed and parsed these bytes, so a failure is a server error.
    let failed = |e: CompressionError| RecordError::new(ErrorCode::UnknownServerError, e.to_string());
    let mut plain: Bytes = match from {
        Compression::None => stored.records.clone(),
        _ => compression::decompress(from, &stored.records, rules.max_decompressed_bytes)
            .map_err(failed)?
            .into(),
    };
    if is_misnumbered {
        let unread = |error| {
            let message = records_error(&stored.header, 0, error).to_string();
            RecordError::new(ErrorCode::UnknownServerError, message)
        };
        plain = number(&plain, stored.count()).map_err(unread)?.into();
        stored.uncompressed_size = plain.len() as u64;
        // Larger offset deltas may take more bytes.
        if plain.len() > rules.max_decompressed_bytes {
            return Err(RecordError::new(
                ErrorCode::MessageTooLarge,
                format!(
                    "uncompressed records of {} bytes exceed max.decompressed.bytes ({})",
                    plain.len(),
                    rules.max_decompressed_bytes
                ),
            ));
        }
    }
    stored.records = match to.compression {
        Compression::None => plain,
        _ => compression::compress(to, &plain).map_err(failed)?.into(),
    };
    check_size(stored.size(), rules)?;
    let length = stored.size() - LENGTH_PREFIX_SIZE;
    stored.header.batch_length = i32::try_from(length).map_err(|_| {
        RecordError::new(
            ErrorCode::MessageTooLarge,
            format!("record batch of {length} bytes after compression.type={}", to.compression),
        )
    })?;
    stored.header.attributes = stored.header.attributes.with_compression(to.compression);
    Ok(())
}

#[cfg(test)]
mod tests;
