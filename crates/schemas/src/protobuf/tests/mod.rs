//! Tests of Protobuf schemas. The expected results were observed in Confluent's registry.

mod compare;
mod damaged;
mod descriptor;
mod descriptor_sets;
mod mapping;
mod normalize;
mod text;
mod values;

use serde_json::Value;

use super::ProtobufSchema;
use crate::{JsonForm, ReferencedSchema, SchemaMismatch};

impl ProtobufSchema {
    fn decode(&self, bytes: &[u8]) -> Result<Value, SchemaMismatch> {
        self.decode_as(JsonForm::Readable, bytes)
    }
}

fn parsed(text: &str) -> ProtobufSchema {
    with_files(text, &[])
}

/// Parses a schema that imports these files, each a name and a text.
fn with_files(text: &str, files: &[(&str, &str)]) -> ProtobufSchema {
    let files = files
        .iter()
        .map(|(name, text)| ReferencedSchema { name: (*name).to_owned(), text: (*text).to_owned() });
    ProtobufSchema::parse(text, &files.collect::<Vec<_>>()).unwrap_or_else(|e| panic!("{e}\n{text}"))
}

/// Returns the error for an invalid schema.
fn parse_error(text: &str) -> String {
    match ProtobufSchema::parse(text, &[]) {
        Ok(schema) => panic!("unexpectedly accepted: {}", schema.canonical()),
        Err(e) => e.0,
    }
}

/// A schema that uses most language features.
const ORDERS: &str = r#"syntax = "proto3";
package shop.v1;
import "google/protobuf/timestamp.proto";
import "google/protobuf/any.proto";
import "confluent/type/decimal.proto";
message Order {
  reserved 20 to 30, 40;
  string id = 1 [(confluent.field_meta).tags = "PII"];
  repeated Line lines = 2;
  map<string, Line> by_name = 3;
  State state = 4;
  oneof paid { google.protobuf.Timestamp at = 5; google.protobuf.Any by = 6; }
  optional int64 number = 7;
  confluent.type.Decimal price = 8;
  bytes token = 9;
  Order before = 10;
  message Line { int32 count = 1; message Note { string text = 1; } repeated Note notes = 2; }
  enum State { OPEN = 0; DONE = 1; }
}
message Receipt { string order_id = 1; }
"#;

#[test]
fn a_value_that_would_take_too_much_memory_is_not_decoded() {
    let name = "n".repeat(1000);
    let schema = parsed(&format!(
        "syntax = 'proto3'; message A {{ repeated A all = 1; int32 {name} = 2; repeated bool bits = 3; }}"
    ));
    let nested = |count| [&[0][..], &[0x0a, 2, 0x10, 1].repeat(count)].concat();
    assert_eq!(schema.decode(&nested(1_000)).unwrap()["all"].as_array().unwrap().len(), 1_000);
    let packed = [&[0, 0x1a, 0x80, 0x80, 0x80, 0x02][..], &vec![1; 4 << 20]].concat();
    for (bytes, expected) in [(nested(10_000), "more than 10 MiB"), (packed, "more than 256 MiB")] {
        assert!(schema.decode(&bytes).is_err_and(|error| error.0.ends_with(expected)), "{expected}");
    }
}
