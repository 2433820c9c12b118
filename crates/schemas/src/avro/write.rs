//! Prints a schema as `Schema.toString()` in Apache Avro's Java library does. Registries store that text, and clients
//! compare it.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Number, Value};

use super::types::{
    AvroField, AvroKind, AvroName, AvroType, AvroTypeId, FieldOrder, Logical, NamedType, Types,
};
use crate::json_text::{self, sorted};
use crate::{InvalidSchema, json_value};

/// The type keywords. A type with one of these names must be qualified with its namespace.
const TYPE_NAMES: [&str; 14] = [
    "record", "enum", "array", "map", "union", "fixed", "string", "bytes", "int", "long", "float", "double",
    "boolean", "null",
];

/// Prints a schema. Types in `known` are printed by name only. With `normal`, unordered elements are sorted and
/// defaults are normalized to their types.
pub(super) fn write(
    types: &Types,
    root: AvroTypeId,
    known: HashSet<String>,
    normal: bool,
) -> Result<String, InvalidSchema> {
    let mut writer = AvroPrinter { types, known, normal, places: HashMap::new(), out: String::new() };
    writer.any(root, "", 0)?;
    Ok(writer.out)
}

struct AvroPrinter<'a> {
    types: &'a Types,
    known: HashSet<String>,
    normal: bool,
    /// Field types by field name, for records that are printed as defaults.
    places: HashMap<AvroTypeId, HashMap<&'a str, AvroTypeId>>,
    out: String,
}

impl<'a> AvroPrinter<'a> {
    fn any(&mut self, id: AvroTypeId, space: &str, depth: usize) -> Result<(), InvalidSchema> {
        if depth >= json_value::MAX_DEPTH {
            return Err(InvalidSchema(format!(
                "the schema's types nest deeper than {} levels of JSON; move some of them to referenced \
                 schemas",
                json_value::MAX_DEPTH
            )));
        }
        let one = self.types.get(id);
        if let Some(named) = one.kind.named()
            && !self.known.insert(named.name.full())
        {
            json_text::write_string(&mut self.out, &qualified(&named.name, space));
            return Ok(());
        }
        match &one.kind {
            AvroKind::Union(branches) => {
                self.out.push('[');
                for (at, branch) in branches.iter().enumerate() {
                    self.comma(at);
                    self.any(*branch, space, depth + 1)?;
                }
                self.out.push(']');
            }
            AvroKind::Array(used) | AvroKind::Map(used) => {
                let word = if matches!(one.kind, AvroKind::Array(_)) { "items" } else { "values" };
                self.begin(one.kind.word());
                self.key(word);
                self.any(*used, space, depth + 1)?;
                self.end(one, None);
            }
            AvroKind::Record(named, fields) => {
                self.begin(if named.is_error && !self.normal { "error" } else { "record" });
                self.name(named, space);
                self.key("fields");
                self.out.push('[');
                for (at, field) in fields.iter().enumerate() {
                    self.comma(at);
                    self.field(field, &named.name.space, depth)?;
                }
                self.out.push(']');
                self.end(one, Some(named));
            }
            AvroKind::Enum(named, symbols) => {
                self.begin("enum");
                self.name(named, space);
                self.key("symbols");
                json_text::write_list(&mut self.out, &symbols.list, |out, each| {
                    json_text::write_string(out, each)
                });
                if let Some(default) = &symbols.default {
                    self.text("default", default);
                }
                self.end(one, Some(named));
            }
            AvroKind::Fixed(named, size) => {
                self.begin("fixed");
                self.name(named, space);
                self.key("size");
                self.out.push_str(&size.to_string());
                self.end(one, Some(named));
            }
            _ if one.properties.is_empty() => json_text::write_string(&mut self.out, one.kind.word()),
            _ => {
                self.begin(one.kind.word());
                self.end(one, None);
            }
        }
        Ok(())
    }

    fn field(&mut self, field: &AvroField, space: &str, depth: usize) -> Result<(), InvalidSchema> {
        self.out.push_str("{\"name\":");
        json_text::write_string(&mut self.out, &field.name);
        self.key("type");
        self.any(field.of, space, depth + 3)?;
        if let Some(doc) = &field.doc {
            self.text("doc", doc);
        }
        let default = match &field.default {
            Some(default) if self.normal => self.normal_default(field.of, default),
            default => default.clone(),
        };
        if let Some(default) = default {
            self.key("default");
            json_text::write(&mut self.out, &default);
        }
        match field.order {
            FieldOrder::Ascending => {}
            FieldOrder::Descending => self.text("order", "descending"),
            FieldOrder::Ignore => self.text("order", "ignore"),
        }
        let mut aliases = field.aliases.clone();
        if self.normal {
            aliases.sort();
        }
        self.aliases(&aliases);
        self.properties(&field.properties, None);
        self.out.push('}');
        Ok(())
    }

