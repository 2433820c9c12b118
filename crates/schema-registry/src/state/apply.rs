//! Applies records to the state.

use chronik_schemas::SchemaType;

use super::context::Context;
use super::{State, Version};
use crate::names::{seen_from, split};
use crate::record::{
    ClearSubjectValue, ConfigValue, DeleteSubjectValue, Ids, Key, ModeValue, SchemaValue, Unreadable,
};
use crate::schema::Schema;
use crate::settings::{Config, Mode};

/// Why a record was skipped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Skipped {
    /// The record is not a schema registry record.
    #[error("cannot parse the record: {0}")]
    Unreadable(#[from] Unreadable),
    /// Two schemas cannot share an id.
    #[error("id {0} belongs to another schema")]
    IdTaken(i32),
}

/// A parsed record. Parsing is most of the work, and needs no state.
#[derive(Debug)]
pub(crate) struct Change {
    key: Key,
    /// The raw key, if another registry serialized it differently.
    spelling: Option<Vec<u8>>,
    content: Result<Content, Unreadable>,
}

/// A parsed record value.
#[derive(Debug)]
enum Content {
    Gone,
    Schema { id: i32, schema: Schema, deleted: bool },
    Config(Box<Config>),
    Mode(Mode),
    DeleteSubject(DeleteSubjectValue),
    ClearSubject(ClearSubjectValue),
    Ids(Ids),
    Nothing,
}

impl Change {
    /// Parses a record.
    ///
    /// # Errors
    /// The key is not a schema registry key.
    pub(crate) fn read(bytes: &[u8], value: Option<&[u8]>) -> Result<Self, Unreadable> {
        let key = Key::read(bytes)?;
        let is_plain = key == Key::Other || key.is_written_as(bytes);
        let content = value.map_or(Ok(Content::Gone), |value| Content::read(&key, value));
        Ok(Self { key, spelling: (!is_plain).then(|| bytes.to_vec()), content })
    }
}

impl Content {
    fn read(key: &Key, value: &[u8]) -> Result<Self, Unreadable> {
        Ok(match key {
            Key::Schema { .. } => {
                let SchemaValue { id, schema_type, references, metadata, rule_set, schema, deleted, .. } =
                    read(value)?;
                let kind = match schema_type.as_str() {
                    "" => SchemaType::default(),
                    name => SchemaType::from_name(name)
                        .ok_or_else(|| Unreadable::new(format!("unknown schema type {name}")))?,
                };
                let schema = Schema::new(kind, schema, references, metadata, rule_set);
                Content::Schema { id, schema, deleted }
            }
            Key::Config { .. } => Content::Config(Box::new(read::<ConfigValue>(value)?.config)),
            Key::Mode { .. } => Content::Mode(read::<ModeValue>(value)?.mode),
            Key::DeleteSubject { .. } => Content::DeleteSubject(read(value)?),
            Key::ClearSubject { .. } => Content::ClearSubject(read(value)?),
            // Confluent's registry writes nothing useful here.
            Key::Noop => Content::Ids(read(value).unwrap_or_default()),
            Key::Context { .. } | Key::Other => Content::Nothing,
        })
    }
}

impl State {
    /// Parses and applies a record. `time` is the record's timestamp, in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// The record is skipped, identically on every node.
    #[cfg(test)]
    pub(crate) fn apply(&mut self, key: &[u8], value: Option<&[u8]>, time: i64) -> Result<(), Skipped> {
        self.make(Change::read(key, value)?, time)
    }

