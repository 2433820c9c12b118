//! Generates the OpenAPI document from the served operations.

use axum::http::Method;
use schemars::generate::{SchemaGenerator, SchemaSettings};
use schemars::{JsonSchema, Schema};
use serde_json::{Map, Value, json};

use crate::error::{ErrorBody, NumberedError};
use crate::operation::{BodySpec, JSON, Operation, SchemaOf};

/// A group of related operations.
pub(crate) struct Tag {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) operations: Vec<Operation>,
}

/// The errors that any operation may return.
const COMMON_ERRORS: [(u16, &str); 8] = [
    (400, "Malformed request"),
    (403, "Forbidden"),
    (414, "The URL is too long"),
    (421, "The host name is not allowed for this node"),
    (429, "The principal exceeds a limit or a quota"),
    (431, "The headers are too large"),
    (500, "Internal error; see the node's log"),
    (503, "Timed out, or temporarily unavailable"),
];

/// Additional errors for operations with a body.
const BODY_ERRORS: [(u16, &str); 2] = [(413, "The body is too large"), (415, "Unsupported content type")];

/// Renders the document for these operations, grouped by tag.
pub(crate) fn render(tags: &[Tag]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
    });
    let mut generator = settings.into_generator();
    let mut paths = Map::new();
    for tag in tags {
        for one in &tag.operations {
            let described = operation(tag.name, one, &mut generator);
            let path = paths.entry(one.path).or_insert_with(|| json!({}));
            if let Some(methods) = path.as_object_mut() {
                methods.insert(one.method.as_str().to_ascii_lowercase(), described);
            }
        }
    }
    let tags = tags.iter().map(|tag| json!({ "name": tag.name, "description": tag.about }));
    let tags: Vec<Value> = tags.collect();
    let schemas = generator.take_definitions(true);
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Chronik",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The HTTP API of a node, served on the same port as the Kafka protocol.",
            "license": { "name": env!("CARGO_PKG_LICENSE"), "identifier": env!("CARGO_PKG_LICENSE") },
        },
        "tags": tags,
        "paths": paths,
        "components": { "schemas": schemas },
    });
    bound_integers(&mut document);
    document
}

fn operation(tag: &str, operation: &Operation, generator: &mut SchemaGenerator) -> Value {
    let parameters: Vec<Value> = operation
        .parameters
        .iter()
        .map(|parameter| {
            json!({
                "name": parameter.name,
                "in": parameter.location,
                "required": parameter.required,
                "description": parameter.about,
                "schema": not_null(schema(parameter.schema, generator)),
            })
        })
        .collect();
    let mut described = json!({
        "tags": [tag],
        "operationId": operation.id,
        "summary": operation.about,
        "parameters": parameters,
        "responses": responses(operation, generator),
    });
    if let (Some(first), Some(described)) = (operation.bodies.first(), described.as_object_mut()) {
        let mut content = Map::new();
        for body in &operation.bodies {
            content.insert(body.media_type.to_owned(), json!({ "schema": schema(body.schema, generator) }));
        }
        let required = !operation.body_is_optional;
        let body = json!({ "description": first.about, "required": required, "content": content });
        described.insert("requestBody".to_owned(), body);
    }
    described
}

fn responses(operation: &Operation, generator: &mut SchemaGenerator) -> Value {
    let empty = operation.empty_responses.iter();
    let mut responses: Map<String, Value> =
        empty.map(|(status, about)| (status.to_string(), json!({ "description": about }))).collect();
    let mut add = |status: u16, about: &str, media_type: &str, schema: Value| {
        let response = responses
            .entry(status.to_string())
            .or_insert_with(|| json!({ "description": about, "content": {} }));
        if let Some(content) = response.get_mut("content").and_then(Value::as_object_mut) {
            content.insert(media_type.to_owned(), json!({ "schema": schema }));
        }
    };
    for (status, BodySpec { media_type, about, schema: of }) in &operation.responses {
        add(*status, about, media_type, schema(*of, generator));
    }
    let error: SchemaOf = match operation.numbers_errors {
        true => |generator| generator.subschema_for::<NumberedError>(),
        false => |generator| generator.subschema_for::<ErrorBody>(),
    };
    for (status, content, about) in &operation.refusals {
        add(
            *status,
            about,
            JSON,
            schema(content.as_ref().map_or(error, |content| content.schema), generator),
        );
    }
    let has_body = !operation.bodies.is_empty() || operation.method != Method::GET;
    let of_bodies = BODY_ERRORS.iter().filter(|_| has_body);
    let declared: Vec<u16> = operation
        .responses
        .iter()
        .map(|(status, _)| *status)
        .chain(operation.refusals.iter().map(|r| r.0))
        .collect();
    for (status, about) in
        COMMON_ERRORS.iter().chain(of_bodies).filter(|(status, _)| !declared.contains(status))
    {
        add(*status, about, JSON, schema(error, generator));
    }
    Value::Object(responses)
}

fn schema(of: SchemaOf, generator: &mut SchemaGenerator) -> Value {
    of(generator).to_value()
}

/// Removes `null` from a parameter's schema: an absent parameter is omitted, not null.
fn not_null(mut schema: Value) -> Value {
    if let Some(Value::Array(types)) = schema.get_mut("type") {
        types.retain(|kind| kind != "null");
    }
    schema
}

/// Adds the bounds of its type to each integer, because the type formats are not standard.
fn bound_integers(value: &mut Value) {
    let bounds = match value.get("format").and_then(Value::as_str) {
        Some("uint8") => Some((0.into(), u8::MAX.into())),
        Some("uint16") => Some((0.into(), u16::MAX.into())),
        Some("uint32") => Some((0.into(), u32::MAX.into())),
        Some("uint" | "uint64") => Some((0.into(), u64::MAX.into())),
        Some("int32") => Some((i32::MIN.into(), i32::MAX.into())),
        Some("int64") => Some((i64::MIN.into(), i64::MAX.into())),
        _ => None,
    };
    if let (Some((min, max)), Some(object)) = (bounds, value.as_object_mut())
        && object.contains_key("type")
    {
        let (min, max): (Value, Value) = (min, max);
        object.entry("minimum").or_insert(min);
        object.entry("maximum").or_insert(max);
    }
    match value {
        Value::Object(object) => object.values_mut().for_each(bound_integers),
        Value::Array(array) => array.iter_mut().for_each(bound_integers),
        _ => {}
    }
}

/// The OpenAPI document, as the response type of its own route.
#[derive(serde::Serialize)]
#[serde(transparent)]
pub(crate) struct Document(pub(crate) Value);

impl JsonSchema for Document {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "OpenApiDocument".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        schemars::json_schema!({ "type": "object", "required": ["openapi", "info", "paths"] })
    }
}
