//! The configs of a client metrics subscription (KIP-714, resource type 16).

use std::collections::BTreeMap;

use crate::error::ConfigError;
use crate::setting::{Unit, ValueType};
use crate::value::{self, FromValue, Style, Value};

/// One config of a subscription.
#[derive(Clone, Copy, Debug)]
pub struct SubscriptionSetting {
    /// Kafka's name.
    pub name: &'static str,
    /// The value's type and range.
    pub kind: ValueType,
    pub(crate) default: &'static str,
    pub(crate) doc: &'static str,
}

const INTERVAL: SubscriptionSetting = SubscriptionSetting {
    name: "interval.ms",
    kind: ValueType::Int { min: 100, max: 3_600_000 },
    default: "300000",
    doc: "How often a client pushes its metrics, in milliseconds.",
};
const MATCH: SubscriptionSetting = SubscriptionSetting {
    name: "match",
    kind: ValueType::List(&[]),
    default: "",
    doc: "The clients that the subscription applies to, as SELECTOR=REGEX entries that must all match. If empty, it \
          applies to all clients.",
};
const METRICS: SubscriptionSetting = SubscriptionSetting {
    name: "metrics",
    kind: ValueType::List(&[]),
    default: "",
    doc: "The name prefixes of the metrics to push; * selects all.",
};

pub(crate) static SUBSCRIPTION_SETTINGS: [SubscriptionSetting; 3] = [INTERVAL, MATCH, METRICS];

/// Looks up a config of subscriptions by name.
pub fn subscription_setting(name: &str) -> Option<&'static SubscriptionSetting> {
    SUBSCRIPTION_SETTINGS.iter().find(|setting| setting.name == name)
}

impl SubscriptionSetting {
    pub(crate) fn value(&self, configs: &BTreeMap<String, String>) -> Result<Value, ConfigError> {
        let text = configs.get(self.name).map_or(self.default, String::as_str);
        value::parse(self.kind, Unit::None, text, Style::Kafka)
            .map_err(|problem| ConfigError::topic(self.name, text, &problem))
    }

    fn field<T: FromValue + Default>(&self, configs: &BTreeMap<String, String>) -> Result<T, ConfigError> {
        Ok(T::from_value(Some(&self.value(configs)?)).unwrap_or_default())
    }
}

/// A subscription's configs as plain fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriptionConfig {
    /// `interval.ms`: 100 to 3,600,000.
    pub interval_ms: u32,
    /// `match`: entries that should have the form `SELECTOR=REGEX`.
    pub patterns: Vec<String>,
    /// `metrics`: name prefixes, or `*`.
    pub metrics: Vec<String>,
}

impl SubscriptionConfig {
    /// Parses the configs of a subscription.
    ///
    /// # Errors
    /// A name is unknown, or a value is out of range.
    pub fn parse(configs: &BTreeMap<String, String>) -> Result<Self, ConfigError> {
        if let Some(name) = configs.keys().find(|name| subscription_setting(name).is_none()) {
            return Err(ConfigError::conflict(format!(
                "Unknown client metrics configuration: {name} (use metrics, interval.ms or match)"
            )));
        }
        Ok(Self {
            interval_ms: INTERVAL.field(configs)?,
            patterns: MATCH.field(configs)?,
            metrics: METRICS.field(configs)?,
        })
    }
}
