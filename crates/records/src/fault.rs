//! The ways in which a record can be malformed.

use chronik_base::Timestamp;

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
