//! DescribeConfigs results for each resource type: every setting with its value, source and synonyms (KIP-226,
//! KIP-569).

use std::collections::BTreeMap;

use crate::client_metrics::{SUBSCRIPTION_SETTINGS, SubscriptionSetting};
use crate::group::{GroupDefault, GroupSetting, group_settings};
use crate::listener_config::ListenerConfig;
use crate::node;
use crate::setting::{Setting, UpdateMode, ValueType};
use crate::settings::Settings;
use crate::sources::SettingSource;
use crate::topic::{TopicSetting, topic_settings};
use crate::value::Value;

/// The source of a configured value, with Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    /// A topic-level override.
    DynamicTopic = 1,
    /// A dynamic per-broker value.
    DynamicBroker = 2,
    /// A dynamic cluster-wide default.
    DynamicDefaultBroker = 3,
    /// The node's flags, environment or file.
    StaticBroker = 4,
    /// The setting has its default.
    Default = 5,
    /// A config of a client metrics subscription.
    DynamicClientMetrics = 7,
    /// A group-level override.
    DynamicGroup = 8,
}

impl From<&SettingSource> for ConfigSource {
    fn from(source: &SettingSource) -> Self {
        match source {
            SettingSource::DynamicNode => ConfigSource::DynamicBroker,
            SettingSource::DynamicCluster => ConfigSource::DynamicDefaultBroker,
            SettingSource::Flag
            | SettingSource::Environment
            | SettingSource::KafkaVariable(_)
            | SettingSource::File { .. } => ConfigSource::StaticBroker,
            SettingSource::MemoryLimit(_) | SettingSource::Default => ConfigSource::Default,
        }
    }
}

/// One setting in a DescribeConfigs response.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedSetting {
    /// The setting's name.
    pub name: &'static str,
    /// The value, or `None` if it is unset.
    pub value: Option<String>,
    /// True if the setting cannot be changed dynamically.
    pub read_only: bool,
    /// True for a secret, whose value is omitted.
    pub is_sensitive: bool,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// The values that were set, the effective one first.
    pub synonyms: Vec<Synonym>,
    /// The type code: see [`ValueType::describe_configs_type`](crate::ValueType::describe_configs_type).
    pub config_type: i8,
    /// The setting's description.
    pub documentation: &'static str,
}

/// A value of the setting, or of another setting that provides its default.
#[derive(Clone, Debug, PartialEq)]
pub struct Synonym {
    /// The name of the setting.
    pub name: &'static str,
    /// The value.
    pub value: String,
    /// The source of the value.
    pub source: ConfigSource,
}

/// Describes every setting of a topic with `overrides`, on a node with `settings`.
pub fn describe_topic(overrides: &BTreeMap<String, String>, settings: &Settings) -> Vec<DescribedSetting> {
    topic_settings().iter().map(|setting| describe_topic_setting(setting, overrides, settings)).collect()
}

fn describe_topic_setting(
    setting: &TopicSetting,
    overrides: &BTreeMap<String, String>,
    settings: &Settings,
) -> DescribedSetting {
    let mut synonyms: Vec<Synonym> = Vec::new();
    let own = overrides.get(setting.name).and_then(|text| match setting.parse(text).ok()? {
        // Languages format floating-point numbers differently, and tools compare the text with what they set.
        Value::Double(_) => Some(text.trim().to_owned()),
        value => Some(value.to_string()),
    });
    if let Some(value) = &own {
        synonyms.push(Synonym {
            name: setting.name,
            value: value.clone(),
            source: ConfigSource::DynamicTopic,
        });
    }
    for default in setting.defaults {
        for layer in settings.layers(default.name) {
            let source = ConfigSource::from(&layer.source);
            synonyms.push(Synonym { name: default.name, value: layer.value.to_string(), source });
        }
    }
    let value = own.unwrap_or_else(|| setting.default_value(settings).to_string());
    describe_dynamic(setting.name, setting.kind, setting.doc.trim_start(), Some(value), synonyms)
}

/// Describes the configs of a group with `overrides`, on a node with `settings`.
pub fn describe_group(overrides: &BTreeMap<String, String>, settings: &Settings) -> Vec<DescribedSetting> {
    let describe = |setting: &GroupSetting| {
        let value = setting.effective(overrides, settings).to_string();
        let mut synonyms = Vec::new();
        if overrides.contains_key(setting.name) {
            synonyms.push(Synonym {
                name: setting.name,
                value: value.clone(),
                source: ConfigSource::DynamicGroup,
            });
        }
        if let GroupDefault::Node(name) = setting.default {
            synonyms.extend(settings.layers(name).iter().map(|layer| Synonym {
                name,
                value: layer.value.to_string(),
                source: ConfigSource::from(&layer.source),
            }));
        }
        describe_dynamic(setting.name, setting.kind, setting.doc.trim_start(), Some(value), synonyms)
    };
    let listed =
        group_settings().iter().filter(|setting| !setting.internal || overrides.contains_key(setting.name));
    listed.map(describe).collect()
}

