//! Parses schemas on demand, and caches the recently used ones.

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use chronik_base::SchemaGuid;
use chronik_base::sync::Mutex;
use chronik_schemas::{ParsedSchema, ReferencedSchema, SchemaType};

use crate::contract::Reference;
use crate::error::RegistryError;
use crate::names::{seen_from, split};
use crate::schema::Schema;
use crate::state::{DeletedFilter, RegistryState};

/// The limit on schema text in each half of the cache: 4 MiB. A parsed schema takes several times as much memory.
const HALF_BYTES: usize = 4 << 20;
/// The maximum number of schemas that one schema may reference, directly or indirectly.
const REFERENCES_MAX: usize = 1_000;
/// The maximum total size of the referenced schemas, in bytes.
const REFERENCES_BYTES_MAX: usize = 16 << 20;

/// How strictly a schema is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ParseStrictness {
    /// A schema to register: all rules apply, and it must not reference soft-deleted versions.
    New,
    /// A schema that a registry has already accepted, possibly long ago.
    Stored,
}

/// The cache key of a parsed schema: the context that resolves its references, its content, the strictness, and the
/// number of hard deletes so far.
type ParseCacheKey = (String, SchemaType, SchemaGuid, ParseStrictness, u64);

/// A schema parser with a cache.
#[derive(Debug, Default)]
pub(crate) struct CachingParser(Mutex<ParseCache>);

/// A two-generation cache. When the young half is full, it replaces the old half.
#[derive(Debug, Default)]
struct ParseCache {
    young: HashMap<ParseCacheKey, Parsed>,
    young_bytes: usize,
    old: HashMap<ParseCacheKey, Parsed>,
}

#[derive(Clone, Debug)]
struct Parsed {
    schema: Arc<ParsedSchema>,
    /// The size of the schema text and of all referenced texts, which the parsed schema also holds in memory.
    bytes: usize,
}

impl ParseCache {
    fn get(&mut self, name: &ParseCacheKey) -> Option<Arc<ParsedSchema>> {
        if let Some(found) = self.young.get(name) {
            return Some(found.schema.clone());
        }
        let found = self.old.remove(name)?;
        self.put(name.clone(), found.clone());
        Some(found.schema)
    }

    fn put(&mut self, name: ParseCacheKey, parsed: Parsed) {
        self.young_bytes += parsed.bytes;
        if self.young_bytes > HALF_BYTES {
            self.old = std::mem::take(&mut self.young);
            self.young_bytes = parsed.bytes;
        }
        self.young.insert(name, parsed);
    }
}

impl CachingParser {
    /// Parses a schema of a subject.
    pub(crate) fn parse(
        &self,
        state: &RegistryState,
        subject: &str,
        schema: &Schema,
        age: ParseStrictness,
    ) -> Result<Arc<ParsedSchema>, RegistryError> {
        let name = (split(subject).0.to_owned(), schema.kind, schema.guid, age, state.removals());
        let halves = || self.0.lock();
        // A new schema is checked for references to deleted versions every time.
        let is_plain = schema.references.is_empty() || age == ParseStrictness::Stored;
        if is_plain && let Some(parsed) = halves().get(&name) {
            return Ok(parsed);
        }
        let (deleted, parse): (_, fn(_, &str, &[ReferencedSchema]) -> _) = match age {
            ParseStrictness::New => (DeletedFilter::Hidden, ParsedSchema::parse),
            ParseStrictness::Stored => (DeletedFilter::Shown, ParsedSchema::parse_stored),
        };
        let references = resolve(state, subject, &schema.references, deleted)?;
        let parsed = Arc::new(parse(schema.kind, &schema.text, &references).map_err(RegistryError::invalid)?);
        let referred: usize = references.iter().map(|each| each.text.len()).sum();
        let bytes = parsed.canonical().len() + referred;
        halves().put(name, Parsed { schema: parsed.clone(), bytes });
        Ok(parsed)
    }
}

/// Rejects a schema with more references than the limit.
pub(crate) fn check_reference_count(count: usize) -> Result<(), RegistryError> {
    match count > REFERENCES_MAX {
        true => {
            Err(RegistryError::invalid(format!("the schema references more than {REFERENCES_MAX} schemas")))
        }
        false => Ok(()),
    }
}

/// Returns the texts of all referenced schemas, dependencies first.
fn resolve(
    state: &RegistryState,
    subject: &str,
    references: &[Reference],
    deleted: DeletedFilter,
) -> Result<Vec<ReferencedSchema>, RegistryError> {
    let mut found: Vec<ReferencedSchema> = Vec::new();
    // The stack of pending references. A visited reference is pushed again, to be emitted after its dependencies.
    let subject = Rc::<str>::from(subject);
    let mut open: Vec<(Rc<str>, &Reference, bool)> =
        references.iter().rev().map(|reference| (subject.clone(), reference, false)).collect();
    let mut seen = std::collections::HashSet::new();
    let mut bytes = 0;
    while let Some((parent, reference, is_resolved)) = open.pop() {
        let target = Rc::<str>::from(seen_from(&parent, &reference.subject));
        let version = state.version(&target, reference.version, deleted).ok_or_else(|| {
            let Reference { name, version, .. } = reference;
            RegistryError::invalid(format!(
                "reference {name:?} points to version {version} of '{target}', which does not exist"
            ))
        })?;
        if is_resolved {
            found.push(ReferencedSchema {
                name: reference.name.clone(),
                text: version.schema.text.to_string(),
            });
            continue;
        }
        if !seen.insert((reference.name.as_str(), target.clone(), version.version)) {
            continue;
        }
        check_reference_count(seen.len())?;
        bytes += version.schema.text.len();
        if bytes > REFERENCES_BYTES_MAX {
            return Err(RegistryError::invalid(format!(
                "the referenced schemas exceed {REFERENCES_BYTES_MAX} bytes in total"
            )));
        }
        open.push((parent, reference, true));
        open.extend(version.schema.references.iter().rev().map(|next| (target.clone(), next, false)));
    }
    Ok(found)
}
