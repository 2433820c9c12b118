//! Record schemas in Avro, JSON Schema and Protobuf: parsing within limits, compatibility checks, and encoding and
//! decoding of values. This crate does no I/O.

mod avro;
mod fault;
mod frame;
mod json;
mod json_text;
mod parsed;
mod protobuf;

pub use avro::AvroSchema;
pub use frame::frame;
pub use json::JsonSchema;
pub use parsed::{InvalidSchema, JsonForm, ParsedSchema, ReferencedSchema, SchemaMismatch, SchemaType};
pub use protobuf::ProtobufSchema;
