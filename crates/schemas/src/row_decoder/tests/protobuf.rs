use prost_reflect::prost::encoding::encode_varint;

use super::{compile, damage, field_count, layout, row};
use crate::{ParsedSchema, RowDecoder, SchemaType};

/// Compiles a proto3 message `p.M` with this body.
fn decoder(body: &str) -> RowDecoder {
    let imports = ["timestamp", "wrappers", "struct", "duration", "empty"]
        .map(|name| format!("import 'google/protobuf/{name}.proto';"));
    let body = body.replace("g.", "google.protobuf.");
    compile(
        SchemaType::Protobuf,
        &format!("syntax = 'proto3'; package p; {} message M {{ {body} }}", imports.concat()),
    )
    .unwrap()
}

fn varint(number: u64, value: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(number << 3, &mut bytes);
    encode_varint(value.cast_unsigned(), &mut bytes);
    bytes
}

fn nested(number: u64, fields: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(number << 3 | 2, &mut bytes);
    encode_varint(fields.concat().len() as u64, &mut bytes);
    [bytes, fields.concat()].concat()
}

#[test]
fn scalars_have_types_that_hold_their_range() {
    let ones = |key: u8, size: usize| [vec![key], vec![0xff; size]].concat();
    for (kind, column, default, bytes, cell) in [
        ("int32", "Int", "0", varint(1, -1), "-1"),
        ("int32", "Int", "0", varint(1, 1 << 32), "error: a: 4294967296 is too large for a 32-bit field"),
        ("sint32", "Int", "0", varint(1, u32::MAX.into()), "-2147483648"),
        ("sfixed32", "Int", "0", ones(13, 4), "-1"),
        ("uint32", "Long", "0", varint(1, u32::MAX.into()), "4294967295"),
        ("fixed32", "Long", "0", ones(13, 4), "4294967295"),
        ("int64", "Long", "0", varint(1, -1), "-1"),
        ("sint64", "Long", "0", varint(1, -1), "-9223372036854775808"),
        ("sfixed64", "Long", "0", ones(9, 8), "-1"),
        ("uint64", "Decimal(20,0)", "0", varint(1, -1), "18446744073709551615"),
        ("fixed64", "Decimal(20,0)", "0", ones(9, 8), "18446744073709551615"),
        ("float", "Float", "0.0", b"\x0d\0\0\xc0\x3f".to_vec(), "1.5"),
        ("double", "Double", "0.0", ones(9, 8), "NaN"),
        ("bool", "Boolean", "false", varint(1, 1), "true"),
        ("string", "String", "''", b"\x0a\x01x\x0a\x02hi".to_vec(), "'hi'"),
        ("string", "String", "''", varint(1, 1), "error: a: the value does not have the wire type of string"),
        ("bytes", "Binary", "b''", b"\x0a\x01\xff".to_vec(), r"b'\xff'"),
        ("E", "String", "'A'", varint(1, -5), "'B'"),
        ("E", "String", "'A'", varint(1, 7), "'7'"),
        ("optional int32", "Int", "null", varint(1, 0), "0"),
        ("g.UInt32Value", "Long", "null", nested(1, &[]), "0"),
        ("g.StringValue", "String", "null", b"\x0a\x03\x0a\x01x\x0a\0".to_vec(), "'x'"),
        ("g.Value", "JsonText", "null", nested(1, &[varint(1, 0)]), "'null'"),
        ("g.ListValue", "JsonText", "null", nested(1, &[nested(1, &[varint(4, 1)])]), "'[true]'"),
        ("g.Struct", "JsonText", "null", nested(1, &[]), "'{}'"),
        ("g.Empty", "JsonText", "null", nested(1, &[]), "'{}'"),
        (
            "g.Duration",
            "(seconds Long, nanos Int, +_unknown Binary)",
            "null",
            nested(1, &[varint(2, 5)]),
            "(0, 5, null)",
        ),
        ("repeated sint32", "[Int]", "[]", b"\x08\x01\x0a\x02\x02\x03\x08\x04".to_vec(), "[-1, 1, -2, 2]"),
        ("repeated string", "[String]", "[]", b"\x0a\0\x0a\x01x".to_vec(), "['', 'x']"),
        ("repeated M", "[JsonText]", "[]", nested(1, &[]), r#"['{"a":[]}']"#),
    ] {
        let decoder = decoder(&format!("{kind} a = 1; enum E {{ A = 0; B = -5; }}"));
        assert_eq!(layout(decoder.columns()), format!("a {column}, +_unknown Binary"));
        assert_eq!(row(&decoder, []), format!("{default}, null"));
        assert_eq!(row(&decoder, bytes).trim_end_matches(", null"), cell);
    }
}

#[test]
fn message_indexes_select_the_message() {
    let text = "syntax = 'proto3'; message A {} message B { message C { int32 zip_code = 7; } }";
    let schema = ParsedSchema::parse(SchemaType::Protobuf, text, &[]).unwrap();
    let (selector, value) = RowDecoder::split(&schema, b"\x04\x02\0\x38\x05").unwrap();
    let decoder = RowDecoder::new(&schema, selector).unwrap();
    assert_eq!(layout(decoder.columns()), "zip_code Int, +_unknown Binary");
    assert_eq!(row(&decoder, value), "5, null");
    assert_eq!(RowDecoder::split(&schema, b"\0\x01"), Ok((&[0][..], &[1][..])));
    assert_eq!(layout(RowDecoder::new(&schema, b"\0").unwrap().columns()), "value JsonText");
    assert_eq!(RowDecoder::split(&schema, b"\x04\x02").unwrap_err().0, "the message indexes are truncated");
    assert_eq!(
        RowDecoder::new(&schema, b"\x02\x04").unwrap_err().0,
        "the schema has no message at indexes [2]"
    );
}

#[test]
fn timestamps_overflow_into_a_sibling() {
    let decoder = decoder("g.Timestamp at = 1; repeated g.Timestamp all = 2;");
    assert_eq!(
        layout(decoder.columns()),
        "at TimestampTz, +at_nanos Int, all [TimestampTz], +_unknown Binary"
    );
    let tags: Vec<_> = decoder.columns().iter().map(|column| column.tag.as_deref()).collect();
    assert_eq!(tags, [Some("p.M#1"), Some("p.M#1_nanos"), Some("p.M#2"), None]);
    let parts = [nested(1, &[varint(1, -1)]), nested(2, &[varint(2, 2000)]), nested(1, &[varint(2, 1005)])];
    assert_eq!(row(&decoder, parts.concat()), "-999999, 5, [2], null");
    assert!(
        row(&decoder, nested(2, &[varint(2, 1)])).starts_with("error: all.0: the timestamp is 1 ns past")
    );
    assert_eq!(
        row(&decoder, nested(1, &[varint(2, -1)])),
        "error: at: a Timestamp of 0 s and -1 ns is out of range"
    );
    assert!(row(&decoder, nested(1, &[varint(1, i64::MAX)])).ends_with("is out of range"));
}

#[test]
fn messages_merge_and_the_last_member_of_a_oneof_wins() {
    let decoder = decoder(
        "message N { int32 x = 1; repeated int32 y = 2; } N a = 1; oneof o { N b = 2; int32 c = 3; }",
    );
    let (x, y) = (|number| nested(number, &[varint(1, 7)]), |number| nested(number, &[varint(2, 8)]));
    for (parts, cells) in [
        (vec![y(1), x(2), x(1), y(2), y(1)], "(7, [8, 8], null), (7, [8], null), null, null"),
        (vec![x(1), x(2), varint(3, 0)], "(7, [], null), null, 0, null"),
        (vec![x(2), varint(3, 1), y(2)], "null, (0, [8], null), null, null"),
    ] {
        assert_eq!(row(&decoder, parts.concat()), cells);
    }
}

#[test]
fn map_entries_have_defaults_and_unique_keys() {
    let decoder = decoder("message N { bool x = 1; } map<uint64, int32> a = 1; map<string, N> b = 2;");
    assert_eq!(
        layout(decoder.columns()),
        "a <Decimal(20,0): Int>, b <String: (x Boolean, +_unknown Binary)>, +_unknown Binary"
    );
    let entry = |key, value| nested(1, &[varint(2, value), varint(1, key)]);
    let bytes = [entry(1, 2), nested(1, &[]), nested(2, &[]), entry(1, 3)].concat();
    assert_eq!(row(&decoder, bytes), "<0: 0, 1: 3>, <'': (false, null)>, null");
    assert_eq!(row(&decoder, entry(4, 1 << 32)), "error: a.4: 4294967296 is too large for a 32-bit field");
}

#[test]
fn unknown_fields_are_kept_or_rejected() {
    let decoder = decoder("message N { bool x = 1; } N a = 1; M b = 2; g.BoolValue c = 3; g.Value d = 4;");
    let bytes = [varint(15, 1), nested(1, &[varint(14, 2)]), b"s\x08\x01t".to_vec()].concat();
    assert_eq!(row(&decoder, bytes), r"(false, b'p\x02'), null, null, null, b'x\x01s\x08\x01t'");
    for (number, name) in [(2, "b"), (3, "c"), (4, "d")] {
        let expected = format!(
            "error: {name}: field 9 is not in the schema, and this column cannot hold unknown fields"
        );
        assert_eq!(row(&decoder, nested(number, &[varint(9, 1)])), expected);
    }
}

#[test]
fn proto2_has_groups_and_no_defaults() {
    let text =
        "message M { optional int32 a = 1 [default = 5]; repeated group Line = 2 { required int32 x = 3; } }";
    let decoder = compile(SchemaType::Protobuf, text).unwrap();
    assert_eq!(layout(decoder.columns()), "a Int, line [(x Int, +_unknown Binary)], +_unknown Binary");
    assert_eq!(row(&decoder, b"\x13\x18\x01\x14\x13\x14"), "null, [(1, null), (null, null)], null");
}

#[test]
fn the_layout_and_the_cells_are_bounded() {
    let fields = |count| (1..=count).map(|number| format!("int32 f{number} = {number};")).collect::<String>();
    let full = decoder(&format!("{} repeated int32 a = 999; map<int32, int32> b = 1000;", fields(998)));
    assert_eq!(field_count(full.columns()), 1000);
    assert!(row(&full, []).ends_with("0, '[]', '{}', null"));
    assert!(row(&full, [varint(999, 1), varint(999, 2)].concat()).ends_with("0, '[1,2]', '{}', null"));
    let text = format!("syntax = 'proto3'; message M {{ {} }}", fields(1001));
    assert!(compile(SchemaType::Protobuf, &text).unwrap_err().contains("1001 top-level fields"));
    let wide = decoder(&format!("message N {{ {} }} repeated N a = 1;", fields(900)));
    assert!(row(&wide, nested(1, &[]).repeat(1000)).ends_with("too many values for the size of the record"));
    // All JSON texts of a record share one budget.
    let recursive = decoder(&format!("{} repeated M a = 901;", fields(900)));
    assert!(row(&recursive, nested(901, &[]).repeat(1000)).contains("the message has too many fields"));
    let deep = (0..200).fold(Vec::new(), |inner, _| nested(1, &[inner]));
    assert_eq!(row(&decoder("M a = 1;"), deep), "error: a: messages nest deeper than 100 levels");
}

#[test]
fn damaged_values_are_rejected_or_match_their_columns() {
    let decoder = decoder(
        "enum E { A = 0; } message N { repeated E x = 1; g.Timestamp y = 2; } map<int32, N> a = 1; repeated N b = 2;
         oneof o { g.Timestamp c = 3; string d = 4; M e = 5; } g.Int64Value f = 6; g.Value h = 7;",
    );
    let inner = [nested(1, &[vec![0, 1]]), nested(2, &[varint(1, 5), varint(2, 1001)])];
    let entry = |key| nested(1, &[varint(1, key), nested(2, &inner)]);
    let fields = [
        entry(0),
        entry(1),
        nested(2, &inner),
        nested(3, &[varint(2, 1)]),
        nested(4, &[b"text".to_vec()]),
        nested(5, &[entry(2)]),
        nested(6, &[varint(1, -1)]),
        nested(7, &[varint(4, 1)]),
    ];
    damage(&decoder, &fields.concat());
}
