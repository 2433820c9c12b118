//! State lookups.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use chronik_base::{SchemaGuid, SchemaName};
use chronik_schemas::SchemaType;

use super::RegistryState;
use super::context::SchemaVersion;
use crate::names;
use crate::names::{DEFAULT_CONTEXT, GLOBAL_CONTEXT, Prefix, join, split};

/// A filter for soft-deleted versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DeletedFilter {
    /// Excludes soft-deleted versions.
    #[default]
    Hidden,
    /// Includes soft-deleted versions.
    Shown,
    /// Selects only soft-deleted versions.
    Only,
}

impl DeletedFilter {
    /// Converts the `deleted` parameter.
    pub(crate) fn shown(shown: bool) -> Self {
        if shown { DeletedFilter::Shown } else { DeletedFilter::Hidden }
    }

    /// Returns whether an entry passes the filter.
    pub(crate) fn admits(self, deleted: bool) -> bool {
        match self {
            DeletedFilter::Hidden => !deleted,
            DeletedFilter::Shown => true,
            DeletedFilter::Only => deleted,
        }
    }
}

impl RegistryState {
    /// Returns all versions of a subject in order, including soft-deleted ones.
    pub(crate) fn versions(&self, subject: &str) -> &[SchemaVersion] {
        let context = self.contexts.get(split(subject).0);
        context.and_then(|context| context.subjects.get(subject)).map_or(&[], Vec::as_slice)
    }

    /// Returns a version of a subject; -1 selects the latest that is not deleted.
    pub(crate) fn version(
        &self,
        subject: &str,
        version: i32,
        deleted: DeletedFilter,
    ) -> Option<&SchemaVersion> {
        if version == -1 {
            return self.versions(subject).iter().rev().find(|version| !version.deleted);
        }
        let found = self.contexts.get(split(subject).0)?.version(subject, version)?;
        deleted.admits(found.deleted).then_some(found)
    }

