//! The usual changes to a union of thousands get a verdict. Quadratic work would exceed the step limit.

use chronik_schemas::{ParsedSchema, SchemaType};
use serde_json::{Value, json};

const BRANCHES: usize = 2_000;

/// Builds branch `at`, whose field has the given type.
type Branch = fn(usize, &str) -> Value;

fn check(kind: SchemaType, union: fn(Vec<Value>) -> Value, branch: Branch, [narrow, wide]: [&str; 2]) {
    let parse = |branches: Vec<Value>| {
        ParsedSchema::parse(kind, &union(branches).to_string(), &[]).expect("a valid schema")
    };
    let all = |of: &str| (0..BRANCHES).map(|at| branch(at, of)).collect::<Vec<_>>();
    let old = parse(all(narrow));
    let problems = |branches| parse(branches).problems_reading(&old).expect("within the limits");

    let mut added = all(narrow);
    added.insert(BRANCHES / 2, branch(BRANCHES, narrow));
    added.reverse();
    assert_eq!(problems(added), [""; 0]);
    assert_eq!(problems(all(wide)), [""; 0]);

    let (mut removed, mut changed) = (all(narrow), all(narrow));
    removed.remove(7);
    changed[BRANCHES / 2] = branch(BRANCHES / 2, "boolean");
    for branches in [removed, changed] {
        let problems = problems(branches);
        assert!(problems.len() == 1 && problems[0].contains("errorType"), "{problems:?}");
    }
}

#[test]
fn avro_unions() {
    let by_name: Branch =
        |at, of| json!({"type": "record", "name": format!("E{at}"), "fields": [{"name": "f", "type": of}]});
    let by_namespace: Branch = |at, of| json!({"type": "record", "name": format!("s{at}.Event"), "fields": [{"name": format!("f{at}"), "type": of}]});
    for branch in [by_name, by_namespace] {
        check(SchemaType::Avro, Value::from, branch, ["int", "long"]);
    }
}

#[test]
fn json_alternatives() {
    let by_const: Branch = |at, of| json!({"type": "object", "properties": {"kind": {"type": "string", "const": format!("e{at}")}, "f": {"type": of}}});
    let by_property: Branch = |at, of| json!({"type": "object", "properties": {format!("f{at}"): {"type": of}}, "additionalProperties": false});
    check(SchemaType::Json, |branches| json!({"oneOf": branches}), by_const, ["integer", "number"]);
    check(SchemaType::Json, |branches| json!({"anyOf": branches}), by_property, ["integer", "number"]);
}

#[test]
fn tagged_json_variants_may_all_change_and_move() {
    let variant = |at: usize, more: &str| {
        let properties = json!({"kind": {"const": at}, more: {"type": "string"}, "note": {"type": "string"}});
        json!({"type": "object", "properties": properties, "additionalProperties": false})
    };
    let parse = |variants: Value| {
        ParsedSchema::parse(SchemaType::Json, &json!({"oneOf": variants}).to_string(), &[])
            .expect("a valid schema")
    };
    let old = parse((0..BRANCHES).map(|at| variant(at, "note")).collect());
    let new = parse((0..=BRANCHES).rev().map(|at| variant(at, "added")).collect());
    assert_eq!(new.problems_reading(&old), Ok(Vec::new()));
}