    /// Applies a parsed record. `time` is the record's timestamp, in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// The record is skipped, identically on every node.
    pub(crate) fn make(&mut self, change: Change, time: i64) -> Result<(), Skipped> {
        let Change { key, spelling, content } = change;
        match (spelling, &content) {
            (Some(spelling), Ok(Content::Gone)) => {
                if self.other_spelling(&key) == Some(&spelling) {
                    self.spellings.remove(&key);
                }
            }
            (Some(spelling), _) => {
                self.spellings.insert(key.clone(), spelling);
            }
            (None, _) => {}
        }
        match (key, content?) {
            (Key::Schema { subject, version }, Content::Gone) => self.remove(&subject, version),
            (Key::Schema { subject, version }, Content::Schema { id, schema, deleted }) => {
                return self.put(&subject, version, (id, schema), deleted, time);
            }
            (Key::Config { subject }, Content::Gone) => {
                self.configs.remove(&subject);
            }
            (Key::Config { subject }, Content::Config(config)) => {
                self.configs.insert(subject, *config);
            }
            (Key::Mode { subject }, Content::Gone) => {
                self.modes.remove(&subject);
            }
            (Key::Mode { subject }, Content::Mode(mode)) => {
                self.modes.insert(subject, mode);
            }
            (Key::Context { context }, Content::Gone) => {
                self.named_contexts.remove(&context);
            }
            (Key::Context { context }, _) => {
                self.named_contexts.insert(context);
            }
            (_, Content::DeleteSubject(DeleteSubjectValue { subject, version })) => {
                let context = self.contexts.get_mut(split(&subject).0);
                let versions = context.and_then(|context| context.subjects.get_mut(subject.as_str()));
                for one in versions.into_iter().flatten().filter(|one| one.version <= version) {
                    one.deleted = true;
                }
            }
            (_, Content::ClearSubject(ClearSubjectValue { subject })) => {
                for (name, version) in self.deleted_below(&subject) {
                    self.remove(&name, version);
                }
            }
            (_, Content::Ids(Ids { given })) => {
                for (context, id) in given {
                    let context = self.contexts.entry(context).or_default();
                    context.last_id = context.last_id.max(id);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn put(
        &mut self,
        subject: &str,
        version: i32,
        (id, schema): (i32, Schema),
        deleted: bool,
        time: i64,
    ) -> Result<(), Skipped> {
        let name = split(subject).0;
        if !self.contexts.contains_key(name) {
            self.contexts.insert(name.to_owned(), Context::default());
        }
        let Some(context) = self.contexts.get_mut(name) else { return Ok(()) };
        if context.uses(id).next().is_some_and(|(_, other)| other.schema.text != schema.text) {
            return Err(Skipped::IdTaken(id));
        }
        let schema = context.shared(schema);
        let refers = schema.references.clone();
        let old = context.put(subject, Version { version, id, schema, deleted, time });
        if let Some(old) = old.filter(|old| old.id != id) {
            self.forget_references(subject, &old);
        }
        for reference in refers {
            let target = seen_from(subject, &reference.subject);
            let context = self.contexts.entry(split(&target).0.to_owned()).or_default();
            let referrers = context.referrers.entry((target, reference.version)).or_default();
            referrers.insert((name.to_owned(), id));
        }
        Ok(())
    }

    /// Hard-deletes a version.
    fn remove(&mut self, subject: &str, version: i32) {
        let context = self.contexts.get_mut(split(subject).0);
        if let Some(removed) = context.and_then(|context| context.remove(subject, version)) {
            self.removals += 1;
            self.forget_references(subject, &removed);
        }
    }

    /// Drops a schema's references if it is no longer registered anywhere.
    fn forget_references(&mut self, subject: &str, version: &Version) {
        let name = split(subject).0;
        if self.contexts.get(name).is_some_and(|context| context.uses(version.id).next().is_some()) {
            return;
        }
        for reference in &version.schema.references {
            let target = seen_from(subject, &reference.subject);
            let Some(context) = self.contexts.get_mut(split(&target).0) else { continue };
            let key = (target, reference.version);
            if let Some(referrers) = context.referrers.get_mut(&key) {
                referrers.remove(&(name.to_owned(), version.id));
                if referrers.is_empty() {
                    context.referrers.remove(&key);
                }
            }
        }
    }
}

fn read<'a, T: serde::Deserialize<'a>>(value: &'a [u8]) -> Result<T, Unreadable> {
    serde_json::from_slice(value).map_err(Unreadable::from)
}
