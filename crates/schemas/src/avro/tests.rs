//! Canonical forms and compatibility of Avro schemas. Apache Avro 1.12 and Confluent's registry give the same results.

use crate::{ParsedSchema, ReferencedSchema, SchemaType};

fn read(text: &str) -> Result<ParsedSchema, String> {
    ParsedSchema::parse(SchemaType::Avro, text, &[]).map_err(|error| error.0)
}

fn canonical(text: &str) -> String {
    read(text).expect(text).canonical().to_owned()
}

fn rejected(text: &str, reason: &str) {
    let error = read(text).expect_err(text);
    assert!(error.contains(reason), "{text} was rejected for another reason: {error}");
}

/// Asserts a rejection by the check of defaults, which runs only when schemas are normalized.
fn misfit(text: &str, reason: &str) {
    let error = read(text).expect(text).check_defaults().expect_err(text);
    assert!(error.0.contains(reason), "{text} was rejected for another reason: {error}");
}

fn problems(reader: &str, writer: &str) -> Vec<String> {
    read(reader).expect(reader).problems_reading(&read(writer).expect(writer)).expect("within the limits")
}

#[test]
fn the_canonical_text_is_ordered_and_compact() {
    let text = r#"{ "fields": [
        { "type": {"type": "string"}, "name": "a", "order": "Ascending", "default": "", "x": 1.50 },
        { "name": "b", "aliases": ["c"], "type": ["null", "long"], "default": null, "doc": "two" }
      ], "zone": {"k": null}, "aliases": ["Old", "other.Old"], "name": "shop.Order", "type": "record", "doc": "one" }"#;
    let expected = concat!(
        r#"{"type":"record","name":"Order","namespace":"shop","doc":"one","fields":["#,
        r#"{"name":"a","type":"string","default":"","x":1.5},"#,
        r#"{"name":"b","type":["null","long"],"doc":"two","default":null,"aliases":["c"]}],"#,
        r#""zone":{"k":null},"aliases":["Old","other.Old"]}"#
    );
    assert_eq!(canonical(text), expected);
    assert_eq!(canonical(expected), expected);
}

