use std::borrow::Cow;

use super::{compile, damage, field_count, layout, row};
use crate::{Cell, RowDecoder, SchemaType};

const NANOS: &str = r#"{"type":"long","logicalType":"timestamp-nanos"}"#;
const DURATION: &str = r#"{"type":"fixed","name":"D","size":12,"logicalType":"duration"}"#;
const UUID: &str = r#"{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}"#;
const ENUM: &str = r#"{"type":"enum","name":"E","symbols":["A","B"]}"#;

fn decoder(schema: &str) -> RowDecoder {
    compile(SchemaType::Avro, schema).unwrap()
}

/// Returns a record whose fields are named `f0`, `f1` and so on.
fn record(name: &str, types: &[&str]) -> String {
    let fields: Vec<_> =
        (0..).zip(types).map(|(at, kind)| format!(r#"{{"name":"f{at}","type":{kind}}}"#)).collect();
    format!(r#"{{"type":"record","name":"{name}","fields":[{}]}}"#, fields.join(","))
}

fn logical(kind: &str, name: &str) -> String {
    format!(r#"{{"type":"{kind}","logicalType":"{name}"}}"#)
}

fn decimal(precision: u32, scale: u32) -> String {
    format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":{scale}}}"#)
}

fn array(items: &str) -> String {
    format!(r#"{{"type":"array","items":{items}}}"#)
}

fn map(values: &str) -> String {
    format!(r#"{{"type":"map","values":{values}}}"#)
}

fn long(number: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost_reflect::prost::encoding::encode_varint(
        ((number << 1) ^ (number >> 63)).cast_unsigned(),
        &mut bytes,
    );
    bytes
}

/// Checks the columns and the cells of a top-level type.
#[track_caller]
fn check(schema: &str, columns: &str, cases: &[(&[u8], &str)]) {
    let decoder = decoder(schema);
    assert_eq!(layout(decoder.columns()), columns);
    for (bytes, expected) in cases {
        assert_eq!(row(&decoder, bytes), *expected);
    }
}

#[test]
fn fields_are_columns() {
    let fixed = r#"{"type":"fixed","name":"F","size":2}"#;
    let types = [
        "\"int\"",
        "\"long\"",
        "\"float\"",
        "\"double\"",
        "\"boolean\"",
        "\"string\"",
        "\"bytes\"",
        ENUM,
        fixed,
        "\"null\"",
    ];
    let bytes = b"\x01\x80\x01\0\0\xc0\x3f\0\0\0\0\0\0\0\x80\x01\x04hi\x02\xff\x02ab";
    check(
        &record("R", &types),
        "f0 Int, f1 Long, f2 Float, f3 Double, f4 Boolean, f5 String, f6 Binary, f7 String, f8 Binary, f9 JsonText",
        &[(bytes, r"-1, 64, 1.5, -0.0, true, 'hi', b'\xff', 'B', b'ab', null")],
    );
    let decoder = decoder(&record("R", &types));
    let cells = decoder.decode(bytes).unwrap().cells;
    assert!(matches!(
        cells[5..8],
        [Cell::String(Cow::Borrowed(_)), Cell::Binary(Cow::Borrowed(_)), Cell::String(Cow::Borrowed(_))]
    ));
}

#[test]
fn other_top_level_types_are_one_column() {
    check(
        "\"int\"",
        "value Int",
        &[(b"\x02", "1"), (b"\x02\0", "error: 1 of 2 bytes remain after the end of the value")],
    );
    check("\"bytes\"", "value Binary", &[(b"no prefix", "b'no prefix'")]);
    check(r#"["null","bytes"]"#, "value Binary", &[(b"\x02\x02a", "b'a'")]);
    check(&record("R", &[]), "value JsonText", &[(b"", "'{}'")]);
    check(UUID, "value String", &[(b"\x01\xab23456789abcdef", "'01ab3233-3435-3637-3839-616263646566'")]);
    check(
        DURATION,
        "value (months Long, days Long, milliseconds Long)",
        &[(b"\x01\0\0\0\x02\0\0\0\xff\xff\xff\xff", "(1, 2, 4294967295)")],
    );
}

#[test]
fn decimals_are_exact_or_rejected() {
    let too_long =
        |digits| format!("error: value: the decimal has more than the {digits} digits that its column holds");
    let padded = [&[0xff; 20][..], &[0x85]].concat();
    check(
        &decimal(3, 2),
        "value Decimal(3,2)",
        &[
            (b"\x03\xe7", "999"),
            (&padded, "-123"),
            (b"\xfc\x18", &too_long(3)),
            (b"", "error: value: the decimal has no bytes"),
        ],
    );
    let least = 1 - 10i128.pow(38);
    check(
        &decimal(38, 0),
        "value Decimal(38,0)",
        &[
            (&least.to_be_bytes(), "-99999999999999999999999999999999999999"),
            (&i128::MIN.to_be_bytes(), &too_long(38)),
            (&[1; 17], &too_long(38)),
        ],
    );
    check(&decimal(39, 4), "value String", &[(b"\x85", "'-0.0123'")]);
    check(
        &logical("bytes", "big-decimal"),
        "value String",
        &[
            (b"\x02\x7b\x02", "'12.3'"),
            (b"\x02\x7b\x03", "'12300'"),
            (b"\x02\0\x03", "'0'"),
            (b"\x02\x7b\xff\xff\x7f", &too_long(10_000)),
            (b"\x02\x7b", "error: value: a big-decimal must hold bytes and an int"),
        ],
    );
}

#[test]
fn times_are_microseconds() {
    check(&logical("int", "date"), "value Date", &[(b"\x01", "-1")]);
    check(
        &logical("int", "time-millis"),
        "value Time",
        &[
            (&long(86_399_999), "86399999000"),
            (&long(86_400_000), "error: value: the time 86400000 ms is not within a day"),
        ],
    );
    check(
        &logical("long", "time-micros"),
        "value Time",
        &[(b"\x02", "1"), (b"\x01", "error: value: the time -1 µs is not within a day")],
    );
    let overflow = "error: value: the timestamp 9223372036854776 ms exceeds 64 bits of microseconds";
    check(
        &logical("long", "timestamp-millis"),
        "value TimestampTz",
        &[(b"\x01", "-1000"), (&long(9_223_372_036_854_776), overflow)],
    );
    check(&logical("long", "local-timestamp-micros"), "value Timestamp", &[(b"\x01", "-1")]);
}

#[test]
fn nanoseconds_overflow_into_a_sibling() {
    let schema = format!(
        r#"{{"type":"record","name":"R","fields":[{{"name":"at","doc":"When","aliases":["old"],"type":["null",{NANOS}]}}]}}"#
    );
    check(
        &schema,
        "at TimestampTz, +at_nanos Int",
        &[(b"\0", "null, null"), (b"\x02\x01", "-1, 999"), (b"\x02\xd0\x0f", "1, null")],
    );
    let columns = decoder(&schema).columns().to_vec();
    assert_eq!(columns[0].doc.as_deref(), Some("When"));
    assert_eq!([&columns[0].aliases[..], &columns[1].aliases], [["old"], ["old_nanos"]]);
    let list = decoder(&array(NANOS));
    assert_eq!(row(&list, b"\x02\xd0\x0f\0"), "[1]");
    assert!(
        row(&list, b"\x04\0\x02\0").starts_with("error: value.1: the timestamp is 1 ns past a microsecond")
    );
    // The entry that overflows is replaced.
    check(
        &map(&record("R", &[NANOS])),
        "value <String: (f0 TimestampTz, +f0_nanos Int)>",
        &[(b"\x02\x02k\x02\0", "<'k': (0, 1)>"), (b"\x04\x02k\x02\x02k\0\0", "<'k': (0, null)>")],
    );
}

#[test]
fn unions_are_nullable_types_or_structs() {
    check(
        r#"["int","null"]"#,
        "value Int",
        &[(b"\0\x02", "1"), (b"\x02", "null"), (b"\x04", "error: value: the union has no branch 2")],
    );
    check(r#"["int"]"#, "value Int", &[(b"\0\x02", "1")]);
    check(r#"["null"]"#, "value JsonText", &[(b"\0", "null")]);
    check(
        &format!(r#"["string","null",{NANOS},{}]"#, record("a.R", &["\"int\""])),
        "value (string String, long TimestampTz, +long_nanos Int, R (f0 Int))",
        &[
            (b"\0\x02s", "('s', null, null, null)"),
            (b"\x02", "null"),
            (b"\x04\x02", "(null, 0, 1, null)"),
            (b"\x06\x02", "(null, null, null, (1))"),
        ],
    );
    check(
        &format!("[{},{}]", record("a.R", &[]), record("b.R", &[])),
        "value (a.R JsonText, b.R JsonText)",
        &[(b"\x02", "(null, '{}')")],
    );
}

#[test]
fn recursive_types_are_json_text() {
    check(
        &record("R", &[r#"["null","R"]"#, &array("\"R\"")]),
        "f0 JsonText, f1 [JsonText]",
        &[
            (b"\0\0", "null, []"),
            (b"\x02\0\0\x02\0\0\0", r#"'{"f0":null,"f1":[]}', ['{"f0":null,"f1":[]}']"#),
        ],
    );
    let deep = row(&decoder(&record("R", &[r#"["null","R"]"#])), [2; 1000]);
    assert!(deep.ends_with("values nest deeper than 100 levels"), "{deep}");
}

#[test]
fn the_layout_is_bounded() {
    let nested = |levels| (0..levels).fold("\"int\"".to_owned(), |items, _| array(&items));
    let lists = |inner| format!("value {}{inner}{}", "[".repeat(15), "]".repeat(15));
    check(&nested(15), &lists("Int"), &[]);
    let bytes = [&[2; 17][..], &[0; 16]].concat();
    check(&nested(16), &lists("JsonText"), &[(&bytes, lists("'[1]'").trim_start_matches("value "))]);
    let doubling = (1..14).fold(record("R0", &["\"int\""]), |inner, level| {
        record(&format!("R{level}"), &[&inner, &format!("\"R{}\"", level - 1)])
    });
    assert!((999..=1000).contains(&field_count(decoder(&doubling).columns())));
    assert_eq!(decoder(&record("R", &["\"int\""; 1000])).columns().len(), 1000);
    let error = compile(SchemaType::Avro, &record("R", &["\"int\""; 1001])).unwrap_err();
    assert!(error.starts_with("the schema has 1001 top-level fields, which exceeds the limit of 1000"));
}

#[test]
fn cells_and_errors_are_bounded() {
    let nulls = decoder(&array("\"null\""));
    assert_eq!(row(&nulls, b"\x03\0\0"), "[null, null]");
    assert_eq!(row(&nulls, long(i64::MAX)), "error: value: too many values for the size of the record");
    let wide = decoder(&array(&record("R", &["\"null\""; 900])));
    assert!(
        row(&wide, [long(1000), vec![0]].concat()).ends_with("too many values for the size of the record")
    );
    let bytes = [vec![2], long(10_000), "é".repeat(5000).into_bytes(), vec![7]].concat();
    let expected = format!("error: value.{}…: invalid boolean [7]: expected 0 or 1", "é".repeat(50));
    assert_eq!(row(&decoder(&map("\"boolean\"")), bytes), expected);
}

#[test]
fn damaged_values_are_rejected_or_match_their_columns() {
    let union = format!(r#"["null","string",{NANOS},{ENUM}]"#);
    let (time, big) = (logical("int", "time-millis"), logical("bytes", "big-decimal"));
    let schema =
        record("R", &[&array(&union), &map(&decimal(4, 1)), &time, &big, DURATION, r#"["null","R"]"#]);
    let fields = b"\x08\0\x02\x02s\x04\x03\x06\x02\0\x04\x02a\x04\x01\x02\x02b\x02\x03\0\x7e\x06\x02\x7b\x02123456789012";
    damage(&decoder(&schema), &[&fields[..], b"\x02", fields, b"\0"].concat());
}
