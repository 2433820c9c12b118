//! Plans schemas. A registry can check a schema only against what it has, so the registrations are simulated here.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client::{SchemaDefinition, SchemaImport};
use chronik_schemas::{ParsedSchema, ReferencedSchema, SchemaType};

use super::planner::ApplyPlanner;
use crate::change::ResourceChange;
use crate::resources::{ExistingSubject, SchemaIds, dependencies_first};
use crate::spec::{SchemaSpec, SpecSection, context_of, qualified};

/// The maximum number of schemas that one schema references, directly or not.
const REFERENCES_MAX: usize = 1_000;
/// The level that allows any version.
const UNCHECKED: &str = "NONE";
/// The remedy for a declared id that the registry cannot give.
pub(crate) const WITHOUT_IDS: &str = "remove `id` or use `chronik apply --ignore-schema-ids`, but then copy no records byte for \
    byte: they would be read with other schemas";

/// The subjects after the registrations so far.
struct SimulatedRegistry {
    subjects: BTreeMap<String, ExistingSubject>,
    /// The version of each subject's last entry in the file.
    declared: BTreeMap<String, i32>,
    /// The levels that are set for subjects, and (`None`) for the registry.
    levels: BTreeMap<Option<String>, String>,
    /// The subjects with an entry that a conflict kept from being registered.
    skipped: BTreeSet<String>,
    /// The users of ids.
    ids: SchemaIds,
    /// The subjects and ids of the entries so far.
    declared_ids: BTreeSet<(String, i32)>,
    /// What the entries with a `version` are in this registry, by subject and that version. `None` if one was skipped.
    renumbered: BTreeMap<(String, i32), Option<i32>>,
}

/// An existing subject gets its level first, and its new versions are checked. A new subject gets its history first,
/// because that may be older than its level.
pub(super) fn register(planner: &mut ApplyPlanner<'_>) {
    let (spec, resources) = (planner.spec, planner.resources);
    let mut registry = SimulatedRegistry {
        subjects: resources.subjects.clone(),
        declared: BTreeMap::new(),
        levels: resources.compatibility.clone(),
        skipped: BTreeSet::new(),
        ids: resources.schema_ids.clone(),
        declared_ids: BTreeSet::new(),
        renumbered: BTreeMap::new(),
    };
    for (name, subject) in &resources.subjects {
        for (id, schema) in subject.ids.values().zip(subject.versions.values()) {
            registry.ids.insert((context_of(name).to_owned(), *id), (name.clone(), schema.clone()));
        }
    }
    warn_of_freed_ids(planner, &registry.ids);
    for (subject, level) in &spec.compatibility {
        if subject.as_ref().is_none_or(|subject| !is_new(planner, subject)) {
            set_level(planner, &mut registry, subject.clone(), level);
        }
    }
    let entries = with_ids_first(spec.schemas.as_deref().unwrap_or_default()).into_iter().enumerate();
    let last_entry: BTreeMap<_, _> =
        entries.clone().map(|(index, schema)| (&schema.subject, index)).collect();
    for (index, schema) in entries {
        let version = register_one(planner, &mut registry, schema).unwrap_or_else(|problem| {
            planner.plan.problems.push(format!("schema {}: {problem}", schema.subject));
            None
        });
        match version {
            Some(version) => drop(registry.declared.insert(schema.subject.clone(), version)),
            None => drop(registry.skipped.insert(schema.subject.clone())),
        }
        registry.renumbered.extend(schema.version.map(|own| ((schema.subject.clone(), own), version)));
        if is_new(planner, &schema.subject) && last_entry.get(&schema.subject) == Some(&index) {
            set_final_level(planner, &mut registry, &schema.subject);
        }
    }
    for subject in last_entry.keys() {
        warn_if_unchecked(planner, subject);
        warn_if_not_latest(planner, &registry, subject);
    }
}

