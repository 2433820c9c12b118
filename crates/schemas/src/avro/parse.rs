//! Parses Avro schemas by the rules of Apache Avro's Java parser (1.12).

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value};

use super::equal::equal;
use super::types::{
    AvroField, AvroKind, AvroName, AvroType, AvroTypeId, FieldOrder, Logical, NamedType, Symbols, Types,
};
use crate::InvalidSchema;
use crate::json_text;
use crate::json_value::short;

/// The reserved attributes of a type, which are not custom properties.
const TYPE_WORDS: [&str; 10] =
    ["doc", "fields", "items", "name", "namespace", "size", "symbols", "values", "type", "aliases"];
const FIELD_WORDS: [&str; 6] = ["default", "doc", "name", "order", "type", "aliases"];

/// The maximum total size of all full names, in bytes. A long namespace is repeated in each of its names, and could
/// exhaust memory.
const MAX_NAMES: usize = 16 << 20;

/// The largest `fixed` size that JVM clients can hold.
const MAX_FIXED: i64 = i32::MAX as i64 - 8;

/// Parses a sequence of schemas. Each may use the types of earlier ones.
pub(super) struct AvroParser {
    pub(super) types: Types,
    names: HashMap<String, AvroTypeId>,
    /// Whether the rules for new schemas apply: names must be ASCII.
    strict: bool,
    /// The remaining budget for names, in bytes.
    room: usize,
    /// The number of types that belong to fully parsed schemas.
    linked: usize,
}

impl AvroParser {
    pub(super) fn new(strict: bool) -> Self {
        AvroParser { types: Types::new(), names: HashMap::new(), strict, room: MAX_NAMES, linked: 0 }
    }

    /// Parses a whole schema.
    pub(super) fn read(&mut self, text: &str) -> Result<AvroTypeId, InvalidSchema> {
        let mut json = json_text::read(text)?;
        to_doubles(&mut json)?;
        let read = self.any(&json, "")?;
        self.link()?;
        // If an equal type was already defined, keep using that one.
        let name = self.types.get(read).kind.named().map(|named| named.name.full());
        Ok(name.and_then(|name| self.names.get(&name).copied()).unwrap_or(read))
    }

    fn any(&mut self, json: &Value, space: &str) -> Result<AvroTypeId, InvalidSchema> {
        match json {
            Value::String(name) => self.named(name, space),
            Value::Object(object) => self.object(object, space),
            Value::Array(branches) => {
                let branches =
                    branches.iter().map(|branch| self.any(branch, space)).collect::<Result<_, _>>()?;
                Ok(self.types.add(AvroKind::Union(branches).into()))
            }
            other => Err(InvalidSchema(format!(
                "a type must be a name, an object or an array, but found {}",
                short(other)
            ))),
        }
    }

    /// Resolves a type name in this namespace, or else in the null namespace.
    fn named(&mut self, name: &str, space: &str) -> Result<AvroTypeId, InvalidSchema> {
        if let Some(primitive) = AvroKind::primitive(name) {
            return Ok(self.types.add(primitive.into()));
        }
        self.make_room(name, space)?;
        let full =
            if space.is_empty() || name.contains('.') { name.to_owned() } else { format!("{space}.{name}") };
        Ok(match self.names.get(&full).or_else(|| self.names.get(name)) {
            Some(id) => *id,
            None => self.types.add(AvroKind::Later(full).into()),
        })
    }

    /// Charges a name against the budget.
    fn make_room(&mut self, name: &str, space: &str) -> Result<(), InvalidSchema> {
        let room = self.room.checked_sub(name.len() + space.len());
        self.room = room.ok_or_else(|| {
            InvalidSchema(format!("the full names exceed {MAX_NAMES} bytes in total; use shorter namespaces"))
        })?;
        Ok(())
    }

    fn object(&mut self, object: &Map<String, Value>, space: &str) -> Result<AvroTypeId, InvalidSchema> {
        let word = text(object, "type").ok_or_else(|| lacks(object, "a \"type\" that is a name"))?;
        let kind = match word {
            "record" | "error" => return self.record(object, space, word == "error"),
            "enum" => return self.symbols(object, space),
            "fixed" => return self.fixed(object, space),
            "array" => AvroKind::Array(
                self.any(object.get("items").ok_or_else(|| lacks(object, "\"items\""))?, space)?,
            ),
            "map" => AvroKind::Map(
                self.any(object.get("values").ok_or_else(|| lacks(object, "\"values\""))?, space)?,
            ),
            _ => match AvroKind::primitive(word) {
                Some(primitive) => primitive,
                // This should be the bare name, but Avro's Java library accepted this form up to 1.12.1.
                None => return self.named(word, space),
            },
        };
        let properties = properties(object, &TYPE_WORDS);
        let logical = Logical::of(&kind, &properties);
        Ok(self.types.add(AvroType { kind, properties, logical }))
    }