#[test]
fn the_spelling_of_a_number_does_not_change_a_schema() {
    let fixed = |number: &str| format!(r#"{{"type":"fixed","name":"F","size":1,"x":[{number}]}}"#);
    for (written, printed) in [
        ("1.50", "1.5"),
        ("1e2", "100.0"),
        ("-0", "-0.0"),
        ("1e-999", "0.0"),
        ("0.1234567890123456789", "0.12345678901234568"),
        ("18446744073709551615", "18446744073709551615"),
        ("100000000000000000001", "100000000000000000001"),
    ] {
        assert_eq!(canonical(&fixed(written)), fixed(printed));
        // Two definitions of a name must be equal.
        let twice = format!(r#"[{},{{"type":"array","items":{}}}]"#, fixed(written), fixed(printed));
        assert_eq!(canonical(&twice), format!(r#"[{},{{"type":"array","items":"F"}}]"#, fixed(printed)));
    }
    rejected(&fixed("1e999"), "out of range");
    rejected(r#"{"type":"fixed","name":"F","size":1.0}"#, "size");
    misfit(r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":1.0}]}"#, "valid int");
}

#[test]
fn types_are_printed_once_and_then_referenced_by_name() {
    let text = r#"{"type": "record", "name": "a.Tree", "fields": [
        {"name": "left", "type": ["null", "Tree"], "default": null},
        {"name": "kind", "type": {"type": "enum", "name": "b.Kind", "symbols": ["X"]}},
        {"name": "other", "type": "b.Kind"},
        {"name": "size", "type": {"type": "fixed", "name": "map", "size": 2}},
        {"name": "sizes", "type": {"type": "array", "items": "a.map"}}]}"#;
    let expected = concat!(
        r#"{"type":"record","name":"Tree","namespace":"a","fields":["#,
        r#"{"name":"left","type":["null","Tree"],"default":null},"#,
        r#"{"name":"kind","type":{"type":"enum","name":"Kind","namespace":"b","symbols":["X"]}},"#,
        r#"{"name":"other","type":"b.Kind"},"#,
        r#"{"name":"size","type":{"type":"fixed","name":"map","size":2}},"#,
        // Unqualified, the name would mean a map.
        r#"{"name":"sizes","type":{"type":"array","items":"a.map"}}]}"#
    );
    assert_eq!(canonical(text), expected);
}

#[test]
fn referenced_types_are_printed_by_name() {
    let references = [
        ReferencedSchema { name: "x.Id".into(), text: r#"{"type":"fixed","name":"x.Id","size":4}"#.into() },
        ReferencedSchema {
            name: "x.User".into(),
            text: r#"{"type":"record","name":"x.User","fields":[{"name":"id","type":"Id"}]}"#.into(),
        },
    ];
    let text = r#"{"type":"record","name":"Order","fields":[{"name":"by","type":"x.User"}]}"#;
    let schema = ParsedSchema::parse(SchemaType::Avro, text, &references).unwrap();
    assert_eq!(schema.canonical(), text);
    assert_eq!(schema.normalized(), text);
    assert_eq!(schema.formatted("other"), text);
    let inner = r#"{"type":"record","name":"User","namespace":"x","fields":[{"name":"id","type":{"type":"fixed","name":"Id","size":4}}]}"#;
    assert_eq!(schema.formatted("resolved"), text.replace("\"x.User\"", inner));
    rejected(text, "x.User is not defined");
}

#[test]
fn a_name_may_be_wrapped_in_a_type() {
    let text = r#"{"type":"record","name":"a.R","fields":[
        {"name":"one","type":{"type":"fixed","name":"F","size":4}},
        {"name":"two","type":{"type":"F"}},{"name":"three","type":{"type":"a.F"}}]}"#;
    let expected = concat!(
        r#"{"type":"record","name":"R","namespace":"a","fields":["#,
        r#"{"name":"one","type":{"type":"fixed","name":"F","size":4}},"#,
        r#"{"name":"two","type":"F"},{"name":"three","type":"F"}]}"#
    );
    assert_eq!(canonical(text), expected);
    rejected(r#"{"type":"recrod","name":"R","fields":[]}"#, "recrod is not defined");
}

#[test]
fn normalization_sorts_unordered_elements() {
    let text = r#"{"type":"record","name":"R","doc":"","aliases":["z","b"],"zone":{"b":1,"a":2},"at":1,"fields":[
        {"name":"f","type":{"type":"bytes","a":1,"scale":2,"precision":9,"logicalType":"decimal"},"aliases":["y","x"]},
        {"name":"g","type":"double","default":1}]}"#;
    let expected = concat!(
        r#"{"type":"record","name":"R","fields":[{"name":"f","#,
        r#""type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2,"a":1},"aliases":["x","y"]},"#,
        r#"{"name":"g","type":"double","default":1.0}],"at":1,"zone":{"a":2,"b":1},"aliases":["b","z"]}"#
    );
    assert_eq!(read(text).unwrap().normalized(), expected);
}

#[test]
fn invalid_schemas_are_rejected_with_a_reason() {
    let record = |fields: &str| format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
    rejected("string", "not valid JSON");
    rejected("1", "but found 1");
    rejected(r#""Unknown""#, "Unknown is not defined");
    rejected(r#"{"type":"record","name":"R"}"#, "must have \"fields\"");
    rejected(r#"{"type":"record","name":"a-b","fields":[]}"#, "a-b");
    rejected(r#"{"type":"record","name":"a..b","fields":[]}"#, "namespace");
    rejected(r#"{"type":"record","name":"int","fields":[]}"#, "primitive type int");
    rejected(r#"["int","string","int"]"#, "duplicate type int in a union");
    rejected(r#"["int",["string"]]"#, "cannot directly contain another union");
    rejected(&record(r#"{"name":"a","type":"int"},{"name":"a","type":"int"}"#), "two fields");
    rejected(&record(r#"{"name":"a","type":"int","order":"up"}"#), "ascending, descending or ignore");
    rejected(r#"{"type":"enum","name":"E","symbols":["A","A"]}"#, "duplicate symbol");
    rejected(r#"{"type":"enum","name":"E","symbols":["A"],"default":"B"}"#, "not one of its symbols");
    rejected(r#"{"type":"fixed","name":"F","size":-1}"#, "size");
    let twice = r#"{"name":"a","type":{"type":"fixed","name":"F","size":1}},{"name":"b","type":{"type":"fixed","name":"F","size":2}}"#;
    rejected(&record(twice), "F is defined twice");
    assert!(read(&record(&twice.replace('2', "1"))).is_ok());
}

#[test]
fn defaults_need_not_match_their_types() {
    let record = |field: &str| format!(r#"{{"type":"record","name":"R","fields":[{field}]}}"#);
    let text = record(r#"{"name":"a","type":"string","default":null}"#);
    assert_eq!(canonical(&text), text);
    misfit(&text, "field a, null, is not a valid string");
    misfit(&record(r#"{"name":"a","type":"int","default":"1"}"#), r#"field a, "1", is not a valid int"#);
    // It still counts as a default for readers, but cannot be used for encoding.
    assert!(problems(&text, &record("")).is_empty());
    assert!(read(&text).unwrap().encode(&serde_json::json!({})).is_err());
    let fits = record(r#"{"name":"a","type":["null","string"],"default":null}"#);
    assert_eq!(read(&fits).unwrap().check_defaults(), Ok(()));
}

#[test]
fn stored_schemas_may_break_rules_for_new_ones() {
    let text = r#"{"type":"record","name":"Größe","fields":[{"name":"a","type":"int","default":"1"}]}"#;
    rejected(text, "Größe");
    let stored = ParsedSchema::parse_stored(SchemaType::Avro, text, &[]).unwrap();
    assert_eq!(stored.canonical(), text);
}

#[test]
fn problems_use_the_wording_of_other_registries() {
    let reader = r#"{"type":"record","name":"R","fields":[
        {"name":"a","type":"int"},{"name":"b","type":"string"},
        {"name":"c","type":{"type":"enum","name":"E","symbols":["X"]}},{"name":"d","type":["null","int"]}]}"#;
    let writer = r#"{"type":"record","name":"S","fields":[{"name":"a","type":"long"},
        {"name":"c","type":{"type":"enum","name":"E","symbols":["Z","X","Y"]}},{"name":"d","type":["null","string"]}]}"#;
    let expected = [
        "{errorType:'NAME_MISMATCH', description:'The name of the schema has changed (path '/name')', \
         additionalInfo:'expected: S'}",
        "{errorType:'TYPE_MISMATCH', description:'The type (path '/fields/0/type') of a field in the new schema does \
         not match with the old schema', additionalInfo:'reader type: INT not compatible with writer type: LONG'}",
        "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'b' at path '/fields/1' in the new \
         schema has no default value and is missing in the old schema', additionalInfo:'b'}",
        "{errorType:'MISSING_ENUM_SYMBOLS', description:'The new schema is missing enum symbols '[Y, Z]' at path \
         '/fields/2/type/symbols' in the old schema', additionalInfo:'[Y, Z]'}",
        "{errorType:'MISSING_UNION_BRANCH', description:'The new schema is missing a type inside a union field at path \
         '/fields/3/type/1' in the old schema', additionalInfo:'reader union lacking writer type: STRING'}",
    ];
    assert_eq!(problems(reader, writer), expected);
    let [reader, writer] = [reader, writer].map(|text| read(text).unwrap());
    let back = reader.problems_read_by(&writer).expect("within the limits");
    assert!(back[0].contains("expected: R"), "{back:?}");
    assert!(back[1].contains("The old schema is missing a type inside a union"), "{back:?}");
}

#[test]
fn types_may_be_promoted_and_fields_reordered() {
    assert!(problems(r#""double""#, r#""int""#).is_empty());
    assert!(problems(r#""bytes""#, r#""string""#).is_empty());
    assert_eq!(problems(r#""int""#, r#""long""#).len(), 1);
    assert!(problems(r#"["null","long"]"#, r#""int""#).is_empty());
    let new = r#"{"type":"record","name":"b.R","fields":[{"name":"y","type":"int","default":1},{"name":"x","aliases":["w"],"type":"int"}]}"#;
    let old = r#"{"type":"record","name":"a.R","fields":[{"name":"w","type":"int"}]}"#;
    assert!(problems(new, old).is_empty());
    assert_eq!(problems(old, new).len(), 1);
}

#[test]
fn comparing_recursive_schemas_terminates() {
    let list = |value: &str| {
        format!(
            r#"{{"type":"record","name":"L","fields":[{{"name":"next","type":["null","L"]}},{{"name":"v","type":"{value}"}}]}}"#
        )
    };
    assert!(problems(&list("long"), &list("int")).is_empty());
    assert_eq!(problems(&list("int"), &list("long")).len(), 1);
}

/// Returns a cycle of records, each with the next one as its only field.
fn ring(length: usize) -> String {
    let link = |at: usize| {
        let next = (at + 1) % length;
        format!(
            r#"{{"type":"record","name":"R{at}","aliases":["x"],"fields":[{{"name":"next","type":"R{next}"}}]}}"#
        )
    };
    format!("[{}]", (0..length).map(link).collect::<Vec<_>>().join(","))
}

#[test]
fn deep_nesting_is_rejected_without_recursion() {
    rejected(&ring(10_000), "nest deeper");
    // Pairs from cycles of 31 and 37 nest 31 times 37 levels deep.
    let found = read(&ring(31)).unwrap().problems_reading(&read(&ring(37)).unwrap());
    assert_eq!(found, Err(crate::ComparisonLimit::Depth(1000)));
}

#[test]
fn checking_nested_record_defaults_terminates() {
    let own = r#"{"type":"record","name":"R","fields":[{"name":"r","type":"R","default":{}}]}"#;
    misfit(own, "field r, {}, is not a valid R");
    let fields = |of: &str| {
        let one = |name: &str| format!(r#"{{"name":"{name}","type":"{of}","default":{{}}}}"#);
        format!("{},{}", one("a"), one("b"))
    };
    let records = (0..40).rev().map(|at| {
        let fields = if at == 39 { String::new() } else { fields(&format!("R{}", at + 1)) };
        format!(r#"{{"type":"record","name":"R{at}","fields":[{fields}]}}"#)
    });
    misfit(&format!("[{}]", records.collect::<Vec<_>>().join(",")), "too many defaults to validate");
}
