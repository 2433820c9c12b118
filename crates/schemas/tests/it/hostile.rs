//! Schemas that are crafted to take forever or to exhaust memory. Each test must finish quickly.

use std::fmt::Write as _;

use chronik_schemas::{ParsedSchema, SchemaType};
use serde_json::{Value, json};

fn parse(kind: SchemaType, text: &str) -> ParsedSchema {
    ParsedSchema::parse(kind, text, &[]).expect("a valid schema")
}

fn parse_error(kind: SchemaType, text: &str) -> String {
    match ParsedSchema::parse(kind, text, &[]) {
        Err(parse_error) => parse_error.0,
        // The schema is too long to print.
        Ok(_) => panic!("the schema was accepted"),
    }
}

fn avro(json: &Value) -> ParsedSchema {
    parse(SchemaType::Avro, &json.to_string())
}

fn json_schema(json: &Value) -> ParsedSchema {
    parse(SchemaType::Json, &json.to_string())
}

/// Builds a list of values from their indexes.
fn each(count: usize, of: impl Fn(usize) -> Value) -> Vec<Value> {
    (0..count).map(of).collect()
}

/// Builds a map of entries from their indexes.
fn entries(count: usize, of: impl Fn(usize) -> (String, Value)) -> Value {
    Value::Object((0..count).map(of).collect())
}

#[test]
fn a_long_namespace_is_not_repeated_for_every_name_in_it() {
    let space = "n".repeat(400_000);
    let uses = each(9_000, |at| json!({"name": format!("f{at}"), "type": "Later"}));
    let schema = json!({"type": "record", "name": "A", "namespace": space, "fields": uses});
    assert!(parse_error(SchemaType::Avro, &schema.to_string()).contains("namespace"));
    let aliases = each(50_000, |at| json!(format!("a{at}")));
    let schema = json!({"type": "enum", "name": "A", "namespace": space, "symbols": [], "aliases": aliases});
    assert!(parse_error(SchemaType::Avro, &schema.to_string()).contains("namespace"));
}

#[test]
fn problems_of_a_type_are_not_copied_into_every_pair_that_uses_it() {
    let wide = |letter: char| {
        let fields = each(1_000, |at| json!({"name": format!("{letter}{at}"), "type": "int"}));
        let first = json!({"type": "record", "name": "Wide", "fields": fields});
        let of = |at| if at == 0 { first.clone() } else { json!("Wide") };
        avro(&json!(each(1_000, |at| {
            json!({"type": "record", "name": format!("{letter}{at}"), "fields": [{"name": "x", "type": of(at)}]})
        })))
    };
    assert!(!wide('a').problems_reading(&wide('b')).expect("within the limits").is_empty());
}

