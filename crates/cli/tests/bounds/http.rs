//! The cases of the HTTP routes.

use std::io::{BufRead, BufReader, Write};

use base64::Engine;
use serde_json::{Map, Value, json};

use crate::connection::{PASSWORD, connect, unless_closed};
use crate::judge::{Judge, elements};
use crate::target::{ALLOWED, Cost, LIST_SETTING, Target, USER};

/// The size of a string in a body at scale 1.
const STRING_BYTES: usize = 3_000;
/// At 100 times this, a parameter is just within the limit for a URI.
const PARAMETER_BYTES: usize = 160;
/// The group of the REST consumer that exists.
const CONSUMER_GROUP: &str = "a-rest";

/// How the field under test is enlarged.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Shape {
    /// One long word.
    Long,
    /// Many different words with commas between them.
    List,
    /// Brackets within brackets, for fields that are parsed: queries, patterns, schemas and free-form JSON.
    Nested,
    /// An array or a map whose entries differ.
    Distinct,
    /// An array that repeats its element.
    Repeated,
    /// The largest value of an integer, which may be a count or a size.
    Maximum,
}

/// One step from a value to a part of it.
#[derive(Clone, Copy)]
enum Step<'a> {
    Property(&'a str),
    Element,
    MapValue,
}

struct Api {
    document: Value,
    cluster_id: String,
}

/// The JSON type of a resolved schema; empty if it takes any value.
fn type_of(schema: &Value) -> &str {
    schema["type"].as_str().or(schema["type"][0].as_str()).unwrap_or_default()
}

/// The schema of the values of an object that is a map.
fn map_values(schema: &Value) -> Option<&Value> {
    let by_pattern = schema["patternProperties"].as_object().and_then(|patterns| patterns.values().next());
    by_pattern.or(schema.get("additionalProperties").filter(|values| **values != json!(false)))
}

impl Api {
    /// Follows references, and takes the first of alternatives.
    fn resolve<'a>(&'a self, schema: &'a Value) -> &'a Value {
        match (schema["$ref"].as_str(), schema["anyOf"].get(0).or(schema["oneOf"].get(0))) {
            (Some(reference), _) => self.resolve(self.document.pointer(&reference[1..]).unwrap()),
            (None, Some(first)) => self.resolve(first),
            (None, None) => schema,
        }
    }

