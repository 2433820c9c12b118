//! States the effect of a config change: the values that replace removed ones, and those that override new ones.
//!
//! The change has succeeded by now, so nothing here fails the command.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_client::{Client, ConfigOwner};
use chronik_config::topic_settings;
use chronik_placement::listed;
use chronik_protocol::messages::describe_configs::DescribeConfigsResourceResult as DescribedConfig;

use crate::config_listing::EffectiveConfig;
use crate::output;

/// How often, and at what interval, a broker is polled until it has applied a removal.
const POLLS_MAX: usize = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A change that the cluster has accepted.
pub struct AcceptedChange<'a> {
    pub owner: ConfigOwner<'a>,
    pub set: &'a [(String, String)],
    pub unset: &'a [String],
    pub is_json: bool,
}

impl AcceptedChange<'_> {
    /// Prints the values that a topic or a group has instead of the removed ones.
    pub async fn report(&self, client: &Client) {
        if !self.unset.is_empty() {
            let configs = self.applied_configs(client, self.owner).await;
            self.replacements(&configs).iter().for_each(|line| self.print(line));
        }
    }

    /// Prints the same for brokers, and warns of values that take precedence. Nodes that agree share a line.
    pub async fn report_for_nodes(&self, client: &Client, nodes: &[NodeId], validate_only: bool) {
        let [mut lines, mut warnings]: [BTreeMap<String, Vec<NodeId>>; 2] = Default::default();
        for &node in nodes {
            let configs = if validate_only {
                client.configs(ConfigOwner::Broker(node), None).await.unwrap_or_default()
            } else {
                let configs = self.applied_configs(client, ConfigOwner::Broker(node)).await;
                self.replacements(&configs)
                    .into_iter()
                    .for_each(|line| lines.entry(line).or_default().push(node));
                configs
            };
            let outranked = self.set.iter().filter_map(|(name, _)| self.outranked(name, node, &configs));
            for warning in outranked.chain(self.own_values(node, &configs)) {
                warnings.entry(warning).or_default().push(node);
            }
        }
        let named =
            |nodes: &[NodeId]| format!("node{} {}", if nodes.len() == 1 { "" } else { "s" }, listed(nodes));
        lines.iter().for_each(|(line, nodes)| self.print(&format!("{line}, on {}", named(nodes))));
        warnings.iter().for_each(|(warning, nodes)| output::warning(&format!("{}: {warning}", named(nodes))));
    }

    fn print(&self, line: &str) {
        if self.is_json { output::note(line) } else { output::line(line) }
    }

    fn removes(&self, config: &DescribedConfig) -> bool {
        self.owner.overrides(config) && self.unset.iter().any(|name| *name == *config.name)
    }

    /// Describes `resource` once the removed values are gone. Otherwise warns, and returns no configs.
    async fn applied_configs(&self, client: &Client, resource: ConfigOwner<'_>) -> Vec<DescribedConfig> {
        let mut reason = "a broker still reports the removed ones".to_owned();
        for _ in 0..POLLS_MAX {
            match client.configs(resource, None).await {
                Ok(configs) if !configs.iter().any(|config| self.removes(config)) => return configs,
                Ok(_) => tokio::time::sleep(POLL_INTERVAL).await,
                Err(error) => {
                    reason = error.to_string();
                    break;
                }
            }
        }
        output::warning(&format!("the change succeeded, but the effective values are unknown: {reason}"));
        Vec::new()
    }

    fn replacements(&self, configs: &[DescribedConfig]) -> Vec<String> {
        let line = |name: &String| {
            let effective = family(name).into_iter().find_map(|member| with_value(configs, member));
            let Some(effective) = effective else {
                return configs
                    .iter()
                    .any(|config| *config.name == **name)
                    .then(|| format!("  {name} has no value"));
            };
            let [name, source, value] = EffectiveConfig::new(effective).cells();
            Some(format!("  {name} = {value}, the {source} value"))
        };
        self.unset.iter().filter_map(line).collect()
    }

    /// Returns a warning if another setting of the family takes precedence over `name`.
    fn outranked(&self, name: &str, node: NodeId, configs: &[DescribedConfig]) -> Option<String> {
        family(name).into_iter().take_while(|member| *member != name).find_map(|member| {
            if self.set.iter().any(|(other, _)| other == member) {
                return Some(format!("{name} has no effect, because {member} takes precedence"));
            }
            let config = with_value(configs, member).filter(|config| !self.removes(config))?;
            let [_, source, value] = EffectiveConfig::new(config).cells();
            let is_own = ConfigOwner::Broker(node).overrides(config);
            let flag = if is_own { format!(" with --node {node}") } else { String::new() };
            Some(format!(
                "{name} has no effect, because the {source} value {member} = {value} takes precedence; set \
                 {member}{flag} instead"
            ))
        })
    }

    /// Returns a warning for each value of `node` that overrides a cluster-wide change.
    fn own_values(&self, node: NodeId, configs: &[DescribedConfig]) -> Vec<String> {
        let is_own =
            |config| self.owner == ConfigOwner::AllBrokers && ConfigOwner::Broker(node).overrides(config);
        let warning = |name| {
            format!(
                "its own value of {name} takes precedence; remove it with `chronik cluster alter --node {node} \
                 --unset {name}`"
            )
        };
        let names = self.set.iter().map(|(name, _)| name).chain(self.unset);
        names.filter(|name| with_value(configs, name).is_some_and(is_own)).map(warning).collect()
    }
}

fn with_value<'a>(configs: &'a [DescribedConfig], name: &str) -> Option<&'a DescribedConfig> {
    configs.iter().find(|config| *config.name == *name && (config.value.is_some() || config.is_sensitive))
}

/// Returns `name` and the settings that express it in other units, in order of precedence.
fn family(name: &str) -> Vec<&str> {
    topic_settings()
        .iter()
        .map(|setting| setting.defaults.iter().map(|default| default.name).collect::<Vec<&str>>())
        .find(|family| family.contains(&name))
        .unwrap_or_else(|| vec![name])
}
