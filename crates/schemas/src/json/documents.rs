//! The documents that make up a schema, and `$ref` resolution.
//!
//! Nothing is fetched: every referenced document must be supplied with the schema.

use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;

use serde_json::Value;

use super::draft::JsonSchemaDraft;
use crate::{InvalidSchema, ReferencedSchema, json_text};

/// The base URI of a schema that has none.
const HOME: &str = "mem://input/";

/// The maximum total size of all resolved URIs, in bytes. Each is relative to the enclosing ones, so one long URI and
/// many short ones could exhaust memory.
const MAX_ADDRESSES: usize = 16 << 20;

/// Keywords that map user-chosen names to schemas. Those names may collide with keywords.
const OF_NAMES: &[&str] =
    &["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];

/// A schema and all the schemas that it references.
#[derive(Debug)]
pub(super) struct SchemaDocuments {
    /// The documents with their URIs, the root schema first.
    list: Vec<(String, Value)>,
    /// The dialect of each document.
    dialects: Vec<Dialect>,
}

/// The keywords that a document's meta-schema defines.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dialect {
    pub(super) draft: JsonSchemaDraft,
    /// False if a custom meta-schema omits the validation vocabulary.
    pub(super) has_assertions: bool,
}

/// What a `$ref` refers to.
pub(super) enum ReferenceTarget<'a> {
    Schema(DocumentLocation<'a>),
    MetaSchema(JsonSchemaDraft),
}

/// A location in a document.
#[derive(Clone, Copy)]
pub(super) struct DocumentLocation<'a> {
    pub(super) value: &'a Value,
    /// The index of the document.
    document: usize,
}

/// An index of the schemas that have their own `$id` or anchor.
pub(super) struct ReferenceIndex<'a> {
    documents: &'a SchemaDocuments,
    named: HashMap<String, DocumentLocation<'a>>,
    /// The base URI of each schema, by the schema's memory address.
    bases: HashMap<*const Value, Rc<str>>,
    /// The dynamic anchors of each resource, by the memory address of its base URI. A `$recursiveAnchor` has no name.
    dynamic: HashMap<*const str, Vec<(&'a str, DocumentLocation<'a>)>>,
    left: Cell<usize>,
}

impl SchemaDocuments {
    pub(super) fn read(root: Value, references: &[ReferencedSchema]) -> Result<Self, InvalidSchema> {
        let draft = JsonSchemaDraft::of(&root);
        let home = resolve(HOME, id(&root, draft).unwrap_or_default());
        if home.len().saturating_mul(references.len()) > MAX_ADDRESSES {
            return Err(too_long());
        }
        let mut list = vec![(home.clone(), root)];
        for each in references {
            let value = json_text::read(&each.text)
                .map_err(|error| InvalidSchema(format!("invalid reference {}: {error}", each.name)))?;
            list.push((resolve(&home, &each.name), value));
        }
        let of_root = list.first().and_then(|(_, root)| declared_dialect(root, &list));
        let of_root = of_root.unwrap_or(Dialect { draft, has_assertions: true });
        // Referenced documents inherit the dialect, unless they declare their own.
        let dialects =
            list.iter().map(|(_, value)| declared_dialect(value, &list).unwrap_or(of_root)).collect();
        Ok(SchemaDocuments { list, dialects })
    }

    pub(super) fn dialect(&self, location: DocumentLocation<'_>) -> Dialect {
        let default = Dialect { draft: JsonSchemaDraft::Seven, has_assertions: true };
        self.dialects.get(location.document).copied().unwrap_or(default)
    }

    pub(super) fn root(&self) -> DocumentLocation<'_> {
        static NOTHING: Value = Value::Null;
        DocumentLocation { value: self.list.first().map_or(&NOTHING, |(_, value)| value), document: 0 }
    }

    pub(super) fn index(&self) -> Result<ReferenceIndex<'_>, InvalidSchema> {
        let mut index = ReferenceIndex {
            documents: self,
            named: HashMap::new(),
            bases: HashMap::new(),
            dynamic: HashMap::new(),
            left: Cell::new(MAX_ADDRESSES),
        };
        for (document, (address, value)) in self.list.iter().enumerate() {
            let location = DocumentLocation { value, document };
            index.named.insert(without_fragment(address).to_owned(), location);
            index.add(location, &address.as_str().into(), self.dialect(location).draft, false)?;
        }
        Ok(index)
    }
}

