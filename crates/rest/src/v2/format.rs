//! The embedded formats of record keys and values.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_http::ApiError;
use chronik_records::RecordPart;
use chronik_schema_registry::{SchemaType, SubjectSchema};
use chronik_schemas::{JsonForm, parse_stored_value};
use serde_json::Value;

use crate::client::numbered as error;
use crate::schemas;

pub(super) const JSON: &str = "application/vnd.kafka.json.v2+json";
pub(super) const BINARY: &str = "application/vnd.kafka.binary.v2+json";
pub(super) const AVRO: &str = "application/vnd.kafka.avro.v2+json";
pub(super) const JSON_SCHEMA: &str = "application/vnd.kafka.jsonschema.v2+json";
pub(super) const PROTOBUF: &str = "application/vnd.kafka.protobuf.v2+json";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EmbeddedFormat {
    /// Base64.
    Binary,
    Json,
    /// The JSON encoding of a schema type.
    BySchema(SchemaType),
}

impl EmbeddedFormat {
    /// Each format with its name in consumer configurations, and its media type.
    const ALL: [(&'static str, &'static str, Self); 5] = [
        ("binary", BINARY, Self::Binary),
        ("json", JSON, Self::Json),
        ("avro", AVRO, Self::BySchema(SchemaType::Avro)),
        ("jsonschema", JSON_SCHEMA, Self::BySchema(SchemaType::Json)),
        ("protobuf", PROTOBUF, Self::BySchema(SchemaType::Protobuf)),
    ];

    pub(super) fn of_name(name: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|(known, ..)| name.eq_ignore_ascii_case(known)).map(|(.., format)| format)
    }

    pub(super) fn of_media_type(media_type: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|(_, known, _)| media_type.eq_ignore_ascii_case(known)).map(|(.., format)| format)
    }

    pub(super) fn media_type(self) -> &'static str {
        Self::ALL.into_iter().find(|(.., format)| *format == self).map_or(BINARY, |(_, known, _)| known)
    }

    /// Encodes a key or a value.
    pub(super) fn bytes(
        self,
        part: RecordPart,
        schema: Option<&SubjectSchema>,
        value: &Value,
    ) -> Result<Option<Bytes>, ApiError> {
        match (self, value, schema) {
            (_, Value::Null, _) => Ok(None),
            (EmbeddedFormat::Json, ..) => Ok(Some(Bytes::from(value.to_string()))),
            (EmbeddedFormat::Binary, Value::String(text), _) => {
                let bytes = BASE64_STANDARD.decode(text);
                let problem =
                    |problem| error(422, 42_203, format!("{text:?} is not valid Base64: {problem}"));
                bytes.map(|bytes| Some(Bytes::from(bytes))).map_err(problem)
            }
            (EmbeddedFormat::Binary, other, _) => {
                Err(error(422, 42_203, format!("{other} is not valid Base64: send a string, or use {JSON}")))
            }
            (EmbeddedFormat::BySchema(_), _, Some(schema)) => {
                let bytes = schemas::encode(schema, JsonForm::Standard, value);
                bytes.map(Some).map_err(|problem| problem.numbered())
            }
            (EmbeddedFormat::BySchema(_), _, None) => {
                let (name, number) = (part.name(), if part == RecordPart::Key { 42_201 } else { 42_202 });
                let message = format!("Request includes {name}s but does not include {name} schema");
                Err(error(422, number, message))
            }
        }
    }

    /// Formats bytes that have no schema. Invalid JSON is returned as a string, so that a consumer can get past it.
    pub(super) fn value(self, bytes: Option<&[u8]>) -> Value {
        match (self, bytes) {
            (_, None) => Value::Null,
            (EmbeddedFormat::Binary, Some(bytes)) => Value::String(BASE64_STANDARD.encode(bytes)),
            (EmbeddedFormat::Json | EmbeddedFormat::BySchema(_), Some(bytes)) => {
                parse_stored_value(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into())
            }
        }
    }
}
