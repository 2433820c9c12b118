//! Validates the schemas of a file.

use std::collections::BTreeMap;
use std::fs::File;

use chronik_client::{SchemaDefinition, SchemaReference};
use chronik_schemas::{ParsedSchema, SchemaType};
use serde_saphyr::Spanned;

use super::checker::{SpecChecker, check_length, read_text};
use super::document::DeclaredSchema;
use crate::spec::{SchemaSpec, qualified};

const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];

pub(super) fn compatibility(
    checker: &mut SpecChecker<'_>,
    of_registry: Option<&Spanned<String>>,
    entries: &[Spanned<DeclaredSchema>],
) -> BTreeMap<Option<String>, String> {
    let of_subjects =
        entries.iter().map(|entry| (Some(subject(&entry.value)), entry.value.compatibility.as_ref()));
    let mut levels = BTreeMap::new();
    for (subject, entry) in of_subjects.chain([(None, of_registry)]) {
        let Some(entry) = entry else { continue };
        checker.check(entry, |_, text| {
            let level = text.to_ascii_uppercase().replace('-', "_");
            if !LEVELS.contains(&level.as_str()) {
                return Err(format!("unknown compatibility {text:?}: expected one of {}", LEVELS.join(", ")));
            }
            match levels.insert(subject, level.clone()) {
                Some(other) if other != level => {
                    Err(format!("an earlier entry gives this subject the compatibility {other}"))
                }
                _ => Ok(()),
            }
        });
    }
    levels
}

/// The number of entries of each subject that are still to come.
pub(super) type EntryCounts = BTreeMap<String, usize>;

pub(super) fn entry_counts<'a>(entries: impl Iterator<Item = &'a Spanned<DeclaredSchema>>) -> EntryCounts {
    let mut counts = EntryCounts::new();
    entries.for_each(|entry| *counts.entry(subject(&entry.value)).or_default() += 1);
    counts
}

pub(super) fn schemas(
    checker: &mut SpecChecker<'_>,
    entries: &[Spanned<DeclaredSchema>],
    pending: &mut EntryCounts,
) -> Vec<SchemaSpec> {
    let mut schemas = Vec::new();
    for entry in entries {
        schemas.extend(checker.check(entry, |checker, schema| {
            let subject = subject(schema);
            check_length(&subject)?;
            if subject.trim().is_empty() || subject.contains(char::is_control) {
                return Err(format!("invalid subject {subject:?}: use a name such as orders-value"));
            }
            // Otherwise the reference would resolve differently in a second run.
            for reference in schema.references.iter().filter(|reference| reference.version.is_none()) {
                if pending.get(&qualified(&subject, &reference.subject)).is_some_and(|count| *count > 0) {
                    return Err(format!(
                        "declare {} before {subject}, which references it",
                        reference.subject
                    ));
                }
            }
            if let Some(id @ ..0) = schema.id {
                return Err(format!("schema {subject} has the id {id}: use 0 or more, or omit it"));
            }
            let definition =
                definition(checker, schema).map_err(|problem| format!("schema {subject}: {problem}"))?;
            Ok(SchemaSpec { subject, id: schema.id, version: schema.version, definition })
        }));
        pending.entry(subject(&entry.value)).and_modify(|count| *count -= 1);
    }
    schemas
}

fn subject(entry: &DeclaredSchema) -> String {
    qualified("", &entry.subject)
}

fn definition(checker: &mut SpecChecker<'_>, entry: &DeclaredSchema) -> Result<SchemaDefinition, String> {
    let text = match (&entry.schema, &entry.file) {
        (Some(text), None) => text.clone(),
        (None, Some(file)) => {
            let path = checker.path(file);
            File::open(&path)
                .and_then(read_text)
                .map_err(|error| format!("cannot read {}: {error}", path.display()))?
        }
        _ => return Err("give either its text as `schema`, or a `file`".to_owned()),
    };
    checker.expand(text.len())?;
    let kind = match &entry.kind {
        Some(name) => SchemaType::from_name(&name.to_ascii_uppercase())
            .ok_or_else(|| format!("unknown type {name:?}: expected avro, json or protobuf"))?,
        None if entry.file.as_ref().is_some_and(|file| file.ends_with(".proto")) => SchemaType::Protobuf,
        None => SchemaType::Avro,
    };
    // References may be to schemas that only the cluster has, so the planner checks the others.
    if entry.references.is_empty() {
        ParsedSchema::parse_stored(kind, &text, &[])
            .map_err(|error| format!("invalid for `type: {}`: {error}", kind.name()))?;
    }
    let references = entry.references.iter().map(|one| SchemaReference {
        name: one.name.clone(),
        subject: one.subject.clone(),
        version: one.version,
    });
    Ok(SchemaDefinition { kind: kind.name().to_owned(), text, references: references.collect() })
}
