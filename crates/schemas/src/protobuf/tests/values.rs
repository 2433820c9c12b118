//! Conversion of values to and from JSON.

use serde_json::json;

use super::{ORDERS, parsed, with_files};
use crate::JsonForm;

#[test]
fn a_value_round_trips() {
    let schema = parsed(ORDERS);
    let value = json!({
        "id": "a", "lines": [{"count": 2, "notes": [{"text": "soft"}]}], "byName": {"x": {"count": 0, "notes": []}},
        "state": "DONE", "at": "2026-01-02T03:04:05Z", "number": 9_007_199_254_740_993_i64,
        "price": {"value": "MDk=", "precision": 4, "scale": 2}, "token": "AAE=",
    });
    let bytes = schema.encode(&value).unwrap();
    assert_eq!(schema.decode(&bytes).unwrap(), value);
    // Protobuf's JSON mapping uses strings for these numbers, because other parsers round them.
    let standard = schema.decode_as(JsonForm::Standard, &bytes).unwrap();
    assert_eq!((&standard["number"], &standard["lines"]), (&json!("9007199254740993"), &value["lines"]));
    assert_eq!(schema.encode(&standard).unwrap(), bytes);
}

#[test]
fn unset_fields_have_their_defaults() {
    let schema = parsed(ORDERS);
    let value = schema.decode(&[0]).unwrap();
    assert_eq!(value, json!({"id": "", "lines": [], "byName": {}, "state": "OPEN", "token": ""}));
}

#[test]
fn message_indexes_select_nested_messages() {
    let schema = parsed(ORDERS);
    let text = [10, 2, b'o', b'k'];
    // The last case has three levels, each selecting the first message.
    for (places, expected) in [
        (&[0][..], json!("ok")),
        (&[2, 0], json!("ok")),
        (&[2, 2], json!("ok")),
        (&[6, 0, 0, 0], json!("ok")),
    ] {
        let value = schema.decode(&[places, &text].concat()).unwrap_or_default();
        let found =
            ["id", "orderId", "text"].iter().find_map(|name| value.get(name)).cloned().unwrap_or_default();
        assert_eq!(found, expected, "{places:?}: {value}");
    }
    let receipt = json!({"orderId": "ok"});
    assert_eq!(
        schema.encode(&receipt).unwrap(),
        [&[2, 2][..], &text].concat(),
        "the matching message is used"
    );
}

#[test]
fn types_of_other_files_are_read() {
    let files = [("a.proto", "syntax = \"proto3\"; package a; message A { string s = 1; }")];
    let schema = with_files("syntax = \"proto3\"; import \"a.proto\"; message M { a.A a = 1; }", &files);
    let value = json!({"a": {"s": "x"}});
    assert_eq!(schema.decode(&schema.encode(&value).unwrap()).unwrap(), value);
    // A file that only imports another one stands for it.
    let schema = with_files("syntax = \"proto3\"; import public \"a.proto\";", &files);
    assert_eq!(schema.decode(&[0, 10, 1, b'x']).unwrap(), json!({"s": "x"}));
}

#[test]
fn mismatched_values_are_rejected_with_a_reason() {
    let schema = parsed(ORDERS);
    let decode = |bytes: &[u8]| schema.decode(bytes).unwrap_err().0;
    assert_eq!(decode(&[]), "the message indexes are truncated");
    assert_eq!(decode(&[2, 4]), "the schema has no message at indexes [2]");
    assert!(
        decode(&[0, 10, 5, b'x']).starts_with("the bytes do not match the message type: "),
        "{}",
        decode(&[0, 10, 5, b'x'])
    );
    let error = schema.encode(&json!({"colour": 1})).unwrap_err().0;
    assert!(error.contains("colour"), "{error}");
    let schema = parsed(
        "syntax = \"proto3\"; message A { map<string, B> b = 1; } message B { repeated int32 some_n = 1; }",
    );
    for (value, expected) in [
        (json!({"b": {"k": {"someN": [1, "x"]}}}), "b.k.someN[1]: \"x\" is not a valid int32 ("),
        (json!({"b": {"k": {"some_n": [1.5]}}}), "b.k.some_n[0]: 1.5 is not a valid int32 ("),
        (json!({"b": {"k": {"n": 1}}}), "b.k: B has no field \"n\"; its fields are [\"someN\"]"),
    ] {
        let error = schema.encode(&value).unwrap_err().0;
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn any_values_are_decoded_by_their_type() {
    let schema = parsed(ORDERS);
    let value = json!({"by": {"@type": "t/shop.v1.Receipt", "orderId": "a"}});
    assert_eq!(schema.decode(&schema.encode(&value).unwrap()).unwrap()["by"], value["by"]);
    let unknown = [0, 50, 5, 10, 3, b't', b'/', b'x'];
    assert_eq!(schema.decode(&unknown).unwrap()["by"], json!({"@type": "t/x", "value": ""}));
}

#[test]
fn values_within_any_can_not_fill_the_stack() {
    let schema = parsed(ORDERS);
    let any = |value: &[u8]| {
        let name = b"t/google.protobuf.Any";
        let length = [
            (value.len() & 127) as u8 | 128,
            (value.len() >> 7 & 127) as u8 | 128,
            (value.len() >> 14) as u8,
        ];
        [&[10, name.len() as u8][..], name, &[18], &length, value].concat()
    };
    let mut value = Vec::new();
    for _ in 0..5000 {
        value = any(&value);
    }
    let length =
        [(value.len() & 127) as u8 | 128, (value.len() >> 7 & 127) as u8 | 128, (value.len() >> 14) as u8];
    let bytes = [&[0, 50][..], &length, &value].concat();
    assert_eq!(schema.decode(&bytes).unwrap_err().0, "messages nest deeper than 100 levels");
}

#[test]
fn a_short_value_can_not_fill_the_memory() {
    let fields = (1..2000).map(|number| format!("string f{number} = {number};")).collect::<String>();
    let schema =
        parsed(&format!("syntax = \"proto3\"; message L {{ repeated M m = 1; }} message M {{ {fields} }}"));
    let value = schema.decode(&[&[0][..], &[10, 0].repeat(100_000)].concat()).unwrap();
    assert_eq!(value["m"][99_999], json!({}), "defaults are omitted if there would be too many");
}
