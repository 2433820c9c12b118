//! Verdicts, messages and limits of validation. The official test suite runs in `tests/it/json.rs`.

use serde_json::{Value, json};

use crate::{JsonSchema, ReferencedSchema, parse_value};

const OF_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn value(text: &str) -> Value {
    parse_value(text.as_bytes()).unwrap()
}

/// Returns the error, or "valid".
fn verdict(schema: &Value, value: &Value) -> String {
    let schema = JsonSchema::parse(&schema.to_string(), &[]).unwrap();
    schema.encode(value).map_or_else(|error| error.0, |_| "valid".to_owned())
}

/// Checks schemas with a value that they accept and one that they reject, all as text.
fn assert_verdicts(cases: &[(&str, &str, &str)]) {
    for (schema, valid, invalid) in cases {
        assert_eq!(verdict(&value(schema), &value(valid)), "valid", "{schema} {valid}");
        let error = verdict(&value(schema), &value(invalid));
        assert!(error != "valid" && !error.contains("cannot validate"), "{schema} {invalid}: {error}");
    }
}

#[test]
fn errors_name_the_field_and_the_cause() {
    let schema = json!({"type": "object", "required": ["id"], "additionalProperties": false, "properties": {
        "id": {"type": "integer", "minimum": 1},
        "tags": {"type": "array", "items": {"type": "string", "maxLength": 3}, "uniqueItems": true},
        "price": {"oneOf": [{"type": "null"}, {"type": "number", "multipleOf": 0.01}]},
        "a/b": {"enum": ["x", "y"]},
        "map": {"propertyNames": {"pattern": "^[a-z]+$"}},
        "next": {"$ref": "#"}}});
    for (value, reason) in [
        (json!({"id": 1.0, "tags": ["a", "b"], "price": 19.99, "next": {"id": 2}}), "valid"),
        (json!(1), "1 is not an object"),
        (json!({}), "id: the required property is missing"),
        (json!({"id": 0}), "id: 0 is too small: the limit is 1"),
        (json!({"id": 1, "x": 1}), "x: the schema has no such property"),
        (json!({"id": 1, "tags": ["a", "long"]}), "tags.1: found 4 characters, but at most 3 are allowed"),
        (json!({"id": 1, "tags": ["a", "a"]}), r#"tags: ["a","a"] has duplicate items"#),
        (json!({"id": 1, "price": 0.001}), "price: 0.001 is not a multiple of 0.01"),
        (json!({"id": 1, "price": []}), "price: [] matches none of 2 schemas"),
        (json!({"id": 1, "a/b": "z"}), r#"a/b: "z" is not one of "x", "y""#),
        (json!({"id": 1, "map": {"A": 1}}), r#"map: invalid property name: "A" does not match "^[a-z]+$""#),
        (json!({"id": 1, "next": {"id": 1, "next": {"id": 1.5}}}), "next.next.id: 1.5 is not an integer"),
    ] {
        assert_eq!(verdict(&schema, &value), reason);
    }
}

#[test]
fn patterns_are_matched() {
    assert_verdicts(&[
        (r#"{"pattern":"^\\w{6}$"}"#, r#""abc_12""#, r#""a b""#),
        (r#"{"pattern":"^.{1,255}$"}"#, r#""é""#, r#""""#),
        (r#"{"pattern":"^x.{1,255}y$"}"#, r#""xéy""#, r#""xy""#),
        (r#"{"pattern":"^\\p{L}{1,50}( \\p{L}{1,50})?$"}"#, r#""Zoë Ng""#, r#""R2""#),
        (r#"{"pattern":"^(?=.*\\d)(?!.*\\s).{4,}$"}"#, r#""abc1""#, r#""abcd""#),
        (r#"{"pattern":"(?<!a)\\bb(c)\\1"}"#, r#""bcc""#, r#""abcc""#),
        (r#"{"patternProperties":{"^(?!x-)":{"type":"null"}}}"#, r#"{"x-a":1}"#, r#"{"a":1}"#),
    ]);
}

#[test]
fn patterns_follow_ecma_262() {
    for (pattern, matching, other) in [
        (r"\bfoo\b", "éfooé", "afoo"),
        (r"\Bfoo", "afoo", "éfoo"),
        (r"(?!x)\bfoo\B", "éfooa", "fooé"),
        (r"^[\b]\\b$", "\u{8}\\b", "b"),
        (r"^[^]$", "\n", "ab"),
        (r"a[]|b", "b", "a"),
        (r"^\ud83d\ude00{2}$", "😀😀", "😀"),
        (r"^[\ud83d\ude00-\ud83d\ude4f\u0041\u0042]+$", "😁AB", "C"),
        (r"^[\w-.]+$", "a-b.c", "a,b"),
        (r"^(?!-)[+-\d\s-x]+$", "+-1 x", ","),
        (r"^{\w{2,}}\<\>$", "{ab}<>", "{a}<>"),
    ] {
        let of_string = |text| verdict(&json!({"pattern": pattern}), &json!(text));
        assert_eq!(of_string(matching), "valid", "{pattern}");
        assert!(of_string(other).contains("does not match"), "{pattern}: {}", of_string(other));
        let of_name =
            |name: &str| verdict(&json!({"patternProperties": {pattern: false}}), &json!({name: 1}));
        assert!(of_name(matching).contains("is not allowed"), "{pattern}: {}", of_name(matching));
        assert_eq!(of_name(other), "valid", "{pattern}");
    }
    // Both patterns have the same translation.
    let twins = r#"{"patternProperties":{"[^]":{"minimum":1},"[\\s\\S]":{"maximum":2}}}"#;
    assert_verdicts(&[(twins, r#"{"a":1}"#, r#"{"a":0}"#), (twins, r#"{"a":2}"#, r#"{"a":3}"#)]);
}

#[test]
fn backtracking_is_charged_its_worst_case() {
    for (pattern, size) in [
        (r"^(?:(?=[a-z]*$)[a-z])*$", 20_000),
        (r"(?=.*x)y", 900_000),
        (r"^(?:(?=(?:(?=a*$)a)*$)a)*$", 1_000),
        (r"^(?:(?:(?=a)()){60000}){60000}", 1),
        (r"^(?=a)(?x)(?:(?=a*$)a) *$", 20_000),
    ] {
        let text = "a".repeat(size);
        for (schema, value) in [
            (json!({"not": {"pattern": pattern}}), json!(text)),
            (json!({"patternProperties": {pattern: true}}), json!({&text: 1})),
        ] {
            let error = verdict(&schema, &value);
            assert!(error.contains(&format!("{size} bytes is too long")), "{schema}: {error}");
        }
    }
    for (pattern, text) in [
        (r"^(?=.*[a-z])(?=.*[A-Z])(?=.*\d)(?!.*\s).{8,}$", "aB3".repeat(30_000)),
        (r"^(?:(?!--).)*$", "a-".repeat(2_500)),
        (r"(?<!a)b$", "a".repeat(4_000) + "cb"),
        (r"^(?:(?=[a-z]*$)[a-z])*$", "a".repeat(1_000)),
        (r"^(?=.{1,253}$)(?:(?!-)[a-z0-9-]{1,63}(?<!-)\.)+[a-z]{2,}$", "node-1.".repeat(35) + "com"),
        (r"\bend\b", "é ".repeat(100_000) + "end"),
    ] {
        assert_eq!(verdict(&json!({"pattern": pattern}), &json!(text)), "valid", "{pattern}");
    }
}

#[test]
fn a_pattern_that_cannot_be_matched_is_an_error_wherever_it_is() {
    let text = "a".repeat(40);
    for pattern in [r"^(a|a|aa)+\1(?=b)", "("] {
        let schema = json!({"pattern": pattern});
        let names = json!({"patternProperties": {pattern: false}});
        for (schema, value) in [
            (json!({"not": schema}), json!(text)),
            (json!({"anyOf": [schema, {"type": "null"}]}), json!(text)),
            (json!({"oneOf": [schema, true]}), json!(text)),
            (json!({"if": schema, "then": false}), json!(text)),
            (json!({"not": names}), json!({&text: 1})),
            (names, json!({&text: 1})),
        ] {
            let error = verdict(&schema, &value);
            assert!(error.contains("cannot validate") && error.contains("pattern"), "{schema}: {error}");
        }
        assert_eq!(verdict(&json!({"properties": {"a": schema}}), &json!({"b": text})), "valid");
    }
    assert!(verdict(&json!({"not": {"pattern": "(ax{900}){900}"}}), &json!(text)).contains("too large"));
}

#[test]
fn international_names_are_checked() {
    assert_verdicts(&[
        (r#"{"format":"idn-hostname"}"#, r#""münchen.example""#, r#""-münchen.example""#),
        (r#"{"format":"idn-email"}"#, r#""α@παρ.gr""#, r#""α@-.gr""#),
    ]);
    let error = verdict(&json!({"format": "idn-hostname"}), &json!("ü".repeat(5_000)));
    assert!(error.contains("does not have the format idn-hostname"), "{error}");
    assert_eq!(verdict(&json!({"$schema": OF_2020, "format": "idn-hostname"}), &json!("-")), "valid");
}

#[test]
fn formats_are_asserted_as_by_confluent() {
    for (draft, asserted) in [
        ("http://json-schema.org/draft-04/schema#", 2),
        ("http://json-schema.org/draft-06/schema#", 3),
        ("http://json-schema.org/draft-07/schema#", 4),
        ("https://example.com/unknown", 4),
        ("https://json-schema.org/draft/2019-09/schema", 0),
        (OF_2020, 0),
    ] {
        for (at, format) in ["date-time", "email", "json-pointer", "date", "uuid", "iri"].iter().enumerate() {
            let verdict = verdict(&json!({"$schema": draft, "format": format}), &json!("yesterday"));
            assert_eq!(verdict != "valid", at < asserted, "{draft} {format}: {verdict}");
        }
    }
    assert_verdicts(&[(r#"{"format":"date-time"}"#, r#""2026-12-26T04:00:00+01:00""#, r#""yesterday""#)]);
}

#[test]
fn numbers_are_compared_exactly() {
    assert_verdicts(&[
        (r#"{"maximum":9223372036854775807}"#, "9223372036854775807", "9223372036854775808"),
        (r#"{"maximum":0.1}"#, "0.100", "0.10000000000000000001"),
        (r#"{"exclusiveMinimum":0}"#, "1e-999999999", "-0.0"),
        (r#"{"minimum":1e400}"#, "1e999999999", "9e399"),
        (r#"{"const":12345678901234567890123}"#, "1.2345678901234567890123e22", "12345678901234567890124"),
        (r#"{"enum":[1,{"a":0.5,"b":1}]}"#, r#"{"b":1.0,"a":0.50}"#, "1.00000000000000000001"),
        (r#"{"type":"integer"}"#, "1e999999999", "12345678901234567890.5"),
        (r#"{"multipleOf":0.01}"#, "1234567890123456.78", "1234567890123456.785"),
        (r#"{"multipleOf":1000}"#, "1781265600000", "1781265600001"),
        (
            r#"{"uniqueItems":true}"#,
            "[9007199254740992,9007199254740993]",
            r#"[{"a":1,"b":2},{"b":2,"a":1.0}]"#,
        ),
    ]);
    let error = verdict(&json!({"not": {"minimum": 0}}), &value("1e99999999999999999999"));
    assert_eq!(error, "cannot validate the value: the exponent of a number exceeds 64 bits");
}

#[test]
fn schemas_that_violate_their_meta_schema_still_validate() {
    assert_verdicts(&[
        (r#"{"type":"string","required":true,"title":1,"examples":{}}"#, r#""""#, "1"),
        (r#"{"type":["object","object"],"required":["a","a"],"allOf":[]}"#, r#"{"a":1}"#, "{}"),
        (r#"{"properties":{"a":{"anyOf":[]}}}"#, "{}", r#"{"a":1}"#),
        (r##"{"$id":"not a URI","$ref":"#/$defs/a b","definitions":{"a b":{"type":"null"}}}"##, "null", "1"),
        (
            r#"{"$schema":"https://json-schema.org/draft-04/schema","minimum":1,"exclusiveMinimum":true}"#,
            "2",
            "1",
        ),
    ]);
    let error = verdict(&json!({"maxLength": -1}), &json!(""));
    assert_eq!(error, r#"cannot validate values with this schema: -1 is not valid for "maxLength""#);
}

#[test]
fn dynamic_references_resolve_across_registered_schemas() {
    let list = json!({"$schema": OF_2020, "type": "array", "items": {"$dynamicRef": "#item"},
        "$defs": {"item": {"$dynamicAnchor": "item"}}});
    let of = |id: &str, kind: &str| json!({"$id": id, "$ref": "list.json", "$defs": {"item": {"$dynamicAnchor": "item", "type": kind}}});
    let schema =
        json!({"$schema": OF_2020, "prefixItems": [of("numbers", "number"), of("strings", "string")]});
    let references = [ReferencedSchema { name: "list.json".to_owned(), text: list.to_string() }];
    let schema = JsonSchema::parse(&schema.to_string(), &references).unwrap();
    assert!(schema.encode(&json!([[1], ["a"]])).is_ok());
    assert_eq!(schema.encode(&json!([[1], [2]])).unwrap_err().0, "1.0: 2 is not a string");
}

#[test]
fn a_recursive_schema_accepts_the_deepest_value() {
    let next = json!({"oneOf": [{"type": "null"}, {"$ref": "#"}]});
    let schema = json!({"type": "object", "properties": {"next": next}, "additionalProperties": false});
    let nested = |last: Value| (0..127).fold(last, |value, _| json!({"next": value}));
    assert_eq!(verdict(&schema, &nested(Value::Null)), "valid");
    let error = verdict(&schema, &nested(json!(1)));
    assert!(error != "valid" && !error.contains("cannot validate"), "{error}");
}

#[test]
fn a_large_value_is_within_the_budget() {
    let item = json!({"type": "object", "required": ["id", "sku"], "additionalProperties": false, "properties": {
        "id": {"type": "integer", "minimum": 0}, "sku": {"type": "string", "pattern": "^(?!0)[0-9]+-[A-Z]$"}}});
    let items: Value = (0..30_000).map(|id| json!({"id": id, "sku": "12-A"})).collect();
    assert_eq!(verdict(&json!({"items": item, "uniqueItems": true}), &items), "valid");
}
