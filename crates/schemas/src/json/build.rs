//! Builds the model of a JSON Schema, and validates the schema in the process.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde_json::{Map, Value};

use super::decimal::JsonDecimal;
use super::documents::{DocumentLocation, ReferenceIndex, ReferenceTarget, SchemaDocuments};
use super::draft::JsonSchemaDraft;
use super::model::{
    AdditionalRule, ArrayRules, Combinator, Constraint, Model, NumberRules, ObjectRules, RuleId, SchemaRule,
    StringRules,
};
use super::pattern::LazyRegex;
use crate::InvalidSchema;
use crate::json_value::short;

const OF_NUMBERS: &[&str] = &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"];
const OF_TEXTS: &[&str] = &["minLength", "maxLength", "pattern"];
const OF_LISTS: &[&str] = &[
    "items",
    "additionalItems",
    "prefixItems",
    "minItems",
    "maxItems",
    "uniqueItems",
    "contains",
    "unevaluatedItems",
];
const OF_OBJECTS: &[&str] = &[
    "properties",
    "required",
    "minProperties",
    "maxProperties",
    "dependencies",
    "dependentRequired",
    "dependentSchemas",
    "patternProperties",
    "additionalProperties",
    "propertyNames",
    "unevaluatedProperties",
];

/// Adds the rules of a schema to a model.
pub(super) fn build(documents: &SchemaDocuments, model: &mut Model) -> Result<RuleId, InvalidSchema> {
    let index = documents.index()?;
    let draft = JsonSchemaDraft::of(documents.root().value);
    let mut builder =
        ModelBuilder { index: &index, draft, model, known: HashMap::new(), referred: Vec::new() };
    let root = builder.schema(documents.root())?;
    while let Some((id, location)) = builder.referred.pop() {
        builder.fill(id, location)?;
    }
    model.settle();
    Ok(root)
}

struct ModelBuilder<'a> {
    index: &'a ReferenceIndex<'a>,
    draft: JsonSchemaDraft,
    model: &'a mut Model,
    /// Rules, by the memory address of their source.
    known: HashMap<*const Value, RuleId>,
    /// Reference targets that are yet to be built. Building them eagerly would recurse as deep as the reference chain.
    referred: Vec<(RuleId, DocumentLocation<'a>)>,
}

impl<'a> ModelBuilder<'a> {
    fn schema(&mut self, location: DocumentLocation<'a>) -> Result<RuleId, InvalidSchema> {
        let (id, new) = self.id_of(location);
        if new {
            self.fill(id, location)?;
        }
        Ok(id)
    }

    /// Returns the rule for a location, and whether it is yet to be built.
    fn id_of(&mut self, location: DocumentLocation<'a>) -> (RuleId, bool) {
        let address = std::ptr::from_ref(location.value);
        if let Some(id) = self.known.get(&address) {
            return (*id, false);
        }
        let id = self.add(Constraint::Anything);
        self.known.insert(address, id);
        (id, true)
    }

    fn fill(&mut self, id: RuleId, location: DocumentLocation<'a>) -> Result<(), InvalidSchema> {
        let kind = match location.value {
            Value::Bool(true) => Constraint::Anything,
            Value::Bool(false) => Constraint::Nothing,
            Value::Object(object) => self.object(location, object)?,
            other => {
                return Err(InvalidSchema(format!(
                    "a schema must be an object, true or false, but found {}",
                    short(other)
                )));
            }
        };
        if self.draft >= JsonSchemaDraft::Of2019 {
            // The model omits some subschemas, but they must be valid too.
            self.optional(location, location.value.get("unevaluatedProperties"))?;
            self.optional(location, location.value.get("unevaluatedItems"))?;
        }
        if let Some(rule) = self.model.rules.get_mut(id) {
            rule.kind = kind;
            rule.has_default = location.value.get("default").is_some();
            rule.connect_bytes = location.value.get("connect.type").and_then(Value::as_str) == Some("bytes");
        }
        Ok(())
    }

    fn add(&mut self, kind: Constraint) -> RuleId {
        self.model.rules.push(SchemaRule { kind, has_default: false, connect_bytes: false });
        self.model.rules.len() - 1
    }

