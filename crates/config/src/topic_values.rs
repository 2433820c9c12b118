//! Resolves a topic's effective values from its overrides and the node's settings.

use std::collections::BTreeMap;

use crate::setting::Unit;
use crate::settings::Settings;
use crate::topic::{TopicConfig, TopicSetting, topic_setting};
use crate::value;
use crate::value::{Style, Value};

impl TopicSetting {
    /// Returns the value for topics without an override.
    pub fn default_value(&self, settings: &Settings) -> Value {
        let from_node = self.defaults.iter().find_map(|default| {
            settings.get(default.name).map(|value| convert(value, default.unit, self.unit))
        });
        from_node.or_else(|| self.fallback_value()).unwrap_or(Value::Text(String::new()))
    }

    pub(crate) fn fallback_value(&self) -> Option<Value> {
        value::parse(self.kind, self.unit, self.fallback, Style::Human).ok()
    }
}

/// Converts a number between units of time. Negative numbers (`no limit`) are unchanged.
pub(crate) fn convert(value: &Value, from: Unit, to: Unit) -> Value {
    match (value, from.millis(), to.millis()) {
        (Value::Int(number), Some(from), Some(to)) if *number >= 0 => {
            Value::Int(number.saturating_mul(from) / to)
        }
        _ => value.clone(),
    }
}

impl TopicConfig {
    /// Resolves the configuration of a topic with `overrides`, on a node with `settings`. An unparsable override is
    /// treated as unset: overrides are validated when they are set, so only a change to the table can cause this.
    pub fn resolve(overrides: &BTreeMap<String, String>, settings: &Settings) -> Self {
        Self::from_lookup(|name| lookup(name, overrides, settings))
    }
}

pub(crate) fn lookup(name: &'static str, overrides: &BTreeMap<String, String>, settings: &Settings) -> Value {
    let Some(setting) = topic_setting(name) else { return Value::Text(String::new()) };
    overrides
        .get(name)
        .and_then(|text| setting.parse(text).ok())
        .unwrap_or_else(|| setting.default_value(settings))
}
