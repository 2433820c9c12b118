//! Example values.

use serde_json::{Value, json};

use super::value_tests::{every_type, field, schema};
use crate::ParsedSchema;

/// Returns the sample, which must be a value of the schema.
fn valid(schema: &ParsedSchema) -> Value {
    let sample = schema.sample();
    assert_eq!(schema.encode(&sample).err(), None, "{sample}");
    sample
}

#[test]
fn a_sample_shows_every_field() {
    let order = json!({"type": "record", "name": "Order", "fields": [
        {"name": "id", "type": "long"},
        {"name": "customerEmail", "type": ["null", "string"], "default": null},
        {"name": "channel", "type": "string", "default": "web"},
        {"name": "note", "type": "string", "default": 7},
        {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "sizes", "type": {"type": "array", "items": ["int", "double"]}},
        {"name": "parts", "type": {"type": "map", "values": "Order"}},
        {"name": "replaces", "type": ["Order", "null"]}]});
    let expected = json!({"id": 1, "customerEmail": "alice@example.com", "channel": "web", "note": "note",
        "total": "12.50", "at": "2026-01-31T12:00:00Z", "sizes": [{"int": 1}], "parts": {}, "replaces": null});
    assert_eq!(valid(&schema(&order.to_string())), expected);
    valid(&every_type());
}

#[test]
fn every_logical_type_has_a_sample() {
    let decimals = [(1, 0), (1, 1), (2, 1), (2, 2), (3, 2), (77, 38)].map(|(precision, scale)| {
        json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
    });
    let others = [
        ("bytes", 0, "big-decimal"),
        ("fixed", 16, "uuid"),
        ("fixed", 12, "duration"),
        ("int", 0, "date"),
        ("int", 0, "time-millis"),
        ("long", 0, "timestamp-nanos"),
        ("long", 0, "local-timestamp-micros"),
    ]
    .map(|(kind, size, logical)| json!({"type": kind, "name": "F", "size": size, "logicalType": logical}));
    for of in decimals.iter().chain(&others) {
        valid(&field(&of.to_string()));
    }
}

#[test]
fn samples_of_huge_schemas_are_bounded() {
    // Each record has two fields of the one before it.
    let doubling = |wrap: fn(Value) -> Value| {
        let first = json!({"type": "record", "name": "R0", "fields": []});
        let records = (1..40).map(|at| {
            let of = wrap(json!(format!("R{}", at - 1)));
            json!({"type": "record", "name": format!("R{at}"), "fields": [{"name": "a", "type": of}, {"name": "b", "type": of}]})
        });
        let fields: Vec<Value> = [first]
            .into_iter()
            .chain(records)
            .enumerate()
            .map(|(at, of)| json!({"name": format!("f{at}"), "type": of}))
            .collect();
        schema(&json!({"type": "record", "name": "All", "fields": fields}).to_string())
    };
    assert!(valid(&doubling(|of| json!(["null", of]))).to_string().len() < 10_000);
    assert_eq!(doubling(|of| of).sample(), Value::Null);
    assert_eq!(field(r#""R""#).sample(), Value::Null);
    assert_eq!(valid(&field(r#"["null",{"type":"fixed","name":"F","size":9}]"#)), json!({"f": "000000000"}));
    assert_eq!(
        valid(&field(r#"["null",{"type":"fixed","name":"F","size":2000000000}]"#)),
        json!({"f": null})
    );
}
