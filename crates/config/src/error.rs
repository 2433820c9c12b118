//! Configuration errors.

use crate::group;
use crate::kafka_names;
use crate::node;
use crate::remote;
use crate::setting::{Setting, VARIABLE_PREFIX, ValueType};
use crate::settings::SettingSource;
use crate::suggest::{nearest, nearest_within, with_words};
use crate::topic;
use crate::value::{HIDDEN, Value};

/// An error in one setting, as one line that includes the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(String);

/// All configuration errors, one per line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", lines(.0))]
pub struct ConfigErrors(pub Vec<ConfigError>);

fn lines(errors: &[ConfigError]) -> String {
    errors.iter().map(|error| error.0.as_str()).collect::<Vec<_>>().join("\n")
}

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

fn suggestion(name: Option<String>) -> String {
    name.map(|name| format!(" (did you mean {name}?)")).unwrap_or_default()
}

impl ConfigError {
    /// Creates the error, in Kafka's wording, for an invalid topic or node setting received over the protocol.
    pub(crate) fn topic(name: &str, text: &str, problem: &str) -> Self {
        Self(format!("Invalid value {text} for configuration {name}: {problem}"))
    }

    pub(crate) fn conflict(message: String) -> Self {
        Self(message)
    }

    pub(crate) fn file_line(path: &str, line: usize, problem: &str) -> Self {
        Self(format!("{path}:{line}: {problem}"))
    }

    pub(crate) fn unknown_topic_setting(name: &str) -> Self {
        let near = nearest(name, topic::topic_settings().iter().map(|setting| setting.name));
        Self(format!("Unknown topic config name: {name}{}", suggestion(near.map(str::to_owned))))
    }

    pub(crate) fn unknown_group_setting(name: &str) -> Self {
        let near = nearest(name, group::group_settings().iter().map(|setting| setting.name));
        Self(format!("Unknown group config name: {name}{}", suggestion(near.map(str::to_owned))))
    }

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

    pub(crate) fn bad_value(setting: &Setting, text: &str, source: &SettingSource, problem: &str) -> Self {
        let unit = match setting.unit.to_string() {
            unit if unit.is_empty() => unit,
            unit => format!(" {unit}"),
        };
        let range = setting.kind.range().map(|range| format!("; allowed: {range}{unit}")).unwrap_or_default();
        // An invalid URL may contain credentials.
        let is_url = [remote::URL, remote::ENDPOINT, remote::PROXY].contains(&setting.name);
        let text = if setting.kind == ValueType::Secret || is_url { HIDDEN } else { text };
        Self(format!("{} = {text:?} ({source}): {}{range}", setting.name, lower_first(problem)))
    }

    pub(crate) fn wrong_toml_type(setting: &Setting, found: &str, source: &SettingSource) -> Self {
        let name = setting.name;
        Self(format!(
            "{name} ({source}): a {found} is not valid for this setting of type {}",
            setting.kind.kafka_name()
        ))
    }

    pub(crate) fn duplicate(name: &str, source: &SettingSource, line: usize) -> Self {
        Self(format!("{name} ({source}): already set on line {line}"))
    }

    pub(crate) fn file_syntax(path: &str, line: usize, problem: &str) -> Self {
        Self(format!("{path}:{line}: invalid TOML: {problem}"))
    }

    pub(crate) fn ordering_conflict(low: (&str, &Value), high: (&str, &Value)) -> Self {
        Self(format!(
            "{} = {} exceeds {} = {}: lower the first or raise the second",
            low.0, low.1, high.0, high.1
        ))
    }

    pub(crate) fn heartbeat_too_slow(beat: (&str, &Value), limit: (&str, &Value)) -> Self {
        Self(format!(
            "{} = {} exceeds a third of {} = {}: lower the first or raise the second",
            beat.0, beat.1, limit.0, limit.1
        ))
    }

    pub(crate) fn not_dynamic(name: &str) -> Self {
        Self(format!(
            "Cannot update these configs dynamically: Set({name}). Set it in the configuration file and restart the node."
        ))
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

fn lower_first(text: &str) -> String {
    let mut chars = text.chars();
    match chars.next() {
        Some(first) => first.to_lowercase().chain(chars).collect(),
        None => String::new(),
    }
}
