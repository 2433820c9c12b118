//! Copies versions and configs from the registry of a cluster link's source. Nothing that exists here is replaced by
//! another schema.

use std::collections::{BTreeMap, BTreeSet};

use chronik_schemas::SchemaType;

use super::RegistryDecision;
use super::candidate::CandidateSchema;
use super::register::schema_value;
use crate::error::RegistryError;
use crate::names::{NAME_BYTES_MAX, is_valid, normal, seen_from, split, truncated_name};
use crate::parser::{CachingParser, ParseStrictness};
use crate::record::{ConfigValue, ContextValue, Ids, RegistryKey, RegistryValue, SchemaValue};
use crate::schema::Schema;
use crate::settings::Config;
use crate::state::{DeletedFilter, RegistryState, SchemaVersion};

/// The number of ids after the source's highest that this registry leaves to the source. After a failover, mirrored
/// records may have ids that were never copied, and must not be decoded with another schema.
const RESERVED_IDS: i32 = 100_000;

/// The difference between the source's versions and this registry's.
#[derive(Debug)]
pub(crate) struct SchemaCopyPlan {
    /// The versions to write, by id: that puts referenced schemas first.
    pub(crate) changes: Vec<SchemaValue>,
    /// The versions that cannot be copied, each with the cause.
    pub(crate) rejections: Vec<String>,
}

/// Rejects a client's new versions and configs while `link` copies them. Deletions pass, since they resolve conflicts.
pub(crate) fn check_unlinked<T>(
    link: Option<&str>,
    decision: RegistryDecision<T>,
) -> Result<RegistryDecision<T>, RegistryError> {
    let is_owned_by_source = decision.records.iter().any(|(_, value)| {
        matches!(
            value,
            Some(RegistryValue::Schema(SchemaValue { deleted: false, .. }) | RegistryValue::Config(_))
        )
    });
    let Some(link) = link.filter(|_| is_owned_by_source) else { return Ok(decision) };
    Err(RegistryError::not_permitted(format!(
        "this registry follows the source of link {link}: make the change in the source's registry, promote all of \
         the link's topics, or run `chronik link alter {link} --sync-schemas=false`"
    )))
}

/// Compares the source's versions with this registry's.
pub(crate) fn plan_copy(
    state: &RegistryState,
    parser: &CachingParser,
    versions: &[SchemaValue],
) -> SchemaCopyPlan {
    let mut changes: Vec<SchemaValue> = Vec::new();
    let mut rejected = BTreeMap::new();
    let mut texts = BTreeMap::new();
    for source in versions {
        let text = *texts.entry((split(&source.subject).0, source.id)).or_insert(&source.schema);
        let planned = match *text == source.schema {
            true => plan_version(state, parser, source),
            false => Err(format!("the source has several schemas with id {}", source.id)),
        };
        match planned {
            Ok(change) => changes.extend(change),
            Err(cause) => {
                rejected.insert(name_of(source), cause);
            }
        }
    }
    reject_referrers(versions, &mut rejected);
    changes.retain(|change| !rejected.contains_key(&name_of(change)));
    changes.sort_by_key(|change| change.id);
    let rejections = rejected.iter().map(|((subject, version), cause)| {
        format!("version {version} of subject {:?} is not copied: {cause}", truncated_name(subject))
    });
    SchemaCopyPlan { changes, rejections: rejections.collect() }
}

fn name_of(value: &SchemaValue) -> (String, i32) {
    (value.subject.clone(), value.version)
}