/// Describes the configs of a client metrics subscription.
pub fn describe_subscription(configs: &BTreeMap<String, String>) -> Vec<DescribedSetting> {
    let describe = |setting: &SubscriptionSetting| {
        let value = setting.value(configs).ok().map(|value| value.to_string());
        let own = value.clone().filter(|_| configs.contains_key(setting.name));
        let own = own.map(|value| Synonym {
            name: setting.name,
            value,
            source: ConfigSource::DynamicClientMetrics,
        });
        describe_dynamic(setting.name, setting.kind, setting.doc, value, own.into_iter().collect())
    };
    SUBSCRIPTION_SETTINGS.iter().map(describe).collect()
}

/// Describes a setting that can be altered and is not secret. Its source is that of the first synonym.
fn describe_dynamic(
    name: &'static str,
    kind: ValueType,
    documentation: &'static str,
    value: Option<String>,
    synonyms: Vec<Synonym>,
) -> DescribedSetting {
    DescribedSetting {
        name,
        value,
        read_only: false,
        is_sensitive: false,
        source: synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source),
        synonyms,
        config_type: kind.describe_configs_type(),
        documentation,
    }
}

/// Limits that Kafka reports only when they are set. Cruise Control deletes the ones that it set, and then waits until
/// they are no longer reported.
const REPORTED_ONLY_IF_SET: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Describes every setting of a node, including those that tools look up under Kafka's names.
pub fn describe_node(settings: &Settings) -> Vec<DescribedSetting> {
    let kafka_entries: Vec<_> = describe_with_kafka_names(settings).collect();
    let has_kafka_form = |name: &str| kafka_entries.iter().any(|entry| entry.name == name);
    let is_omitted =
        |name: &str| REPORTED_ONLY_IF_SET.contains(&name) && *settings.source(name) == SettingSource::Default;
    let own =
        node::settings().iter().filter(|setting| !has_kafka_form(setting.name) && !is_omitted(setting.name));
    let own: Vec<_> = own.map(|setting| describe_node_setting(setting, settings)).collect();
    let deprecated = node::settings().iter().filter_map(Setting::deprecated);
    let deprecated = deprecated.map(|setting| describe_node_setting(&setting, settings));
    own.into_iter().chain(kafka_entries).chain(deprecated).collect()
}

/// Describes settings that have another name in Chronik, or are unset, with Kafka's names and formats. They are
/// read-only.
fn describe_with_kafka_names(settings: &Settings) -> impl Iterator<Item = DescribedSetting> {
    let get = |name| settings.get(name).map(ToString::to_string).filter(|value| !value.is_empty());
    let is = |name, value: &str| get(name).as_deref() == Some(value);
    let protocol = match (is("security", "required"), is("tls.required", "true")) {
        (false, false) => "PLAINTEXT",
        (false, true) => "SSL",
        (true, false) => "SASL_PLAINTEXT",
        (true, true) => "SASL_SSL",
    };
    let named = |address: fn(&ListenerConfig) -> &str| {
        let listeners = settings.listeners().iter().map(|listener| {
            let name = listener.name.as_deref().unwrap_or(protocol);
            format!("{name}://{}", address(listener))
        });
        Some(listeners.collect::<Vec<_>>().join(","))
    };
    let entries = [
        ("broker.id", "node.id", get("node.id")),
        ("listeners", "listen", named(|listener| &listener.listen)),
        (
            "advertised.listeners",
            "advertise",
            named(|listener| listener.advertise.as_ref().unwrap_or(&listener.listen)),
        ),
        ("log.dirs", "data.dir", Some(settings.log_dirs().join(",")).filter(|dirs| !dirs.is_empty())),
    ];
    entries.into_iter().filter_map(|(name, here, value)| {
        let setting = node::settings().iter().find(|setting| setting.name == here)?;
        let described = describe_node_setting(setting, settings);
        // Static even if it is a default here: a Kafka broker gets these from its file, and client test suites expect
        // that.
        let source = ConfigSource::StaticBroker;
        Some(DescribedSetting { name, value, read_only: true, source, synonyms: Vec::new(), ..described })
    })
}

/// Describes the dynamic cluster-wide defaults (`cluster`), which belong to the broker resource with an empty name.
pub fn describe_cluster_defaults(cluster: &BTreeMap<String, String>) -> Vec<DescribedSetting> {
    let settings = Settings::defaults().with_dynamic(cluster, &BTreeMap::new());
    node::settings()
        .iter()
        .filter(|setting| cluster.contains_key(setting.name))
        .map(|setting| describe_node_setting(setting, &settings))
        .collect()
}

