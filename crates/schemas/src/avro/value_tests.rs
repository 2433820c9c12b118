//! Conversion between Avro's binary encoding and JSON.

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{JsonForm, ParsedSchema, SchemaType};

pub(super) fn schema(text: &str) -> ParsedSchema {
    ParsedSchema::parse(SchemaType::Avro, text, &[]).expect(text)
}

pub(super) fn field(of: &str) -> ParsedSchema {
    schema(&format!(r#"{{"type":"record","name":"R","fields":[{{"name":"f","type":{of}}}]}}"#))
}

/// Asserts that the bytes and the JSON convert to each other.
fn both(schema: &ParsedSchema, bytes: &[u8], value: &Value) {
    assert_eq!(schema.decode(bytes).as_ref(), Ok(value), "{}", schema.canonical());
    assert_eq!(schema.encode(value).as_deref(), Ok(bytes), "{}", schema.canonical());
}

#[test]
fn plain_values() {
    both(&schema(r#""null""#), &[], &json!(null));
    both(&schema(r#""boolean""#), &[1], &json!(true));
    both(&schema(r#""int""#), &[0x7f], &json!(-64));
    both(&schema(r#""long""#), &[0x80, 1], &json!(64));
    both(&schema(r#""long""#), &[255, 255, 255, 255, 255, 255, 255, 255, 255, 1], &json!(i64::MIN));
    both(&schema(r#""float""#), &0.1f32.to_le_bytes(), &json!(0.1));
    both(&schema(r#""double""#), &f64::NAN.to_le_bytes(), &json!("NaN"));
    both(&schema(r#""string""#), &[4, 0xc3, 0xa9], &json!("é"));
    both(&field(r#""bytes""#), &[4, 0xff, b'a'], &json!({"f": "ÿa"}));
    both(&field(r#"{"type":"enum","name":"E","symbols":["A","B"]}"#), &[2], &json!({"f": "B"}));
    both(&field(r#"{"type":"fixed","name":"F","size":2}"#), b"ab", &json!({"f": "ab"}));
    both(&field(r#"{"type":"array","items":"int"}"#), &[4, 2, 4, 0], &json!({"f": [1, 2]}));
    both(&field(r#"{"type":"map","values":"int"}"#), &[2, 2, b'k', 2, 0], &json!({"f": {"k": 1}}));
    // Array blocks may include their byte size.
    let sized = field(r#"{"type":"array","items":"int"}"#).decode(&[1, 4, 2, 2, 4, 0]);
    assert_eq!(sized, Ok(json!({"f": [1, 2]})));
}

#[test]
fn top_level_bytes_have_no_length_prefix() {
    both(&schema(r#""bytes""#), b"abc", &json!("abc"));
}

#[test]
fn logical_types_are_human_readable() {
    let of = |kind: &str, logical: &str| field(&format!(r#"{{"type":"{kind}","logicalType":"{logical}"}}"#));
    both(&of("int", "date"), &[2], &json!({"f": "1970-01-02"}));
    both(&of("int", "time-millis"), &[0x88, 0x27], &json!({"f": "00:00:02.5"}));
    both(&of("long", "timestamp-millis"), &[0x87, 0x27], &json!({"f": "1969-12-31T23:59:57.5Z"}));
    both(&of("long", "local-timestamp-micros"), &[2], &json!({"f": "1970-01-01T00:00:00.000001"}));
    both(&of("int", "date"), &[254, 255, 255, 255, 15], &json!({"f": "2147483647"}));
    let decimal = field(r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#);
    both(&decimal, &[2, 0x80], &json!({"f": "-1.28"}));
    both(&decimal, &[4, 0, 0x80], &json!({"f": "1.28"}));
    both(&decimal, &[2, 5], &json!({"f": "0.05"}));
    assert_eq!(decimal.encode(&json!({"f": 1.5})), Ok(vec![4, 0, 150]));
    let small = field(r#"{"type":"bytes","logicalType":"decimal","precision":30,"scale":8}"#);
    assert_eq!(small.encode(&json!({"f": 0.00000001})), Ok(vec![2, 1]));
    assert!(small.encode(&json!({"f": 1e22})).is_err());
    let whole = field(r#"{"type":"bytes","logicalType":"decimal","precision":9}"#);
    assert_eq!(whole.encode(&json!({"f": 2.0})), Ok(vec![2, 2]));
    both(&decimal, &[0], &json!({"f": "0x"}));
    let uuid = field(r#"{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}"#);
    both(&uuid, &[0xab; 16], &json!({"f": "abababab-abab-abab-abab-abababababab"}));
    let duration = field(r#"{"type":"fixed","name":"D","size":12,"logicalType":"duration"}"#);
    both(
        &duration,
        &[1, 0, 0, 0, 2, 0, 0, 0, 0, 1, 0, 0],
        &json!({"f": {"months": 1, "days": 2, "millis": 256}}),
    );
}

#[test]
fn a_union_value_names_its_branch_only_if_ambiguous() {
    let mixed = schema(r#"["null","int","string",{"type":"map","values":"int"}]"#);
    both(&mixed, &[0], &json!(null));
    both(&mixed, &[2, 2], &json!(1));
    both(&mixed, &[4, 2, b'a'], &json!("a"));
    both(&mixed, &[6, 2, 6, b'i', b'n', b't', 2, 0], &json!({"int": 1}));
    let events = r#"[{"type":"record","name":"a.X","fields":[]},{"type":"record","name":"a.Y","fields":[]}]"#;
    both(&schema(events), &[2], &json!({"a.Y": {}}));
    both(&schema(r#"["int","double"]"#), &[0, 2], &json!({"int": 1}));
    // Here, a number and a map with this key would be ambiguous.
    let alike = schema(r#"["int","long",{"type":"map","values":"int"}]"#);
    both(&alike, &[2, 2], &json!({"long": 1}));
    both(&alike, &[4, 2, 8, b'l', b'o', b'n', b'g', 2, 0], &json!({"map": {"long": 1}}));
    both(&alike, &[4, 2, 2, b'k', 2, 0], &json!({"k": 1}));
    // Avro's JSON encoding always names the branch; hand-written input omits it.
    assert_eq!(mixed.encode(&json!({"string": "a"})), Ok(vec![4, 2, b'a']));
    assert_eq!(schema(r#"["int","double"]"#).encode(&json!(1)), Ok(vec![0, 2]));
}

/// The JSON encoding of Avro's Java library is a different text for the same bytes.
#[test]
fn the_standard_form_names_the_types_of_unions_and_has_no_logical_types() {
    let both = |schema: &ParsedSchema, bytes: &[u8], value: &Value| {
        assert_eq!(schema.decode_as(JsonForm::Standard, bytes).as_ref(), Ok(value));
        assert_eq!(schema.encode_as(JsonForm::Standard, value).as_deref(), Ok(bytes));
    };
    let optional = field(r#"["null","string",{"type":"enum","name":"a.E","symbols":["A"]}]"#);
    both(&optional, &[0], &json!({"f": null}));
    both(&optional, &[2, 2, b'a'], &json!({"f": {"string": "a"}}));
    both(&optional, &[4, 0], &json!({"f": {"a.E": "A"}}));
    both(&field(r#"{"type":"int","logicalType":"date"}"#), &[2], &json!({"f": 1}));
    // These bytes are the character 5, not a number.
    let decimal = field(r#"["null",{"type":"bytes","logicalType":"decimal","precision":9}]"#);
    both(&decimal, &[2, 2, b'5'], &json!({"f": {"bytes": "5"}}));
    assert_eq!(decimal.decode(&[2, 2, b'5']), Ok(json!({"f": "53"})));
    // A map with its type name as a key looks like a named branch.
    let maps = field(r#"["null",{"type":"map","values":{"type":"map","values":"int"}}]"#);
    both(&maps, &[2, 0], &json!({"f": {"map": {}}}));
    assert_eq!(maps.encode(&json!({"f": {"map": {}}})), Ok(vec![2, 2, 6, b'm', b'a', b'p', 0, 0]));
    // A top-level union value is printed without its branch name, but is accepted with it.
    let whole = schema(r#"["int","string"]"#);
    assert_eq!(whole.decode_as(JsonForm::Standard, &[2, 2, b'a']), Ok(json!("a")));
    for value in [json!("a"), json!({"string": "a"})] {
        assert_eq!(whole.encode_as(JsonForm::Standard, &value), Ok(vec![2, 2, b'a']));
    }
    let defaults =
        r#"{"type":"record","name":"R","fields":[{"name":"f","type":["string","null"],"default":"x"}]}"#;
    assert_eq!(schema(defaults).encode_as(JsonForm::Standard, &json!({})), Ok(vec![0, 2, b'x']));
}

#[test]
fn missing_fields_take_their_defaults() {
    let text = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"},
        {"name":"b","type":["null","int"],"default":null},
        {"name":"c","type":{"type":"bytes","logicalType":"decimal","precision":4},"default":"1"}]}"#;
    assert_eq!(schema(text).encode(&json!({"a": 1})), Ok(vec![2, 0, 2, b'1']));
    let reason = |value| schema(text).encode(&value).unwrap_err().0;
    assert_eq!(reason(json!({})), "a: the field is missing and has no default");
    assert_eq!(reason(json!({"a": "x"})), "a: \"x\" is not a valid int");
    assert_eq!(reason(json!({"a": 1, "d": 2})), "the schema has no field \"d\"");
}

#[test]
fn untrusted_counts_are_bounded() {
    let nulls = schema(r#"{"type":"array","items":"null"}"#);
    let many = [&[0xff; 9][..], &[1, 0]].concat();
    assert!(nulls.decode(&many).unwrap_err().0.contains("too many values"));
    let list = schema(r#"{"type":"record","name":"L","fields":[{"name":"n","type":["null","L"]}]}"#);
    assert!(list.decode(&[2; 10_000]).unwrap_err().0.contains("nest deeper"));
    let text = schema(r#""string""#);
    assert!(text.decode(&[0xfe, 0xff, 0xff, 0xff, 0x0f]).unwrap_err().0.contains("is truncated"));
    assert!(text.decode(&[1]).is_err());
    assert!(text.decode(&[0, 0]).unwrap_err().0.contains("1 of 2 bytes remain"));
}

#[test]
fn trying_nested_union_branches_terminates() {
    // Each level matches two branches, and the innermost value matches none.
    let names = |at: usize| ["A", "B"].map(|letter| format!("{letter}{at}"));
    let level = |at: usize| {
        let next = if at == 29 {
            r#"["null"]"#.to_owned()
        } else {
            format!(r#"["{}","{}"]"#, names(at + 1)[0], names(at + 1)[1])
        };
        names(at).map(|name| {
            format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"f","type":{next}}}]}}"#)
        })
    };
    let types: Vec<String> = (0..30).rev().flat_map(level).collect();
    let union = schema(&format!("[{}]", types.join(",")));
    let value = (0..30).fold(json!(1), |value, _| json!({"f": value}));
    assert!(union.encode(&value).is_err());
}

/// Returns a schema with every type, in error-prone positions.
pub(super) fn every_type() -> ParsedSchema {
    schema(
        r#"{"type":"record","name":"n.R","fields":[
        {"name":"next","type":["null","R",{"type":"map","values":["string","bytes","boolean"]}]},
        {"name":"list","type":{"type":"array","items":["null","int","long","float",{"type":"enum","name":"E","symbols":["A","B"]}]}},
        {"name":"at","type":["null",{"type":"long","logicalType":"timestamp-micros"},"double"]},
        {"name":"day","type":{"type":"int","logicalType":"date"}},
        {"name":"sum","type":[{"type":"bytes","logicalType":"decimal","precision":38,"scale":3},"null"]},
        {"name":"id","type":{"type":"fixed","name":"F","size":2}}]}"#,
    )
}

proptest! {
    #[test]
    fn decoding_never_panics_and_round_trips(bytes in prop::collection::vec(prop_oneof![0u8..8, any::<u8>()], 0..60)) {
        let schema = every_type();
        if let Ok(value) = schema.decode(&bytes) {
            // A decimal may have more digits than its type allows.
            if let Ok(written) = schema.encode(&value) {
                prop_assert_eq!(schema.decode(&written), Ok(value));
            } else {
                prop_assert!(value.to_string().len() > 38, "{}", value);
            }
        }
    }
}
