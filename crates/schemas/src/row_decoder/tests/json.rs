use super::{compile, damage, field_count, layout, row};
use crate::{ParsedSchema, ReferencedSchema, RowDecoder, SchemaType};

const DATE_TIME: &str = r#"{"type":"string","format":"date-time"}"#;

fn decoder(schema: &str) -> RowDecoder {
    compile(SchemaType::Json, schema).unwrap()
}

/// Checks that values give these cells, and that others are rejected for this reason.
#[track_caller]
fn check(schema: &str, accepted: &[(&str, &str)], rejected: &[(&str, &str)]) {
    let decoder = decoder(schema);
    for (value, cells) in accepted {
        assert_eq!(row(&decoder, value), *cells);
    }
    for (value, reason) in rejected {
        let text = row(&decoder, value);
        assert!(text.starts_with("error: ") && text.contains(reason), "{value}: {text}");
    }
}

#[test]
fn schemas_give_their_types() {
    for (schema, column, value, cell) in [
        (r#"{"type":"string","format":"uuid"}"#, "String", r#""a""#, "'a'"),
        (r#"{"type":["null","boolean"]}"#, "Boolean", "true", "true"),
        (r#"{"type":["integer","number"]}"#, "Double", "1", "1.0"),
        (r#"{"type":["integer","string"]}"#, "JsonText", r#""a""#, r#"'"a"'"#),
        (r#"{"enum":["a",null]}"#, "String", r#""other""#, "'other'"),
        (r#"{"enum":[1,2.0]}"#, "Long", "1", "1"),
        (r#"{"enum":[1,2.5]}"#, "Double", "1", "1.0"),
        (r#"{"enum":[1,"a"]}"#, "JsonText", "1", "'1'"),
        (r#"{"type":"number","const":1}"#, "Double", "1", "1.0"),
        (r#"{"const":true}"#, "Boolean", "null", "null"),
        (r#"{"oneOf":[{"type":"null"},{"type":"integer","maximum":0}]}"#, "Long", "1", "1"),
        (r#"{"anyOf":[{"type":"string","format":"date"},{"const":null}]}"#, "Date", r#""1969-12-31""#, "-1"),
        (r#"{"anyOf":[{"type":"string"},{"type":"integer"}]}"#, "JsonText", "1", "'1'"),
        (r#"{"type":"array","items":{"type":"integer"}}"#, "[Long]", "[1,null]", "[1, null]"),
        (r#"{"type":"array","items":[{"type":"integer"}]}"#, "JsonText", "[1, 2]", "'[1,2]'"),
        (r#"{"type":"array"}"#, "JsonText", "[]", "'[]'"),
        (r#"{"type":"object","properties":{}}"#, "JsonText", r#"{"a": 1.50}"#, r#"'{"a":1.50}'"#),
        ("true", "JsonText", "0.12345678901234567890123", "'0.12345678901234567890123'"),
        (r##"{"$ref":"#"}"##, "JsonText", "1", "'1'"),
        (r##"{"oneOf":[{"$ref":"#"},{"$ref":"#"}]}"##, "JsonText", "1", "'1'"),
        (r##"{"type":"array","items":{"$ref":"#"}}"##, "[JsonText]", "[[[]]]", "['[[]]']"),
    ] {
        let decoder = decoder(schema);
        assert_eq!(layout(decoder.columns()), format!("value {column}"), "{schema}");
        assert_eq!(row(&decoder, value), cell, "{schema}");
    }
}

#[test]
fn properties_are_columns_and_others_overflow() {
    let schema = r##"{"type":"object","properties":{"z":{"type":"string","description":"Last"},
        "a":{"type":"array","items":{"properties":{"n":{"type":"integer"}}}},"next":{"$ref":"#"}}}"##;
    let columns = decoder(schema).columns().to_vec();
    assert_eq!(
        layout(&columns),
        "z String, a [(n Long, +_additional JsonText)], next JsonText, +_additional JsonText"
    );
    assert_eq!(columns[0].doc.as_deref(), Some("Last"));
    check(
        schema,
        &[
            (r#"{"z":null}"#, "null, null, null, null"),
            ("null", "null, null, null, null"),
            (r#"{"x":null,"z":1,"z":"s","next":{"z":"t"}}"#, r#"'s', null, '{"z":"t"}', '{"x":null}'"#),
            (
                r#"{"a":[{"n":1,"m":18446744073709551616}]}"#,
                r#"null, [(1, '{"m":18446744073709551616}')], null, null"#,
            ),
        ],
        &[
            (r#"{"a":[{},{"n":"1"}]}"#, r#"a.1.n: "1" is not an integer"#),
            ("[]", "[] is not an object"),
            ("{", "not valid JSON"),
        ],
    );
}

#[test]
fn references_are_followed_and_objects_merged() {
    let base = r#"{"type":"object","properties":{"id":{"type":"integer"},"at":{"type":"string"}}}"#;
    let references = [ReferencedSchema { name: "base.json".to_owned(), text: base.to_owned() }];
    let text = r#"{"allOf":[{"$ref":"base.json"},{"properties":{"at":{"format":"date"},
        "parent":{"oneOf":[{"type":"null"},{"$ref":"base.json"}]}}}],"anyOf":[{"required":["id"]},{"required":["at"]}]}"#;
    let schema = ParsedSchema::parse(SchemaType::Json, text, &references).unwrap();
    assert_eq!(
        layout(RowDecoder::new(&schema, &[]).unwrap().columns()),
        "id Long, at Date, parent (id Long, at String, +_additional JsonText), +_additional JsonText"
    );
}

#[test]
fn numbers_are_exact_or_rejected() {
    check(
        r#"{"type":"integer"}"#,
        &[("1.0", "1"), ("1e3", "1000"), ("-0.0", "0"), ("-9.223372036854775808e18", "-9223372036854775808")],
        &[
            ("1.5", "is not an integer"),
            ("9223372036854775808", "out of range"),
            ("1e999999999999", "out of range"),
        ],
    );
    let inexact = [
        "9007199254740993",
        "0.10000000000000002000001",
        "0.100000000000000006",
        "0.30000000000000003",
        "1e400",
        "1e-400",
        "3e-324",
    ];
    check(
        r#"{"type":"number"}"#,
        &[
            ("0.1", "0.1"),
            ("0.10000000000000001", "0.1"),
            ("0.100000000000000000000", "0.1"),
            ("9007199254740992", "9007199254740992.0"),
            ("1e23", "1e23"),
            ("5e-324", "5e-324"),
            ("-0", "-0.0"),
        ],
        &inexact.map(|value| (value, "cannot be held exactly by a double")),
    );
}

#[test]
fn times_are_exact_or_rejected() {
    assert_eq!(layout(decoder(DATE_TIME).columns()), "value TimestampTz, +value_nanos Int");
    check(
        DATE_TIME,
        &[
            (r#""1970-01-01T01:00:00.5+01:00""#, "500000, null"),
            (r#""1969-12-31t23:59:59.999999999000z""#, "-1, 999"),
            (r#""0000-01-01T00:00:00+23:59""#, "-62167305540000000, null"),
        ],
        &[
            (r#""2016-12-31T23:59:60Z""#, "has a leap second"),
            (r#""1970-01-01T00:00:00.0000000001Z""#, "is finer than nanoseconds"),
            (r#""1970-01-01T00:00:00""#, "is not an RFC 3339 date-time"),
            ("0", "0 is not a string"),
        ],
    );
    check(
        &format!(r#"{{"properties":{{"at":{DATE_TIME},"all":{{"type":"array","items":{DATE_TIME}}}}}}}"#),
        &[(
            r#"{"all":["1970-01-01T00:00:01Z"],"at":"1970-01-01T00:00:00.000001002Z"}"#,
            "1, 2, [1000000], null",
        )],
        &[(r#"{"all":["1970-01-01T00:00:00.0000001Z"]}"#, "all.0: the timestamp is 100 ns past")],
    );
    check(
        r#"{"type":"string","format":"date"}"#,
        &[(r#""2024-02-29""#, "19782")],
        &[(r#""2023-02-29""#, "is not a date")],
    );
}

#[test]
fn the_layout_and_the_cells_are_bounded() {
    let level = |at: usize| {
        format!(
            r##""d{at}":{{"properties":{{"a":{{"$ref":"#/$defs/d{0}"}},"b":{{"$ref":"#/$defs/d{0}"}}}}}},"##,
            at + 1
        )
    };
    let doubling = format!(
        r##"{{"$ref":"#/$defs/d0","$defs":{{{}"d40":true}}}}"##,
        (0..40).map(level).collect::<String>()
    );
    assert_eq!(field_count(decoder(&doubling).columns()), 1000);
    let wide = |count| {
        let properties: Vec<_> = (0..count).map(|at| format!(r#""p{at}":true"#)).collect();
        format!(r#"{{"properties":{{{}}}}}"#, properties.join(","))
    };
    assert!(compile(SchemaType::Json, &wide(1001)).unwrap_err().contains("1001 top-level fields"));
    let objects = format!("[{}{{}}]", "{},".repeat(1000));
    check(&format!(r#"{{"type":"array","items":{}}}"#, wide(900)), &[], &[(&objects, "too many values")]);
}

#[test]
fn damaged_values_are_rejected_or_match_their_columns() {
    let schema = format!(
        r#"{{"properties":{{"t":{DATE_TIME},"d":{{"type":"string","format":"date"}},"n":{{"type":"number"}},
        "l":{{"type":"array","items":{{"properties":{{"i":{{"type":"integer"}}}}}}}},"x":true}}}}"#
    );
    let value = r#"{"t":"1969-12-31T23:59:59.123456789+01:00","d":"2024-02-29","n":0.10000000000000001,"l":[{"i":1e3,"é":2}],"x":[1]}"#;
    damage(&decoder(&schema), value.as_bytes());
}