/// The registry could assign an entry without an id one that a later entry declares. So those go last, with all that
/// depends on them.
fn with_ids_first(schemas: &[SchemaSpec]) -> Vec<&SchemaSpec> {
    let (mut first, mut last, mut deferred) = (Vec::new(), Vec::new(), BTreeSet::new());
    for schema in schemas {
        if schema.id.is_none() || schema.subjects().iter().any(|subject| deferred.contains(subject)) {
            deferred.insert(schema.subject.clone());
            last.push(schema);
        } else {
            first.push(schema);
        }
    }
    first.extend(last);
    first
}

/// The registry forgets a permanently deleted schema, but its records may remain. A skipped id looks the same.
fn warn_of_freed_ids(planner: &mut ApplyPlanner<'_>, used: &SchemaIds) {
    let freed = planner.spec.schemas.iter().flatten().filter_map(|schema| {
        let (context, id) = (context_of(&schema.subject), schema.id?);
        let max = (*planner.resources.max_schema_ids.get(context)?)?;
        (id <= max && !used.contains_key(&(context.to_owned(), id)))
            .then(|| format!("{id} of {}", schema.subject))
    });
    let freed = Vec::from_iter(freed);
    if !freed.is_empty() {
        planner.plan.warnings.push(format!(
            "the registry may have given declared ids to schemas that were permanently deleted ({}): any records of \
             those will be read with the declared ones. Delete such records, or {WITHOUT_IDS}",
            chronik_status::names(&freed, 0)
        ));
    }
}

/// Reverting a file does not revert the registry: serializers that use the latest version keep the newer one.
fn warn_if_not_latest(planner: &mut ApplyPlanner<'_>, registry: &SimulatedRegistry, subject: &str) {
    let latest = registry.versions(subject).next().map(|(version, _)| version);
    if let Some((declared, latest)) = registry.declared.get(subject).zip(latest)
        && declared < latest
    {
        planner.plan.warnings.push(format!(
            "the last entry of subject {subject} is its version {declared}, and version {latest} stays the latest: to \
             revert, run `chronik schema delete {subject} --version N` for each later version"
        ));
    }
}

/// A killed run against an external registry, or of an earlier version, can leave this level behind. It is not removed, because it may as well have been set on purpose.
fn warn_if_unchecked(planner: &mut ApplyPlanner<'_>, subject: &str) {
    let key = Some(subject.to_owned());
    let is_unchecked = planner.resources.compatibility.get(&key).is_some_and(|level| level == UNCHECKED);
    if is_unchecked && !planner.spec.compatibility.contains_key(&key) {
        planner.plan.warnings.push(format!(
            "subject {subject} has the compatibility {UNCHECKED}, possibly from an interrupted run: declare its \
             `compatibility`, or run `chronik schema compatibility {subject} --unset`"
        ));
    }
}

fn is_new(planner: &ApplyPlanner<'_>, subject: &str) -> bool {
    planner.resources.subjects.get(subject).is_none_or(|one| one.versions.is_empty())
}

fn set_level(
    planner: &mut ApplyPlanner<'_>,
    registry: &mut SimulatedRegistry,
    subject: Option<String>,
    level: &str,
) {
    let is_set = registry.levels.get(&subject).is_some_and(|old| old == level);
    if !is_set && subject.as_ref().is_none_or(|subject| check_mode(planner, subject)) {
        let old = registry.levels.insert(subject.clone(), level.to_owned());
        planner.add(ResourceChange::SetCompatibility(subject, old, level.to_owned()));
    }
}

/// Gives a new subject its declared level, or else what it had before its history was registered.
fn set_final_level(planner: &mut ApplyPlanner<'_>, registry: &mut SimulatedRegistry, subject: &str) {
    let (spec, resources, key) = (planner.spec, planner.resources, Some(subject.to_owned()));
    if let Some(level) = spec.compatibility.get(&key).or(resources.compatibility.get(&key)) {
        set_level(planner, registry, key, level);
    } else if let Some(old) = registry.levels.remove(&key) {
        planner.add(ResourceChange::UnsetCompatibility(subject.to_owned(), old));
    }
}

