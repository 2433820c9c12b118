//! Config and mode changes.

use serde_json::{Map, Value as Json};

use super::register::read_only;
use super::{RegistryDecision, persist_ids};
use crate::error::RegistryError;
use crate::names::{is_valid, split};
use crate::record::{ClearSubjectValue, ConfigValue, ModeValue, RegistryKey, RegistryValue};
use crate::settings::{Config, Mode};
use crate::state::{DeletedFilter, RegistryState};

/// Updates the settings that the request names, and returns the whole config.
pub(crate) fn set_config(
    state: &RegistryState,
    name: &str,
    request: Map<String, Json>,
) -> Result<RegistryDecision<Config>, RegistryError> {
    if !is_valid(name, true) {
        return Err(RegistryError::subject(name));
    }
    if state.mode_in_scope(name).is_readonly() {
        return Err(read_only(name));
    }
    let config = state.own_config(name).cloned().unwrap_or_default().with(request)?;
    let value = ConfigValue { subject: name.to_owned(), config: config.clone() };
    let record = (RegistryKey::Config { subject: name.to_owned() }, Some(RegistryValue::Config(value)));
    Ok(RegistryDecision { response: config, records: vec![record] })
}

/// Deletes a config so that the parent's applies, and returns the old one.
pub(crate) fn delete_config(
    state: &RegistryState,
    name: &str,
) -> Result<RegistryDecision<Config>, RegistryError> {
    let old = state.config(name).ok_or_else(|| RegistryError::no_subject(name))?;
    if state.mode_in_scope(name).is_readonly() {
        return Err(read_only(name));
    }
    Ok(RegistryDecision {
        response: old,
        records: vec![(RegistryKey::Config { subject: name.to_owned() }, None)],
    })
}

/// Sets the mode, or clears it with `None`. Unless forced, IMPORT mode requires that no subjects exist.
pub(crate) fn set_mode(
    state: &RegistryState,
    name: &str,
    mode: Option<Mode>,
    force: bool,
) -> Result<RegistryDecision<()>, RegistryError> {
    if !is_valid(name, true) {
        return Err(RegistryError::subject(name));
    }
    let mut records = Vec::new();
    if mode == Some(Mode::Import) && state.mode_in_scope(name) != Mode::Import && !force {
        if state.has_any(name, DeletedFilter::Hidden) {
            return Err(RegistryError::not_permitted(format!(
                "cannot start importing because subjects exist under '{name}': delete them, or set \
                 force=true"
            )));
        }
        records.push(persist_ids(state));
        for (subject, version) in state.deleted_below(name) {
            if !state.referrers(&subject, version, DeletedFilter::Shown).is_empty() {
                return Err(RegistryError::referenced(&subject, version));
            }
            records.push((RegistryKey::Schema { subject, version }, None));
        }
        let value = ClearSubjectValue { subject: name.to_owned() };
        records.push((
            RegistryKey::ClearSubject { subject: name.to_owned() },
            Some(RegistryValue::ClearSubject(value)),
        ));
    }
    let value = mode.map(|mode| RegistryValue::Mode(ModeValue { subject: name.to_owned(), mode }));
    records.push((RegistryKey::Mode { subject: name.to_owned() }, value));
    Ok(RegistryDecision { response: (), records })
}

/// Deletes a mode so that the parent's applies, and returns the old one. `below` also deletes the modes of a context's
/// subjects.
pub(crate) fn delete_mode(
    state: &RegistryState,
    name: &str,
    below: bool,
) -> Result<RegistryDecision<Option<Mode>>, RegistryError> {
    let old = state.mode(name);
    if old.is_none() && !below {
        return Err(RegistryError::no_subject(name));
    }
    let (context, subject) = split(name);
    let others = if below && subject.is_empty() { state.modes_below(context) } else { Vec::new() };
    let names = [name.to_owned()].into_iter().chain(others);
    Ok(RegistryDecision {
        response: old,
        records: names.map(|subject| (RegistryKey::Mode { subject }, None)).collect(),
    })
}
