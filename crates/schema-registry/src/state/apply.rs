//! Applies records to the state.

use chronik_schemas::SchemaType;

use super::RegistryState;
use super::context::{SchemaContext, SchemaVersion};
use crate::names::{seen_from, split};
use crate::record::{
    ClearSubjectValue, ConfigValue, DeleteSubjectValue, Ids, InvalidRegistryRecord, ModeValue, RegistryKey,
    SchemaValue,
};
use crate::schema::Schema;
use crate::settings::{Config, Mode};

/// Why a record was skipped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SkipReason {
    /// The record is not a schema registry record.
    #[error("cannot parse the record: {0}")]
    Unreadable(#[from] InvalidRegistryRecord),
    /// Two schemas cannot share an id.
    #[error("id {0} belongs to another schema")]
    IdTaken(i32),
}

/// A parsed record. Parsing is most of the work, and needs no state.
#[derive(Debug)]
pub(crate) struct RegistryChange {
    key: RegistryKey,
    /// The raw key, if another registry serialized it differently.
    spelling: Option<Vec<u8>>,
    content: Result<ChangeContent, InvalidRegistryRecord>,
}

/// A parsed record value.
#[derive(Debug)]
enum ChangeContent {
    Gone,
    Schema { id: i32, schema: Schema, deleted: bool },
    Config(Box<Config>),
    Mode(Mode),
    DeleteSubject(DeleteSubjectValue),
    ClearSubject(ClearSubjectValue),
    Ids(Ids),
    Nothing,
}

impl RegistryChange {
    /// Parses a record.
    ///
    /// # Errors
    /// The key is not a schema registry key.
    pub(crate) fn read(bytes: &[u8], value: Option<&[u8]>) -> Result<Self, InvalidRegistryRecord> {
        let key = RegistryKey::read(bytes)?;
        let is_plain = key == RegistryKey::Other || key.is_written_as(bytes);
        let content = value.map_or(Ok(ChangeContent::Gone), |value| ChangeContent::read(&key, value));
        Ok(Self { key, spelling: (!is_plain).then(|| bytes.to_vec()), content })
    }
}

impl ChangeContent {
    fn read(key: &RegistryKey, value: &[u8]) -> Result<Self, InvalidRegistryRecord> {
        Ok(match key {
            RegistryKey::Schema { .. } => {
                let SchemaValue { id, schema_type, references, metadata, rule_set, schema, deleted, .. } =
                    read(value)?;
                let kind = match schema_type.as_str() {
                    "" => SchemaType::default(),
                    name => SchemaType::from_name(name)
                        .ok_or_else(|| InvalidRegistryRecord::new(format!("unknown schema type {name}")))?,
                };
                let schema = Schema::new(kind, schema, references, metadata, rule_set);
                ChangeContent::Schema { id, schema, deleted }
            }
            RegistryKey::Config { .. } => ChangeContent::Config(Box::new(read::<ConfigValue>(value)?.config)),
            RegistryKey::Mode { .. } => ChangeContent::Mode(read::<ModeValue>(value)?.mode),
            RegistryKey::DeleteSubject { .. } => ChangeContent::DeleteSubject(read(value)?),
            RegistryKey::ClearSubject { .. } => ChangeContent::ClearSubject(read(value)?),
            // Confluent's registry writes nothing useful here.
            RegistryKey::Noop => ChangeContent::Ids(read(value).unwrap_or_default()),
            RegistryKey::Context { .. } | RegistryKey::Other => ChangeContent::Nothing,
        })
    }
}

impl RegistryState {
    /// Parses and applies a record. `time` is the record's timestamp, in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// The record is skipped, identically on every node.
    #[cfg(test)]
    pub(crate) fn apply(&mut self, key: &[u8], value: Option<&[u8]>, time: i64) -> Result<(), SkipReason> {
        self.make(RegistryChange::read(key, value)?, time)
    }

    /// Applies a parsed record. `time` is the record's timestamp, in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// The record is skipped, identically on every node.
    pub(crate) fn make(&mut self, change: RegistryChange, time: i64) -> Result<(), SkipReason> {
        let RegistryChange { key, spelling, content } = change;
        match (spelling, &content) {
            (Some(spelling), Ok(ChangeContent::Gone)) => {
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
            (RegistryKey::Schema { subject, version }, ChangeContent::Gone) => self.remove(&subject, version),
            (RegistryKey::Schema { subject, version }, ChangeContent::Schema { id, schema, deleted }) => {
                return self.put(&subject, version, (id, schema), deleted, time);
            }
            (RegistryKey::Config { subject }, ChangeContent::Gone) => {
                self.configs.remove(&subject);
            }
            (RegistryKey::Config { subject }, ChangeContent::Config(config)) => {
                self.configs.insert(subject, *config);
            }
            (RegistryKey::Mode { subject }, ChangeContent::Gone) => {
                self.modes.remove(&subject);
            }
            (RegistryKey::Mode { subject }, ChangeContent::Mode(mode)) => {
                self.modes.insert(subject, mode);
            }
            (RegistryKey::Context { context }, ChangeContent::Gone) => {
                self.named_contexts.remove(&context);
            }
            (RegistryKey::Context { context }, _) => {
                self.named_contexts.insert(context);
            }
            (_, ChangeContent::DeleteSubject(DeleteSubjectValue { subject, version })) => {
                let context = self.contexts.get_mut(split(&subject).0);
                let versions = context.and_then(|context| context.subjects.get_mut(subject.as_str()));
                for one in versions.into_iter().flatten().filter(|one| one.version <= version) {
                    one.deleted = true;
                }
            }
            (_, ChangeContent::ClearSubject(ClearSubjectValue { subject })) => {
                for (name, version) in self.deleted_below(&subject) {
                    self.remove(&name, version);
                }
            }
            (_, ChangeContent::Ids(Ids { given })) => {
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
    ) -> Result<(), SkipReason> {
        let name = split(subject).0;
        if !self.contexts.contains_key(name) {
            self.contexts.insert(name.to_owned(), SchemaContext::default());
        }
        let Some(context) = self.contexts.get_mut(name) else { return Ok(()) };
        if context.uses(id).next().is_some_and(|(_, other)| other.schema.text != schema.text) {
            return Err(SkipReason::IdTaken(id));
        }
        let schema = context.shared(schema);
        let refers = schema.references.clone();
        let old = context.put(subject, SchemaVersion { version, id, schema, deleted, time });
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
    fn forget_references(&mut self, subject: &str, version: &SchemaVersion) {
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

fn read<'a, T: serde::Deserialize<'a>>(value: &'a [u8]) -> Result<T, InvalidRegistryRecord> {
    serde_json::from_slice(value).map_err(InvalidRegistryRecord::from)
}
