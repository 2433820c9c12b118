//! A schema of any type.

use serde_json::Value;

use crate::avro::AvroSchema;
use crate::error::{ComparisonLimit, InvalidSchema, SchemaMismatch};
use crate::field_form::FieldForms;
use crate::json::JsonSchema;
use crate::json_form::JsonForm;
use crate::protobuf::ProtobufSchema;
use crate::reference::ReferencedSchema;

/// The maximum number of reported problems between two schemas, and their maximum total size. The first problem is
/// exempt.
const MAX_PROBLEMS: usize = 1000;
const MAX_BYTES: usize = 256 << 10;

/// The schema languages, under the names that registries use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SchemaType {
    /// Apache Avro, the default.
    #[default]
    Avro,
    /// JSON Schema.
    Json,
    /// Protocol Buffers.
    Protobuf,
}

impl SchemaType {
    /// Returns `AVRO`, `JSON` or `PROTOBUF`.
    pub fn name(self) -> &'static str {
        match self {
            SchemaType::Avro => "AVRO",
            SchemaType::Json => "JSON",
            SchemaType::Protobuf => "PROTOBUF",
        }
    }

    /// Returns the type with this name, if any.
    pub fn from_name(name: &str) -> Option<Self> {
        [SchemaType::Avro, SchemaType::Json, SchemaType::Protobuf].into_iter().find(|one| one.name() == name)
    }
}

/// A parsed schema. Each schema type has a module with a type that provides the same functions.
#[derive(Clone, Debug)]
pub enum ParsedSchema {
    /// Apache Avro.
    Avro(AvroSchema),
    /// JSON Schema.
    Json(JsonSchema),
    /// Protocol Buffers.
    Protobuf(ProtobufSchema),
}

impl ParsedSchema {
    /// Parses a schema. `references` are all its direct and indirect references, dependencies first.
    ///
    /// # Errors
    /// The schema is invalid.
    pub fn parse(
        kind: SchemaType,
        text: &str,
        references: &[ReferencedSchema],
    ) -> Result<Self, InvalidSchema> {
        Ok(match kind {
            SchemaType::Avro => ParsedSchema::Avro(AvroSchema::parse(text, references)?),
            SchemaType::Json => ParsedSchema::Json(JsonSchema::parse(text, references)?),
            SchemaType::Protobuf => ParsedSchema::Protobuf(ProtobufSchema::parse(text, references)?),
        })
    }

    /// Parses a schema that a registry, possibly another or an older one, has already accepted. Skips the rules that
    /// apply only to new schemas.
    ///
    /// # Errors
    /// The schema is invalid.
    pub fn parse_stored(
        kind: SchemaType,
        text: &str,
        references: &[ReferencedSchema],
    ) -> Result<Self, InvalidSchema> {
        match kind {
            SchemaType::Avro => Ok(ParsedSchema::Avro(AvroSchema::parse_stored(text, references)?)),
            SchemaType::Protobuf => {
                Ok(ParsedSchema::Protobuf(ProtobufSchema::parse_stored(text, references)?))
            }
            SchemaType::Json => Self::parse(kind, text, references),
        }
    }

    /// Validates the schema's defaults against their types. This applies only to Avro, and only to new schemas.
    ///
    /// # Errors
    /// The first invalid default.
    pub fn check_defaults(&self) -> Result<(), InvalidSchema> {
        match self {
            ParsedSchema::Avro(schema) => schema.check_defaults(),
            ParsedSchema::Json(_) | ParsedSchema::Protobuf(_) => Ok(()),
        }
    }

    /// Returns the schema type.
    pub fn kind(&self) -> SchemaType {
        match self {
            ParsedSchema::Avro(_) => SchemaType::Avro,
            ParsedSchema::Json(_) => SchemaType::Json,
            ParsedSchema::Protobuf(_) => SchemaType::Protobuf,
        }
    }

