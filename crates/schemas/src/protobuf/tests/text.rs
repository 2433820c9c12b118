//! The canonical text that a registry returns.

use super::{parse_error, parsed};

#[test]
fn any_formatting_yields_the_canonical_text() {
    let schema = parsed(
        r#"syntax='proto3';package shop.v1; /*/ prices /*/ import "google/protobuf/timestamp.proto";
        option java_package = "shop" ".v1";
        // An order.
        message Order { enum State { OPEN=0;DONE = 1 [deprecated=true]; } ; State state=0x2;
          reserved 5,7 to 9, 100 to max; reserved 'old';
          message Line { } map<string,Line> lines = 3; string id = 1 [json_name="no", deprecated = true];
          oneof paid { google . protobuf . Timestamp at = 4; }
          option (confluent.message_meta) = { tags: ["PII" , "EU"]; doc: "it's" };
        }"#,
    );
    assert_eq!(
        schema.canonical(),
        r#"syntax = "proto3";
package shop.v1;

import "google/protobuf/timestamp.proto";

option java_package = "shop.v1";

message Order {
  reserved 5, 7 to 9, 100 to max;
  reserved "old";

  option (confluent.message_meta) = {
    tags: [
      "PII",
      "EU"
    ],
    doc: "it\'s"
  };

  State state = 2;
  map<string, Line> lines = 3;
  string id = 1 [
    deprecated = true,
    json_name = "no"
  ];

  oneof paid {
    google.protobuf.Timestamp at = 4;
  }

  message Line {}
  enum State {
    OPEN = 0;
    DONE = 1 [deprecated = true];
  }
}
"#
    );
    assert_eq!(
        parsed(schema.canonical()).canonical(),
        schema.canonical(),
        "the canonical text is a fixed point"
    );
}

#[test]
fn an_error_has_a_position_and_a_cause() {
    for (text, expected) in [
        (
            "message M {\n  string a = 1;\n}",
            "line 2, column 9: expected 'optional', 'required' or 'repeated'",
        ),
        ("syntax = \"proto3\"; message M { string 1a = 1; }", "column 41: invalid name '1a'"),
        ("syntax = \"proto4\";", "expected proto2 or proto3, found 'proto4'"),
        ("edition = \"2023\";", "editions are not supported"),
        ("message M {", "unexpected end of input"),
        ("message M {} enum M {}", "'M' is defined twice"),
        ("{\"type\": \"string\"}", "expected an identifier, found '{'"),
    ] {
        let parse_error = parse_error(text);
        assert!(parse_error.contains(expected), "{text}: {parse_error}");
    }
}

#[test]
fn deep_nesting_is_rejected_before_the_stack_overflows() {
    let messages = format!("{}{}", "message M {".repeat(10_000), "}".repeat(10_000));
    let values = format!("option (a) = {}1{};", "[".repeat(10_000), "]".repeat(10_000));
    for text in [messages, values] {
        assert!(parse_error(&text).contains("nesting exceeds 32 levels"));
    }
}

#[test]
fn names_can_not_make_a_short_text_long() {
    for text in [
        format!("message {} {{}}", "a".repeat(600)),
        format!("message M {{ oneof {} {{ int32 a = 1; }} }}", "a".repeat(600)),
        format!("package {}a; message M {{}}", "a.".repeat(300)),
        format!("package {0}; message {0} {{ message {0} {{}} }}", "a".repeat(200)),
    ] {
        assert!(parse_error(&text).contains("name exceeds 512 characters"), "{text}");
    }
}

#[test]
fn literals_have_the_values_that_protoc_gives_them() {
    let schema = parsed(
        r#"message M { optional bytes b = 010 [default = "\xff\1" 'é']; optional double d = 0XA [default = - 1.e+3];
          optional string s = 1 [default = "\303\251\u00e9\ud83d\ude00\U0001F600"]; optional int32 i = 2 [default = -0x10]; }
        enum E { A = -0x80000000; reserved -5 to-1, 1 to 600000000; }"#,
    );
    for expected in [
        r#"b = 8 [default = "\377\001\303\251"]"#,
        "d = 10 [default = -1.e+3]",
        r#"s = 1 [default = "éé😀😀"]"#,
        "A = -2147483648",
        "reserved -5 to -1, 1 to 600000000;",
    ] {
        assert!(schema.canonical().contains(expected), "{expected}: {}", schema.canonical());
    }
    assert_eq!(parsed(schema.canonical()).canonical(), schema.canonical());
    assert_eq!(parsed(&schema.serialized()).normalized(), schema.normalized());
    assert_eq!(schema.encode(&serde_json::json!({"i": 1})).unwrap(), [0, 16, 1]);
}