/// Returns the entry's version in the registry, or `None` after a conflict.
fn register_one(
    planner: &mut ApplyPlanner<'_>,
    registry: &mut SimulatedRegistry,
    schema: &SchemaSpec,
) -> Result<Option<i32>, String> {
    let subject = &schema.subject;
    if let Some(target) = registry.skipped_reference(schema) {
        planner.conflict(format!("schema {subject} references {target}, which cannot be registered"));
        return Ok(None);
    }
    let definition = registry.with_versions(schema);
    let found = registry.find(subject, &definition, schema.id)?;
    if let Some(problem) = schema.id.and_then(|id| registry.id_conflict(subject, &definition, id, found)) {
        planner.conflict(format!("schema {subject}: {problem}; {WITHOUT_IDS}"));
        return Ok(None);
    }
    registry.declared_ids.extend(schema.id.map(|id| (subject.clone(), id)));
    if let Some(version) =
        found.filter(|version| schema.id.is_none_or(|id| registry.id(subject, *version) == Some(id)))
    {
        return Ok(Some(version));
    }
    let mut import = SchemaImport { id: schema.id, is_unchecked: false };
    let references = registry.references(subject, &definition)?;
    let parsed =
        ParsedSchema::parse(kind(&definition)?, &definition.text, &references).map_err(|error| error.0)?;
    parsed.check_defaults().map_err(|error| error.0)?;
    let level = compatibility(planner, registry, subject);
    if let Err(problem) = registry.check_compatibility(subject, &parsed, &level) {
        if !is_new(planner, subject) {
            planner.conflict(format!(
                "schema {subject}: {problem}; change the schema, or its `compatibility` ({level})"
            ));
            return Ok(None);
        }
        if planner.resources.is_registry_external {
            set_level(planner, registry, Some(subject.clone()), UNCHECKED);
        } else {
            import.is_unchecked = true;
        }
    }
    if check_mode(planner, subject) {
        let stored = registry.subjects.entry(subject.clone()).or_default();
        stored.last_version = stored.last_version.saturating_add(1);
        stored.versions.insert(stored.last_version, definition.clone());
        if let Some(id) = schema.id {
            stored.ids.insert(stored.last_version, id);
            registry.ids.insert((context_of(subject).to_owned(), id), (subject.clone(), definition.clone()));
        }
        planner.add(ResourceChange::RegisterSchema(subject.clone(), stored.last_version, definition, import));
        return Ok(Some(stored.last_version));
    }
    Ok(None)
}

/// Returns the level that applies to a subject after the changes so far.
fn compatibility(planner: &ApplyPlanner<'_>, registry: &SimulatedRegistry, subject: &str) -> String {
    let level = |key: Option<String>| registry.levels.get(&key);
    let of_context =
        planner.resources.subjects.get(subject).and_then(|one| one.context_compatibility.as_ref());
    level(Some(subject.to_owned()))
        .or(of_context)
        .or(level(None))
        .map_or("BACKWARD", String::as_str)
        .to_owned()
}

/// Returns whether a subject can be changed, and otherwise reports a conflict.
fn check_mode(planner: &mut ApplyPlanner<'_>, subject: &str) -> bool {
    let mode = planner.resources.subjects.get(subject).and_then(|one| one.restricted_mode.as_ref());
    if let Some(mode) = mode {
        planner.conflict(format!(
            "subject {subject} is in {mode} mode: set it to READWRITE with `chronik schema mode`"
        ));
    }
    mode.is_none()
}

fn kind(schema: &SchemaDefinition) -> Result<SchemaType, String> {
    SchemaType::from_name(&schema.kind).ok_or_else(|| format!("the type {} is not supported", schema.kind))
}