    /// Returns the text that a registry stores and serves.
    pub fn canonical(&self) -> &str {
        match self {
            ParsedSchema::Avro(schema) => schema.canonical(),
            ParsedSchema::Json(schema) => schema.canonical(),
            ParsedSchema::Protobuf(schema) => schema.canonical(),
        }
    }

    /// Returns whether `stored` is the text that earlier releases, which rounded numbers beyond 64 bits, stored for
    /// this schema. Its clients must still find it.
    pub fn was_rounded_to(&self, stored: &str) -> bool {
        match self {
            ParsedSchema::Avro(schema) => {
                crate::json_text::rounded(schema.canonical()).as_deref() == Some(stored)
            }
            ParsedSchema::Json(schema) => schema.rounded() == Some(stored),
            ParsedSchema::Protobuf(_) => false,
        }
    }

    /// Returns the text that all equivalent schemas share (`normalize=true`).
    pub fn normalized(&self) -> String {
        match self {
            ParsedSchema::Avro(schema) => schema.normalized(),
            ParsedSchema::Json(schema) => schema.normalized(),
            ParsedSchema::Protobuf(schema) => schema.normalized(),
        }
    }

    /// Returns the text in a format that clients can request: `resolved` for Avro, `serialized` for Protobuf. Any other
    /// format returns the canonical text.
    pub fn formatted(&self, format: &str) -> String {
        match (self, format) {
            (ParsedSchema::Avro(schema), "resolved") => schema.resolved(),
            (ParsedSchema::Protobuf(schema), "serialized") => schema.serialized(),
            _ => self.canonical().to_owned(),
        }
    }

    /// Returns the reasons why this schema cannot read data written with `writer`, an older schema, in the wording that
    /// registries use. Empty if the schemas are compatible.
    ///
    /// # Errors
    /// The schemas are too complex to compare.
    pub fn problems_reading(&self, writer: &ParsedSchema) -> Result<Vec<String>, ComparisonLimit> {
        Ok(format_problems(&problems(self, writer)?, "new", "old"))
    }

    /// Returns the reasons why `reader`, an older schema, cannot read data written with this one.
    ///
    /// # Errors
    /// The schemas are too complex to compare.
    pub fn problems_read_by(&self, reader: &ParsedSchema) -> Result<Vec<String>, ComparisonLimit> {
        Ok(format_problems(&problems(reader, self)?, "old", "new"))
    }

    /// Decodes a value that was written with exactly this schema. `bytes` is what follows the schema id in a record; in
    /// Protobuf it starts with the message indexes.
    ///
    /// # Errors
    /// The bytes do not match the schema.
    pub fn decode(&self, bytes: &[u8]) -> Result<Value, SchemaMismatch> {
        self.decode_as(JsonForm::Readable, bytes)
    }

    /// Decodes a value to the given JSON form.
    ///
    /// # Errors
    /// The bytes do not match the schema.
    pub fn decode_as(&self, form: JsonForm, bytes: &[u8]) -> Result<Value, SchemaMismatch> {
        match self {
            ParsedSchema::Avro(schema) => schema.decode_as(form, bytes),
            ParsedSchema::Json(schema) => schema.decode(bytes),
            ParsedSchema::Protobuf(schema) => schema.decode_as(form, bytes),
        }
    }

    /// Encodes a value; the inverse of [`decode`](Self::decode). Encoding validates values for all schema types,
    /// whereas decoding does not validate JSON values.
    ///
    /// # Errors
    /// The value does not match the schema.
    pub fn encode(&self, value: &Value) -> Result<Vec<u8>, SchemaMismatch> {
        self.encode_as(JsonForm::Readable, value)
    }

    /// Encodes a value from the given JSON form.
    ///
    /// # Errors
    /// The value does not match the schema.
    pub fn encode_as(&self, form: JsonForm, value: &Value) -> Result<Vec<u8>, SchemaMismatch> {
        match self {
            ParsedSchema::Avro(schema) => schema.encode_as(form, value),
            ParsedSchema::Json(schema) => schema.encode(value),
            // The encoder accepts either form.
            ParsedSchema::Protobuf(schema) => schema.encode(value),
        }
    }

