//! Parses, validates, builds and compresses Kafka record batches in format v2 (KIP-98).
//!
//! This crate does no I/O, and inspects a producer's bytes without copying them. The CRC does not cover the
//! broker-assigned fields (base offset, leader epoch).

mod aborted;
mod batch;
mod builder;
mod compression;
mod fault;
mod filter;
mod header;
mod marker;
mod produce_rules;
mod record;
mod scan;
mod scan_result;
mod skim;
mod source;
mod validate;
mod varint;
mod written_by;

pub use aborted::AbortedTransactions;
pub use batch::{Batch, BatchRef, BatchScanError, Batches};
pub use builder::{BatchBuilder, BatchOptions, BuildError};
pub use compression::{
    Compression, CompressionError, DEFAULT_MAX_DECOMPRESSED_BYTES, Encoding, MAX_DECOMPRESSED_BYTES_KEY,
    UnknownCompression, compress, decompress,
};
pub use fault::RecordFault;
pub use filter::{FilterError, FilterOptions, FilteredBatch, delete_later, empty_batch, filter_batch};
pub use header::{
    Attributes, BatchError, BatchHeader, CRC_COVERS_FROM, HEADER_SIZE, LENGTH_PREFIX_SIZE, MAGIC_V2,
    NO_PRODUCER_ID, NO_TIMESTAMP, TimestampType, peek_size, set_position,
};
pub use marker::EndTransaction;
pub use produce_rules::ProduceRules;
pub use record::{Header, Headers, Record, RecordIter, Records, RecordsError};
pub use scan_result::{RECORD_ISSUES_MAX, RecordIssue};
pub use validate::{ProduceBatch, RecordError, validate_produce};
pub use written_by::{RecordPart, WrittenBy, written_by};