/// Returns the name, the full subject and the version of each direct reference.
fn targets(subject: &str, schema: &SchemaDefinition) -> Vec<(String, String, Option<i32>)> {
    schema
        .references
        .iter()
        .map(|one| (one.name.clone(), qualified(subject, &one.subject), one.version))
        .collect()
}

impl SimulatedRegistry {
    /// Returns a subject's versions, the latest first.
    fn versions(&self, subject: &str) -> impl Iterator<Item = (&i32, &SchemaDefinition)> + use<'_> {
        self.subjects.get(subject).into_iter().flat_map(|subject| subject.versions.iter().rev())
    }

    /// Returns a skipped subject that a schema references, other than by an existing version.
    fn skipped_reference(&self, schema: &SchemaSpec) -> Option<String> {
        targets(&schema.subject, &schema.definition).into_iter().find_map(|(_, target, version)| {
            let is_skipped = match version.and_then(|version| self.renumbered.get(&(target.clone(), version)))
            {
                Some(renumbered) => renumbered.is_none(),
                None => {
                    let stored =
                        version.and_then(|version| self.subjects.get(&target)?.versions.get(&version));
                    stored.is_none() && self.skipped.contains(&target)
                }
            };
            is_skipped.then_some(target)
        })
    }

    /// Gives each reference its version in this registry. One without a version is to the subject's last entry, or else to
    /// its latest version.
    fn with_versions(&self, schema: &SchemaSpec) -> SchemaDefinition {
        let mut definition = schema.definition.clone();
        for reference in &mut definition.references {
            let target = qualified(&schema.subject, &reference.subject);
            reference.version = match reference.version {
                Some(version) => self.renumbered.get(&(target, version)).copied().unwrap_or(Some(version)),
                None => {
                    self.declared.get(&target).or(self.versions(&target).next().map(|one| one.0)).copied()
                }
            };
        }
        definition
    }

    /// Returns all that a schema references, dependencies first.
    fn references(&self, subject: &str, schema: &SchemaDefinition) -> Result<Vec<ReferencedSchema>, String> {
        let stored = |subject: &str, version: Option<i32>| match version? {
            // Registries store -1 for a reference to the latest version.
            -1 => self.versions(subject).next().map(|one| one.1),
            version => self.subjects.get(subject)?.versions.get(&version),
        };
        let all = dependencies_first(targets(subject, schema), |(_, subject, version)| {
            stored(&subject, version).map(|schema| targets(&subject, schema)).unwrap_or_default()
        });
        if all.len() > REFERENCES_MAX {
            return Err(format!("it references {} schemas, and the limit is {REFERENCES_MAX}", all.len()));
        }
        let resolved = all.into_iter().map(|(name, subject, version)| match stored(&subject, version) {
            Some(schema) => Ok(ReferencedSchema { name, text: schema.text.clone() }),
            None => {
                let version = version.map(|version| format!("version {version} of ")).unwrap_or_default();
                Err(format!("it references {version}{subject}, which does not exist: declare that schema earlier in the file"))
            }
        });
        resolved.collect()
    }

    fn parse(&self, subject: &str, schema: &SchemaDefinition) -> Result<ParsedSchema, String> {
        ParsedSchema::parse_stored(kind(schema)?, &schema.text, &self.references(subject, schema)?)
            .map_err(|error| error.0)
    }

    fn id(&self, subject: &str, version: i32) -> Option<i32> {
        self.subjects.get(subject)?.ids.get(&version).copied()
    }

    /// Returns why a schema cannot have an id. `found` is the version of `subject` that has the schema.
    fn id_conflict(
        &self,
        subject: &str,
        schema: &SchemaDefinition,
        id: i32,
        found: Option<i32>,
    ) -> Option<String> {
        if let Some(version) = found {
            match self.id(subject, version) {
                Some(own) if own == id => return None,
                // Versions that differ only in their metadata or rules have the same text.
                Some(own) if self.declared_ids.contains(&(subject.to_owned(), own)) => {}
                Some(own) => return Some(format!("it has the id {own} in this registry, not {id}")),
                None => return Some(format!("an earlier entry declares it without the id {id}")),
            }
        }
        let (owner, stored) = self.ids.get(&(context_of(subject).to_owned(), id))?;
        let is_same = stored == schema
            || self.parse(subject, schema).is_ok_and(|parsed| self.is_same(subject, schema, &parsed, stored));
        (!is_same).then(|| format!("the id {id} belongs to another schema, of subject {owner}"))
    }

    /// Returns the version that has this schema, however it is formatted. One with the id is preferred.
    fn find(&self, subject: &str, schema: &SchemaDefinition, id: Option<i32>) -> Result<Option<i32>, String> {
        let preferred = |(version, _): &(&i32, &SchemaDefinition)| {
            (id.is_some() && self.id(subject, **version) == id, **version)
        };
        let equal = self.versions(subject).filter(|(_, stored)| *stored == schema).max_by_key(preferred);
        if let Some((version, _)) = equal {
            return Ok(Some(*version));
        }
        let parsed = self.parse(subject, schema)?;
        let mut same =
            self.versions(subject).filter(|(_, stored)| self.is_same(subject, schema, &parsed, stored));
        let found = if id.is_some() { same.max_by_key(preferred) } else { same.next() };
        Ok(found.map(|(version, _)| *version))
    }

    fn is_same(
        &self,
        subject: &str,
        schema: &SchemaDefinition,
        parsed: &ParsedSchema,
        stored: &SchemaDefinition,
    ) -> bool {
        let references = |schema| BTreeSet::from_iter(targets(subject, schema));
        let stored_parsed = || self.parse(subject, stored);
        if stored.kind != schema.kind {
            false
        } else if references(stored) == references(schema) {
            stored.text == parsed.normalized()
                || stored_parsed().is_ok_and(|stored| stored.canonical() == parsed.canonical())
        } else {
            // As in the registry, a schema may have its references inlined.
            schema.references.is_empty()
                && stored_parsed().is_ok_and(|stored| stored.formatted("resolved") == parsed.canonical())
        }
    }

    fn check_compatibility(&self, subject: &str, new: &ParsedSchema, level: &str) -> Result<(), String> {
        let compared = match level {
            UNCHECKED => 0,
            _ if level.ends_with("_TRANSITIVE") => usize::MAX,
            _ => 1,
        };
        for (version, stored) in self.versions(subject).take(compared) {
            let old = self.parse(subject, stored)?;
            let backward = (!level.starts_with("FORWARD")).then(|| new.problems_reading(&old));
            let forward = (!level.starts_with("BACKWARD")).then(|| new.problems_read_by(&old));
            for problems in backward.into_iter().chain(forward) {
                if let Some(problem) = problems.map_err(|limit| limit.to_string())?.first() {
                    return Err(format!("it is incompatible with version {version}: {problem}"));
                }
            }
        }
        Ok(())
    }
}

/// Deletes the subjects that the file neither declares nor references, each before those that it references.
pub(super) fn prune(planner: &mut ApplyPlanner<'_>) {
    let (Some(declared), subjects) = (&planner.spec.schemas, &planner.resources.subjects) else { return };
    if !planner.prunes(SpecSection::Schemas) {
        return;
    }
    let referenced =
        |name: String| subjects.get(&name).map(|one| one.referenced_subjects(&name)).unwrap_or_default();
    let needed = BTreeSet::from_iter(dependencies_first(
        declared.iter().flat_map(SchemaSpec::subjects).collect(),
        referenced,
    ));
    for name in dependencies_first(subjects.keys().cloned().collect(), referenced).into_iter().rev() {
        let exists = subjects.get(&name).is_some_and(|subject| !subject.versions.is_empty());
        if exists && !needed.contains(&name) && check_mode(planner, &name) {
            planner.add(ResourceChange::DeleteSubject(name));
        }
    }
}
