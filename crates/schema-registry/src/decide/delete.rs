//! Deletion. Versions are first soft-deleted, and their ids still resolve to their schemas. `permanent` hard-deletes
//! soft-deleted versions.

use super::register::{read_only, schema_value};
use super::{RegistryDecision, persist_ids};
use crate::error::RegistryError;
use crate::names::join;
use crate::record::{DeleteSubjectValue, RegistryKey, RegistryValue};
use crate::state::{DeletedFilter, RegistryState};

/// Deletes one version of a subject (-1 for the latest) and returns its number.
pub(crate) fn delete_version(
    state: &RegistryState,
    subject: &str,
    version: i32,
    permanent: bool,
) -> Result<RegistryDecision<i32>, RegistryError> {
    let Some(found) = state.version(subject, version, DeletedFilter::Shown) else {
        let is_known = state.has_any(subject, DeletedFilter::Shown);
        return Err(if is_known {
            RegistryError::no_version(version)
        } else {
            RegistryError::no_subject(subject)
        });
    };
    let number = found.version;
    match (found.deleted, permanent) {
        (true, false) => return Err(RegistryError::version_is_deleted(subject, number)),
        (false, true) => return Err(RegistryError::version_is_not_deleted(subject, number)),
        _ => {}
    }
    if state.mode_in_scope(subject).is_readonly() {
        return Err(read_only(subject));
    }
    if !state.referrers(subject, number, DeletedFilter::shown(permanent)).is_empty() {
        return Err(RegistryError::referenced(subject, number));
    }
    let key = RegistryKey::Schema { subject: subject.to_owned(), version: number };
    if !permanent {
        let value = schema_value(subject, number, found.id, &found.schema, true);
        return Ok(RegistryDecision {
            response: number,
            records: vec![(key, Some(RegistryValue::Schema(value)))],
        });
    }
    let mut records = vec![persist_ids(state), (key, None)];
    if state.versions(subject).len() == 1 {
        records.extend(settings_of(state, subject));
    }
    Ok(RegistryDecision { response: number, records })
}

/// Deletes all versions of a subject and returns their numbers.
pub(crate) fn delete_subject(
    state: &RegistryState,
    subject: &str,
    permanent: bool,
) -> Result<RegistryDecision<Vec<i32>>, RegistryError> {
    let versions = state.versions(subject);
    if versions.is_empty() {
        return Err(RegistryError::no_subject(subject));
    }
    if !permanent && versions.iter().all(|version| version.deleted) {
        return Err(RegistryError::subject_is_deleted(subject));
    }
    if state.mode_in_scope(subject).is_readonly() {
        return Err(read_only(subject));
    }
    let deleted = DeletedFilter::shown(permanent);
    let concerned = versions.iter().filter(|version| deleted.admits(version.deleted));
    let mut numbers = Vec::new();
    for version in concerned {
        if state.is_referred_from_outside(subject, version.version, deleted) {
            return Err(RegistryError::referenced(subject, version.version));
        }
        if permanent && !version.deleted {
            return Err(RegistryError::subject_is_not_deleted(subject));
        }
        numbers.push(version.version);
    }
    let records = if permanent {
        // Latest first: later versions may reference earlier ones.
        let gone = numbers.iter().rev();
        let gone = gone
            .map(|version| (RegistryKey::Schema { subject: subject.to_owned(), version: *version }, None));
        [persist_ids(state)].into_iter().chain(gone).chain(settings_of(state, subject)).collect()
    } else {
        let value = DeleteSubjectValue {
            subject: subject.to_owned(),
            version: numbers.last().copied().unwrap_or_default(),
        };
        vec![(
            RegistryKey::DeleteSubject { subject: subject.to_owned() },
            Some(RegistryValue::DeleteSubject(value)),
        )]
    };
    Ok(RegistryDecision { response: numbers, records })
}

/// Returns the tombstones for the config and mode of a deleted subject.
fn settings_of(state: &RegistryState, subject: &str) -> Vec<(RegistryKey, Option<RegistryValue>)> {
    let mut records = Vec::new();
    if state.has_own_mode(subject) {
        records.push((RegistryKey::Mode { subject: subject.to_owned() }, None));
    }
    if state.own_config(subject).is_some() {
        records.push((RegistryKey::Config { subject: subject.to_owned() }, None));
    }
    records
}

/// Deletes an empty context.
pub(crate) fn delete_context(
    state: &RegistryState,
    context: &str,
) -> Result<RegistryDecision<()>, RegistryError> {
    if state.has_any(&join(context, ""), DeletedFilter::Shown) {
        return Err(RegistryError::context_is_used(context));
    }
    let key = RegistryKey::Context { context: context.to_owned() };
    Ok(RegistryDecision { response: (), records: vec![(key, None)] })
}
