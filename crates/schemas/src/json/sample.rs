//! Example values for a JSON Schema.

use serde_json::{Map, Value, json};

use super::documents::{DocumentLocation, ReferenceIndex, ReferenceTarget, SchemaDocuments};

/// The work limit, which also bounds the size of a sample: each subschema is one step, as are 16 bytes of text.
const MAX_STEPS: usize = 10_000;
const BYTES_PER_STEP: usize = 16;

/// The maximum nesting depth of a sample.
const MAX_DEPTH: usize = 16;

/// Returns an example with all declared properties. Whatever is recursive or exceeds the limits is omitted.
pub(super) fn sample(documents: &SchemaDocuments) -> Value {
    let Ok(index) = documents.index() else { return Value::Null };
    let mut sampler = JsonSampler { index, open: Vec::new(), steps: 0 };
    sampler.value(vec![documents.root()], 0).unwrap_or_default()
}

struct JsonSampler<'a> {
    index: ReferenceIndex<'a>,
    /// The schemas of the enclosing values.
    open: Vec<&'a Value>,
    steps: usize,
}

/// The subschemas that one value must match.
struct Conjunction<'a>(Vec<DocumentLocation<'a>>);

impl<'a> Conjunction<'a> {
    fn all(&self, keyword: &'static str) -> impl Iterator<Item = DocumentLocation<'a>> {
        self.0.iter().filter_map(move |schema| Some(schema.at(schema.value.get(keyword)?)))
    }

    fn first(&self, keyword: &'static str) -> Option<&'a Value> {
        self.all(keyword).next().map(|found| found.value)
    }

    fn number(&self, keyword: &'static str) -> Option<f64> {
        self.first(keyword)?.as_f64()
    }

    fn count(&self, keyword: &'static str) -> Option<usize> {
        self.number(keyword).map(|count| count as usize)
    }

    /// Returns the declared or implied type, preferring any other to null.
    fn type_name(&self) -> &'a str {
        match self.first("type") {
            Some(Value::String(name)) => name,
            Some(Value::Array(names)) => {
                names.iter().filter_map(Value::as_str).find(|name| *name != "null").unwrap_or("null")
            }
            _ if self.first("properties").or(self.first("required")).is_some() => "object",
            _ if self.first("items").or(self.first("prefixItems")).is_some() => "array",
            _ if self.first("minimum").or(self.first("maximum")).is_some() => "number",
            _ => "string",
        }
    }
}

impl<'a> JsonSampler<'a> {
    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps = self.steps.saturating_add(steps);
        (self.steps <= MAX_STEPS).then_some(())
    }

    fn value(&mut self, schemas: Vec<DocumentLocation<'a>>, depth: usize) -> Option<Value> {
        self.spend(1).filter(|()| depth <= MAX_DEPTH)?;
        let schemas = self.conjunction(schemas)?;
        let first_of = |keyword| schemas.first(keyword)?.get(0);
        let default = schemas.first("default");
        if let Some(given) = schemas.first("const").or(first_of("examples")).or(default).or(first_of("enum"))
        {
            self.spend(given.to_string().len() / BYTES_PER_STEP)?;
            return Some(given.clone());
        }
        let enclosing = self.open.len();
        self.open.extend(schemas.0.iter().map(|schema| schema.value).filter(|schema| has_children(schema)));
        let value = match schemas.type_name() {
            "object" => Some(self.object(&schemas, depth)),
            "array" => Some(self.array(&schemas, depth)),
            "string" => self.string(&schemas),
            "integer" => Some(number(&schemas, true)),
            "number" => Some(number(&schemas, false)),
            "boolean" => Some(Value::Bool(false)),
            _ => Some(Value::Null),
        };
        self.open.truncate(enclosing);
        value
    }

