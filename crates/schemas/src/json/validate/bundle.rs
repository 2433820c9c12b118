//! Rewrites a schema and its references as one document that is safe to compile.
//!
//! - References are resolved as at registration, dynamic ones included, and all point into `$defs`.
//! - Older drafts are translated, and whatever does not affect validation is dropped. The registry accepts schemas that
//!   violate their meta-schema in such places, but the `jsonschema` crate does not.
//! - Deep nesting and long paths move to `$defs`, because the compiler recurses and stores the path of each keyword.
//! - Each subschema has a `type`, which is checked first, so that no subschema is applied without being metered.

use std::collections::{BTreeSet, HashMap, VecDeque};

use serde_json::{Map, Value, json};

use super::ecma::{self, RegexEngine};
use super::keywords;
use crate::json::documents::{DocumentLocation, ReferenceIndex, ReferenceTarget, SchemaDocuments};
use crate::json::draft::JsonSchemaDraft::{self, Four, Of2019, Of2020, Seven, Six};

/// The maximum size of a bundle: each subschema is one step, as are 16 bytes of its names and constants. A subschema
/// counts once for each dynamic scope in which it is used.
const MAX_STEPS: usize = 500_000;
const BYTES_PER_STEP: usize = 16;

/// The maximum sum of the distances of all definitions from the root. The compiler's memory grows with it.
const MAX_DISTANCES: usize = 200_000;

/// The maximum product of the numbers of `unevaluated…` keywords and of subschemas, which each of them may copy.
const MAX_UNEVALUATED: usize = 5_000_000;

/// The maximum length of a chain of references that stays at one value, in a schema with `unevaluated…` keywords. The
/// compiler follows every such chain recursively.
const MAX_UNEVALUATED_CHAIN: usize = 64;

/// A subschema moves to `$defs` if its path exceeds this size. Each level counts as `LEVEL_BYTES` plus its name.
const MAX_PATH_BYTES: usize = 192;
const LEVEL_BYTES: usize = 32;

const ALL_TYPES: [&str; 6] = ["null", "boolean", "number", "string", "array", "object"];

/// The formats that Confluent's serializer asserts, and the two of international names, by the draft that introduced
/// them. None is asserted from 2019-09 on.
const FORMATS: [(JsonSchemaDraft, &[&str]); 3] = [
    (Four, &["date-time", "email", "hostname", "ipv4", "ipv6", "uri"]),
    (Six, &["json-pointer", "uri-reference", "uri-template"]),
    (Seven, &["date", "time", "regex", "relative-json-pointer", "idn-email", "idn-hostname"]),
];

/// A self-contained schema.
#[derive(Default)]
pub(super) struct SchemaBundle<'a> {
    pub(super) schema: Value,
    /// All regular expressions.
    pub(super) patterns: BTreeSet<&'a str>,
    /// The regular expressions of each `patternProperties`.
    pub(super) name_patterns: Vec<Vec<&'a str>>,
    /// The size of the longest required name.
    pub(super) longest_name: usize,
}

/// The outermost schema for each dynamic anchor.
type DynamicScope<'a> = Vec<(&'a str, DocumentLocation<'a>)>;

/// A subschema to rewrite.
#[derive(Clone, Copy)]
struct Subschema<'a, 's> {
    location: DocumentLocation<'a>,
    scope: &'s DynamicScope<'a>,
    path_bytes: usize,
}

struct Bundler<'a> {
    documents: &'a SchemaDocuments,
    index: ReferenceIndex<'a>,
    /// The draft of the bundle. The last two differ in whether `contains` evaluates items.
    draft: JsonSchemaDraft,
    bundle: SchemaBundle<'a>,
    /// The numbers of the definitions, by the memory addresses of their source and scope.
    numbers: HashMap<Vec<*const Value>, usize>,
    /// The definitions that are yet to be written, in order, with their distance from the root.
    pending: VecDeque<(DocumentLocation<'a>, DynamicScope<'a>, usize)>,
    /// The distance of the current definition.
    distance: usize,
    steps: usize,
    unevaluated: usize,
}