    /// Normalizes a default to its type, so that 1 and 1.0 print the same for a `double`. Returns `None` if it does not
    /// match the type.
    fn normal_default(&mut self, id: AvroTypeId, value: &Value) -> Option<Value> {
        let types: &'a Types = self.types;
        let kind = &types.get(id).kind;
        Some(match (value, kind) {
            (Value::Null, _) => Value::Null,
            (value, AvroKind::Union(branches)) => {
                let mut others =
                    branches.iter().filter(|branch| !matches!(types.get(**branch).kind, AvroKind::Null));
                return others.find_map(|branch| self.normal_default(*branch, value));
            }
            (Value::Number(number), AvroKind::Double) => float(number.as_f64()?)?,
            (Value::Number(number), AvroKind::Float) => {
                // Use the shortest digits that round-trip as a `float`.
                float((number.as_f64()? as f32).to_string().parse().ok()?)?
            }
            (Value::Number(number), AvroKind::Int | AvroKind::Long) if !number.is_f64() => value.clone(),
            (Value::Number(_), _) => return None,
            (
                Value::String(_),
                AvroKind::String | AvroKind::Enum(..) | AvroKind::Bytes | AvroKind::Fixed(..),
            ) => value.clone(),
            (Value::String(_), AvroKind::Float | AvroKind::Double) => value.clone(),
            (Value::String(_), _) => return None,
            (Value::Array(list), AvroKind::Array(items)) => {
                list.iter().map(|each| self.normal_default(*items, each).unwrap_or(Value::Null)).collect()
            }
            (Value::Object(map), AvroKind::Map(_) | AvroKind::Record(..)) => {
                let mut inner = Map::new();
                for (name, value) in map {
                    let value = match self.place(id, name) {
                        Some(of) => self.normal_default(of, value).unwrap_or(Value::Null),
                        None => value.clone(),
                    };
                    inner.insert(name.clone(), value);
                }
                sorted(&Value::Object(inner))
            }
            _ => sorted(value),
        })
    }

    /// Returns the type of the member with this name in a map or record.
    fn place(&mut self, id: AvroTypeId, name: &str) -> Option<AvroTypeId> {
        match &self.types.get(id).kind {
            AvroKind::Map(values) => Some(*values),
            AvroKind::Record(_, fields) => {
                let of = |field: &'a AvroField| (field.name.as_str(), field.of);
                let places = self.places.entry(id).or_insert_with(|| fields.iter().map(of).collect());
                places.get(name).copied()
            }
            _ => None,
        }
    }

    fn begin(&mut self, word: &str) {
        self.out.push_str("{\"type\":");
        json_text::write_string(&mut self.out, word);
    }

    /// Prints a type's name, and its namespace if that differs from the enclosing one.
    fn name(&mut self, named: &NamedType, space: &str) {
        self.text("name", &named.name.name);
        if named.name.space != space {
            self.text("namespace", &named.name.space);
        }
        if let Some(doc) = named.doc.as_ref().filter(|doc| !self.normal || !doc.is_empty()) {
            self.text("doc", doc);
        }
    }

    fn end(&mut self, one: &AvroType, named: Option<&NamedType>) {
        self.properties(&one.properties, one.logical);
        if let Some(named) = named {
            let mut aliases: Vec<&AvroName> = named.aliases.iter().collect();
            if self.normal {
                // Aliases without a namespace sort first, as if they began with a dot.
                aliases.sort_by_key(|alias| {
                    let point = if alias.space.is_empty() && !named.name.space.is_empty() { "." } else { "" };
                    format!("{point}{}", alias.full())
                });
            }
            let aliases: Vec<String> =
                aliases.into_iter().map(|alias| qualified(alias, &named.name.space)).collect();
            self.aliases(&aliases);
        }
        self.out.push('}');
    }

    fn aliases(&mut self, aliases: &[String]) {
        if !aliases.is_empty() {
            self.key("aliases");
            json_text::write_list(&mut self.out, aliases, |out, each| json_text::write_string(out, each));
        }
    }

    fn properties(&mut self, properties: &Map<String, Value>, logical: Option<Logical>) {
        let mut list: Vec<(&String, &Value)> = properties.iter().collect();
        if self.normal {
            list.sort_by_key(|(name, _)| (first(name, logical), *name));
        }
        for (name, value) in list {
            self.key(name);
            if self.normal {
                json_text::write(&mut self.out, &sorted(value));
            } else {
                json_text::write(&mut self.out, value);
            }
        }
    }

    fn key(&mut self, name: &str) {
        self.out.push(',');
        json_text::write_string(&mut self.out, name);
        self.out.push(':');
    }

    fn text(&mut self, name: &str, value: &str) {
        self.key(name);
        json_text::write_string(&mut self.out, value);
    }

    fn comma(&mut self, at: usize) {
        if at > 0 {
            self.out.push(',');
        }
    }
}

/// Formats a name relative to a namespace.
fn qualified(name: &AvroName, space: &str) -> String {
    if !name.space.is_empty() && name.space == space && !TYPE_NAMES.contains(&name.name.as_str()) {
        name.name.clone()
    } else {
        name.full()
    }
}

/// Returns the sort rank of a property: logical type attributes come first.
fn first(name: &str, logical: Option<Logical>) -> usize {
    match (name, logical) {
        ("logicalType", Some(_)) => 0,
        ("precision", Some(Logical::Decimal { .. })) => 1,
        ("scale", Some(Logical::Decimal { scale, .. })) if scale > 0 => 2,
        _ => 3,
    }
}

fn float(number: f64) -> Option<Value> {
    Number::from_f64(number).map(Value::Number)
}
