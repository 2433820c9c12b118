//! Config and mode changes.

use serde_json::{Map, Value as Json};

use super::register::read_only;
use super::{Decision, remember_ids};
use crate::names::{is_valid, split};
use crate::record::{ClearSubjectValue, ConfigValue, Key, ModeValue, Value};
use crate::refusal::Refusal;
use crate::settings::{Config, Mode};
use crate::state::{Deleted, State};

/// Updates the settings that the request names, and returns the whole config.
pub(crate) fn set_config(
    state: &State,
    name: &str,
    request: Map<String, Json>,
) -> Result<Decision<Config>, Refusal> {
    if !is_valid(name, true) {
        return Err(Refusal::subject(name));
    }
    if state.mode_in_scope(name).is_readonly() {
        return Err(read_only(name));
    }
    let config = state.own_config(name).cloned().unwrap_or_default().with(request)?;
    let value = ConfigValue { subject: name.to_owned(), config: config.clone() };
    let record = (Key::Config { subject: name.to_owned() }, Some(Value::Config(value)));
    Ok(Decision { answer: config, records: vec![record] })
}

/// Deletes a config so that the parent's applies, and returns the old one.
pub(crate) fn delete_config(state: &State, name: &str) -> Result<Decision<Config>, Refusal> {
    let old = state.config(name).ok_or_else(|| Refusal::no_subject(name))?;
    if state.mode_in_scope(name).is_readonly() {
        return Err(read_only(name));
    }
    Ok(Decision { answer: old, records: vec![(Key::Config { subject: name.to_owned() }, None)] })
}

/// Sets the mode, or clears it with `None`. Unless forced, IMPORT mode requires that no subjects exist.
pub(crate) fn set_mode(
    state: &State,
    name: &str,
    mode: Option<Mode>,
    force: bool,
) -> Result<Decision<()>, Refusal> {
    if !is_valid(name, true) {
        return Err(Refusal::subject(name));
    }
    let mut records = Vec::new();
    if mode == Some(Mode::Import) && state.mode_in_scope(name) != Mode::Import && !force {
        if state.has_any(name, Deleted::Hidden) {
            return Err(Refusal::not_permitted(format!(
                "cannot start importing because subjects exist under '{name}': delete them, or set \
                 force=true"
            )));
        }
        records.push(remember_ids(state));
        for (subject, version) in state.deleted_below(name) {
            if !state.referrers(&subject, version, Deleted::Shown).is_empty() {
                return Err(Refusal::referenced(&subject, version));
            }
            records.push((Key::Schema { subject, version }, None));
        }
        let value = ClearSubjectValue { subject: name.to_owned() };
        records.push((Key::ClearSubject { subject: name.to_owned() }, Some(Value::ClearSubject(value))));
    }
    let value = mode.map(|mode| Value::Mode(ModeValue { subject: name.to_owned(), mode }));
    records.push((Key::Mode { subject: name.to_owned() }, value));
    Ok(Decision { answer: (), records })
}

/// Deletes a mode so that the parent's applies, and returns the old one. `below` also deletes the modes of a context's
/// subjects.
pub(crate) fn delete_mode(state: &State, name: &str, below: bool) -> Result<Decision<Option<Mode>>, Refusal> {
    let old = state.mode(name);
    if old.is_none() && !below {
        return Err(Refusal::no_subject(name));
    }
    let (context, subject) = split(name);
    let others = if below && subject.is_empty() { state.modes_below(context) } else { Vec::new() };
    let names = [name.to_owned()].into_iter().chain(others);
    Ok(Decision { answer: old, records: names.map(|subject| (Key::Mode { subject }, None)).collect() })
}