/// # Errors
/// The schema exceeds a limit, or a reference cannot be resolved or leads back to itself.
pub(super) fn bundle(documents: &SchemaDocuments) -> Result<SchemaBundle<'_>, String> {
    let mut bundler = Bundler {
        documents,
        index: documents.index().map_err(|error| error.0)?,
        draft: documents.dialect(documents.root()).draft.max(Of2019),
        bundle: SchemaBundle::default(),
        numbers: HashMap::new(),
        pending: VecDeque::new(),
        distance: 0,
        steps: 0,
        unevaluated: 0,
    };
    let root = bundler.definition(documents.root(), &Vec::new());
    let (mut definitions, mut distances) = (Map::new(), 0);
    while let Some((location, scope, distance)) = bundler.pending.pop_front() {
        bundler.distance = distance;
        distances += distance;
        if distances > MAX_DISTANCES {
            return Err("its chains of references are too long".to_owned());
        }
        let schema = bundler.schema(Subschema { location, scope: &scope, path_bytes: 0 })?;
        definitions.insert(definitions.len().to_string(), schema);
    }
    if bundler.unevaluated.saturating_mul(bundler.steps) > MAX_UNEVALUATED {
        return Err(
            "it has too many \"unevaluatedProperties\" and \"unevaluatedItems\" for its size".to_owned()
        );
    }
    let chain = longest_chain(&definitions).ok_or(
        "its references form a cycle that applies to the same value forever; a recursive \"$ref\" must be within a \
         property or an item",
    )?;
    if bundler.unevaluated > 0 && chain > MAX_UNEVALUATED_CHAIN {
        return Err(format!(
            "it has \"unevaluatedProperties\" or \"unevaluatedItems\", and more than {MAX_UNEVALUATED_CHAIN} \
             references in a row apply to the same value"
        ));
    }
    let mut schema = json!({"$schema": bundler.draft.address(), "$ref": root});
    schema["$defs"] = Value::Object(definitions);
    Ok(SchemaBundle { schema, ..bundler.bundle })
}