/// Returns the value to write for one version, if any.
fn plan_version(
    state: &RegistryState,
    parser: &CachingParser,
    source: &SchemaValue,
) -> Result<Option<SchemaValue>, String> {
    let (subject, id) = (source.subject.as_str(), source.id);
    let has_valid_name =
        is_valid(subject, false) && subject.len() <= NAME_BYTES_MAX && normal(subject) == subject;
    if !has_valid_name || source.version < 1 || id < 0 || source.schema.is_empty() {
        return Err("its subject, version, id or text is invalid".to_owned());
    }
    let kind = match source.schema_type.as_str() {
        "" => SchemaType::default(),
        name => SchemaType::from_name(name).ok_or("its type is not AVRO, JSON or PROTOBUF")?,
    };
    let schema = Schema::new(
        kind,
        source.schema.as_str(),
        source.references.clone(),
        source.metadata.clone(),
        source.rule_set.clone(),
    );
    // An earlier import may have formatted the text.
    let is_same = |local: &SchemaVersion| {
        *local.schema == schema
            || CandidateSchema::read(state, parser, subject, schema.clone(), false, ParseStrictness::Stored)
                .is_ok_and(|candidate| candidate.equals(state, parser, subject, local))
    };
    let stored = match state.uses(id, split(subject).0).next() {
        None => &schema,
        Some((_, local)) if is_same(local) => &*local.schema,
        Some((other, _)) => {
            let other = truncated_name(other);
            return Err(format!("id {id} belongs to another schema here, in subject {other:?}"));
        }
    };
    match state.version(subject, source.version, DeletedFilter::Shown) {
        Some(local) if local.id != id => Err(format!("it has id {id} at the source, and {} here", local.id)),
        Some(local) if local.deleted == source.deleted => Ok(None),
        _ => Ok(Some(schema_value(subject, source.version, id, stored, source.deleted))),
    }
}

/// Rejects the versions that reference rejected ones, directly or not: here they would mean something else.
fn reject_referrers(versions: &[SchemaValue], rejected: &mut BTreeMap<(String, i32), String>) {
    let mut referrers: BTreeMap<(String, i32), Vec<&SchemaValue>> = BTreeMap::new();
    for version in versions {
        for reference in &version.references {
            let target = (seen_from(&version.subject, &reference.subject), reference.version);
            referrers.entry(target).or_default().push(version);
        }
    }
    let mut open: Vec<(String, i32)> = rejected.keys().cloned().collect();
    while let Some(target) = open.pop() {
        for referrer in referrers.remove(&target).unwrap_or_default() {
            let cause = format!("it references version {} of {:?}", target.1, truncated_name(&target.0));
            rejected.entry(name_of(referrer)).or_insert(cause);
            open.push(name_of(referrer));
        }
    }
}

/// Writes planned versions. They are checked again, since the state may have changed; the response has the rejections.
pub(crate) fn copy_versions(
    state: &RegistryState,
    parser: &CachingParser,
    versions: &[SchemaValue],
) -> RegistryDecision<Vec<String>> {
    let SchemaCopyPlan { changes, rejections } = plan_copy(state, parser, versions);
    let mut records = Vec::new();
    let mut declared = BTreeSet::new();
    for value in changes {
        let context = split(&value.subject).0;
        if !state.has_context(context) && declared.insert(context.to_owned()) {
            let key = RegistryKey::Context { context: context.to_owned() };
            records.push((key, Some(RegistryValue::Context(ContextValue::new(context)))));
        }
        let key = RegistryKey::Schema { subject: value.subject.clone(), version: value.version };
        records.push((key, Some(RegistryValue::Schema(value))));
    }
    RegistryDecision { response: rejections, records }
}

/// Moves the next local id far above the source's `highest` of each context, once half of the reserve is used.
pub(crate) fn reserve_ids(state: &RegistryState, highest: &BTreeMap<String, i32>) -> RegistryDecision<()> {
    let mut given = state.given_ids();
    for (context, id) in highest {
        if let Some(reserved) = id.checked_add(RESERVED_IDS)
            && state.last_id(context) < reserved - RESERVED_IDS / 2
        {
            given.insert(context.clone(), reserved);
        }
    }
    if given == state.given_ids() {
        return RegistryDecision::known(());
    }
    RegistryDecision {
        response: (),
        records: vec![(RegistryKey::Noop, Some(RegistryValue::Ids(Ids { given })))],
    }
}

/// Writes the configs that differ from the source's.
pub(crate) fn copy_configs(
    state: &RegistryState,
    configs: &[(String, Option<Config>)],
) -> RegistryDecision<()> {
    let changed = configs.iter().filter(|(name, config)| match config {
        Some(config) => state.config(name) != Some(config.clone().with_level()),
        None => state.own_config(name).is_some(),
    });
    let records = changed.map(|(name, config)| {
        let value = config.clone().map(|config| ConfigValue { subject: name.clone(), config });
        (RegistryKey::Config { subject: name.clone() }, value.map(RegistryValue::Config))
    });
    RegistryDecision { response: (), records: records.collect() }
}
