//! Topic, broker and group configs, and client metrics subscriptions.

use chronik_base::NodeId;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use chronik_protocol::messages::list_config_resources::ListConfigResourcesRequest;

use crate::{Client, ClientError, To};

/// The config resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SUBSCRIPTION: i8 = 16;
const GROUP: i8 = 32;

/// The DescribeConfigs sources of dynamic values.
const SET_FOR_THE_TOPIC: i8 = 1;
const SET_FOR_THE_BROKER: i8 = 2;
const SET_FOR_ALL_BROKERS: i8 = 3;
const SET_FOR_THE_SUBSCRIPTION: i8 = 7;
const SET_FOR_THE_GROUP: i8 = 8;

/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The resource that configs belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigOwner<'a> {
    /// A topic.
    Topic(&'a str),
    /// One broker.
    Broker(NodeId),
    /// The cluster-wide defaults for brokers.
    AllBrokers,
    /// A group, which need not exist.
    Group(&'a str),
    /// A client metrics subscription (KIP-714). It exists while it has configs.
    Subscription(&'a str),
}

impl ConfigOwner<'_> {
    /// Returns whether a config's value is set for this resource, rather than inherited.
    pub fn overrides(self, config: &DescribeConfigsResourceResult) -> bool {
        let source = match self {
            Self::Topic(_) => SET_FOR_THE_TOPIC,
            Self::Broker(_) => SET_FOR_THE_BROKER,
            Self::AllBrokers => SET_FOR_ALL_BROKERS,
            Self::Group(_) => SET_FOR_THE_GROUP,
            Self::Subscription(_) => SET_FOR_THE_SUBSCRIPTION,
        };
        config.config_source == source
    }

    fn resource(self) -> (i8, Str) {
        match self {
            Self::Topic(name) => (TOPIC, Str::from(name)),
            Self::Broker(id) => (BROKER, Str::from(id.to_string())),
            Self::AllBrokers => (BROKER, Str::EMPTY),
            Self::Group(name) => (GROUP, Str::from(name)),
            Self::Subscription(name) => (SUBSCRIPTION, Str::from(name)),
        }
    }

    fn check(self, code: i16, message: Option<&str>) -> Result<(), ClientError> {
        ClientError::check(code, message, || match self {
            Self::Topic(name) => format!("topic {name}"),
            Self::Broker(id) => format!("broker {id}"),
            Self::AllBrokers => "all brokers".to_owned(),
            Self::Group(name) => format!("group {name}"),
            Self::Subscription(name) => format!("subscription {name}"),
        })
    }
}

impl Client {
    /// Describes the named configs, or all configs, with their sources.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn configs(
        &self,
        of: ConfigOwner<'_>,
        keys: Option<&[&'static str]>,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ClientError> {
        let (resource_type, resource_name) = of.resource();
        let configuration_keys = keys.map(|keys| keys.iter().map(|key| Str::from_static(key)).collect());
        let resource = DescribeConfigsResource { resource_type, resource_name, configuration_keys };
        self.described_configs(of, DescribeConfigsRequest { resources: vec![resource], ..Default::default() })
            .await
    }

    /// Describes all configs, with their documentation and the values that they override (synonyms).
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn documented_configs(
        &self,
        of: ConfigOwner<'_>,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ClientError> {
        let (resource_type, resource_name) = of.resource();
        let resources =
            vec![DescribeConfigsResource { resource_type, resource_name, configuration_keys: None }];
        let request =
            DescribeConfigsRequest { resources, include_synonyms: true, include_documentation: true };
        self.described_configs(of, request).await
    }

    async fn described_configs(
        &self,
        of: ConfigOwner<'_>,
        request: DescribeConfigsRequest,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ClientError> {
        // Only the broker itself knows its static configuration.
        let to = if let ConfigOwner::Broker(id) = of { To::Broker(id) } else { To::Any };
        let response = self.send(to, &request).await?;
        let mut configs = Vec::new();
        for result in response.results {
            of.check(result.error_code, result.error_message.as_deref())?;
            configs.extend(result.configs);
        }
        Ok(configs)
    }

    /// Returns the name and value of each config that is set for a group. Returns none if the principal may not describe
    /// them, or the broker has no group configs.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn group_overrides(&self, group: &str) -> Result<Vec<(String, String)>, ClientError> {
        let configs = match self.configs(ConfigOwner::Group(group), None).await {
            Err(ClientError::Refused { .. }) => Vec::new(),
            configs => configs?,
        };
        let set = configs.iter().filter(|config| config.config_source == SET_FOR_THE_GROUP);
        let pair = |config: &DescribeConfigsResourceResult| {
            (config.name.to_string(), config.value.as_deref().unwrap_or_default().to_owned())
        };
        Ok(set.map(pair).collect())
    }

    /// Lists the groups that have configs. Returns `None` if the broker cannot list them (KIP-1142).
    ///
    /// # Errors
    /// Fails if the request fails or is denied.
    pub async fn configured_groups(&self) -> Result<Option<Vec<String>>, ClientError> {
        let mut lists_groups = false;
        let request = |version| {
            lists_groups = version >= 1;
            ListConfigResourcesRequest { resource_types: vec![GROUP] }
        };
        let response = match self.send_up_to(To::Any, i16::MAX, request).await {
            Err(ClientError::Unsupported { .. }) => return Ok(None),
            response => response?,
        };
        ClientError::check(response.error_code, None, || "cannot list the group configs".to_owned())?;
        let names = response.config_resources.iter().map(|resource| resource.resource_name.to_string());
        Ok(lists_groups.then(|| names.collect()))
    }

    /// Lists the client metrics subscriptions.
    ///
    /// # Errors
    /// Fails if the request fails or is denied.
    pub async fn metrics_subscriptions(&self) -> Result<Vec<String>, ClientError> {
        // Version 0 has no types, and lists only these.
        let request = |version| ListConfigResourcesRequest {
            resource_types: Vec::from_iter((version >= 1).then_some(SUBSCRIPTION)),
        };
        let response = self.send_up_to(To::Any, i16::MAX, request).await?;
        let is_denied = response.error_code == chronik_base::ErrorCode::ClusterAuthorizationFailed.code();
        let remedy = is_denied.then_some("this needs the DescribeConfigs operation on the cluster");
        ClientError::check(response.error_code, remedy, || "cannot list the subscriptions".to_owned())?;
        Ok(response.config_resources.iter().map(|resource| resource.resource_name.to_string()).collect())
    }

    /// Sets some configs and resets others to their defaults, or only validates the change.
    ///
    /// # Errors
    /// Fails if the change is rejected.
    pub async fn alter_configs(
        &self,
        of: ConfigOwner<'_>,
        set: &[(String, String)],
        unset: &[String],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let set = set.iter().map(|(name, value)| (name, SET, Some(Str::from(value))));
        let unset = unset.iter().map(|name| (name, DELETE, None));
        let config = |(name, config_operation, value): (&String, i8, Option<Str>)| AlterableConfig {
            name: Str::from(name),
            config_operation,
            value,
        };
        let (resource_type, resource_name) = of.resource();
        let configs = set.chain(unset).map(config).collect();
        let resource = AlterConfigsResource { resource_type, resource_name, configs };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only };
        let response = self.send(To::Controller, &request).await?;
        response.responses.iter().try_for_each(|result| {
            let is_denied = result.error_code == chronik_base::ErrorCode::ClusterAuthorizationFailed.code();
            let remedy = is_denied.then_some("this needs the AlterConfigs operation on the cluster");
            of.check(result.error_code, remedy.or(result.error_message.as_deref()))
        })
    }
}