impl<'a> Bundler<'a> {
    fn spend(&mut self, steps: usize) -> Result<(), String> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > MAX_STEPS {
            Err(format!("it expands to more than {MAX_STEPS} subschemas"))
        } else {
            Ok(())
        }
    }

    fn copy(&mut self, value: &Value) -> Result<Value, String> {
        self.spend(value.to_string().len() / BYTES_PER_STEP)?;
        Ok(value.clone())
    }

    /// Returns the reference to a schema's definition, and schedules it to be written.
    fn definition(&mut self, location: DocumentLocation<'a>, scope: &DynamicScope<'a>) -> String {
        let sources = scope.iter().map(|(_, anchor)| anchor).chain([&location]);
        let next = self.numbers.len();
        let number =
            *self.numbers.entry(sources.map(|each| std::ptr::from_ref(each.value)).collect()).or_insert(next);
        if number == next {
            self.pending.push_back((location, scope.clone(), self.distance + 1));
        }
        format!("#/$defs/{number}")
    }

    /// Rewrites a schema within another, where `name` is the property that it describes, if any.
    fn child(&mut self, parent: Subschema<'a, '_>, name: &str, value: &'a Value) -> Result<Value, String> {
        self.spend(1 + name.len() / BYTES_PER_STEP + parent.scope.len())?;
        let (location, path_bytes) =
            (parent.location.at(value), parent.path_bytes + LEVEL_BYTES + name.len());
        if path_bytes > MAX_PATH_BYTES && value.is_object() {
            return Ok(json!({"type": ALL_TYPES, "$ref": self.definition(location, parent.scope)}));
        }
        self.schema(Subschema { location, path_bytes, ..parent })
    }

    fn children(&mut self, parent: Subschema<'a, '_>, list: &'a [Value]) -> Result<Vec<Value>, String> {
        let metered = |schema| match schema {
            Value::Bool(true) => json!({"type": ALL_TYPES}),
            Value::Bool(false) => json!({"type": ALL_TYPES, "not": true}),
            schema => schema,
        };
        list.iter().map(|each| self.child(parent, "", each).map(metered)).collect()
    }

    fn schema(&mut self, at: Subschema<'a, '_>) -> Result<Value, String> {
        if !at.location.value.is_object() {
            return self.copy(at.location.value);
        }
        let mut scope = at.scope.clone();
        for (name, anchor) in self.index.dynamic_anchors(at.location).to_vec() {
            self.spend(1 + scope.len())?;
            if !scope.iter().any(|(outer, _)| *outer == name) {
                scope.push((name, anchor));
            }
        }
        let at = Subschema { scope: &scope, ..at };
        let dialect = self.documents.dialect(at.location);
        let mut out = Map::from_iter([("type".to_owned(), json!(ALL_TYPES))]);
        let mut all_of = Vec::new();
        for (word, since) in [("$ref", Four), ("$recursiveRef", Of2019), ("$dynamicRef", Of2019)] {
            let reference = at.location.value.get(word).and_then(Value::as_str);
            if let Some(reference) = reference.filter(|_| dialect.draft >= since) {
                let other = out.insert("$ref".to_owned(), self.reference(at, word, reference)?.into());
                all_of.extend(other.map(|other| json!({"$ref": other})));
            }
        }
        // Older drafts ignore the siblings of a `$ref`.
        if dialect.draft >= Of2019 || !out.contains_key("$ref") {
            if dialect.has_assertions {
                self.assertions(at.location.value, dialect.draft, &mut out)?;
            }
            self.applicators(at, dialect.draft, &mut out)?;
            self.items(at, dialect.draft, &mut out)?;
            self.properties(at, dialect.draft, &mut out)?;
            if let Some(Value::Array(list)) = at.location.value.get("allOf") {
                all_of.extend(self.children(at, list)?);
            }
        }
        out.extend((!all_of.is_empty()).then(|| ("allOf".to_owned(), Value::Array(all_of))));
        Ok(Value::Object(out))
    }

    fn reference(&mut self, at: Subschema<'a, '_>, word: &str, reference: &str) -> Result<String, String> {
        let target = match self.index.find(at.location, reference).map_err(|error| error.0)? {
            ReferenceTarget::Schema(target) => target,
            ReferenceTarget::MetaSchema(draft) => return Ok(draft.address().to_owned()),
        };
        let anchor = match word {
            "$recursiveRef" if target.value["$recursiveAnchor"] == true => Some(""),
            "$dynamicRef" => reference
                .split_once('#')
                .map(|(_, name)| name)
                .filter(|name| target.value["$dynamicAnchor"] == *name),
            _ => None,
        };
        let outermost = at.scope.iter().find(|(name, _)| Some(*name) == anchor);
        Ok(self.definition(outermost.map_or(target, |(_, outermost)| *outermost), at.scope))
    }

    /// Copies the keywords that have no subschemas. Registration has rejected those of the wrong JSON type wherever
    /// they would apply, so the others are dropped.
    fn assertions(
        &mut self,
        schema: &'a Value,
        draft: JsonSchemaDraft,
        out: &mut Map<String, Value>,
    ) -> Result<(), String> {
        let mut limits = Map::new();
        for (word, value) in schema.as_object().into_iter().flatten() {
            let value = match (word.as_str(), value) {
                ("type" | "required", Value::Array(names)) if word == "required" || !names.is_empty() => {
                    self.names(names)?
                }
                ("type", Value::Array(_)) => {
                    out.insert("not".to_owned(), Value::Bool(true));
                    continue;
                }
                ("type", Value::String(_))
                | ("enum", Value::Array(_))
                | ("uniqueItems", Value::Bool(_))
                | (
                    "minLength" | "maxLength" | "minItems" | "maxItems" | "minProperties" | "maxProperties",
                    Value::Number(_),
                ) => self.copy(value)?,
                ("const", _) if draft >= Six => self.copy(value)?,
                ("minContains" | "maxContains", Value::Number(_)) if draft >= Of2019 => self.copy(value)?,
                ("format", Value::String(name)) if is_asserted(name, draft) => value.clone(),
                ("pattern", Value::String(pattern)) => {
                    self.bundle.patterns.insert(pattern);
                    out.insert(keywords::PATTERN.to_owned(), self.copy(value)?);
                    continue;
                }
                (
                    "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf",
                    Value::Number(_),
                ) => {
                    // In draft 4, these are flags.
                    let word = match word.as_str() {
                        "minimum" if schema["exclusiveMinimum"] == true => "exclusiveMinimum",
                        "maximum" if schema["exclusiveMaximum"] == true => "exclusiveMaximum",
                        word => word,
                    };
                    limits.insert(word.to_owned(), self.copy(value)?);
                    continue;
                }
                _ => continue,
            };
            out.insert(word.clone(), value);
        }
        out.extend((!limits.is_empty()).then(|| (keywords::NUMBER.to_owned(), Value::Object(limits))));
        Ok(())
    }

    /// Copies a list of names without duplicates.
    fn names(&mut self, names: &[Value]) -> Result<Value, String> {
        let mut seen = BTreeSet::new();
        let mut unique = Vec::new();
        for name in names.iter().filter_map(Value::as_str) {
            self.spend(1 + name.len() / BYTES_PER_STEP)?;
            self.bundle.longest_name = self.bundle.longest_name.max(name.len());
            unique.extend(seen.insert(name).then(|| Value::from(name)));
        }
        Ok(Value::Array(unique))
    }

    /// Rewrites the keywords that are the same in all drafts that have them, except `allOf`.
    fn applicators(
        &mut self,
        at: Subschema<'a, '_>,
        draft: JsonSchemaDraft,
        out: &mut Map<String, Value>,
    ) -> Result<(), String> {
        for (word, since) in [
            ("not", Four),
            ("additionalProperties", Four),
            ("contains", Six),
            ("propertyNames", Six),
            ("if", Seven),
            ("then", Seven),
            ("else", Seven),
            ("unevaluatedItems", Of2019),
            ("unevaluatedProperties", Of2019),
        ] {
            let Some(schema) = at.location.value.get(word).filter(|each| draft >= since && is_schema(each))
            else {
                continue;
            };
            self.unevaluated += usize::from(word.starts_with("unevaluated"));
            // Each error of a `not` copies its schema, so it is always a reference.
            let parent = if word == "not" { Subschema { path_bytes: MAX_PATH_BYTES, ..at } } else { at };
            out.entry(word).or_insert(self.child(parent, "", schema)?);
        }
        for word in ["anyOf", "oneOf"] {
            match at.location.value.get(word).and_then(Value::as_array) {
                Some(list) if list.is_empty() => out.insert("not".to_owned(), Value::Bool(true)),
                Some(list) => out.insert(word.to_owned(), Value::Array(self.children(at, list)?)),
                None => None,
            };
        }
        Ok(())
    }

    fn items(
        &mut self,
        at: Subschema<'a, '_>,
        draft: JsonSchemaDraft,
        out: &mut Map<String, Value>,
    ) -> Result<(), String> {
        let keywords =
            |draft| if draft == Of2020 { ["prefixItems", "items"] } else { ["items", "additionalItems"] };
        let ([tuple, others], [new_tuple, new_others]) = (keywords(draft), keywords(self.draft));
        let schema = at.location.value;
        let (others, new_others) = match schema.get(tuple).and_then(Value::as_array) {
            Some(list) if list.is_empty() => (others, "items"),
            Some(list) => {
                out.insert(new_tuple.to_owned(), Value::Array(self.children(at, list)?));
                (others, new_others)
            }
            None => ("items", "items"),
        };
        if let Some(others) = schema.get(others).filter(|others| is_schema(others)) {
            out.insert(new_others.to_owned(), self.child(at, "", others)?);
        }
        Ok(())
    }

    fn properties(
        &mut self,
        at: Subschema<'a, '_>,
        draft: JsonSchemaDraft,
        out: &mut Map<String, Value>,
    ) -> Result<(), String> {
        let dependencies: &[&str] =
            if draft < Of2019 { &["dependencies"] } else { &["dependentRequired", "dependentSchemas"] };
        for word in ["properties", "patternProperties"].iter().chain(dependencies) {
            let Some(Value::Object(entries)) = at.location.value.get(word) else { continue };
            if *word == "patternProperties" {
                self.bundle.patterns.extend(entries.keys().map(String::as_str));
                self.bundle.name_patterns.push(entries.keys().map(String::as_str).collect());
            }
            let is_dependency = dependencies.contains(word);
            for (name, value) in entries {
                let (word, value) = match value {
                    Value::Array(names) if is_dependency => {
                        self.spend(1 + name.len() / BYTES_PER_STEP)?;
                        ("dependentRequired", self.names(names)?)
                    }
                    _ if !is_schema(value) => continue,
                    _ => {
                        (if is_dependency { "dependentSchemas" } else { *word }, self.child(at, name, value)?)
                    }
                };
                let siblings = out.entry(word).or_insert(Value::Null);
                let name =
                    if word == "patternProperties" { name_pattern(name, siblings) } else { name.clone() };
                siblings[name] = value;
            }
        }
        Ok(())
    }
}

