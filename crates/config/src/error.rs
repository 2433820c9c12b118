//! Configuration errors.

use crate::remote_urls;
use crate::setting::{Setting, ValueType};
use crate::sources::SettingSource;
use crate::value::{HIDDEN, Value};

/// An error in one setting, as one line that includes the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub(crate) String);

/// All configuration errors, one per line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", lines(.0))]
pub struct ConfigErrors(pub Vec<ConfigError>);

fn lines(errors: &[ConfigError]) -> String {
    errors.iter().map(|error| error.0.as_str()).collect::<Vec<_>>().join("\n")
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

    pub(crate) fn bad_value(setting: &Setting, text: &str, source: &SettingSource, problem: &str) -> Self {
        let unit = match setting.unit.to_string() {
            unit if unit.is_empty() => unit,
            unit => format!(" {unit}"),
        };
        let range = setting.kind.range().map(|range| format!("; allowed: {range}{unit}")).unwrap_or_default();
        // An invalid URL may contain credentials.
        let is_url = [remote_urls::URL, remote_urls::ENDPOINT, remote_urls::PROXY].contains(&setting.name);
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
}

fn lower_first(text: &str) -> String {
    let mut chars = text.chars();
    match chars.next() {
        Some(first) => first.to_lowercase().chain(chars).collect(),
        None => String::new(),
    }
}
