//! The rules that a client's records must follow.

use crate::compression::{DEFAULT_MAX_DECOMPRESSED_BYTES, Encoding};
use crate::header::{LENGTH_PREFIX_SIZE, TimestampType};

/// The settings for checking produced batches. The defaults are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceRules {
    /// Version of the Produce request. Before 7, zstd is rejected.
    pub produce_version: i16,
    /// `cleanup.policy` contains `compact`: every record needs a key.
    pub compacted: bool,
    /// `message.timestamp.type`. With `LogAppendTime`, the producer's timestamps are neither checked nor
    /// kept.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: how far a timestamp may be in the past, in milliseconds.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how far a timestamp may be in the future, in milliseconds.
    pub timestamp_after_max_ms: i64,
    /// `max.message.bytes`: size of a batch as it is stored, header included.
    pub max_message_bytes: usize,
    /// `segment.bytes`: no batch may be larger than a segment.
    pub segment_bytes: usize,
    /// `compression.type`: `None` means `producer`, which keeps the producer's codec.
    pub encoding: Option<Encoding>,
    /// `max.decompressed.bytes`: the maximum decompressed size of a batch's records.
    pub max_decompressed_bytes: usize,
}

impl Default for ProduceRules {
    fn default() -> Self {
        Self {
            produce_version: i16::MAX,
            compacted: false,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            max_message_bytes: (1 << 20) + LENGTH_PREFIX_SIZE,
            segment_bytes: 1 << 30,
            encoding: None,
            max_decompressed_bytes: DEFAULT_MAX_DECOMPRESSED_BYTES,
        }
    }
}