impl<'a> ReferenceIndex<'a> {
    /// Indexes the named schemas from this location down. `by_name` is true within one of [`OF_NAMES`].
    fn add(
        &mut self,
        location: DocumentLocation<'a>,
        base: &Rc<str>,
        draft: JsonSchemaDraft,
        by_name: bool,
    ) -> Result<(), InvalidSchema> {
        let mut base = base.clone();
        match location.value {
            Value::Object(object) => {
                // Older drafts ignore the siblings of a `$ref`.
                let alone = draft < JsonSchemaDraft::Of2019 && object.contains_key("$ref");
                if let Some(id) = id(location.value, draft).filter(|_| !alone) {
                    let address = self.resolve(&base, id)?;
                    self.named.entry(address.trim_end_matches('#').to_owned()).or_insert(location);
                    if !id.starts_with('#') {
                        base = without_fragment(&address).into();
                    }
                }
                for word in ["$anchor", "$dynamicAnchor"] {
                    if let Some(anchor) = object.get(word).and_then(Value::as_str) {
                        let address = self.resolve(&base, &format!("#{anchor}"))?;
                        self.named.entry(address).or_insert(location);
                    }
                }
                let recursive = (object.get("$recursiveAnchor") == Some(&Value::Bool(true))).then_some("");
                for name in object.get("$dynamicAnchor").and_then(Value::as_str).into_iter().chain(recursive)
                {
                    self.dynamic.entry(Rc::as_ptr(&base)).or_default().push((name, location));
                }
                self.bases.insert(location.value, base.clone());
                // The contents of these keywords are not schemas, even if they look like one.
                let mut inner = object.iter().filter(|(name, _)| {
                    by_name || !matches!(name.as_str(), "const" | "enum" | "default" | "examples")
                });
                inner.try_for_each(|(name, value)| {
                    let by_name = !by_name && OF_NAMES.contains(&name.as_str());
                    self.add(location.at(value), &base, draft, by_name)
                })
            }
            Value::Array(list) => {
                list.iter().try_for_each(|value| self.add(location.at(value), &base, draft, false))
            }
            _ => Ok(()),
        }
    }

    /// Resolves `reference` against `base`.
    fn resolve(&self, base: &str, reference: &str) -> Result<String, InvalidSchema> {
        let left = self.left.get().checked_sub(base.len() + reference.len());
        self.left.set(left.ok_or_else(too_long)?);
        Ok(resolve(base, reference))
    }

    /// Returns the dynamic anchors of the resource that contains a location.
    pub(super) fn dynamic_anchors(
        &self,
        location: DocumentLocation<'a>,
    ) -> &[(&'a str, DocumentLocation<'a>)] {
        let base = self.bases.get(&std::ptr::from_ref(location.value));
        base.and_then(|base| self.dynamic.get(&Rc::as_ptr(base))).map_or(&[], Vec::as_slice)
    }

    /// Resolves a `$ref` at this location.
    pub(super) fn find(
        &self,
        from: DocumentLocation<'a>,
        reference: &str,
    ) -> Result<ReferenceTarget<'a>, InvalidSchema> {
        let base = self.bases.get(&std::ptr::from_ref(from.value));
        let address = self.resolve(base.map_or(HOME, |base| base), reference)?;
        if let Some(draft) = JsonSchemaDraft::of_address(&address) {
            return Ok(ReferenceTarget::MetaSchema(draft));
        }
        let missing = || {
            InvalidSchema(format!(
                "cannot resolve $ref {reference:?}: the target must be in the schema itself, or in a \
                 reference named {:?}",
                without_fragment(reference)
            ))
        };
        if let Some(location) = self.named.get(address.trim_end_matches('#')) {
            return Ok(ReferenceTarget::Schema(*location));
        }
        let (document, pointer) = address.split_once('#').unwrap_or((&address, ""));
        let document = match self.named.get(document) {
            Some(location) => *location,
            // In a schema without its own URI, a fragment refers to the schema itself.
            None if reference.starts_with('#') => {
                let home = self.documents.list.get(from.document).ok_or_else(missing)?;
                DocumentLocation { value: &home.1, document: from.document }
            }
            None => return Err(missing()),
        };
        let pointer = decode(pointer);
        // `definitions` was renamed to `$defs`, and the two are used interchangeably.
        let renamed = |from: &str, to: &str| pointer.strip_prefix(from).map(|rest| format!("{to}{rest}"));
        let other = renamed("/$defs/", "/definitions/").or_else(|| renamed("/definitions/", "/$defs/"));
        let value = document.value.pointer(&pointer).or_else(|| document.value.pointer(&other?));
        Ok(ReferenceTarget::Schema(DocumentLocation { value: value.ok_or_else(missing)?, ..document }))
    }
}