    fn record(
        &mut self,
        object: &Map<String, Value>,
        space: &str,
        is_error: bool,
    ) -> Result<AvroTypeId, InvalidSchema> {
        let mut named = self.head(object, space)?;
        named.is_error = is_error;
        let Some(Value::Array(list)) = object.get("fields") else {
            return Err(lacks(object, "\"fields\""));
        };
        let mut seen = HashSet::new();
        let mut fields = Vec::with_capacity(list.len());
        for json in list {
            let field = self.field(json, &named.name)?;
            if !seen.insert(field.name.clone()) {
                return Err(InvalidSchema(format!(
                    "{} has two fields named {:?}",
                    named.name.full(),
                    field.name
                )));
            }
            fields.push(field);
        }
        self.define(object, AvroKind::Record(Box::new(named), fields))
    }

    fn field(&mut self, json: &Value, record: &AvroName) -> Result<AvroField, InvalidSchema> {
        let object = json.as_object().ok_or_else(|| {
            InvalidSchema(format!(
                "a field of {} must be an object, but found {}",
                record.full(),
                short(json)
            ))
        })?;
        let name = text(object, "name").ok_or_else(|| lacks(object, "a \"name\""))?;
        self.check_name(name, "field name")?;
        let of = self.any(object.get("type").ok_or_else(|| lacks(object, "a \"type\""))?, &record.space)?;
        let order = match object.get("order") {
            None => FieldOrder::Ascending,
            Some(value) => match value.as_str().map(str::to_ascii_lowercase).as_deref() {
                Some("ascending") => FieldOrder::Ascending,
                Some("descending") => FieldOrder::Descending,
                Some("ignore") => FieldOrder::Ignore,
                _ => {
                    return Err(InvalidSchema(format!(
                        "invalid \"order\" of field {name}: {}; expected ascending, descending or ignore",
                        short(value)
                    )));
                }
            },
        };
        let mut default = object.get("default").cloned();
        if let (AvroKind::Float | AvroKind::Double, Some(Value::String(text))) =
            (&self.types.get(of).kind, &default)
        {
            default = Some(number(text).ok_or_else(|| {
                InvalidSchema(format!("the default of field {name}, {text:?}, is not a number"))
            })?);
        }
        Ok(AvroField {
            name: name.to_owned(),
            of,
            doc: text(object, "doc").map(str::to_owned),
            default,
            order,
            aliases: aliases(object)?,
            properties: properties(object, &FIELD_WORDS),
        })
    }

    fn symbols(&mut self, object: &Map<String, Value>, space: &str) -> Result<AvroTypeId, InvalidSchema> {
        let named = self.head(object, space)?;
        let Some(Value::Array(list)) = object.get("symbols") else {
            return Err(lacks(object, "\"symbols\""));
        };
        let mut symbols = Vec::with_capacity(list.len());
        let mut seen = HashSet::new();
        for json in list {
            let symbol = json.as_str().unwrap_or_default();
            self.check_name(symbol, "enum symbol")?;
            if !seen.insert(symbol) {
                return Err(InvalidSchema(format!(
                    "{} has a duplicate symbol {symbol:?}",
                    named.name.full()
                )));
            }
            symbols.push(symbol.to_owned());
        }
        let default = text(object, "default").map(str::to_owned);
        if let Some(default) = default.as_deref().filter(|default| !seen.contains(default)) {
            return Err(InvalidSchema(format!(
                "the default of {}, {default:?}, is not one of its symbols",
                named.name.full()
            )));
        }
        self.define(object, AvroKind::Enum(Box::new(named), Symbols { list: symbols, default }))
    }

    fn fixed(&mut self, object: &Map<String, Value>, space: &str) -> Result<AvroTypeId, InvalidSchema> {
        let named = self.head(object, space)?;
        let size = object.get("size").and_then(Value::as_i64).filter(|size| (0..=MAX_FIXED).contains(size));
        let size = size.and_then(|size| usize::try_from(size).ok());
        let size = size.ok_or_else(|| lacks(object, "a \"size\" that is a number of bytes"))?;
        self.define(object, AvroKind::Fixed(Box::new(named), size))
    }

    /// Parses the attributes that all named types share.
    fn head(&mut self, object: &Map<String, Value>, space: &str) -> Result<NamedType, InvalidSchema> {
        let name = text(object, "name").ok_or_else(|| lacks(object, "a \"name\""))?;
        let name = AvroName::new(name, text(object, "namespace").unwrap_or(space));
        self.make_room(&name.name, &name.space)?;
        self.check_name(&name.name, "type name")?;
        if self.strict && !name.space.is_empty() {
            name.space.split('.').try_for_each(|part| self.check_name(part, "namespace component"))?;
        }
        let full = name.full();
        if AvroKind::primitive(&full).is_some() {
            return Err(InvalidSchema(format!("cannot redefine the primitive type {full}")));
        }
        let mut others = Vec::new();
        let mut seen = HashSet::new();
        for alias in aliases(object)? {
            let alias = AvroName::new(&alias, &name.space);
            self.make_room(&alias.name, &alias.space)?;
            if self.strict {
                self.check_name(&alias.name, "alias name")?;
            }
            if seen.insert(alias.full()) {
                others.push(alias);
            }
        }
        Ok(NamedType { name, doc: text(object, "doc").map(str::to_owned), aliases: others, is_error: false })
    }