    /// The path to every part of a value, with the ways to enlarge it.
    fn cases<'a>(&'a self, schema: &'a Value, path: &[Step<'a>]) -> Vec<(Vec<Step<'a>>, Shape)> {
        assert!(path.len() < 16, "the schema is recursive");
        let schema = self.resolve(schema);
        let mut parts: Vec<(Step<'a>, &'a Value)> = Vec::new();
        let shapes: &[Shape] = match type_of(schema) {
            "string" => &[Shape::Long, Shape::List, Shape::Nested],
            "integer" => &[Shape::Maximum],
            "array" => {
                parts.push((Step::Element, &schema["items"]));
                &[Shape::Distinct, Shape::Repeated]
            }
            "object" => {
                let properties = schema["properties"].as_object().into_iter().flatten();
                parts.extend(properties.map(|(name, schema)| (Step::Property(name), schema)));
                parts.extend(map_values(schema).map(|values| (Step::MapValue, values)));
                if map_values(schema).is_some() { &[Shape::Distinct] } else { &[] }
            }
            "" => &[Shape::Long, Shape::Nested, Shape::Distinct],
            _ => &[],
        };
        let own = shapes.iter().map(|shape| (path.to_vec(), *shape));
        own.chain(parts.into_iter().flat_map(|(step, part)| self.cases(part, &[path, &[step]].concat())))
            .collect()
    }

    /// Returns a value that passes validation. `element` makes it differ from the other elements.
    fn usual(&self, schema: &Value, name: &str, element: Option<usize>) -> Value {
        let schema = self.resolve(schema);
        if let Some(fixed) = schema["enum"].get(0).or(schema.get("const")) {
            return fixed.clone();
        }
        match (type_of(schema), name) {
            ("object", _) => {
                let required = schema["required"].as_array().map_or(&[][..], Vec::as_slice);
                // Optional in the document, but required by the handlers.
                let needed = ["resource_type", "resource_name", "pattern_type", "principal", "host"];
                let is_needed = |name: &str| {
                    required.contains(&json!(name))
                        || needed.contains(&name)
                        || schema["properties"].get("principal").is_some()
                        || name == "schema" && schema["properties"].get("schemaType").is_some()
                };
                let properties = schema["properties"].as_object().into_iter().flatten();
                let properties = properties.filter(|(name, _)| is_needed(name));
                properties.map(|(name, schema)| (name.clone(), self.usual(schema, name, element))).collect()
            }
            ("array", _) => json!([self.usual(&schema["items"], name, None)]),
            ("boolean", _) => json!(true),
            (_, "broker_id" | "id" | "version") if element.is_none() && type_of(schema) == "integer" => {
                json!(1)
            }
            ("integer", _) => json!(element.unwrap_or(0)),
            (_, "cluster_id") => json!(self.cluster_id),
            (_, "version") => json!("latest"),
            (_, "name") if element.is_none() => json!(LIST_SETTING),
            (_, "timestamp") => json!("2024-01-01T00:00:00Z"),
            (_, "schema") => json!("\"string\""),
            (_, "resource_type") => json!("TOPIC"),
            (_, "pattern_type") => json!("PREFIXED"),
            // Not the user of the test, whose ACLs must stay as they are.
            (_, "principal") => json!("User:other"),
            (_, "host") => json!("*"),
            (_, "operation") => json!("READ"),
            (_, "permission") => json!("ALLOW"),
            _ => json!(element.map_or(ALLOWED.to_owned(), |at| format!("{ALLOWED}{at}"))),
        }
    }

    /// The JSON text of a usual value in which the part at `path` is enlarged. It is built as text because
    /// `serde_json` recurses into nested values. `size` is the bytes of a string and the length of an array.
    fn enlarged(
        &self,
        schema: &Value,
        name: &str,
        path: &[Step<'_>],
        shape: Shape,
        size: (usize, usize),
    ) -> String {
        let schema = self.resolve(schema);
        let inner = |schema, name| self.enlarged(schema, name, &path[1..], shape, size);
        let (bytes, count) = size;
        match (path.first(), shape) {
            (Some(Step::Element), _) => format!("[{}]", inner(&schema["items"], name)),
            (Some(Step::MapValue), _) if name == "settings" => {
                format!("{{\"{LIST_SETTING}\":{}}}", inner(map_values(schema).unwrap(), name))
            }
            (Some(Step::MapValue), _) => format!("{{\"0\":{}}}", inner(map_values(schema).unwrap(), name)),
            (Some(Step::Property(property)), _) => {
                let mut object = self.usual(schema, name, None);
                object[property] = json!("<enlarged>");
                object
                    .to_string()
                    .replace("\"<enlarged>\"", &inner(&schema["properties"][property], property))
            }
            (None, Shape::Long) => format!("\"{}\"", ALLOWED.repeat(bytes)),
            (None, Shape::List) => {
                format!("\"{}0\"", (1..bytes / 6).map(|at| format!("{at},")).collect::<String>())
            }
            (None, Shape::Nested) if type_of(schema).is_empty() => {
                "[".repeat(bytes / 2) + &"]".repeat(bytes / 2)
            }
            (None, Shape::Nested) => {
                let (open, close) = if name.contains("schema") { ("[", "]") } else { ("(", ")") };
                format!("\"{}1{}\"", open.repeat(bytes / 2), close.repeat(bytes / 2))
            }
            (None, Shape::Maximum) => schema.get("maximum").unwrap_or(&json!(i32::MAX)).to_string(),
            (None, Shape::Repeated) => {
                format!("[{}]", vec![self.usual(&schema["items"], name, None).to_string(); count].join(","))
            }
            (None, Shape::Distinct) if type_of(schema) == "array" => (0..count)
                .map(|at| self.usual(&schema["items"], name, Some(at)))
                .collect::<Value>()
                .to_string(),
            (None, Shape::Distinct) => {
                let value = self.usual(map_values(schema).unwrap_or(&Value::Null), name, None);
                json!((0..count).map(|at| (at.to_string(), value.clone())).collect::<Map<_, _>>()).to_string()
            }
        }
    }
}

/// One method of one route.
struct Route<'a> {
    method: String,
    path: &'a str,
    parameters: &'a [Value],
    /// The media type and the schema of its body.
    body: Option<(&'a str, &'a Value)>,
}

impl Route<'_> {
    /// A request in which `text` stands for the parameter `field`, or for the body if that is `None`.
    fn request(&self, api: &Api, field: Option<&str>, text: String) -> Vec<u8> {
        let (mut uri, mut query) = (self.path.to_owned(), String::new());
        for parameter in self.parameters {
            let name = parameter["name"].as_str().unwrap();
            let value = match name {
                _ if field == Some(name) => text.clone(),
                "group" if self.path.starts_with("/consumers") => CONSUMER_GROUP.to_owned(),
                // A poll would wait for records.
                "timeout" => "0".to_owned(),
                _ if parameter["in"] == "path" => api.usual(&parameter["schema"], name, None).to_string(),
                _ => continue,
            };
            if parameter["in"] == "path" {
                uri = uri.replace(&format!("{{{name}}}"), value.trim_matches('"'));
            } else {
                query += &format!(
                    "{}{name}={}",
                    if query.is_empty() { '?' } else { '&' },
                    value.trim_matches('"')
                );
            }
        }
        let body = self.body.map(|(media_type, schema)| {
            (media_type, if field.is_none() { text } else { api.usual(schema, "", None).to_string() })
        });
        request(&self.method, &(uri + &query), body)
    }
}