    /// Builds the conjunction of a schema's keywords. Most schemas have keywords for only one type.
    fn object(
        &mut self,
        location: DocumentLocation<'a>,
        object: &'a Map<String, Value>,
    ) -> Result<Constraint, InvalidSchema> {
        let mut parts = Vec::new();
        for word in ["$ref", "$dynamicRef", "$recursiveRef"] {
            let Some(reference) = object.get(word) else { continue };
            let reference = reference.as_str().ok_or_else(|| wrong(word, "a URI reference", reference))?;
            parts.push(match self.index.find(location, reference)? {
                ReferenceTarget::Schema(found) => {
                    let (id, new) = self.id_of(found);
                    self.referred.extend(new.then_some((id, found)));
                    Constraint::Same(id)
                }
                ReferenceTarget::MetaSchema(_) => Constraint::Anything,
            });
            if self.draft < JsonSchemaDraft::Of2019 {
                // Sibling keywords are ignored.
                return Ok(parts.pop().unwrap_or(Constraint::Anything));
            }
        }
        if let Some(values) = object.get("enum") {
            parts.push(Constraint::Enum(list("enum", values)?.iter().map(comparable).collect()));
        }
        for (word, how) in
            [("allOf", Combinator::All), ("anyOf", Combinator::Any), ("oneOf", Combinator::One)]
        {
            if let Some(schemas) = object.get(word) {
                let mut seen: Vec<&Value> = Vec::new();
                for each in list(word, schemas)? {
                    // Deduplicating large groups is not worth the time.
                    if how == Combinator::One || seen.len() > 100 || !seen.contains(&each) {
                        seen.push(each);
                    }
                }
                let all =
                    seen.into_iter().map(|each| self.schema(location.at(each))).collect::<Result<_, _>>()?;
                parts.push(Constraint::Group(how, all));
            }
        }
        if let Some(schema) = object.get("not") {
            parts.push(Constraint::Not(self.schema(location.at(schema))?));
        }
        if let Some(value) = object.get("const").filter(|_| self.draft > JsonSchemaDraft::Four) {
            parts.push(Constraint::Const(comparable(value)));
        }
        match object.get("type") {
            None => {
                for (words, name) in [
                    (OF_LISTS, "array"),
                    (OF_OBJECTS, "object"),
                    (OF_NUMBERS, "number"),
                    (OF_TEXTS, "string"),
                ] {
                    if words.iter().any(|word| object.contains_key(*word)) {
                        parts.push(self.typed(location, object, name)?);
                    }
                }
            }
            Some(Value::String(name)) => parts.push(self.typed(location, object, name)?),
            Some(names) => {
                let mut all = Vec::new();
                let mut seen = HashSet::new();
                for name in list("type", names)? {
                    let name = name.as_str().ok_or_else(|| wrong("type", "a type name", name))?;
                    // Skip duplicates: each type gets its own rules, which may be many.
                    if !seen.insert(name) {
                        continue;
                    }
                    let kind = self.typed(location, object, name)?;
                    all.push(self.add(kind));
                }
                parts.push(Constraint::Group(Combinator::Any, all));
            }
        }
        if self.draft >= JsonSchemaDraft::Seven
            && ["if", "then", "else"].iter().any(|word| object.contains_key(*word))
        {
            for word in ["if", "then", "else"] {
                self.optional(location, object.get(word))?;
            }
            parts.push(Constraint::Conditional);
        }
        Ok(match parts.len() {
            0 => Constraint::Anything,
            1 => parts.pop().unwrap_or(Constraint::Anything),
            _ => Constraint::Group(Combinator::All, parts.into_iter().map(|part| self.add(part)).collect()),
        })
    }

