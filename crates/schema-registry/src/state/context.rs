//! One context: its subjects, indexed by id, by content and by referrer.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use chronik_base::SchemaGuid;
use chronik_schemas::SchemaType;

use crate::schema::Schema;

#[derive(Debug, Default)]
pub(super) struct SchemaContext {
    /// The versions of each subject in order, by qualified subject name.
    pub(super) subjects: BTreeMap<Arc<str>, Vec<SchemaVersion>>,
    /// The subject versions that use each id, latest last. This may be nearly every subject, because many keys are
    /// plain strings. The names share their allocations with `subjects`.
    by_id: HashMap<i32, Vec<(Arc<str>, i32)>>,
    by_content: HashMap<(SchemaType, SchemaGuid), i32>,
    /// The schemas, as context and id, that reference each subject version.
    pub(super) referrers: HashMap<(String, i32), BTreeSet<(String, i32)>>,
    /// The highest id ever assigned.
    pub(super) last_id: i32,
    /// The sum of [`size`] over all versions.
    pub(super) bytes: usize,
}

/// Returns a version's cost towards `schema.registry.max.bytes`: its schema, its subject name, and a flat amount for
/// the index entries.
fn size(subject: &str, version: &SchemaVersion) -> usize {
    512 + subject.len() + version.schema.size
}

/// Reserves room for exactly one more element. Most schemas have one use and most subjects have few versions, so spare
/// capacity would take a fifth of the memory.
fn make_room<T>(list: &mut Vec<T>) {
    if list.len() < 4 {
        list.reserve_exact(1);
    }
}

impl SchemaContext {
    /// Adds or replaces a version, and returns the previous one.
    pub(super) fn put(&mut self, subject: &str, version: SchemaVersion) -> Option<SchemaVersion> {
        let name = match self.subjects.get_key_value(subject) {
            Some((name, _)) => name.clone(),
            None => Arc::from(subject),
        };
        self.last_id = self.last_id.max(version.id);
        self.bytes += size(subject, &version);
        let (number, id) = (version.version, version.id);
        let content = (version.schema.kind, version.schema.guid);
        let versions = self.subjects.entry(name.clone()).or_default();
        let old = match versions.binary_search_by_key(&number, |version| version.version) {
            Ok(at) => versions.get_mut(at).map(|old| std::mem::replace(old, version)),
            Err(at) => {
                make_room(versions);
                versions.insert(at, version);
                None
            }
        };
        self.bytes -= old.as_ref().map_or(0, |old| size(subject, old));
        if let Some(old) = old.as_ref().filter(|old| old.id != id) {
            self.forget_use(&name, old);
        }
        if old.as_ref().is_none_or(|old| old.id != id) {
            let uses = self.by_id.entry(id).or_default();
            make_room(uses);
            uses.push((name, number));
        }
        self.by_content.insert(content, id);
        old
    }

    /// Removes a version.
    pub(super) fn remove(&mut self, subject: &str, version: i32) -> Option<SchemaVersion> {
        let name = self.subjects.get_key_value(subject)?.0.clone();
        let versions = self.subjects.get_mut(subject)?;
        let at = versions.binary_search_by_key(&version, |version| version.version).ok()?;
        let removed = versions.remove(at);
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        self.bytes -= size(subject, &removed);
        self.forget_use(&name, &removed);
        Some(removed)
    }

    fn forget_use(&mut self, name: &Arc<str>, version: &SchemaVersion) {
        let Some(uses) = self.by_id.get_mut(&version.id) else { return };
        uses.retain(|(other, at)| !Arc::ptr_eq(other, name) || *at != version.version);
        if uses.is_empty() {
            self.by_id.remove(&version.id);
            let content = (version.schema.kind, version.schema.guid);
            if self.by_content.get(&content) == Some(&version.id) {
                self.by_content.remove(&content);
            }
        }
    }

    pub(super) fn version(&self, subject: &str, version: i32) -> Option<&SchemaVersion> {
        let versions = self.subjects.get(subject)?;
        versions.get(versions.binary_search_by_key(&version, |version| version.version).ok()?)
    }

    /// Returns the latest version of a subject that uses this schema id.
    pub(super) fn use_by(&self, subject: &str, id: i32) -> Option<(&str, &SchemaVersion)> {
        let (name, versions) = self.subjects.get_key_value(subject)?;
        versions.iter().rev().find(|version| version.id == id).map(|version| (&**name, version))
    }

    /// Returns the subject versions that use this schema id, earliest first.
    pub(super) fn uses(&self, id: i32) -> impl DoubleEndedIterator<Item = (&str, &SchemaVersion)> {
        let uses = self.by_id.get(&id).into_iter().flatten();
        uses.filter_map(|(subject, version)| Some((&**subject, self.version(subject, *version)?)))
    }

    /// Returns the id of the schema with this content.
    pub(super) fn id_of(&self, kind: SchemaType, guid: SchemaGuid) -> Option<i32> {
        self.by_content.get(&(kind, guid)).copied()
    }

    /// Interns a schema, so that equal schemas are in memory only once.
    pub(super) fn shared(&self, schema: Schema) -> Arc<Schema> {
        let known = self.id_of(schema.kind, schema.guid).and_then(|id| self.uses(id).next());
        match known {
            Some((_, version)) if *version.schema == schema => version.schema.clone(),
            _ => Arc::new(schema),
        }
    }
}

/// A version of a subject.
#[derive(Clone, Debug)]
pub(crate) struct SchemaVersion {
    pub(crate) version: i32,
    pub(crate) id: i32,
    pub(crate) schema: Arc<Schema>,
    pub(crate) deleted: bool,
    /// The write time, in milliseconds since the Unix epoch.
    pub(crate) time: i64,
}