fn request(method: &str, uri: &str, body: Option<(&str, String)>) -> Vec<u8> {
    let credentials = base64::engine::general_purpose::STANDARD.encode(format!("{USER}:{PASSWORD}"));
    let (media_type, body) = body.unwrap_or(("application/json", String::new()));
    let head = format!("Host: localhost\r\nConnection: close\r\nAuthorization: Basic {credentials}\r\n");
    let content = format!("Content-Type: {media_type}\r\nContent-Length: {}\r\n", body.len());
    format!("{method} {uri} HTTP/1.1\r\n{head}{content}\r\n{body}").into_bytes()
}

/// Sends a request, and returns its cost with the status and the body of the response.
fn send(target: &mut Target, request: &[u8]) -> (Cost, u16, Vec<u8>) {
    let mut stream = connect(target.address());
    let (mut head, mut body) = (String::new(), Vec::new());
    let cost = target.measure(request.len(), || {
        unless_closed(stream.write_all(request));
        || {
            let mut reader = BufReader::new(&stream);
            while !head.ends_with("\r\n\r\n") {
                unless_closed(reader.read_line(&mut head)).filter(|read| *read > 0)?;
            }
            // A stream of events has no end.
            if !head.contains("text/event-stream") {
                unless_closed(std::io::copy(&mut reader, &mut body));
            }
            Some(head.len() + body.len())
        }
    });
    (cost, head.split(' ').nth(1).map_or(0, |status| status.parse().unwrap()), body)
}

/// Creates the subject and the REST consumer that routes refer to.
fn create_resources(target: &mut Target) {
    let schema = json!({"schema": "\"string\""}).to_string();
    let consumer = json!({"name": ALLOWED}).to_string();
    for (uri, body) in [
        (format!("/subjects/{ALLOWED}/versions"), ("application/json", schema)),
        (format!("/consumers/{CONSUMER_GROUP}"), ("application/vnd.kafka.v2+json", consumer)),
    ] {
        let (_, status, response) = send(target, &request("POST", &uri, Some(body)));
        assert_eq!(status, 200, "{uri}: {}", String::from_utf8_lossy(&response));
    }
}

fn routes(document: &Value) -> Vec<Route<'_>> {
    let mut routes = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let content =
                operation["requestBody"]["content"].as_object().and_then(|types| types.iter().next());
            routes.push(Route {
                method: method.to_uppercase(),
                path,
                parameters: operation["parameters"].as_array().map_or(&[], Vec::as_slice),
                body: content.map(|(media_type, content)| (&**media_type, &content["schema"])),
            });
        }
    }
    // The others need what these remove.
    routes.sort_by_key(|route| route.method == "DELETE");
    routes
}

#[test]
fn routes_have_bounded_cost() {
    let (mut target, mut judge) = (Target::start(), Judge::default());
    create_resources(&mut target);
    let document = serde_json::from_slice(&send(&mut target, &request("GET", "/v1/openapi.json", None)).2);
    let api = Api { document: document.unwrap(), cluster_id: target.cluster_id.clone() };
    let mut successes = 0;
    for route in routes(&api.document) {
        let parameters = route.parameters.iter().map(|one| (one["name"].as_str(), &one["schema"]));
        for (field, schema) in parameters.chain(route.body.map(|(_, schema)| (None, schema))) {
            for (path, shape) in api.cases(schema, &[]) {
                // The client chooses how long a poll waits, which costs nothing.
                if shape == Shape::Maximum && field == Some("timeout") {
                    continue;
                }
                // The node must not connect to generated addresses.
                if matches!(path.last(), Some(Step::Property("bootstrap_servers"))) {
                    continue;
                }
                let steps = path.iter().map(|step| match step {
                    Step::Property(name) => format!(".{name}"),
                    Step::Element | Step::MapValue => "[]".to_owned(),
                });
                let (part, steps) = (field.unwrap_or("body"), steps.collect::<String>());
                let name = format!("{} {} {part}{steps} {shape:?}", route.method, route.path);
                let mut send = |scale| {
                    let bytes = scale * if field.is_some() { PARAMETER_BYTES } else { STRING_BYTES };
                    let text = api.enlarged(schema, part, &path, shape, (bytes, elements(scale)));
                    let (cost, status, _) = send(&mut target, &route.request(&api, field, text));
                    print!(" {status}");
                    successes += usize::from((200..300).contains(&status));
                    (cost, if matches!(shape, Shape::Long | Shape::Nested) { 0 } else { elements(scale) })
                };
                match shape {
                    Shape::Maximum => judge.cheap(&name, || send(1).0),
                    _ => judge.growth(&name, send),
                }
            }
        }
    }
    target.assert_no_panic();
    judge.finish(1_000);
    // Otherwise the requests fail before they reach the routes, and prove nothing.
    assert!(successes > 500 || std::env::var("BOUNDS_ONLY").is_ok(), "only {successes} requests succeeded");
}
