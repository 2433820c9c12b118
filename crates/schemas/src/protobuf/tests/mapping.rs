//! Values are kept exactly or rejected, as Protobuf's JSON mapping describes them.

use serde_json::{Value, json};

use super::super::ProtobufSchema;
use super::parsed;
use crate::JsonForm;

const IMPORTS: &str = r#"import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto";
    import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto";
    import "google/protobuf/field_mask.proto"; import "google/protobuf/any.proto";
    import "confluent/type/decimal.proto";"#;

/// A message with one field `v` of this type.
fn one_field(kind: &str) -> ProtobufSchema {
    let kind = kind.replace("g.", "google.protobuf.");
    parsed(&format!(
        "syntax = 'proto3'; {IMPORTS} message M {{ {kind} v = 1; }}
        enum E {{ option allow_alias = true; A = 0; B = 1; C = 1; D = 1; }}"
    ))
}

/// Encodes and decodes the JSON text of the field `v`.
fn round_trip(kind: &str, form: JsonForm, text: &str) -> Result<String, String> {
    let schema = one_field(kind);
    let bytes = schema.encode(&json!({"v": text.parse::<Value>().unwrap()})).map_err(|error| error.0)?;
    Ok(schema.decode_as(form, &bytes).unwrap()["v"].to_string())
}

