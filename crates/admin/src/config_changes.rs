//! Changes to topic, group and broker configs: parsing `NAME=VALUE`, and stating the value as it was understood.

use chronik_config::{HIDDEN, ValueType, group_setting, readable_value, setting, topic_setting, typed_value};

use crate::{arg_parsers, output};

/// Parts of names that mark a config that this build does not know as a secret.
const SECRET_WORDS: [&str; 6] = ["password", "secret", "jaas", ".key", "token", "credential"];

/// A config to set.
#[derive(Clone)]
pub struct ConfigAssignment {
    name: String,
    /// In the form of Kafka's protocol.
    value: String,
    warning: Option<String>,
}

/// Parses `NAME=VALUE`. Sizes and durations may have a unit.
///
/// # Errors
/// The value is invalid. The broker validates names, text and plain numbers.
pub fn assignment(text: &str) -> Result<ConfigAssignment, String> {
    let (name, value) = arg_parsers::pair(text)
        .ok_or("expected NAME=VALUE, for example retention.ms=86400000 or retention.ms=1d")?;
    let typed = typed_value(&name, &value).map_err(|error| error.to_string())?;
    Ok(ConfigAssignment { name, value: typed.value, warning: typed.warning })
}

/// Prints the warnings about a change, and returns the names and values to set.
pub fn review(set: &[ConfigAssignment], unset: &[String]) -> Vec<(String, String)> {
    set.iter().filter_map(|config| config.warning.as_deref()).for_each(output::warning);
    // Brokers accept any name here.
    for name in unset.iter().filter(|name| value_type(name).is_none()) {
        output::warning(&format!("--unset {name}: Chronik has no such config; check its spelling"));
    }
    set.iter().map(|config| (config.name.clone(), config.value.clone())).collect()
}

/// Prints the values that were set. With JSON on standard output, they go to standard error.
pub fn print(set: &[(String, String)], is_json: bool) {
    let print = if is_json { output::note } else { output::line };
    for (name, value) in set {
        print(&format!("  {name} = {}", with_unit(name, redacted(name, value))));
    }
}

/// Formats a value with its meaning, if it is a size or a duration: `15552000000 (180 days)`.
pub fn with_unit(name: &str, value: &str) -> String {
    readable_value(name, value).map_or_else(|| value.to_owned(), |readable| format!("{value} ({readable})"))
}

/// Replaces a secret value with a placeholder.
pub fn redacted<'a>(name: &str, value: &'a str) -> &'a str {
    let is_secret = match value_type(name) {
        Some(kind) => kind == ValueType::Secret,
        None => SECRET_WORDS.iter().any(|word| name.contains(word)),
    };
    if is_secret { HIDDEN } else { value }
}

fn value_type(name: &str) -> Option<ValueType> {
    topic_setting(name)
        .map(|found| found.kind)
        .or_else(|| group_setting(name).map(|found| found.kind))
        .or_else(|| setting(name).map(|found| found.kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configs_take_units() {
        for (typed, value) in [
            ("retention.ms=7d", "604800000"),
            ("retention.ms=-1", "-1"),
            ("segment.bytes = 64MiB", "67108864"),
            ("cleanup.policy=compact", "compact"),
            ("of.another.broker=1d", "1d"),
        ] {
            assert_eq!(assignment(typed).unwrap().value, value, "{typed}");
        }
        for wrong in ["retention.ms", "=1", "retention.ms=soon", "retention.ms="] {
            assert!(assignment(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_secrets_are_redacted() {
        for name in [
            "ssl.keystore.password",
            "listener.name.a.ssl.keystore.key",
            "listener.name.a.plain.sasl.jaas.config",
        ] {
            assert_eq!(redacted(name, "x"), HIDDEN, "{name}");
        }
        assert_eq!(redacted("schema.validation.key", "true"), "true");
    }
}
