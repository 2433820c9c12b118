//! Parses and validates the text of a node setting, whether static or dynamic.

use std::collections::BTreeMap;

use crate::address::{read_addresses, read_advertised, read_hosts, read_listened, read_origins, read_peers};
use crate::container_topic::ContainerTopic;
use crate::error::ConfigError;
use crate::ip_range::IpRange;
use crate::listener_config::ListenerOverride;
use crate::listener_text::{read_advertised_listeners, read_listeners, read_protocols};
use crate::node::setting;
use crate::remote_urls;
use crate::security::Principals;
use crate::setting::{Setting, UpdateMode};
use crate::settings::Settings;
use crate::sources::{Layer, SettingSource};
use crate::typed_value::check_minutes;
use crate::users::ConfiguredUsers;
use crate::value;
use crate::value::{Style, Value};

impl Settings {
    pub(crate) fn read(
        &mut self,
        setting: &Setting,
        text: &str,
        source: SettingSource,
        errors: &mut Vec<ConfigError>,
    ) {
        if text.trim().is_empty() && setting.default.is_none() {
            // For an optional setting, an empty value means unset, so that scripts can pass on an empty variable.
            return;
        }
        match self.read_typed(setting, text) {
            Ok(value) => self.put(setting.name, Layer { source, value }),
            Err(problem) => errors.push(ConfigError::bad_value(setting, text, &source, &problem)),
        }
    }

    /// Parses a per-listener override.
    pub(crate) fn read_own(
        &mut self,
        listener: String,
        setting: &'static Setting,
        text: &str,
        source: SettingSource,
        errors: &mut Vec<ConfigError>,
    ) {
        match self.read_typed(setting, text) {
            Ok(value) => {
                let layer = Layer { source, value };
                self.of_listeners.push(ListenerOverride { listener, setting, layer });
            }
            Err(problem) => errors.push(ConfigError::bad_value(setting, text, &source, &problem)),
        }
    }

    /// Parses a value that may have a unit, and keeps its warning.
    fn read_typed(&mut self, setting: &Setting, text: &str) -> Result<Value, String> {
        self.value_warnings.extend(check_minutes(setting.name, setting.unit, text)?);
        read_value(setting, text, Style::Human)
    }

    /// Returns these settings with the dynamic cluster-wide and per-node values applied. An unparsable entry is
    /// ignored: [`validate_dynamic`] checked it when it was set.
    pub fn with_dynamic(&self, cluster: &BTreeMap<String, String>, node: &BTreeMap<String, String>) -> Self {
        let mut result = self.clone();
        for layers in &mut result.layers {
            layers.retain(|layer| layer.source > SettingSource::DynamicCluster);
        }
        for (source, entries) in
            [(SettingSource::DynamicCluster, cluster), (SettingSource::DynamicNode, node)]
        {
            for (name, text) in entries {
                if let Some(setting) = setting(name)
                    && let Ok(value) = read_value(setting, text, Style::Kafka)
                {
                    result.put(name, Layer { source: source.clone(), value });
                }
            }
        }
        result
    }
}

/// Parses a value, and applies the checks that its type does not express.
fn read_value(setting: &Setting, text: &str, style: Style) -> Result<Value, String> {
    let value = value::parse(setting.kind, setting.unit, text, style)?;
    match (setting.name, &value) {
        ("advertise", Value::Text(address)) => return read_advertised(address).map(Value::Text),
        ("listen", Value::Text(address)) => return read_listened(address).map(Value::Text),
        ("peers", Value::List(parts)) => return read_peers(parts).map(Value::List),
        ("listeners", Value::List(parts)) => return read_listeners(parts).map(Value::List),
        ("advertised.listeners", Value::List(parts)) => {
            return read_advertised_listeners(parts).map(Value::List);
        }
        ("listener.security.protocol.map", Value::List(parts)) => {
            return read_protocols(parts).map(Value::List);
        }
        ("join" | "replication.followers", Value::List(parts)) => {
            return read_addresses(parts).map(Value::List);
        }
        ("proxy.protocol.trusted.addresses", Value::List(parts)) => {
            parts.iter().try_for_each(|part| IpRange::parse(part).map(drop))?;
        }
        ("container.topics", Value::List(parts)) => ContainerTopic::validate(parts)?,
        ("sasl.users", Value::Secret(text)) => return ConfiguredUsers::parse(text.expose()).map(|_| value),
        ("broker.rack", Value::Text(rack)) if rack.len() > i16::MAX as usize => {
            return Err(format!("Kafka's protocol allows at most {} bytes", i16::MAX));
        }
        ("audit.topic", Value::Text(name)) => return read_topic(name).map(Value::Text),
        ("super.users" | "cluster.principals", Value::Text(text)) => {
            return Principals::parse(text).map(|_| value);
        }
        ("http.hosts", Value::List(parts)) => return Ok(Value::List(read_hosts(parts))),
        ("http.cors.origins", Value::List(parts)) => return Ok(Value::List(read_origins(parts))),
        (remote_urls::URL, Value::Text(url)) => remote_urls::check_url(url)?,
        (remote_urls::ENDPOINT, Value::Text(url)) => remote_urls::check_endpoint(url)?,
        (remote_urls::PROXY, Value::Text(url)) => remote_urls::check_proxy(url)?,
        (remote_urls::FOLLOW, Value::Text(source)) => remote_urls::check_follow(source)?,
        (
            "default.replication.factor"
            | "offsets.topic.replication.factor"
            | "transaction.state.log.replication.factor",
            Value::Int(0),
        ) => {
            return Err("Value must be at least 1, or -1 to derive it from the number of nodes".to_owned());
        }
        _ => {}
    }
    Ok(value)
}

/// Validates the name of a topic that clients may write to.
fn read_topic(name: &str) -> Result<String, String> {
    if name.starts_with("__") {
        return Err("names that begin with __ are reserved for internal topics".to_owned());
    }
    chronik_base::topic_name(name)
}

/// Validates dynamic node settings: each name must be known, each setting dynamic, and each value in range.
pub fn validate_dynamic(entries: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    for (name, text) in entries {
        let setting = setting(name).ok_or_else(|| ConfigError::unknown_node_setting(name))?;
        if setting.change == UpdateMode::AtStart {
            return Err(ConfigError::not_dynamic(name));
        }
        read_value(setting, text, Style::Kafka)
            .map_err(|problem| ConfigError::topic(name, text, &problem))?;
    }
    Ok(())
}