#[test]
fn boundary_values_are_kept() {
    for (kind, values) in [
        ("int64", &["-9223372036854775808", "9223372036854775807"][..]),
        ("sint64", &["-9223372036854775808", "9223372036854775807"]),
        ("sint32", &["-2147483648", "2147483647"]),
        ("fixed64", &["18446744073709551615"]),
        ("double", &["-0.0", "5e-324", "0.1", r#""NaN""#, r#""-Infinity""#]),
        ("float", &["-0.0", "1e-45", "0.1", "16777216.0", r#""Infinity""#]),
        ("g.DoubleValue", &["-0.0", "0.0", r#""NaN""#, r#""Infinity""#]),
        ("g.FloatValue", &["0.1", r#""-Infinity""#]),
        ("g.UInt64Value", &["18446744073709551615"]),
        ("E", &[r#""B""#, "-7"]),
        ("g.Value", &["null", "-0.0", r#"{"a":[1.5,null,{},[],"x",true]}"#]),
        ("repeated g.Value", &["[null]"]),
        ("g.Timestamp", &[r#""0001-01-01T00:00:00Z""#, r#""9999-12-31T23:59:59.999999999Z""#]),
        ("g.Duration", &[r#""-0.000001s""#, r#""315576000000s""#]),
        ("g.FieldMask", &[r#""""#, r#""a.someB,c""#]),
        ("map<bool, double>", &[r#"{"false":-0.0,"true":1.0}"#]),
        (
            "g.Any",
            &[
                "{}",
                r#"{"@type":"t/google.protobuf.DoubleValue","value":"NaN"}"#,
                r#"{"@type":"t/google.protobuf.Empty"}"#,
                r#"{"@type":"t/M","v":{"@type":"t/M"}}"#,
            ],
        ),
    ] {
        for value in values {
            assert_eq!(round_trip(kind, JsonForm::Readable, value).as_deref(), Ok(*value), "{kind}");
        }
    }
}

#[test]
fn other_notations_have_the_same_value() {
    for (kind, given, expected) in [
        ("int64", "9007199254740993.0", "9007199254740993"),
        ("int64", r#""-9.007199254740993e15""#, "-9007199254740993"),
        ("uint32", "0e999999999", "0"),
        ("double", "-0", "-0.0"),
        ("double", "0.10000000000000001", "0.1"),
        ("float", "0.10000000149011612", "0.1"),
        ("bytes", r#""-_8""#, r#""+/8=""#),
        ("E", r#""D""#, r#""B""#),
        ("g.Timestamp", r#""1970-01-01T00:59:59.2500000000+01:00""#, r#""1969-12-31T23:59:59.250Z""#),
    ] {
        assert_eq!(round_trip(kind, JsonForm::Readable, given).as_deref(), Ok(expected), "{kind}");
    }
}

#[test]
fn a_value_that_would_change_is_rejected() {
    for (kind, given, reason) in [
        ("int64", "9223372036854775808", "to 9223372036854775807"),
        ("int64", "9007199254740992.5", "a whole number"),
        ("int32", "1e999999999", "a whole number"),
        ("uint64", "-1", "from 0 to"),
        ("float", "3.5e38", "out of range"),
        ("float", r#""1e300""#, "out of range"),
        ("float", "1e-46", "out of range"),
        ("float", "16777217", "rounded to 16777216"),
        ("float", "123456789.0", "rounded to 123456792"),
        ("double", "1e999999999", "out of range"),
        ("double", "9007199254740993", "rounded to 9007199254740992"),
        ("g.Value", r#"{"id":9007199254740993}"#, "v.id: 9007199254740993 is not a valid double"),
        ("E", r#""F""#, r#"expected one of ["A","B","C","D"]"#),
        ("repeated int32", "[1,null]", "v[1]: null"),
        ("map<int32, bool>", r#"{"1":true,"01":false}"#, "this key twice"),
        ("g.Timestamp", r#""2016-12-31T23:59:60Z""#, "not a valid Timestamp"),
        ("g.Timestamp", r#""2026-01-01T00:00:00.0000000001Z""#, "whole nanoseconds"),
        ("g.Timestamp", r#""0001-01-01T00:00:00+01:00""#, "years 1 to 9999"),
        ("g.Duration", r#""0.0000000001s""#, "whole nanoseconds"),
        ("g.Any", r#"{"@type":"t/Other","value":"AQID"}"#, "that the schema defines or imports"),
        ("confluent.type.Decimal", &"1".repeat(1001), "up to 1000 digits"),
    ] {
        let error = round_trip(kind, JsonForm::Readable, given).unwrap_err();
        assert!(error.contains(reason), "{kind}: {error}");
    }
    let schema =
        parsed("syntax = 'proto3'; message M { int32 a_b = 1; oneof o { int32 c = 2; int32 d = 3; } }");
    let error = |value| schema.encode(&value).unwrap_err().0;
    assert_eq!(error(json!({"aB": 1, "a_b": 2})), "'aB' and 'a_b' are the same field: remove one");
    assert_eq!(error(json!({"c": 0, "d": 0})), "'c' and 'd' are in the same oneof: remove one");
}

#[test]
fn times_out_of_range_are_not_decoded() {
    // 1 s and -1 ns.
    let bytes = [&[0, 10, 13, 8, 1, 16][..], &[255; 9], &[1]].concat();
    for kind in ["g.Timestamp", "g.Duration"] {
        assert!(one_field(kind).decode(&bytes).unwrap_err().0.contains("1 s and -1 ns is out of range"));
    }
}

#[test]
fn the_typed_form_has_decimals_as_numbers() {
    let typed = |text| round_trip("confluent.type.Decimal", JsonForm::Typed, text).unwrap();
    for number in
        ["12.50", "-0.005", "0", "128", "1234567890123456789012345678901234567890.12", "1e-2000000000"]
    {
        assert_eq!(typed(number), number);
    }
    assert_eq!(typed(r#"{"value":"/w==","scale":-2}"#).parse(), Ok(-100.0));
    let readable = round_trip("confluent.type.Decimal", JsonForm::Readable, r#""12.50""#);
    assert_eq!(readable.unwrap(), r#"{"value":"BOI=","precision":4,"scale":2}"#);
    assert_eq!(round_trip("g.Int64Value", JsonForm::Typed, r#""-5""#).unwrap(), "-5");
}

#[test]
fn proto2_has_required_fields_groups_extensions_and_closed_enums() {
    let schema = parsed(
        r#"package p; import "google/protobuf/any.proto";
        message M { required int32 id = 1; repeated group Item = 2 { required E e = 3; } map<string, M> more = 4;
          optional google.protobuf.Any any = 5; extensions 10 to 20; }
        enum E { ONE = 1; }
        extend M { repeated sint32 marks = 10 [packed = true]; optional M next = 11; }"#,
    );
    let value = json!({"id": 0, "item": [{"e": "ONE"}], "more": {}, "[p.marks]": [-1]});
    let bytes = [0, 8, 0, 19, 24, 1, 20, 82, 1, 1];
    assert_eq!(schema.encode(&value).unwrap(), bytes);
    assert_eq!(schema.decode(&bytes).unwrap(), value);
    for (value, expected) in [
        (json!({"id": null}), "the required field 'id' of p.M is missing"),
        (json!({"id": 1, "item": [{}]}), "item[0]: the required field 'e' of p.M.Item is missing"),
        (json!({"id": 1, "more": {"k": {}}}), "more.k: the required field 'id'"),
        (json!({"id": 1, "any": {"@type": "t/p.M"}}), "any: the required field 'id'"),
        (json!({"id": 1, "[p.next]": {}}), "[p.next]: the required field 'id'"),
        (json!({"id": 1, "item": [{"e": 2}]}), "item[0].e: 2 is not a valid p.E"),
    ] {
        let error = schema.encode(&value).unwrap_err().0;
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn repeated_occurrences_are_merged() {
    let schema =
        parsed("message M { optional int32 a = 1; optional int32 b = 2; oneof o { M m = 3; bool c = 4; } }");
    let (a, b, c) = ([26, 2, 8, 1], [26, 2, 16, 2], [32, 1, 32, 0]);
    let decode = |parts: &[[u8; 4]]| schema.decode(&[&[0], parts.as_flattened()].concat()).unwrap();
    assert_eq!(decode(&[c, a, b]), json!({"m": {"a": 1, "b": 2}}));
    assert_eq!(decode(&[a, c, b]), json!({"m": {"b": 2}}));
    assert_eq!(decode(&[a, b, c]), json!({"c": false}));
}

#[test]
fn what_is_encoded_can_be_decoded_at_any_depth() {
    for (kind, wrap) in [
        ("M", (|inner| json!({"v": inner})) as fn(Value) -> Value),
        ("g.Value", |inner| json!({"k": inner})),
        ("g.Any", |inner| json!({"@type": "t/google.protobuf.Any", "value": inner})),
    ] {
        let (schema, mut inner) = (one_field(kind), json!({}));
        let error = loop {
            inner = wrap(inner);
            let value = json!({"v": inner});
            match schema.encode(&value) {
                Ok(bytes) => assert_eq!(schema.decode(&bytes), Ok(value)),
                Err(error) => break error.0,
            }
        };
        assert!(error.ends_with("messages nest deeper than 100 levels"), "{error}");
    }
    let groups = [vec![0], vec![19; 100_000]].concat();
    assert!(one_field("M").decode(&groups).unwrap_err().0.contains("groups nest too deeply"));
}

const EVENTS: &str = "syntax = 'proto3'; package p;
    message Order { int32 qty = 1; message Line { string sku = 1; } }
    message Note { string qty = 1; }
    message Paid { string id = 1; int32 cents = 2; }
    message Sent { string id = 1; } message Lost { string id = 1; }";

#[test]
fn field_names_choose_the_message_and_values_do_not() {
    let schema = parsed(EVENTS);
    let encode = |value| schema.encode(&value).map_err(|error| error.0);
    assert_eq!(encode(json!({"cents": 1})).unwrap(), [2, 4, 16, 1]);
    assert_eq!(encode(json!({"@type": "p.Note", "qty": "a"})).unwrap(), [2, 2, 10, 1, b'a']);
    assert_eq!(encode(json!({"@type": "t/p.Order.Line"})).unwrap(), [4, 0, 0]);
    for (value, expected) in [
        (json!({"qty": "many"}), r#"qty: "many" is not a valid int32"#),
        (json!({"cents": "many"}), r#"cents: "many" is not a valid int32"#),
        (json!({"id": "a"}), "both p.Sent and p.Lost have these fields"),
        (json!({"sku": "a"}), r#"name it, as in "@type": "p.Order.Line""#),
        (json!({"@type": "Note"}), r#"name it, as in "@type": "p."#),
    ] {
        let error = encode(value).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_decoded_record_is_encoded_as_the_same_message() {
    let (events, wrappers) = (parsed(EVENTS), parsed("import public 'google/protobuf/wrappers.proto';"));
    for (schema, bytes, value) in [
        (&events, &[2, 2, 10, 1, b'5'][..], json!({"@type": "p.Note", "qty": "5"})),
        (&events, &[2, 4], json!({"id": "", "cents": 0})),
        (&events, &[2, 8], json!({"@type": "p.Lost", "id": ""})),
        (&wrappers, &[2, 14, 10, 1, b'a'], json!("a")),
        (&wrappers, &[2, 4, 8, 5], json!({"@type": "google.protobuf.Int64Value", "value": 5})),
    ] {
        assert_eq!(schema.decode(bytes).unwrap(), value);
        assert_eq!(schema.encode(&value).unwrap(), bytes);
        assert_eq!(schema.decode_as(JsonForm::Standard, bytes).unwrap().get("@type"), None);
    }
}

#[test]
fn a_sample_has_one_member_of_each_oneof_and_can_be_encoded() {
    let schema = parsed(super::ORDERS);
    let expected = json!({
        "id": "id", "lines": [{"count": 1, "notes": [{"text": "text"}]}],
        "byName": {"key": {"count": 1, "notes": [{"text": "text"}]}}, "state": "OPEN",
        "at": "2026-01-01T12:00:00Z", "number": 1, "price": "12.50", "token": "AQID",
    });
    assert_eq!(schema.sample(), expected);
    let kinds =
        ["g.Any", "g.Duration", "g.FieldMask", "g.Struct", "g.ListValue", "g.BytesValue", "map<bool, E>"];
    for schema in kinds.map(one_field).into_iter().chain([schema]) {
        assert!(schema.encode(&schema.sample()).unwrap().len() > 1, "{}", schema.sample());
    }
}

#[test]
fn a_sample_is_bounded() {
    // Each message has two of the next.
    let doubling = |label: &str| {
        let messages = (0..60).map(|n| {
            let next = n + 1;
            format!("message M{n} {{ {label} M{next} a = 1; {label} M{next} b = 2; required bool c = 3; }}")
        });
        parsed(&(messages.collect::<String>() + "message M60 {}"))
    };
    let schema = doubling("optional");
    assert!(schema.sample().to_string().len() < 20_000 && schema.encode(&schema.sample()).is_ok());
    assert_eq!(doubling("required").sample(), json!({}));
}
