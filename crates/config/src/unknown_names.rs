//! The errors for unknown node settings, which suggest a known one.

use crate::error::ConfigError;
use crate::kafka_names;
use crate::node;
use crate::setting::{Setting, VARIABLE_PREFIX};
use crate::sources::SettingSource;
use crate::suggest::{nearest, nearest_within, suggestion, with_words};
use crate::topic;

/// Returns the settings that can be suggested: those that have an effect.
fn known() -> impl Iterator<Item = &'static Setting> {
    node::settings().iter().filter(|setting| !setting.inert)
}

pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    known().map(|setting| setting.name)
}

/// Uses `find` to match a variable against the settings' variables, ignoring their common prefix.
fn variable_like(
    variable: &str,
    find: fn(&str, &mut dyn Iterator<Item = &str>) -> Option<String>,
) -> Option<String> {
    let name = variable.strip_prefix(VARIABLE_PREFIX)?;
    let variables: Vec<String> = known().map(Setting::variable).collect();
    let near = find(name, &mut variables.iter().filter_map(|known| known.strip_prefix(VARIABLE_PREFIX)))?;
    Some(format!("{VARIABLE_PREFIX}{near}"))
}

/// Returns the setting variable that resembles this unknown one.
pub(crate) fn variable_near(variable: &str) -> Option<String> {
    if let Some(renamed) = renamed_variable(variable) {
        return node::setting(renamed.here).map(Setting::variable);
    }
    let near = variable_like(variable, |name, known| with_words(name, known).map(str::to_owned));
    near.or_else(|| variable_like(variable, |name, known| nearest(name, known).map(str::to_owned)))
}

/// Returns the setting whose name in Kafka a variable has.
fn renamed_variable(variable: &str) -> Option<&'static kafka_names::Renamed> {
    let name = variable.strip_prefix(VARIABLE_PREFIX)?;
    kafka_names::RENAMED.iter().find(|renamed| name == renamed.kafka.replace('.', "_").to_ascii_uppercase())
}

impl ConfigError {
    pub(crate) fn unknown_key(name: &str, value: &str, source: &SettingSource) -> Self {
        if let Some(instead) = kafka_names::instead(name, value) {
            return Self(format!("{source}: {instead}"));
        }
        let near = nearest(name, names());
        let hint = match (near, topic::topic_setting(name)) {
            (_, Some(setting)) => match setting.defaults.first() {
                Some(default) => {
                    format!(" ({name} is a topic setting; its node-level default is {})", default.name)
                }
                None => format!(" ({name} is a topic setting)"),
            },
            (near, None) => suggestion(near.map(str::to_owned)),
        };
        Self(format!("{source}: unknown setting {name}{hint}"))
    }

    pub(crate) fn unknown_flag(flag: &str) -> Self {
        let flags: Vec<String> = known().map(Setting::flag).collect();
        let near = nearest(flag, flags.iter().map(String::as_str));
        Self(format!("unknown flag --{flag}{}", suggestion(near.map(|near| format!("--{near}")))))
    }

    /// Returns the error for an unknown variable that is probably a typo, or `None` if it resembles no setting.
    pub(crate) fn misspelt_variable(variable: &str) -> Option<Self> {
        if renamed_variable(variable).is_some() {
            return None;
        }
        let near = variable_like(variable, |name, known| {
            nearest_within(name.len().div_ceil(4), name, known).map(str::to_owned)
        })?;
        Some(Self(format!("the environment variable {variable} is not a setting (did you mean {near}?)")))
    }

    pub(crate) fn unknown_node_setting(name: &str) -> Self {
        if let Some(why) = kafka_names::why_refused(name) {
            return Self(format!("Unknown broker config name: {name} ({why})"));
        }
        if let Some(renamed) = kafka_names::RENAMED.iter().find(|renamed| renamed.kafka == name) {
            return Self::not_dynamic(renamed.here);
        }
        let near = nearest(name, names());
        Self(format!("Unknown broker config name: {name}{}", suggestion(near.map(str::to_owned))))
    }
}