fn describe_node_setting(setting: &Setting, settings: &Settings) -> DescribedSetting {
    let is_sensitive = setting.kind == ValueType::Secret;
    let synonyms: Vec<Synonym> = settings
        .layers(setting.name)
        .iter()
        .map(|layer| Synonym {
            name: setting.name,
            value: layer.value.redacted(),
            source: ConfigSource::from(&layer.source),
        })
        .collect();
    DescribedSetting {
        name: setting.name,
        value: settings.get(setting.name).filter(|_| !is_sensitive).map(|value| value.redacted()),
        read_only: setting.change == UpdateMode::AtStart,
        is_sensitive,
        source: ConfigSource::from(settings.source(setting.name)),
        synonyms,
        config_type: setting.kind.describe_configs_type(),
        documentation: setting.doc.trim_start(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tools_find_listeners_and_directories_under_names_of_kafka() {
        let described = describe_node(&Settings::defaults());
        let value = |name| {
            let found: Vec<_> = described.iter().filter(|setting| setting.name == name).collect();
            assert_eq!(found.len(), 1, "{name}");
            assert!(found[0].read_only);
            found[0].value.clone().unwrap()
        };
        assert_eq!(value("advertised.listeners"), "PLAINTEXT://127.0.0.1:9092");
        assert_eq!(value("listeners"), "PLAINTEXT://127.0.0.1:9092");
        assert_eq!(value("log.dirs"), "./chronik-data");
        assert_eq!(value("broker.id"), "1");
        let secured = Settings::from_pairs(&[("security", "required"), ("tls.required", "true")]).unwrap();
        let listeners = describe_node(&secured).into_iter().find(|setting| setting.name == "listeners");
        assert_eq!(listeners.unwrap().value.as_deref(), Some("SASL_SSL://127.0.0.1:9092"));
    }

    #[test]
    fn a_topics_setting_has_its_nodes_as_synonyms() {
        let settings = Settings::from_pairs(&[("log.retention.minutes", "5")]).unwrap();
        let overrides = BTreeMap::from([("cleanup.policy".to_owned(), "compact".to_owned())]);
        let described = describe_topic(&overrides, &settings);
        let find = |name| described.iter().find(|entry| entry.name == name).unwrap();
        let policy = find("cleanup.policy");
        assert_eq!((policy.value.as_deref(), policy.source), (Some("compact"), ConfigSource::DynamicTopic));
        assert_eq!(policy.synonyms.len(), 2);
        let retention = find("retention.ms");
        assert_eq!(
            (retention.value.as_deref(), retention.source),
            (Some("300000"), ConfigSource::StaticBroker)
        );
        let synonyms: Vec<_> =
            retention.synonyms.iter().map(|s| (s.name, s.value.as_str(), s.source as i8)).collect();
        assert_eq!(synonyms, [("log.retention.minutes", "5", 4), ("log.retention.hours", "168", 5)]);
        assert_eq!(find("segment.bytes").source, ConfigSource::Default);
    }

    #[test]
    fn a_fraction_is_reported_as_it_was_set() {
        let ratio = "min.cleanable.dirty.ratio";
        // The formats of Java, Go with two digits, manual input and YAML.
        for text in ["1.0E-4", "0.50", "0.0001", "0"] {
            let overrides = BTreeMap::from([(ratio.to_owned(), text.to_owned())]);
            let described = describe_topic(&overrides, &Settings::defaults());
            let entry = described.iter().find(|entry| entry.name == ratio).unwrap();
            assert_eq!((entry.value.as_deref(), entry.synonyms[0].value.as_str()), (Some(text), text));
        }
    }

    #[test]
    fn limits_of_reassignments_are_there_while_they_are_set() {
        let rate = "leader.replication.throttled.rate";
        let value = |own: &[(&str, &str)]| {
            let own: BTreeMap<String, String> =
                own.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            let described = describe_node(&Settings::defaults().with_dynamic(&BTreeMap::new(), &own));
            described.into_iter().find(|entry| entry.name == rate).and_then(|entry| entry.value)
        };
        assert_eq!(value(&[(rate, "1000")]).as_deref(), Some("1000"));
        assert_eq!(value(&[]), None);
    }

    #[test]
    fn static_settings_are_read_only() {
        let described = describe_node(&Settings::defaults());
        let find = |name| described.iter().find(|entry| entry.name == name).unwrap();
        assert!(find("listen").read_only);
        assert!(!find("log.retention.ms").read_only);
        assert_eq!(find("log.retention.ms").value, None);
        let cluster = BTreeMap::from([("num.partitions".to_owned(), "3".to_owned())]);
        assert_eq!(describe_cluster_defaults(&cluster).len(), 1);
    }
}
