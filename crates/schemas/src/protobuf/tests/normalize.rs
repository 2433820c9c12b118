//! Normalization: equivalent schemas have the same text.

use super::{parse_error, parsed, with_files};

#[test]
fn names_are_qualified_and_unordered_elements_are_sorted() {
    let schema = parsed(
        r#"syntax = "proto3"; package a.b;
        import "google/protobuf/timestamp.proto"; import "google/protobuf/any.proto"; import "google/protobuf/any.proto";
        option java_package = "x"; option go_package = "y";
        message M {
          reserved 9, 5 to 5, "z", "y";
          google.protobuf.Timestamp t = 3;
          N n = 2; map<string, N> m = 1;
          oneof second { E e = 8; } oneof first { string s = 7; int32 i = 6; }
          message N {}
          enum E { ZERO = 0; TWO = 2; ONE = 1; }
        }"#,
    );
    assert_eq!(
        schema.normalized(),
        r#"syntax = "proto3";
package a.b;

import "google/protobuf/any.proto";
import "google/protobuf/timestamp.proto";

option go_package = "y";
option java_package = "x";

message M {
  reserved 5;
  reserved 9;
  reserved "y";
  reserved "z";

  map<string, .a.b.M.N> m = 1;
  .a.b.M.N n = 2;
  .google.protobuf.Timestamp t = 3;

  oneof first {
    int32 i = 6;
    string s = 7;
  }
  oneof second {
    .a.b.M.E e = 8;
  }

  message N {}
  enum E {
    ZERO = 0;
    ONE = 1;
    TWO = 2;
  }
}
"#
    );
    assert_eq!(parsed(&schema.normalized()).normalized(), schema.normalized());
}

#[test]
fn an_option_is_the_same_however_it_is_written() {
    let field = |options: &str| {
        parsed(&format!("syntax = \"proto3\"; message M {{ string s = 1 [{options}]; }}")).normalized()
    };
    let one = field("(confluent.field_meta) = {tags: [\"A\", \"B\"], doc: \"d\"}, json_name = \"t\"");
    let parts = "(confluent.field_meta).doc = \"d\", (.confluent.field_meta).tags = \"A\"";
    let other = field(&format!("json_name = \"t\", {parts}, (confluent.field_meta).tags = \"B\""));
    assert_eq!(one, other);
    assert!(one.contains("doc: \"d\",\n      tags: [\n"), "{one}");
}

#[test]
fn a_map_is_the_same_as_the_message_that_stands_for_it() {
    let entry = "message M { repeated CountsEntry counts = 1;
        message CountsEntry { option map_entry = true; string key = 1; int32 value = 2; } }";
    let short = "message M { map<string, int32> counts = 1; }";
    let normalized = |message| parsed(&format!("syntax = \"proto3\"; {message}")).normalized();
    assert_eq!(normalized(entry), normalized(short));
}

#[test]
fn a_oneof_of_groups_is_kept() {
    let schema = parsed("message M { oneof o { group G = 1 { optional int32 a = 2; } } }");
    assert!(schema.normalized().contains("group G = 1 {"), "{}", schema.normalized());
}

#[test]
fn a_type_must_be_defined_somewhere() {
    let message = "message M { optional other.N n = 1; }";
    let expected = "type 'other.N' in 'M' is not defined in this schema or its references";
    assert_eq!(parse_error(message), expected);
    let schema = with_files(message, &[("other.proto", "package other; message N {}")]);
    assert!(schema.normalized().contains("optional .other.N n = 1;"));
}
