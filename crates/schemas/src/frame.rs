//! The Confluent wire format: a zero byte, the four-byte schema id, and then the payload. Most other serializers use it
//! too.

const MAGIC: u8 = 0;

/// Prefixes a payload with the magic byte and its schema id.
pub fn frame(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[MAGIC][..], &id.to_be_bytes(), payload].concat()
}
