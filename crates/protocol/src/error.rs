//! Decoding errors.

use crate::NotUtf8;

/// The reason a message could not be decoded. `field` has the form `Struct.field`, as in the schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The message ends in the middle of a field.
    #[error("{field} needs {needed} bytes but {remaining} remain")]
    Truncated {
        /// The field being decoded.
        field: &'static str,
        /// The number of bytes that the field needs.
        needed: usize,
        /// The number of bytes remaining.
        remaining: usize,
    },
    /// A length or count is below -1.
    #[error("{field} has invalid length {length}; expected at least -1 (null)")]
    NegativeLength {
        /// The field being decoded.
        field: &'static str,
        /// The decoded length.
        length: i32,
    },
    /// A field is null, but is not nullable in this version of the message.
    #[error("{field} is null, which this version does not allow")]
    Null {
        /// The field being decoded.
        field: &'static str,
    },
    /// An array declares more elements than the remaining bytes can hold.
    #[error("{field} declares {count} elements, but the remaining {remaining} bytes can hold at most {most}")]
    CountBeyondFrame {
        /// The field being decoded.
        field: &'static str,
        /// The declared element count.
        count: usize,
        /// The number of bytes remaining.
        remaining: usize,
        /// The maximum number of elements that would fit.
        most: usize,
    },
    /// A request has more array elements than `request.max.elements` allows.
    #[error(
        "{field} has {count} elements (each counts as {weight}; more than 1 when nested under long \
         names), so the request exceeds request.max.elements ({most}); split the request or raise the \
         setting"
    )]
    TooManyElements {
        /// The field being decoded.
        field: &'static str,
        /// The number of elements in this array.
        count: usize,
        /// The weight of each element against the limit.
        weight: usize,
        /// The limit for the whole request.
        most: usize,
    },
    /// The decoded structs would exceed the per-message memory limit.
    #[error(
        "decoding {field} needs {needed} bytes of memory, but only {left} remain of the per-message \
         limit (default 64 MiB); send fewer elements per request"
    )]
    MemoryLimit {
        /// The field being decoded.
        field: &'static str,
        /// The memory needed, in bytes.
        needed: usize,
        /// The memory remaining under the limit, in bytes.
        left: usize,
    },
    /// A string exceeds the maximum length allowed in a request.
    #[error("{field} is a string of {length} bytes, which exceeds the maximum of {most}")]
    TextTooLong {
        /// The field being decoded.
        field: &'static str,
        /// The string's length in bytes.
        length: usize,
        /// The maximum length in bytes.
        most: usize,
    },
    /// A string is not valid UTF-8.
    #[error("{field} is {source}")]
    Utf8 {
        /// The field being decoded.
        field: &'static str,
        /// The underlying UTF-8 error.
        source: NotUtf8,
    },
    /// A variable-length integer exceeds its maximum width.
    #[error("{field} has a variable-length integer of more than {bits} bits")]
    VarintTooLong {
        /// The field being decoded.
        field: &'static str,
        /// The maximum width in bits.
        bits: u32,
    },
    /// A tagged field's declared size exceeds its content.
    #[error("{field} has {extra} trailing bytes in tagged field {tag}")]
    TagTooLong {
        /// The field being decoded.
        field: &'static str,
        /// The tag.
        tag: u32,
        /// The number of trailing bytes.
        extra: usize,
    },
    /// The codec does not support this version.
    #[error("unsupported version {version} of {message}; supported versions are {first} to {last}")]
    UnknownVersion {
        /// The message's name.
        message: &'static str,
        /// The unsupported version.
        version: i16,
        /// The lowest supported version.
        first: i16,
        /// The highest supported version.
        last: i16,
    },
}
