//! The Kafka wire protocol: codec, generated messages and framing.
//!
//! Decoding is bounded by the remaining bytes and by a memory limit. Strings and records share the frame's buffer and
//! are never copied. The structs in [`messages`] are generated from the tables in `schemas`.

mod api_key;
mod codec;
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
pub use codec::{Decode, Encode, Request, Versioned};
pub use error::DecodeError;
pub use first_bytes::{FIRST_BYTES, FirstBytes, PEER_MAGIC, first_bytes};
pub use frame::{request_frame, response_frame, set_throttle_time};
pub use header::{RequestHeader, ResponseHeader};
pub use payload::{decode_member_payload, decode_payload, encode_payload, payload_version};
pub use reader::{CONFIG_VALUE_MAX, DECODED_MEMORY_LIMIT, Reader};
pub use str::{NotUtf8, Str};
pub use writer::Writer;
