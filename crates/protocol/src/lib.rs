//! The Kafka wire protocol: codec, generated messages and framing.
//!
//! Decoding is bounded by the remaining bytes and by a memory limit. Strings and records share the frame's buffer and
//! are never copied. The structs in [`messages`] are generated from the tables in `schemas`.

mod api_key;
mod error;
mod first_bytes;
mod frame;
mod header;
pub mod messages;
mod payload;
mod reader;
mod str;
mod writer;

pub use api_key::ApiKey;
pub use error::DecodeError;
pub use first_bytes::{FIRST_BYTES, FirstBytes, PEER_MAGIC, first_bytes};
pub use frame::{request_frame, response_frame, set_throttle_time};
pub use header::{RequestHeader, ResponseHeader};
pub use payload::{decode_member_payload, decode_payload, encode_payload, payload_version};
pub use reader::{CONFIG_VALUE_MAX, DECODED_MEMORY_LIMIT, Reader};
pub use str::{NotUtf8, Str};
pub use writer::Writer;

use std::ops::RangeInclusive;

/// A value that can be decoded from the wire format.
pub trait Decode: Sized {
    /// Decodes one value at `version`.
    ///
    /// # Errors
    /// The bytes are malformed, or the version is unsupported.
    fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError>;
}

/// A value that can be encoded in the wire format.
pub trait Encode {
    /// Encodes the value at `version`. Fields that do not exist in this version are omitted. A null in a field that is
    /// not nullable in this version is encoded as an empty value.
    fn encode(&self, writer: &mut Writer, version: i16);
}

/// A top-level message or payload, which has its own version range.
pub trait Versioned {
    /// The versions that can be decoded and encoded.
    const VERSIONS: RangeInclusive<i16>;
}

/// A request, with its API key and response type.
pub trait Request: Encode + Decode + Versioned {
    /// The API key.
    const KEY: ApiKey;
    /// The response type.
    type Response: Encode + Decode + Versioned;
}