    /// Returns an example in the readable form, for an editor to start from. [`encode`](Self::encode) accepts it, unless
    /// the schema has constraints such as patterns.
    pub fn sample(&self) -> Value {
        match self {
            ParsedSchema::Avro(schema) => schema.sample(),
            ParsedSchema::Json(schema) => schema.sample(),
            ParsedSchema::Protobuf(schema) => schema.sample(),
        }
    }

    /// Returns what the top-level fields accept; in Protobuf, those of the first message.
    pub fn field_forms(&self) -> FieldForms {
        match self {
            ParsedSchema::Avro(schema) => schema.field_forms(),
            ParsedSchema::Json(schema) => schema.field_forms(),
            ParsedSchema::Protobuf(schema) => schema.field_forms(),
        }
    }

    /// Returns the schema's own name, if it has one: the full record name in Avro, the first message's full name in
    /// Protobuf, the title in JSON Schema. Subjects may be named after it.
    pub fn name(&self) -> Option<String> {
        match self {
            ParsedSchema::Avro(schema) => schema.name(),
            ParsedSchema::Json(schema) => schema.name(),
            ParsedSchema::Protobuf(schema) => schema.name(),
        }
    }
}

/// Returns messages with two `%s` placeholders, for the names of the reader's and the writer's schema.
fn problems(reader: &ParsedSchema, writer: &ParsedSchema) -> Result<Vec<String>, ComparisonLimit> {
    match (reader, writer) {
        (ParsedSchema::Avro(reader), ParsedSchema::Avro(writer)) => reader.problems_reading(writer),
        (ParsedSchema::Json(reader), ParsedSchema::Json(writer)) => reader.problems_reading(writer),
        (ParsedSchema::Protobuf(reader), ParsedSchema::Protobuf(writer)) => reader.problems_reading(writer),
        _ => Ok(vec!["Incompatible because of different schema type".to_owned()]),
    }
}

/// Fills in the placeholders and limits the list to a readable size. Keeps at least one problem, if there are any.
fn format_problems(problems: &[String], reader: &str, writer: &str) -> Vec<String> {
    let mut bytes = 0;
    let few = problems.iter().take(MAX_PROBLEMS).take_while(|message| {
        let is_reported = bytes < MAX_BYTES;
        bytes += message.len();
        is_reported
    });
    few.map(|message| fill(message, reader, writer)).collect()
}

fn fill(message: &str, reader: &str, writer: &str) -> String {
    message.replacen("%s", reader, 1).replacen("%s", writer, 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_numbers_are_exact_and_match_their_rounded_texts() {
        let field = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"double","default":#}]}"#;
        for (kind, text) in [(SchemaType::Json, r#"{"const":#}"#), (SchemaType::Avro, field)] {
            let exact = text.replace('#', "12345678901234567890123");
            let schema = ParsedSchema::parse(kind, &exact, &[]).unwrap();
            assert_eq!(schema.canonical(), exact);
            assert!(schema.was_rounded_to(&text.replace('#', "1.2345678901234568E22")));
            assert!(!schema.was_rounded_to(&text.replace('#', "12345678901234567890124")));
        }
    }

    #[test]
    fn schemas_report_their_own_names() {
        let name = |kind, text| ParsedSchema::parse(kind, text, &[]).unwrap().name();
        let record = r#"{"type":"record","name":"Order","namespace":"shop","fields":[]}"#;
        assert_eq!(name(SchemaType::Avro, record).as_deref(), Some("shop.Order"));
        assert_eq!(name(SchemaType::Avro, "\"string\""), None);
        assert_eq!(name(SchemaType::Json, r#"{"title":"Order"}"#).as_deref(), Some("Order"));
        assert_eq!(name(SchemaType::Json, "true"), None);
        let messages = "package shop; enum State { OPEN = 0; } message Order {} message Other {}";
        assert_eq!(name(SchemaType::Protobuf, messages).as_deref(), Some("shop.Order"));
    }
}