    /// Follows references and `allOf`, and chooses among alternatives. `None` if the value would be recursive.
    fn conjunction(&mut self, mut schemas: Vec<DocumentLocation<'a>>) -> Option<Conjunction<'a>> {
        let mut next = 0;
        while let Some(schema) = schemas.get(next).copied() {
            next += 1;
            self.spend(1).filter(|()| self.is_usable(schema))?;
            let list = |keyword| {
                let list = schema.value.get(keyword).and_then(Value::as_array);
                list.into_iter().flatten().map(move |each| schema.at(each))
            };
            let mut more: Vec<_> = self.target(schema).into_iter().chain(list("allOf")).collect();
            for keyword in ["anyOf", "oneOf"] {
                self.spend(list(keyword).count() / BYTES_PER_STEP)?;
                let usable = list(keyword).filter(|each| self.is_usable(self.target(*each).unwrap_or(*each)));
                more.extend(
                    usable.min_by_key(|each| each.value.get("type").is_some_and(|name| name == "null")),
                );
            }
            self.spend(more.len())?;
            more.retain(|new| !schemas.iter().any(|known| std::ptr::eq(known.value, new.value)));
            schemas.extend(more);
        }
        Some(Conjunction(schemas))
    }

    fn target(&self, schema: DocumentLocation<'a>) -> Option<DocumentLocation<'a>> {
        let reference =
            ["$ref", "$dynamicRef", "$recursiveRef"].iter().find_map(|word| schema.value.get(word))?;
        match self.index.find(schema, reference.as_str()?) {
            Ok(ReferenceTarget::Schema(target)) => Some(target),
            _ => None,
        }
    }

    fn is_usable(&self, schema: DocumentLocation<'a>) -> bool {
        *schema.value != false && !self.open.iter().any(|open| std::ptr::eq(*open, schema.value))
    }

    fn object(&mut self, schemas: &Conjunction<'a>, depth: usize) -> Value {
        let declared: Vec<_> = schemas.all("properties").collect();
        let required = schemas.all("required").filter_map(|names| names.value.as_array()).flatten();
        let names = declared.iter().filter_map(|all| all.value.as_object()).flat_map(Map::keys);
        let mut fields = Map::new();
        for name in names.map(String::as_str).chain(required.filter_map(Value::as_str)) {
            if self.spend(declared.len() + name.len() / BYTES_PER_STEP).is_none() {
                break;
            }
            if !fields.contains_key(name) {
                let of_field = declared.iter().filter_map(|all| Some(all.at(all.value.get(name)?))).collect();
                fields.extend(self.value(of_field, depth + 1).map(|value| (name.to_owned(), value)));
            }
        }
        Value::Object(fields)
    }

    fn array(&mut self, schemas: &Conjunction<'a>, depth: usize) -> Value {
        let tuple =
            schemas.all("prefixItems").chain(schemas.all("items")).find(|items| items.value.is_array());
        let positions = tuple.and_then(|tuple| tuple.value.as_array()).map_or(1, Vec::len);
        let length = positions.max(schemas.count("minItems").unwrap_or(0));
        let item = |at: usize| match tuple.and_then(|tuple| Some(tuple.at(tuple.value.get(at)?))) {
            Some(schema) => vec![schema],
            None => schemas.all("items").chain(schemas.all("contains")).collect(),
        };
        let length = length.min(schemas.count("maxItems").unwrap_or(length));
        (0..length).map_while(|at| self.value(item(at), depth + 1)).collect()
    }

    fn string(&mut self, schemas: &Conjunction<'a>) -> Option<Value> {
        let text = match schemas.first("format").and_then(Value::as_str).unwrap_or_default() {
            "date-time" => "2026-01-31T12:00:00Z",
            "date" => "2026-01-31",
            "time" => "12:00:00Z",
            "duration" => "PT1H",
            "email" | "idn-email" => "user@example.com",
            "hostname" | "idn-hostname" => "example.com",
            "ipv4" => "192.0.2.1",
            "ipv6" => "2001:db8::1",
            "uri" | "uri-reference" | "uri-template" | "iri" | "iri-reference" => "https://example.com/",
            "uuid" => "00000000-0000-4000-8000-000000000000",
            "json-pointer" => "/a",
            "relative-json-pointer" => "0/a",
            _ => {
                let length = schemas.count("minLength").unwrap_or(0);
                self.spend(length / BYTES_PER_STEP)?;
                return Some("a".repeat(length).into());
            }
        };
        Some(text.into())
    }
}

fn has_children(schema: &Value) -> bool {
    ["properties", "items", "prefixItems", "contains"].iter().any(|keyword| schema.get(keyword).is_some())
}

/// Returns zero if it is in range, otherwise a number near a limit.
fn number(schemas: &Conjunction<'_>, is_integer: bool) -> Value {
    // In draft 4, `exclusiveMinimum` is a flag.
    let limit = |inclusive, exclusive| match schemas.number(exclusive) {
        Some(limit) => Some((limit, true)),
        None => Some((schemas.number(inclusive)?, schemas.first(exclusive) == Some(&Value::Bool(true)))),
    };
    let (low, excludes_low) = limit("minimum", "exclusiveMinimum").unwrap_or((f64::MIN, false));
    let (high, excludes_high) = limit("maximum", "exclusiveMaximum").unwrap_or((f64::MAX, false));
    let step = schemas.number("multipleOf").filter(|step| step.fract() == 0.0).unwrap_or(1.0);
    let (above, below) = ((low / step).ceil() * step, (high / step).floor() * step);
    let fits = |number: &f64| {
        (low..=high).contains(number) && !(excludes_low && *number == low || excludes_high && *number == high)
    };
    let near = if high <= 0.0 { [0.0, below, below - step] } else { [0.0, above, above + step] };
    match near.into_iter().find(fits) {
        Some(whole) if whole.abs() < 9e15 => json!(whole as i64),
        None if !is_integer && excludes_low => json!(low.midpoint(high)),
        // A large limit is copied, because a float would round it.
        _ => {
            let limit = schemas.first(if high <= 0.0 { "maximum" } else { "minimum" });
            limit
                .filter(|limit| limit.as_number().is_some_and(|limit| limit.as_str().len() < 100))
                .cloned()
                .unwrap_or(json!(0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::JsonSchema;

    fn parse(schema: &Value) -> JsonSchema {
        JsonSchema::parse(&schema.to_string(), &[]).unwrap()
    }

    #[test]
    fn samples_match_their_schemas() {
        let node =
            |next: Value| json!({"type": "object", "properties": {"id": {"type": "integer"}, "next": next}});
        let cases = [
            (json!({"const": 7, "default": 8}), json!(7)),
            (json!({"enum": ["NEW", "PAID"], "default": "PAID"}), json!("PAID")),
            (json!({"enum": ["NEW", "PAID"]}), json!("NEW")),
            (json!({"type": "string", "examples": ["A-1"], "pattern": "^A"}), json!("A-1")),
            (json!({"type": ["null", "string"], "format": "date"}), json!("2026-01-31")),
            (json!({"type": "string", "minLength": 2}), json!("aa")),
            (json!({"type": "integer", "exclusiveMinimum": 10, "multipleOf": 5}), json!(15)),
            (json!({"type": "integer", "exclusiveMaximum": 0}), json!(-1)),
            (json!({"type": "number", "exclusiveMinimum": 0, "exclusiveMaximum": 1}), json!(0.5)),
            (json!({"minimum": u64::MAX}), json!(u64::MAX)),
            (json!({"items": {"type": "boolean"}, "minItems": 2}), json!([false, false])),
            (json!({"items": [{"type": "null"}, {"type": "number"}]}), json!([null, 0])),
            (json!({"oneOf": [{"type": "null"}, {"type": "integer"}]}), json!(0)),
            (
                json!({"allOf": [{"properties": {"a": {"type": "integer"}, "no": false}},
                    {"properties": {"a": {"minimum": 3}}, "required": ["b"]}]}),
                json!({"a": 3, "b": ""}),
            ),
            (node(json!({"$ref": "#"})), json!({"id": 0})),
            (node(json!({"type": "array", "items": {"$ref": "#"}})), json!({"id": 0, "next": []})),
            (node(json!({"oneOf": [{"$ref": "#"}, {"type": "null"}]})), json!({"id": 0, "next": null})),
        ];
        for (schema, expected) in cases {
            let parsed = parse(&schema);
            assert_eq!(parsed.sample(), expected, "{schema}");
            assert_eq!(parsed.encode(&expected).err(), None, "{schema}");
        }
    }

    #[test]
    fn every_format_has_a_valid_sample() {
        let formats = "date-time date time email idn-email hostname idn-hostname ipv4 ipv6 uri uri-reference \
            uri-template iri iri-reference json-pointer relative-json-pointer regex";
        for format in formats.split(' ') {
            let schema = parse(&json!({"type": "string", "format": format}));
            assert_eq!(schema.encode(&schema.sample()).err(), None, "{format}");
        }
    }

    #[test]
    fn samples_are_bounded() {
        let level = |at: usize| {
            let next = json!({"$ref": format!("#/definitions/d{}", at + 1)});
            let properties: Value = (0..10).map(|name| (format!("p{name}"), next.clone())).collect();
            (format!("d{at}"), json!({"properties": properties}))
        };
        let mut levels: Map<String, Value> = (0..12).map(level).collect();
        levels.insert("d12".to_owned(), json!({"const": "x".repeat(1_000)}));
        for schema in [
            json!({"$ref": "#/definitions/d0", "definitions": levels}),
            json!({"type": "array", "minItems": 1e18}),
            json!({"type": "string", "minLength": 1e18}),
            json!({"allOf": [{"$ref": "#"}]}),
        ] {
            assert!(parse(&schema).sample().to_string().len() < 200_000);
        }
    }
}
