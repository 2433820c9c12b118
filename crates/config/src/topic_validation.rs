//! Validates a topic's configuration.

use std::collections::BTreeMap;

use crate::error::ConfigError;
use crate::remote::validate_tiered_topic;
use crate::search_schema::SearchSchema;
use crate::settings::Settings;
use crate::suggest::{nearest, suggestion};
use crate::topic::{self, TopicConfig, topic_setting};

/// Validates the configuration of a topic that is created or altered, as Kafka does: every name is known, every value
/// is in range, and no two values conflict. The error is the `INVALID_CONFIG` message.
pub fn validate_topic(overrides: &BTreeMap<String, String>, settings: &Settings) -> Result<(), ConfigError> {
    for (name, text) in overrides {
        let setting = topic_setting(name).ok_or_else(|| ConfigError::unknown_topic_setting(name))?;
        setting.parse(text)?;
    }
    let config = TopicConfig::resolve(overrides, settings);
    if config.min_compaction_lag_ms > config.max_compaction_lag_ms {
        return Err(ConfigError::conflict(format!(
            "conflict topic config setting min.compaction.lag.ms ({}) > max.compaction.lag.ms ({})",
            config.min_compaction_lag_ms, config.max_compaction_lag_ms
        )));
    }
    if config.compression_gzip_level == 0 {
        return Err(ConfigError::topic(
            "compression.gzip.level",
            "0",
            "Value must be between 1 and 9 or equal to -1",
        ));
    }
    for (name, replicas) in [
        ("follower.replication.throttled.replicas", &config.follower_replication_throttled_replicas),
        ("leader.replication.throttled.replicas", &config.leader_replication_throttled_replicas),
    ] {
        if !replicas.iter().all(|replica| names_replica(replica)) && *replicas != ["*"] {
            let problem = "must be * or a list of PARTITION:BROKER,PARTITION:BROKER,…";
            return Err(ConfigError::topic(name, &replicas.join(","), problem));
        }
    }
    if let Err(problem) = SearchSchema::parse(&config.search_schema) {
        return Err(ConfigError::topic("search.schema", &config.search_schema, &problem));
    }
    if config.remote_storage_enable {
        validate_tiered_topic(&config, settings)?;
    }
    Ok(())
}

/// True for `PARTITION:BROKER`.
fn names_replica(text: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    text.split_once(':').is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
}

impl ConfigError {
    pub(crate) fn unknown_topic_setting(name: &str) -> Self {
        let near = nearest(name, topic::topic_settings().iter().map(|setting| setting.name));
        Self(format!("Unknown topic config name: {name}{}", suggestion(near.map(str::to_owned))))
    }
}
