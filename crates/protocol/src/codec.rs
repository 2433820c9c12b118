//! The traits that messages implement.

use std::ops::RangeInclusive;

use crate::{ApiKey, DecodeError, Reader, Writer};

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