    /// Builds the constraints for one type.
    fn typed(
        &mut self,
        location: DocumentLocation<'a>,
        object: &'a Map<String, Value>,
        name: &str,
    ) -> Result<Constraint, InvalidSchema> {
        let number = |word: &str| match object.get(word) {
            None => Ok(None),
            // Unlike `as_f64`, this accepts numbers beyond the range of floats.
            Some(Value::Number(number)) => Ok(number.as_str().parse::<f64>().ok()),
            Some(value) => Err(wrong(word, "a number", value)),
        };
        Ok(match name {
            "null" => Constraint::Null,
            "boolean" => Constraint::Boolean,
            "number" | "integer" => {
                // In the oldest draft these were booleans.
                let limit = |word: &str| match object.get(word) {
                    Some(Value::Bool(_)) if self.draft == JsonSchemaDraft::Four => Ok(None),
                    _ => number(word),
                };
                let multiple_of = number("multipleOf")?;
                if object.get("multipleOf").and_then(Value::as_number).and_then(JsonDecimal::of)
                    == Some(JsonDecimal::default())
                {
                    return Err(InvalidSchema("\"multipleOf\" must not be 0".to_owned()));
                }
                Constraint::Number(Box::new(NumberRules {
                    integer: name == "integer",
                    maximum: number("maximum")?,
                    minimum: number("minimum")?,
                    below: limit("exclusiveMaximum")?,
                    above: limit("exclusiveMinimum")?,
                    multiple_of,
                }))
            }
            "string" => Constraint::Text(Box::new(StringRules {
                longest: number("maxLength")?,
                shortest: number("minLength")?,
                pattern: match object.get("pattern") {
                    None => None,
                    Some(pattern) => Some(LazyRegex::new(
                        pattern.as_str().ok_or_else(|| wrong("pattern", "a string", pattern))?,
                    )),
                },
            })),
            "array" => {
                let mut lists = ArrayRules {
                    most: number("maxItems")?,
                    least: number("minItems")?,
                    unique: object.get("uniqueItems") == Some(&Value::Bool(true)),
                    ..ArrayRules::default()
                };
                self.items(location, object, &mut lists)?;
                if self.draft >= JsonSchemaDraft::Of2019 && object.contains_key("contains") {
                    lists.most_alike = number("maxContains")?;
                    lists.least_alike = number("minContains")?.or(Some(1.0));
                }
                Constraint::List(Box::new(lists))
            }
            "object" => {
                let mut objects = ObjectRules {
                    most: number("maxProperties")?,
                    least: number("minProperties")?,
                    others: self.others(location, object.get("additionalProperties"))?,
                    unevaluated: self.optional(location, object.get("unevaluatedProperties"))?,
                    ..ObjectRules::default()
                };
                self.properties(location, object, &mut objects)?;
                Constraint::Object(Box::new(objects))
            }
            _ => {
                return Err(InvalidSchema(format!(
                    "unknown type {name:?}: expected null, boolean, number, integer, string, array or \
                     object"
                )));
            }
        })
    }

    fn items(
        &mut self,
        location: DocumentLocation<'a>,
        object: &'a Map<String, Value>,
        lists: &mut ArrayRules,
    ) -> Result<(), InvalidSchema> {
        let (first, others) = match (object.get("items"), object.get("prefixItems")) {
            (others, Some(first)) if self.draft == JsonSchemaDraft::Of2020 => (Some(first), others),
            (Some(first @ Value::Array(_)), _) if self.draft < JsonSchemaDraft::Of2020 => {
                (Some(first), object.get("additionalItems"))
            }
            (each, _) => {
                match each {
                    Some(Value::Bool(false)) if self.draft >= JsonSchemaDraft::Of2019 => {
                        lists.others = AdditionalRule::Forbidden
                    }
                    Some(Value::Bool(true)) if self.draft >= JsonSchemaDraft::Of2019 => {
                        lists.others = AdditionalRule::Allowed
                    }
                    _ => lists.each = self.optional(location, each)?,
                }
                (None, object.get("additionalItems").filter(|_| self.draft < JsonSchemaDraft::Of2019))
            }
        };
        if let Some(first) = first {
            let all = list("items", first)?.iter().map(|each| self.schema(location.at(each)));
            lists.first = all.collect::<Result<_, _>>()?;
        }
        if others.is_some() {
            lists.others = self.others(location, others)?;
        }
        self.optional(location, object.get("contains").filter(|_| self.draft > JsonSchemaDraft::Four))?;
        lists.unevaluated = self.optional(location, object.get("unevaluatedItems"))?;
        Ok(())
    }

