//! Canonical forms and compatibility of JSON Schemas. Confluent's registry gives the same results.

use serde_json::{Value, json};

use crate::{ParsedSchema, ReferencedSchema, SchemaType};

fn read(schema: &Value, references: &[(&str, Value)]) -> Result<ParsedSchema, String> {
    let references: Vec<ReferencedSchema> = references
        .iter()
        .map(|(name, text)| ReferencedSchema { name: (*name).to_owned(), text: text.to_string() })
        .collect();
    ParsedSchema::parse(SchemaType::Json, &schema.to_string(), &references).map_err(|error| error.0)
}

/// Returns the names and paths of a change's incompatibilities.
fn found(old: &Value, new: &Value) -> Vec<String> {
    let [old, new] = [old, new].map(|schema| read(schema, &[]).unwrap());
    let part = |message: &str, start: &str, end: &str| {
        let (_, rest) = message.split_once(start).unwrap();
        rest.split_once(end).unwrap().0.to_owned()
    };
    let messages = new.problems_reading(&old).expect("within the limits");
    messages
        .iter()
        .map(|message| format!("{} {}", part(message, "Type:\"", "\""), part(message, "'#/", "'")))
        .collect()
}

#[test]
fn the_canonical_text_keeps_its_order_and_its_digits() {
    let text = "{ \"type\": \"number\",\n \"minimum\": 0.50, \"maximum\": 1e3, \"a\": [] }";
    let schema = ParsedSchema::parse(SchemaType::Json, text, &[]).unwrap();
    assert_eq!(schema.canonical(), r#"{"type":"number","minimum":0.50,"maximum":1E+3,"a":[]}"#);
    assert_eq!(schema.normalized(), r#"{"a":[],"maximum":1E+3,"minimum":0.50,"type":"number"}"#);
}

#[test]
fn references_resolve_by_uri_anchor_and_pointer() {
    let price =
        json!({"$id": "http://shop/price.json", "type": "number", "definitions": {"a b": {"type": "null"}}});
    let of =
        |reference: &str| json!({"$id": "http://shop/order.json", "properties": {"p": {"$ref": reference}}});
    for reference in
        ["price.json", "http://shop/price.json", "price.json#/definitions/a%20b", "#", "#/properties/p"]
    {
        assert!(read(&of(reference), &[("price.json", price.clone())]).is_ok(), "{reference}");
    }
    // Properties may have the names of keywords.
    for name in ["const", "default", "enum", "examples"] {
        let order = json!({"$id": "http://shop/order.json", "properties": {name: {"$ref": "price.json"}}});
        assert!(read(&order, &[("price.json", price.clone())]).is_ok(), "{name}");
    }
    for reference in ["price.json", "#/definitions/x", "http://elsewhere/price.json"] {
        let error = read(&of(reference), &[]).unwrap_err();
        assert!(error.contains(reference), "{error}");
    }
    let anchored = json!({"$schema": "https://json-schema.org/draft/2020-12/schema", "$ref": "#size",
        "$defs": {"x": {"$anchor": "size", "type": "integer"}}});
    assert!(read(&anchored, &[]).is_ok());
    assert!(read(&json!({"$ref": "#/$defs/x", "definitions": {"x": {}}}), &[]).is_ok());
    assert!(read(&json!({"$ref": "#/definitions/x", "$defs": {"x": {}}}), &[]).is_ok());
    assert!(read(&json!({"$ref": "http://json-schema.org/draft-07/schema#"}), &[]).is_ok());
}

#[test]
fn invalid_schemas_are_rejected_with_a_reason() {
    let cases = [
        (json!([]), "a schema must be an object"),
        (json!({"type": "text"}), "unknown type \"text\""),
        (json!({"properties": {"a": 1}}), "but found 1"),
        (json!({"maximum": "1"}), "\"maximum\" must be a number"),
        (json!({"required": "a"}), "\"required\" must be an array"),
        (json!({"multipleOf": 0}), "must not be 0"),
    ];
    for (schema, reason) in cases {
        let error = read(&schema, &[]).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn limits_may_widen_but_not_narrow() {
    let old = json!({"type": "string", "maxLength": 5});
    assert!(found(&old, &json!({"type": "string", "maxLength": 6})).is_empty());
    assert_eq!(found(&old, &json!({"type": "string", "maxLength": 4})), ["MAX_LENGTH_DECREASED maxLength"]);
    assert_eq!(found(&json!({"type": "string"}), &old), ["MAX_LENGTH_ADDED maxLength"]);
    assert_eq!(found(&old, &json!({"type": "integer"})), ["TYPE_CHANGED "]);
    assert!(found(&json!({"type": "integer"}), &json!({"type": "number"})).is_empty());
    assert_eq!(found(&json!({"type": "number"}), &json!({"type": "integer"})), ["TYPE_NARROWED "]);
    assert!(found(&json!({"multipleOf": 0.3}), &json!({"multipleOf": 0.1})).is_empty());
    assert_eq!(found(&json!({"enum": [1, 2]}), &json!({"enum": [1]})), ["ENUM_ARRAY_NARROWED enum"]);
    let [short, long] =
        [r#"{"enum":[0.5]}"#, r#"{"enum":[0.50]}"#].map(|text| text.parse::<Value>().unwrap());
    assert!(found(&short, &long).is_empty());
}

#[test]
fn properties_may_be_added_to_closed_models_and_removed_from_open_ones() {
    let of = |names: &[&str], open: bool| {
        let properties: Value =
            names.iter().map(|name| ((*name).to_owned(), json!({"type": "string"}))).collect();
        json!({"type": "object", "properties": properties, "additionalProperties": open})
    };
    assert!(found(&of(&["a"], false), &of(&["a", "b"], false)).is_empty());
    assert!(found(&of(&["a", "b"], true), &of(&["a"], true)).is_empty());
    let opened = ["OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL properties/b"];
    assert_eq!(found(&of(&["a"], true), &of(&["a", "b"], true)), opened);
    let closed = ["PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL properties/b"];
    assert_eq!(found(&of(&["a", "b"], false), &of(&["a"], false)), closed);
    let mut required = of(&["a"], false);
    required["required"] = json!(["a"]);
    assert_eq!(found(&of(&["a"], false), &required), ["REQUIRED_ATTRIBUTE_ADDED required/a"]);
    required["properties"]["a"]["default"] = json!("x");
    assert!(found(&of(&["a"], false), &required).is_empty());
}

#[test]
fn alternatives_may_be_added_in_any_order() {
    let of =
        |types: &[&str]| json!({"oneOf": types.iter().map(|name| json!({"type": name})).collect::<Vec<_>>()});
    assert!(found(&of(&["string", "null"]), &of(&["null", "array", "string"])).is_empty());
    assert_eq!(found(&of(&["string", "null"]), &of(&["null"])), ["SUM_TYPE_NARROWED "]);
    assert_eq!(
        found(&of(&["string", "null"]), &of(&["null", "array"])),
        ["COMBINED_TYPE_SUBSCHEMAS_CHANGED "]
    );
    assert!(found(&json!({"type": "string"}), &of(&["string", "null"])).is_empty());
}

#[test]
fn a_change_deep_in_a_recursive_schema_is_found() {
    let tree = |value: &str| {
        json!({"$ref": "#/definitions/tree", "definitions": {"tree": {"type": "object", "properties": {
            "left": {"$ref": "#/definitions/tree"}, "v": {"type": value}}}}})
    };
    assert!(found(&tree("string"), &tree("string")).is_empty());
    assert!(found(&tree("string"), &tree("null")).contains(&"TYPE_CHANGED properties/v".to_owned()));
}

#[test]
fn self_referential_schemas_terminate() {
    let rings = [
        json!({"$ref": "#"}),
        json!({"not": {"$ref": "#"}}),
        json!({"allOf": [{"$ref": "#"}, {"$ref": "#"}]}),
        json!({"$ref": "#/definitions/a", "definitions": {"a": {"$ref": "#/definitions/b"}, "b": {"$ref": "#/definitions/a"}}}),
    ];
    for one in &rings {
        for other in &rings {
            found(one, other);
        }
    }
}

#[test]
fn deep_nesting_is_rejected_without_recursion() {
    let link = |at: usize| {
        (format!("d{at}"), json!({"properties": {"next": {"$ref": format!("#/definitions/d{}", at + 1)}}}))
    };
    let chain = |length: usize| {
        let mut all: serde_json::Map<String, Value> = (0..length).map(link).collect();
        all.insert(format!("d{length}"), json!(true));
        json!({"$ref": "#/definitions/d0", "definitions": all})
    };
    let long = read(&chain(150), &[]).unwrap();
    assert!(long.problems_reading(&long).expect("within the limits").is_empty());
    let longer = read(&chain(1000), &[]).unwrap();
    assert_eq!(longer.problems_reading(&longer), Err(crate::ComparisonLimit::Depth(200)));
}
