//! Lists the effective configs of a topic or a broker, with their sources.

use std::process::ExitCode;

use anyhow::bail;
use chronik_client::{Client, ConfigOwner};
use chronik_config::{ConfigSource, HIDDEN, nearest};
use chronik_protocol::messages::describe_configs::DescribeConfigsResourceResult;
use clap::Args;
use serde::Serialize;

use crate::{config_changes, names, output};

const SOURCES: [(ConfigSource, &str); 5] = [
    (ConfigSource::DynamicTopic, "topic"),
    (ConfigSource::DynamicBroker, "node"),
    (ConfigSource::DynamicDefaultBroker, "cluster"),
    (ConfigSource::StaticBroker, "static"),
    (ConfigSource::Default, "default"),
];

/// Selects the configs to show.
#[derive(Args)]
pub struct ConfigFilterArgs {
    /// Names of configs [default: all]
    #[arg(value_name = "CONFIG")]
    configs: Vec<String>,
    /// Only configs that are set somewhere, rather than left at their default
    #[arg(long, conflicts_with = "configs")]
    changed: bool,
}

/// A config with its effective value.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct EffectiveConfig {
    name: String,
    value: Option<String>,
    source: &'static str,
    read_only: bool,
    sensitive: bool,
}

impl EffectiveConfig {
    /// Converts a described config, without its value if that is a secret.
    pub fn new(config: &DescribeConfigsResourceResult) -> Self {
        let source = SOURCES.into_iter().find(|(source, _)| *source as i8 == config.config_source);
        Self {
            name: config.name.to_string(),
            value: config.value.as_deref().filter(|_| !config.is_sensitive).map(str::to_owned),
            source: source.map_or("unknown", |(_, name)| name),
            read_only: config.read_only,
            sensitive: config.is_sensitive,
        }
    }

    /// Returns the name, the source and the value. The value is last, because some are very long.
    pub fn cells(&self) -> [String; 3] {
        let value = if self.sensitive { HIDDEN } else { self.value.as_deref().unwrap_or_default() };
        [self.name.clone(), self.source.to_owned(), config_changes::with_unit(&self.name, value)]
    }
}

impl ConfigFilterArgs {
    /// Returns the selected configs, by name. Fails if a named one does not exist.
    pub fn select(&self, all: &[DescribeConfigsResourceResult]) -> anyhow::Result<Vec<EffectiveConfig>> {
        let known = || all.iter().map(|config| &*config.name);
        if let Some(name) = self.configs.iter().find(|name| !known().any(|known| known == name.as_str())) {
            match nearest(name, known()) {
                Some(near) => bail!("the config {name} does not exist; did you mean {near}?"),
                None => bail!("the config {name} does not exist; omit the name to list all configs"),
            }
        }
        let mut selected: Vec<EffectiveConfig> = all
            .iter()
            .filter(|config| !self.changed || config.config_source != ConfigSource::Default as i8)
            .map(EffectiveConfig::new)
            .filter(|config| self.configs.is_empty() || self.configs.contains(&config.name))
            .collect();
        selected.sort();
        Ok(selected)
    }
}

/// Runs `chronik topic configs`.
pub async fn of_topic(
    is_json: bool,
    client: &Client,
    topic: &str,
    filter: &ConfigFilterArgs,
) -> anyhow::Result<ExitCode> {
    let all = client.configs(ConfigOwner::Topic(topic), None).await;
    let configs = filter.select(&names::with_hint(client, topic, all).await?)?;
    if is_json {
        output::json(&configs);
    } else {
        output::table(["CONFIG", "SOURCE", "VALUE"], configs.iter().map(EffectiveConfig::cells));
    }
    Ok(ExitCode::SUCCESS)
}