    fn properties(
        &mut self,
        location: DocumentLocation<'a>,
        object: &'a Map<String, Value>,
        into: &mut ObjectRules,
    ) -> Result<(), InvalidSchema> {
        into.properties = self.schemas(location, object, "properties")?;
        let patterns = self.schemas(location, object, "patternProperties")?;
        into.patterns = patterns.into_iter().map(|(text, id)| (LazyRegex::new(&text), id)).collect();
        self.optional(location, object.get("propertyNames").filter(|_| self.draft > JsonSchemaDraft::Four))?;
        if let Some(names) =
            object.get("required").filter(|names| !names.is_boolean() || self.draft > JsonSchemaDraft::Four)
        {
            into.required = names_in("required", names)?;
        }
        let split = if self.draft < JsonSchemaDraft::Of2019 {
            ["dependencies"; 2]
        } else {
            ["dependentRequired", "dependentSchemas"]
        };
        for (at, word) in split.into_iter().enumerate() {
            let Some(all) = object.get(word) else { continue };
            for (name, needs) in all.as_object().ok_or_else(|| wrong(word, "an object", all))? {
                match (needs, at) {
                    (Value::Array(_), 0) => {
                        into.companions.insert(name.clone(), names_in(word, needs)?);
                    }
                    (Value::Object(_) | Value::Bool(_), 1) => {
                        into.conditions.insert(name.clone(), self.schema(location.at(needs))?);
                    }
                    _ if word == "dependencies" => {}
                    _ => return Err(wrong(word, "an array of names or a schema", needs)),
                }
            }
        }
        Ok(())
    }

    fn schemas(
        &mut self,
        location: DocumentLocation<'a>,
        object: &'a Map<String, Value>,
        word: &str,
    ) -> Result<BTreeMap<String, RuleId>, InvalidSchema> {
        let Some(all) = object.get(word) else { return Ok(BTreeMap::new()) };
        let all = all.as_object().ok_or_else(|| wrong(word, "an object", all))?;
        all.iter().map(|(name, schema)| Ok((name.clone(), self.schema(location.at(schema))?))).collect()
    }

    fn optional(
        &mut self,
        location: DocumentLocation<'a>,
        schema: Option<&'a Value>,
    ) -> Result<Option<RuleId>, InvalidSchema> {
        schema.map(|schema| self.schema(location.at(schema))).transpose()
    }

    fn others(
        &mut self,
        location: DocumentLocation<'a>,
        schema: Option<&'a Value>,
    ) -> Result<AdditionalRule, InvalidSchema> {
        Ok(match schema {
            None => AdditionalRule::Free,
            Some(Value::Bool(true)) => AdditionalRule::Allowed,
            Some(Value::Bool(false)) => AdditionalRule::Forbidden,
            Some(schema) => AdditionalRule::Fit(self.schema(location.at(schema))?),
        })
    }
}

/// Returns a constant in which fractions of equal value have the same text, because `Value` compares numbers by text.
fn comparable(value: &Value) -> Value {
    match value {
        Value::Number(number) if number.as_str().contains(['.', 'e']) => {
            let normal = JsonDecimal::of(number).and_then(|exact| exact.to_string().parse().ok());
            Value::Number(normal.unwrap_or_else(|| number.clone()))
        }
        Value::Array(items) => items.iter().map(comparable).collect(),
        Value::Object(fields) => fields.iter().map(|(name, value)| (name, comparable(value))).collect(),
        other => other.clone(),
    }
}

fn list<'a>(word: &str, value: &'a Value) -> Result<&'a Vec<Value>, InvalidSchema> {
    value.as_array().ok_or_else(|| wrong(word, "an array", value))
}

fn names_in<T: FromIterator<String>>(word: &str, value: &Value) -> Result<T, InvalidSchema> {
    let names = list(word, value)?
        .iter()
        .map(|name| name.as_str().map(str::to_owned).ok_or_else(|| wrong(word, "names", name)));
    names.collect()
}

fn wrong(word: &str, what: &str, value: &Value) -> InvalidSchema {
    InvalidSchema(format!("{word:?} must be {what}, but found {}", short(value)))
}