    /// Adds a named type.
    fn define(&mut self, object: &Map<String, Value>, kind: AvroKind) -> Result<AvroTypeId, InvalidSchema> {
        let reserved =
            TYPE_WORDS.iter().copied().chain(matches!(kind, AvroKind::Enum(..)).then_some("default"));
        let properties = properties(object, &reserved.collect::<Vec<_>>());
        let logical = Logical::of(&kind, &properties);
        let name = kind.tag();
        let id = self.types.add(AvroType { kind, properties, logical });
        match self.names.get(&name) {
            Some(known) if !equal(&self.types, *known, id) => {
                Err(InvalidSchema(format!("{name} is defined twice")))
            }
            Some(_) => Ok(id),
            None => {
                self.names.insert(name, id);
                Ok(id)
            }
        }
    }

    /// Resolves forward references, and runs the checks that depend on them.
    fn link(&mut self) -> Result<(), InvalidSchema> {
        let mut later = HashMap::new();
        for (id, each) in self.types.iter().enumerate().skip(self.linked) {
            if let AvroKind::Later(name) = &each.kind {
                let known = self.names.get(name);
                later.insert(id, *known.ok_or_else(|| InvalidSchema(format!("type {name} is not defined")))?);
            }
        }
        self.types.replace_uses(self.linked, |id| later.get(&id).copied().unwrap_or(id));
        for each in self.types.iter().skip(self.linked) {
            if let AvroKind::Union(branches) = &each.kind {
                self.check_union(branches)?;
            }
        }
        self.linked = self.types.iter().count();
        Ok(())
    }

    fn check_union(&self, branches: &[AvroTypeId]) -> Result<(), InvalidSchema> {
        let mut seen = HashSet::new();
        for branch in branches {
            let kind = &self.types.get(*branch).kind;
            if matches!(kind, AvroKind::Union(_)) {
                return Err(InvalidSchema("a union cannot directly contain another union".to_owned()));
            }
            let tag = kind.tag();
            if seen.contains(&tag) {
                return Err(InvalidSchema(format!("duplicate type {tag} in a union")));
            }
            seen.insert(tag);
        }
        Ok(())
    }

    fn check_name(&self, name: &str, what: &str) -> Result<(), InvalidSchema> {
        let strict = self.strict;
        let letter = |each: char| {
            each == '_' || if strict { each.is_ascii_alphabetic() } else { each.is_alphabetic() }
        };
        let digit = |each: char| if strict { each.is_ascii_digit() } else { each.is_numeric() };
        let good = name.starts_with(letter) && name.chars().all(|each| letter(each) || digit(each));
        let rule = "Names consist of letters, digits and _, and must not start with a digit";
        if good { Ok(()) } else { Err(InvalidSchema(format!("invalid {what} {name:?}. {rule}"))) }
    }
}

/// Replaces every number that is not an integer with the nearest `double`. The canonical text, and with it the
/// schema's id, must not depend on how a number is spelled: `1.50` is `1.5`.
fn to_doubles(json: &mut Value) -> Result<(), InvalidSchema> {
    match json {
        Value::Number(number) if number.as_str() == "-0" || number.as_str().contains(['.', 'e']) => {
            let double = number.as_f64().map(Value::from);
            *json = double.ok_or_else(|| {
                InvalidSchema(format!("{} is out of range for a double; write it as a string", short(json)))
            })?;
            Ok(())
        }
        Value::Array(list) => list.iter_mut().try_for_each(to_doubles),
        Value::Object(map) => map.values_mut().try_for_each(to_doubles),
        _ => Ok(()),
    }
}

/// Parses a number written as a string. Values that JSON cannot represent as numbers remain strings.
fn number(text: &str) -> Option<Value> {
    let trimmed = text.trim();
    match trimmed {
        "NaN" | "Infinity" | "-Infinity" => Some(trimmed.into()),
        _ if trimmed.contains(|each: char| each.is_ascii_digit()) => {
            serde_json::Number::from_f64(trimmed.parse().ok()?).map(Value::Number)
        }
        _ => None,
    }
}

fn aliases(object: &Map<String, Value>) -> Result<Vec<String>, InvalidSchema> {
    let Some(json) = object.get("aliases") else {
        return Ok(Vec::new());
    };
    let list = json.as_array().ok_or_else(|| lacks(object, "an array as \"aliases\""))?;
    let mut names = Vec::with_capacity(list.len());
    let mut seen = HashSet::new();
    for alias in list {
        let alias = alias.as_str().ok_or_else(|| lacks(object, "only strings in \"aliases\""))?;
        if seen.insert(alias) {
            names.push(alias.to_owned());
        }
    }
    Ok(names)
}

fn properties(object: &Map<String, Value>, reserved: &[&str]) -> Map<String, Value> {
    let own = object.iter().filter(|(name, _)| !reserved.contains(&name.as_str()));
    own.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn text<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}

fn lacks(object: &Map<String, Value>, what: &str) -> InvalidSchema {
    InvalidSchema(format!("{} must have {what}", short(&Value::Object(object.clone()))))
}
