//! The configs of the source's topics and groups.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ErrorCode;
use chronik_meta::Configs;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
};
use chronik_protocol::messages::list_config_resources::ListConfigResourcesRequest;

use super::access::check_listing;
use super::batches::{BatchQuery, ENTRY_BYTES, ItemRoutes, QueryBatch};
use super::cluster::Source;
use super::error::{ByName, SourceError, SourceErrorKind, SourceResult};

const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 32;

/// The config sources of DescribeConfigs that are not a broker's (KIP-226).
const TOPIC_CONFIG: i8 = 1;
const DEFAULT_CONFIG: i8 = 5;
const GROUP_CONFIG: i8 = 8;

/// A config of a topic at the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceConfig {
    /// The effective value.
    pub value: String,
    /// Where the value is set.
    pub origin: SourceConfigOrigin,
}

/// Where the source sets a topic's config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceConfigOrigin {
    /// On the topic.
    Topic,
    /// On the broker or the cluster.
    Broker,
    /// Nowhere. Kafka also reports this for a value that it derives, as from `log.retention.hours`.
    Default,
}

impl Source {
    /// Returns the configs of each topic, including inherited ones. Those without a value are omitted.
    pub async fn topic_configs(&self, topics: &[&str]) -> ByName<BTreeMap<String, SourceConfig>> {
        let routes: ItemRoutes<String> = topics.iter().map(|name| ((*name).to_owned(), Ok(None))).collect();
        self.query(&TopicConfigsQuery, routes).await
    }

    /// Lists the groups that have overrides.
    ///
    /// # Errors
    /// Fails if the request does; as unsupported before Kafka 4.1.
    pub async fn configured_groups(&self) -> SourceResult<Vec<String>> {
        let request = ListConfigResourcesRequest { resource_types: vec![GROUP_RESOURCE] };
        let (version, response) = self.send_to_any(request).await?;
        if version == 0 {
            return Err(SourceError::new(
                SourceErrorKind::Unsupported,
                "the source lists only client metrics",
            ));
        }
        check_listing(response.error_code, None, "groups with configs", "DescribeConfigs")?;
        let groups = response.config_resources.iter().filter(|one| one.resource_type == GROUP_RESOURCE);
        Ok(groups.map(|one| one.resource_name.to_string()).collect())
    }

    /// Returns the overrides of each group.
    pub async fn group_configs(&self, groups: BTreeSet<String>) -> ByName<Configs> {
        self.query(&GroupConfigsQuery, groups.into_iter().map(|id| (id, Ok(None))).collect()).await
    }
}

fn describe_configs(resource_type: i8, names: &[String]) -> DescribeConfigsRequest {
    let resources = names.iter().map(|name| DescribeConfigsResource {
        resource_type,
        resource_name: Str::from(name),
        configuration_keys: None,
    });
    DescribeConfigsRequest { resources: resources.collect(), ..Default::default() }
}

struct GroupConfigsQuery;

impl BatchQuery for GroupConfigsQuery {
    type Key = String;
    type Value = Configs;
    type Request = DescribeConfigsRequest;

    fn batch_max(_: i16) -> usize {
        500
    }

    fn request(&self, groups: &[String]) -> DescribeConfigsRequest {
        describe_configs(GROUP_RESOURCE, groups)
    }

    fn read(response: DescribeConfigsResponse, batch: &mut QueryBatch<'_, String, Configs>) {
        for found in response.results {
            batch.set(found.resource_name.to_string(), |id| {
                if found.error_code == ErrorCode::GroupAuthorizationFailed.code() {
                    let remedy = "at the source, allow the link's principal DescribeConfigs on the group";
                    return Err(SourceError::new(SourceErrorKind::Rejected(found.error_code), remedy));
                }
                let message = found.error_message.as_deref();
                SourceError::check(found.error_code, message, format_args!("configs of group {id}"))?;
                let overrides = found.configs.iter().filter(|config| config.config_source == GROUP_CONFIG);
                Ok(overrides.filter_map(read_config).map(|(name, config)| (name, config.value)).collect())
            });
        }
    }

    fn memory(configs: &Configs) -> usize {
        configs.iter().map(|(name, value)| ENTRY_BYTES + name.len() + value.len()).sum()
    }
}

struct TopicConfigsQuery;

impl BatchQuery for TopicConfigsQuery {
    type Key = String;
    type Value = BTreeMap<String, SourceConfig>;
    type Request = DescribeConfigsRequest;

    fn batch_max(_: i16) -> usize {
        500
    }

    fn request(&self, topics: &[String]) -> DescribeConfigsRequest {
        describe_configs(TOPIC_RESOURCE, topics)
    }

    fn read(response: DescribeConfigsResponse, batch: &mut QueryBatch<'_, String, Self::Value>) {
        for found in response.results {
            batch.set(found.resource_name.to_string(), |name| {
                let message = found.error_message.as_deref();
                SourceError::check(found.error_code, message, format_args!("configs of topic {name}"))?;
                Ok(found.configs.iter().filter_map(read_config).collect())
            });
        }
    }

    fn memory(configs: &Self::Value) -> usize {
        configs.iter().map(|(name, config)| ENTRY_BYTES + name.len() + config.value.len()).sum()
    }
}

fn read_config(config: &DescribeConfigsResourceResult) -> Option<(String, SourceConfig)> {
    let origin = match config.config_source {
        TOPIC_CONFIG => SourceConfigOrigin::Topic,
        DEFAULT_CONFIG => SourceConfigOrigin::Default,
        _ => SourceConfigOrigin::Broker,
    };
    Some((config.name.to_string(), SourceConfig { value: config.value.as_deref()?.to_owned(), origin }))
}
