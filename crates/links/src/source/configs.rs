//! The effective configs of the source's topics.

use std::collections::BTreeMap;

use chronik_protocol::Str;
use chronik_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
};

use super::batches::{BatchQuery, ENTRY_BYTES, ItemRoutes, QueryBatch};
use super::cluster::Source;
use super::error::{ByName, SourceError};

const TOPIC_RESOURCE: i8 = 2;

/// The config sources of DescribeConfigs that are not a broker's (KIP-226).
const TOPIC_CONFIG: i8 = 1;
const DEFAULT_CONFIG: i8 = 5;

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
        let resources = topics.iter().map(|name| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: Str::from(name),
            configuration_keys: None,
        });
        DescribeConfigsRequest { resources: resources.collect(), ..Default::default() }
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
