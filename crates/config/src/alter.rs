//! IncrementalAlterConfigs (KIP-339): SET, DELETE, APPEND and SUBTRACT as a list of changes.

use std::collections::{BTreeMap, BTreeSet};

use crate::client_metrics::subscription_setting;
use crate::error::ConfigError;
use crate::group::group_setting;
use crate::node;
use crate::setting::ValueType;
use crate::settings::Settings;
use crate::topic::topic_setting;

/// An operation on one setting, with Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum AlterOp {
    /// Set the value.
    Set = 0,
    /// Reset to the default.
    Delete = 1,
    /// Add the values to a list.
    Append = 2,
    /// Remove the values from a list.
    Subtract = 3,
}

impl AlterOp {
    /// Returns the operation for a wire code.
    pub fn from_code(code: i8) -> Option<Self> {
        [AlterOp::Set, AlterOp::Delete, AlterOp::Append, AlterOp::Subtract]
            .into_iter()
            .find(|op| *op as i8 == code)
    }
}

/// The kind of the altered resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlterScope {
    /// A topic's settings.
    Topic,
    /// A node's settings.
    Node,
    /// A group's configs.
    Group,
    /// The configs of a client metrics subscription.
    ClientMetrics,
}

/// One change: `Some` sets the value, `None` removes it.
pub type SettingChange = (String, Option<String>);

/// Applies `op` with `value` to the setting `name`, whose value is `current`. [`validate_topic`](crate::validate_topic)
/// and [`validate_dynamic`](crate::validate_dynamic) check that the setting exists and that the new value is valid. As
/// in Kafka, deleting an unset setting is not an error, because tools delete every setting that has its default
/// elsewhere.
///
/// # Errors
/// APPEND or SUBTRACT on a setting that is not a list.
pub fn alter(
    scope: AlterScope,
    name: &str,
    op: AlterOp,
    value: &str,
    current: &BTreeMap<String, String>,
    settings: &Settings,
) -> Result<SettingChange, ConfigError> {
    match op {
        AlterOp::Delete => return Ok((name.to_owned(), None)),
        AlterOp::Set => return Ok((name.to_owned(), Some(value.to_owned()))),
        AlterOp::Append | AlterOp::Subtract => {}
    }
    let known = match scope {
        AlterScope::Topic => {
            topic_setting(name).map(|setting| (setting.kind, setting.default_value(settings).to_string()))
        }
        AlterScope::Node => node::setting(name)
            .map(|setting| (setting.kind, settings.get(name).map(ToString::to_string).unwrap_or_default())),
        AlterScope::Group => {
            group_setting(name).map(|setting| (setting.kind, setting.default_value(settings).to_string()))
        }
        AlterScope::ClientMetrics => {
            subscription_setting(name).map(|setting| (setting.kind, setting.default.to_owned()))
        }
    };
    let default = match (scope, known) {
        (_, Some((ValueType::List(_), default))) => default,
        (AlterScope::Node, None) => {
            return Err(ConfigError::conflict(format!("Unknown config name: {name}")));
        }
        _ => {
            let op = if op == AlterOp::Append { "APPEND" } else { "SUBTRACT" };
            return Err(ConfigError::conflict(format!(
                "Can't {op} to key {name} because its type is not LIST."
            )));
        }
    };
    let mut parts = split(current.get(name).unwrap_or(&default));
    let given = split(value);
    if op == AlterOp::Append {
        let mut seen: BTreeSet<String> = parts.iter().cloned().collect();
        parts.extend(given.into_iter().filter(|part| seen.insert(part.clone())));
    } else {
        let given: BTreeSet<String> = given.into_iter().collect();
        parts.retain(|part| !given.contains(part));
    }
    Ok((name.to_owned(), Some(parts.join(","))))
}

fn split(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect()
}

/// Returns `current` with `changes` applied.
pub fn changed(current: &BTreeMap<String, String>, changes: &[SettingChange]) -> BTreeMap<String, String> {
    let mut result = current.clone();
    for (name, value) in changes {
        match value {
            Some(value) => result.insert(name.clone(), value.clone()),
            None => result.remove(name),
        };
    }
    result
}

/// Normalizes a value for storage in the metadata. Validation accepts `True` for a boolean, as Kafka does, but readers
/// of the metadata compare with `true`.
pub fn kept(name: &str, value: &str) -> String {
    let kinds = [
        topic_setting(name).map(|setting| setting.kind),
        node::setting(name).map(|setting| setting.kind),
        group_setting(name).map(|setting| setting.kind),
    ];
    if kinds.contains(&Some(ValueType::Bool)) { value.trim().to_ascii_lowercase() } else { value.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_grow_and_shrink_from_what_is_in_force() {
        let settings = Settings::defaults();
        let none = BTreeMap::new();
        let policy = |op, value, current: &BTreeMap<String, String>| {
            alter(AlterScope::Topic, "cleanup.policy", op, value, current, &settings).unwrap().1.unwrap()
        };
        assert_eq!(policy(AlterOp::Append, "compact", &none), "delete,compact");
        assert_eq!(policy(AlterOp::Append, "delete", &none), "delete");
        let both = BTreeMap::from([("cleanup.policy".to_owned(), "compact,delete".to_owned())]);
        assert_eq!(policy(AlterOp::Subtract, "delete", &both), "compact");
    }

    #[test]
    fn only_lists_do() {
        let settings = Settings::defaults();
        let error = |scope, name, op| {
            alter(scope, name, op, "1", &BTreeMap::new(), &settings).unwrap_err().to_string()
        };
        for (scope, name) in [
            (AlterScope::Topic, "retention.ms"),
            (AlterScope::Topic, "no.such"),
            (AlterScope::Group, "no.such"),
        ] {
            assert_eq!(
                error(scope, name, AlterOp::Append),
                format!("Can't APPEND to key {name} because its type is not LIST.")
            );
        }
        assert_eq!(error(AlterScope::Node, "no.such", AlterOp::Subtract), "Unknown config name: no.such");
    }

    #[test]
    fn delete_goes_back_to_the_default_and_takes_unknown_names() {
        let settings = Settings::defaults();
        let current = BTreeMap::from([("retention.ms".to_owned(), "1".to_owned())]);
        for scope in [AlterScope::Topic, AlterScope::Node, AlterScope::Group] {
            for name in ["retention.ms", "no.such"] {
                let change = alter(scope, name, AlterOp::Delete, "", &current, &settings).unwrap();
                assert_eq!(change, (name.to_owned(), None));
            }
        }
        assert!(changed(&current, &[("retention.ms".to_owned(), None)]).is_empty());
    }
}