    /// Returns the subjects that match a prefix, each with its versions.
    pub(crate) fn subjects<'a>(
        &'a self,
        prefix: &'a Prefix<'a>,
    ) -> impl Iterator<Item = (&'a str, &'a [SchemaVersion])> {
        let contexts =
            self.contexts.iter().filter(|(name, _)| prefix.context.is_none_or(|context| context == *name));
        contexts.flat_map(|(context, found)| {
            let first = join(context, prefix.subject);
            let from = found.subjects.range::<str, _>((Bound::Included(first.as_str()), Bound::Unbounded));
            from.take_while(move |(name, _)| name.starts_with(&first))
                .map(|(name, all)| (&**name, all.as_slice()))
        })
    }

    /// Returns the subjects under a name: one subject, those of a context, or all.
    fn below<'a>(&'a self, name: &'a str) -> Box<dyn Iterator<Item = (&'a str, &'a [SchemaVersion])> + 'a> {
        let (context, subject) = split(name);
        if !subject.is_empty() {
            return Box::new(
                Some((name, self.versions(name))).filter(|(_, all)| !all.is_empty()).into_iter(),
            );
        }
        let is_every = context == DEFAULT_CONTEXT || context == GLOBAL_CONTEXT;
        let contexts = self.contexts.iter().filter(move |(name, _)| is_every || *name == context);
        Box::new(
            contexts
                .flat_map(|(_, found)| found.subjects.iter().map(|(name, all)| (&**name, all.as_slice()))),
        )
    }

    /// Returns whether any version exists under a name.
    pub(crate) fn has_any(&self, name: &str, deleted: DeletedFilter) -> bool {
        self.below(name).any(|(_, all)| all.iter().any(|version| deleted.admits(version.deleted)))
    }

    /// Returns the soft-deleted versions under a name.
    pub(crate) fn deleted_below(&self, name: &str) -> Vec<(String, i32)> {
        let deleted = self.below(name).flat_map(|(name, all)| {
            all.iter()
                .filter(|version| version.deleted)
                .map(move |version| (name.to_owned(), version.version))
        });
        deleted.collect()
    }

    /// Looks up a subject. A subject that the default context lacks is looked up in the other contexts.
    pub(crate) fn in_any_context<T>(&self, subject: &str, find: impl Fn(&str) -> Option<T>) -> Option<T> {
        let (context, bare) = split(subject);
        find(subject).or_else(|| {
            let others = self.contexts.keys().filter(|_| context == DEFAULT_CONTEXT);
            others.filter(|other| *other != DEFAULT_CONTEXT).find_map(|other| find(&join(other, bare)))
        })
    }

    /// Finds a schema by id, under the subject or else under any subject of its context. An empty subject selects the
    /// default context.
    pub(crate) fn by_id(&self, id: i32, subject: &str) -> Option<(&str, &SchemaVersion)> {
        let (context, bare) = split(subject);
        let any = || self.uses(id, context).next();
        if bare.is_empty() {
            return any();
        }
        let under = |name: &str| self.contexts.get(split(name).0)?.use_by(name, id);
        self.in_any_context(subject, under).or_else(|| if context == DEFAULT_CONTEXT { any() } else { None })
    }

    /// Finds the schema that a record names. A GUID is resolved in the subject's context.
    pub(crate) fn by_name(&self, schema: SchemaName, subject: &str) -> Option<(&str, &SchemaVersion)> {
        self.by_id(self.id_of_name(schema, split(subject).0)?, subject)
    }

    /// Returns the id, in a context, of the schema that a record names.
    pub(crate) fn id_of_name(&self, schema: SchemaName, context: &str) -> Option<i32> {
        match schema {
            SchemaName::Id(id) => Some(id),
            SchemaName::Guid(guid) => {
                let mut ids = self.ids_of_guid(guid);
                ids.find(|(other, _)| *other == context).map(|(_, id)| id)
            }
        }
    }

    /// Returns the subject versions of a context that use a schema id, including soft-deleted ones.
    pub(crate) fn uses(
        &self,
        id: i32,
        context: &str,
    ) -> impl DoubleEndedIterator<Item = (&str, &SchemaVersion)> {
        self.contexts.get(context).into_iter().flat_map(move |context| context.uses(id))
    }

    /// Returns the id of the schema with this content.
    pub(crate) fn id_of(&self, context: &str, kind: SchemaType, guid: SchemaGuid) -> Option<i32> {
        self.contexts.get(context)?.id_of(kind, guid)
    }

    /// Returns the contexts that have a schema with this GUID, with its id in each.
    pub(crate) fn ids_of_guid(&self, guid: SchemaGuid) -> impl Iterator<Item = (&str, i32)> {
        self.contexts.iter().flat_map(move |(name, context)| {
            let kinds = [SchemaType::Avro, SchemaType::Json, SchemaType::Protobuf];
            kinds.into_iter().filter_map(move |kind| Some((name.as_str(), context.id_of(kind, guid)?)))
        })
    }

    /// Returns the highest id assigned in a context.
    pub(crate) fn last_id(&self, context: &str) -> i32 {
        self.contexts.get(context).map_or(0, |context| context.last_id)
    }

    /// Returns the highest assigned ids, by context.
    pub(crate) fn given_ids(&self) -> BTreeMap<String, i32> {
        let given = self.contexts.iter().filter(|(_, context)| context.last_id > 0);
        given.map(|(name, context)| (name.clone(), context.last_id)).collect()
    }

    /// Returns the schemas that reference a version of a subject, as context and id.
    pub(crate) fn referrers(
        &self,
        subject: &str,
        version: i32,
        deleted: DeletedFilter,
    ) -> BTreeSet<(&str, i32)> {
        let found = self.contexts.get(split(subject).0);
        let found = found.and_then(|context| context.referrers.get(&(subject.to_owned(), version)));
        let is_there =
            |context: &str, id| self.uses(id, context).any(|(_, version)| deleted.admits(version.deleted));
        let ids = found.into_iter().flatten().map(|(context, id)| (context.as_str(), *id));
        ids.filter(|(context, id)| is_there(context, *id)).collect()
    }

    /// Returns whether a schema of another subject references this version.
    pub(crate) fn is_referred_from_outside(
        &self,
        subject: &str,
        version: i32,
        deleted: DeletedFilter,
    ) -> bool {
        self.referrers(subject, version, deleted).into_iter().any(|(context, id)| {
            self.uses(id, context).any(|(other, version)| other != subject && deleted.admits(version.deleted))
        })
    }
}

/// Resolves a subject's alias, if the config has one.
pub(crate) fn aliased(state: &RegistryState, name: String) -> String {
    match state.own_config(&name).and_then(|config| config.alias.as_deref()) {
        Some(alias) if !alias.is_empty() => names::seen_from(&name, alias),
        _ => name,
    }
}