#[test]
fn a_large_default_is_normalized() {
    let fields = each(8_000, |at| json!({"name": format!("f{at}"), "type": "double"}));
    let default = entries(8_000, |at| (format!("f{at}"), json!(1)));
    let schema = avro(&json!({"type": "record", "name": "A", "fields": [
        {"name": "a", "type": {"type": "record", "name": "B", "fields": fields}, "default": default}]}));
    assert!(schema.normalized().contains(r#""f7999":1.0"#));
}

#[test]
fn a_short_number_does_not_stand_for_gigabytes() {
    let schema = json!({"type": "fixed", "name": "A", "size": 2_000_000_000, "logicalType": "decimal", "precision": 9});
    assert!(avro(&schema).encode(&json!("1")).is_err());
}

#[test]
fn a_long_uri_is_not_repeated_for_every_reference() {
    let references = each(10_000, |at| json!({"$ref": "#/definitions/a", "title": at}));
    let id = format!("http://a/{}", "a".repeat(300_000));
    let schema = json!({"$id": id, "definitions": {"a": true}, "anyOf": references});
    assert!(parse_error(SchemaType::Json, &schema.to_string()).contains("$id"));
}

#[test]
fn a_repeated_type_is_built_once() {
    let types = each(50_000, |_| json!("object"));
    let schema = json!({"type": types, "properties": entries(5_000, |at| (format!("p{at}"), json!({})))});
    assert!(
        json_schema(&schema).problems_reading(&json_schema(&schema)).expect("within the limits").is_empty()
    );
}

#[test]
fn long_chains_of_references_are_followed_once() {
    let chain =
        entries(15_000, |at| (format!("d{at}"), json!({"$ref": format!("#/definitions/d{}", at + 1)})));
    let users = entries(5_000, |at| (format!("p{at}"), json!({"$ref": "#/definitions/d0"})));
    let with = |last: Value| {
        let mut chain = chain.clone();
        chain["d15000"] = last;
        json_schema(&json!({"definitions": chain, "type": "object", "properties": users}))
    };
    let (text, number) = (with(json!({"type": "string"})), with(json!({"type": "number"})));
    assert!(text.problems_reading(&text).expect("within the limits").is_empty());
    assert!(!text.problems_reading(&number).expect("within the limits").is_empty());
    // A reference cycle imposes no constraints.
    let ring = with(json!({"$ref": "#/definitions/d0"}));
    assert!(ring.problems_reading(&text).expect("within the limits").is_empty());
}

#[test]
fn large_enums_are_not_compared_by_linear_search() {
    let values = |first: usize| json_schema(&json!({"enum": each(100_000, |at| json!(first + at))}));
    assert!(values(0).problems_reading(&values(0)).expect("within the limits").is_empty());
    assert!(!values(1).problems_reading(&values(0)).expect("within the limits").is_empty());
}

#[test]
fn long_names_around_many_problems_are_not_repeated_for_each() {
    let nested = |kind: &str| {
        let many = entries(5_000, |at| (format!("p{at}"), json!({"type": kind})));
        (0..8).fold(
            json!({"type": "object", "properties": many}),
            |inner, _| json!({"type": "object", "properties": {"n".repeat(100_000): inner}}),
        )
    };
    let problems = json_schema(&nested("string"))
        .problems_reading(&json_schema(&nested("number")))
        .expect("within the limits");
    let bytes: usize = problems.iter().map(String::len).sum();
    assert!(!problems.is_empty() && bytes < 4 << 20, "{bytes} bytes");
}

#[test]
fn not_every_pattern_is_tried_on_every_name() {
    let patterns = entries(20_000, |at| (format!("^x{at}$"), json!({})));
    let names = entries(1_000, |at| (format!("p{at}"), json!({})));
    let old = json_schema(&json!({"type": "object", "properties": names}));
    let new = json_schema(&json!({"type": "object", "patternProperties": patterns}));
    assert!(new.problems_reading(&old).is_err());
    assert!(new.encode(&names).is_err());
}

/// Both schemas are cyclic, and their cycles align only after thousands of steps.
#[test]
fn loops_of_different_lengths_do_not_fill_the_stack() {
    let records = |length: usize| {
        let each = |at: usize| {
            let next = json!(format!("n{}.R", (at + 1) % length));
            json!({"type": "record", "name": "R", "namespace": format!("n{at}"), "fields": [{"name": "r", "type": next}]})
        };
        let fields: Vec<Value> =
            (0..length).map(|at| json!({"name": format!("f{at}"), "type": each(at)})).collect();
        avro(&json!({"type": "record", "name": "All", "fields": fields}))
    };
    assert!(records(38).problems_reading(&records(39)).is_err());
    let objects = |length: usize| {
        let definitions = entries(length, |at| {
            let next = format!("#/definitions/d{}", (at + 1) % length);
            (format!("d{at}"), json!({"type": "object", "properties": {"r": {"$ref": next}}}))
        });
        json_schema(&json!({"$ref": "#/definitions/d0", "definitions": definitions}))
    };
    assert!(objects(100).problems_reading(&objects(101)).is_err());
}

#[test]
fn options_of_extensions_are_not_repeated_for_every_range() {
    let mut ranges = "1".to_owned();
    (2..50_000).for_each(|at| write!(ranges, ",{at}").expect("writing to a string cannot fail"));
    let option = "o".repeat(300_000);
    let text = format!("message A {{ extensions {ranges} [(a) = \"{option}\"]; }}");
    assert!(parse_error(SchemaType::Protobuf, &text).contains("extension ranges"));
}

#[test]
fn packages_have_a_sane_number_of_levels() {
    let text = format!("syntax = \"proto3\"; package a{};", ".a".repeat(200));
    assert!(parse_error(SchemaType::Protobuf, &text).contains("levels"));
}

const OF_2020: &str = "https://json-schema.org/draft/2020-12/schema";

/// Validates a value, and returns the error or "valid".
fn verdict(schema: &Value, value: &Value) -> String {
    json_schema(schema).encode(value).map_or_else(|error| error.0, |_| "valid".to_owned())
}

fn assert_verdict(schema: &Value, value: &Value, part: &str) {
    let verdict = verdict(schema, value);
    assert!(verdict.contains(part) && verdict.len() < 1_000, "{verdict}");
}

/// Builds a schema whose definitions each get a reference to the next one.
fn chain(length: usize, link: impl Fn(Value) -> Value, last: Value) -> Value {
    let mut links =
        entries(length, |at| (format!("d{at}"), link(json!({"$ref": format!("#/$defs/d{}", at + 1)}))));
    links[format!("d{length}")] = last;
    json!({"$schema": OF_2020, "$ref": "#/$defs/d0", "$defs": links})
}

#[test]
fn a_reference_cycle_that_consumes_no_input_is_an_error() {
    let root = json!({"$ref": "#"});
    let twice = |next| json!({"allOf": [next, next]});
    for ring in [
        root.clone(),
        json!({"not": root}),
        json!({"if": root, "then": false}),
        json!({"dependencies": {"a": root}}),
        chain(100, twice, root.clone()),
    ] {
        assert_verdict(&ring, &json!({"a": 1}), "form a cycle");
    }
    assert_eq!(
        verdict(&json!({"definitions": {"unused": {"$ref": "#/definitions/unused"}}}), &json!(1)),
        "valid"
    );
    let mut closed = chain(70, twice, json!({"items": root}));
    closed["unevaluatedProperties"] = json!(false);
    assert_verdict(&closed, &json!({"a": 1}), "references in a row");
}

#[test]
fn long_chains_do_not_fill_the_stack_in_validation() {
    let link = |next| json!({"allOf": [next]});
    assert_verdict(&chain(100, link, json!({"type": "null"})), &json!(1), "1 is not null");
    assert_verdict(&chain(1_000, link, json!(true)), &json!(1), "chains of references are too long");
    // Each link is also near the root.
    for (length, is_closed) in [(4_000, false), (100, true)] {
        let mut short_cuts = chain(length, link, json!(true));
        short_cuts["properties"] =
            entries(length, |at| (format!("p{at}"), json!({"$ref": format!("#/$defs/d{at}")})));
        if is_closed {
            short_cuts["unevaluatedProperties"] = json!(false);
        }
        assert_verdict(&short_cuts, &json!({"a": 1}), "cannot validate");
    }
    let nested = |next| (0..60).fold(next, |inner, _| link(inner));
    assert_verdict(&chain(12, nested, json!(true)), &json!(1), "valid");
}

#[test]
fn nested_alternatives_do_not_take_exponential_time() {
    let nest = chain(60, |next| json!({"anyOf": [next, {"allOf": [next]}]}), json!({"type": "null"}));
    assert_eq!(verdict(&nest, &Value::Null), "valid");
    assert_verdict(&nest, &json!("x".repeat(100_000)), "does not match the schema");
    let list = json!({"type": "array", "items": {"$ref": "#"}});
    let deep = (0..60).fold(json!(1), |value, _| json!([value]));
    assert_verdict(&json!({"anyOf": [list, {"allOf": [list]}]}), &deep, "does not match the schema");
    let mut closed = chain(60, |next| json!({"anyOf": [next, next]}), json!({"properties": {"a": true}}));
    closed["unevaluatedProperties"] = json!(false);
    assert_ne!(verdict(&closed, &json!({"a": 1, "b": 2})), "valid");
    let mut closed = chain(60, |next| json!({"allOf": [next, next]}), json!({"prefixItems": [true]}));
    closed["unevaluatedItems"] = json!(false);
    assert_ne!(verdict(&closed, &json!([1, 2])), "valid");
}

#[test]
fn dynamic_scopes_do_not_multiply_without_limit() {
    let resources = entries(80, |at| {
        let next = [0, 1].map(|side| json!({"$ref": format!("r{}", (at / 2 * 2 + 2 + side).min(79))}));
        (
            format!("r{at}"),
            json!({"$id": format!("r{at}"), "$dynamicAnchor": format!("a{at}"), "anyOf": next}),
        )
    });
    assert_verdict(
        &json!({"$schema": OF_2020, "$ref": "r0", "$defs": resources}),
        &json!(1),
        "expands to more",
    );
}

#[test]
fn not_every_subschema_is_applied_to_every_item() {
    let items = json!(each(1_000, |_| json!(0)));
    for wide in [
        json!({"allOf": each(2_000, |_| json!({}))}),
        json!({"not": {"anyOf": each(2_000, |_| json!(false))}}),
        json!({"not": {"enum": each(5_000, |at| json!(at as f64 + 0.5))}}),
    ] {
        assert_verdict(&json!({"items": wide}), &items, "too many steps");
    }
}

#[test]
fn long_names_are_not_repeated_for_every_subschema_of_a_validator() {
    let many = json!({"properties": entries(5_000, |at| (format!("p{at}"), json!({"type": "null"})))});
    let name = "n".repeat(100_000);
    let schema = (0..8).fold(many, |inner, _| json!({"properties": {&name: inner}}));
    assert_eq!(verdict(&schema, &json!({})), "valid");
}

#[test]
fn long_numbers_take_linear_time_or_are_rejected() {
    let number = |text: String| Value::Number(text.parse().expect("a number"));
    // These are all the same as floats.
    let similar = json!(each(20_000, |at| number(format!("1.00000000000000000000{at:05}"))));
    assert_eq!(verdict(&json!({"uniqueItems": true}), &similar), "valid");
    let tiny = json!(each(10_000, |_| number("3e-9990".to_owned())));
    let limits =
        json!({"minimum": 0, "multipleOf": number("1e-9999".to_owned()), "not": {"type": "integer"}});
    assert_eq!(verdict(&json!({"items": limits}), &tiny), "valid");
    let long = number("7".repeat(1_000_000));
    assert_verdict(&json!({"maximum": 1}), &long, "too large");
    assert_verdict(&json!({"multipleOf": 7}), &long, "too many steps");
}

#[test]
fn a_value_that_is_a_deep_pattern_does_not_fill_the_stack() {
    for (open, close) in [("(", ")"), ("(?=", ")"), ("[", "]")] {
        let deep = format!("{}a{}", open.repeat(20_000), close.repeat(20_000));
        verdict(&json!({"format": "regex"}), &json!(deep));
        assert_ne!(verdict(&json!({"pattern": deep}), &json!("b")), "valid");
    }
}