/// Translates a pattern of `patternProperties`. If a sibling has the same translation, an alternative that never
/// matches distinguishes the two.
fn name_pattern(pattern: &str, siblings: &Value) -> String {
    let (mut text, _) = ecma::translate(pattern, RegexEngine::Backtracking);
    while siblings.get(&text).is_some() {
        text = format!(r"{text}|[^\s\S]{}", siblings.as_object().map_or(0, Map::len));
    }
    text
}

/// Returns the length of the longest chain of references that stay at one value, or `None` if they form a cycle.
fn longest_chain(definitions: &Map<String, Value>) -> Option<usize> {
    let mut links: HashMap<&str, Vec<&str>> = HashMap::new();
    let mut incoming: HashMap<&str, usize> = HashMap::new();
    for (name, definition) in definitions {
        let mut schemas = vec![definition];
        while let Some(schema) = schemas.pop() {
            let target = schema["$ref"].as_str().and_then(|reference| reference.strip_prefix("#/$defs/"));
            if let Some(target) = target {
                links.entry(name).or_default().push(target);
                *incoming.entry(target).or_default() += 1;
            }
            schemas.extend(["not", "if", "then", "else"].iter().filter_map(|word| schema.get(word)));
            schemas.extend(
                ["allOf", "anyOf", "oneOf"].iter().filter_map(|word| schema[word].as_array()).flatten(),
            );
            schemas.extend(schema["dependentSchemas"].as_object().into_iter().flat_map(Map::values));
        }
    }
    // Each round removes the first link of every chain. The links of a cycle remain.
    let mut starts: Vec<&str> = links.keys().copied().filter(|name| !incoming.contains_key(name)).collect();
    let mut length = 0;
    while !starts.is_empty() {
        let targets = starts.iter().filter_map(|name| links.remove(name)).flatten();
        let mut next = Vec::new();
        for target in targets {
            let count = incoming.entry(target).or_insert(1);
            *count -= 1;
            next.extend((*count == 0).then_some(target));
        }
        starts = next;
        length += usize::from(!starts.is_empty());
    }
    links.is_empty().then_some(length)
}

fn is_schema(value: &Value) -> bool {
    value.is_object() || value.is_boolean()
}

fn is_asserted(format: &str, draft: JsonSchemaDraft) -> bool {
    FORMATS.iter().any(|(since, names)| (*since..=Seven).contains(&draft) && names.contains(&format))
}