impl<'a> DocumentLocation<'a> {
    /// Returns a location within this one.
    pub(super) fn at(self, value: &'a Value) -> Self {
        DocumentLocation { value, ..self }
    }
}

/// Returns the dialect of a document with a `$schema`. A custom meta-schema must be one of the documents.
fn declared_dialect(document: &Value, all: &[(String, Value)]) -> Option<Dialect> {
    let address = document.get("$schema")?.as_str().unwrap_or_default();
    let is_custom = JsonSchemaDraft::of_address(address).is_none();
    let custom =
        all.iter().find(|(name, _)| is_custom && name == address).map(|(_, meta_schema)| meta_schema);
    let Some((meta_schema, vocabularies)) =
        custom.zip(custom.and_then(|each| each["$vocabulary"].as_object()))
    else {
        return Some(Dialect { draft: JsonSchemaDraft::of(document), has_assertions: true });
    };
    let has_assertions = vocabularies.keys().any(|name| name.ends_with("/vocab/validation"));
    Some(Dialect { draft: JsonSchemaDraft::of(meta_schema), has_assertions })
}

fn id(value: &Value, draft: JsonSchemaDraft) -> Option<&str> {
    value.get(if draft == JsonSchemaDraft::Four { "id" } else { "$id" })?.as_str()
}

fn too_long() -> InvalidSchema {
    InvalidSchema(format!(
        "the URIs in the schema exceed {MAX_ADDRESSES} bytes in total; use shorter \"$id\"s"
    ))
}

fn without_fragment(address: &str) -> &str {
    address.split_once('#').map_or(address, |(before, _)| before)
}

/// Resolves `reference` against `base`.
fn resolve(base: &str, reference: &str) -> String {
    let base = without_fragment(base);
    let scheme = |text: &str| {
        text.find(':').filter(|at| !text.get(..*at).is_some_and(|before| before.contains(['/', '#', '?'])))
    };
    if scheme(reference).is_some() {
        return reference.to_owned();
    }
    if reference.is_empty() || reference.starts_with('#') {
        return format!("{base}{reference}");
    }
    let (path, fragment) = match reference.split_once('#') {
        Some((path, fragment)) => (path, format!("#{fragment}")),
        None => (reference, String::new()),
    };
    // The base's path starts after `scheme://host`.
    let root =
        base.find("://").and_then(|at| Some(at + 3 + base.get(at + 3..)?.find('/')?)).unwrap_or(base.len());
    let (host, folder) = base.split_at_checked(root).unwrap_or((base, ""));
    let folder =
        if path.starts_with('/') { "" } else { folder.rsplit_once('/').map_or("", |(folder, _)| folder) };
    let mut steps: Vec<&str> = Vec::new();
    for step in folder.split('/').chain(path.split('/')).filter(|step| !step.is_empty()) {
        match step {
            "." => {}
            ".." => {
                steps.pop();
            }
            _ => steps.push(step),
        }
    }
    let end = if path.ends_with('/') && !steps.is_empty() { "/" } else { "" };
    format!("{host}/{}{end}{fragment}", steps.join("/"))
}

/// Decodes a JSON pointer from a URI fragment.
fn decode(pointer: &str) -> String {
    let mut bytes = Vec::with_capacity(pointer.len());
    let mut rest = pointer.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let digits =
            after.get(..2).filter(|_| *first == b'%').and_then(|digits| std::str::from_utf8(digits).ok());
        match digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => {
                bytes.push(byte);
                rest = after.get(2..).unwrap_or_default();
            }
            None => {
                bytes.push(*first);
                rest = after;
            }
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_uris_are_resolved() {
        let cases = [
            ("mem://input/", "a.json#/x", "mem://input/a.json#/x"),
            ("http://h/a/b.json", "c.json", "http://h/a/c.json"),
            ("http://h/a/b.json#x", "../c.json", "http://h/c.json"),
            ("http://h/a/b.json", "/c/./d", "http://h/c/d"),
            ("http://h/a/b.json", "#/d", "http://h/a/b.json#/d"),
            ("http://h/a/b.json", "urn:x:y", "urn:x:y"),
            ("http://h", "c", "http://h/c"),
            ("http://h/a", "c/", "http://h/c/"),
        ];
        for (base, reference, address) in cases {
            assert_eq!(resolve(base, reference), address, "{base} {reference}");
        }
        assert_eq!(decode("/a%20b/%zz%"), "/a b/%zz%");
    }
}
