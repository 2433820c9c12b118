//! Config routes: for topics, for one broker, and cluster-wide.

use std::collections::BTreeSet;

use chronik_base::ErrorCode;
use chronik_client::ConfigOwner;
use chronik_client::protocol::messages::describe_configs::DescribeConfigsResourceResult;
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Path, Routes};
use serde::Deserialize;
use serde_json::json;

use super::context::{CLUSTER, ClusterContext, V3State, get, refusal};
use super::resource::{List, V3Resource};
use crate::client::{escaped, numbered as error};
use crate::lenient::Lenient;

const NONE: &str = "The config or its resource does not exist";

/// The routes for one resource type.
struct ConfigRoutes {
    about: &'static str,
    /// The paths for all configs, for one config, and for batch changes.
    paths: [&'static str; 3],
    /// The operation ids of list, show, set, unset and alter.
    ids: [&'static str; 5],
    /// Adds the parameter that names the resource.
    named: fn(Operation) -> Operation,
}

const OF_TOPIC: ConfigRoutes = ConfigRoutes {
    about: "Lists the configs of a topic",
    paths: [
        "/v3/clusters/{cluster_id}/topics/{topic_name}/configs",
        "/v3/clusters/{cluster_id}/topics/{topic_name}/configs/{name}",
        "/v3/clusters/{cluster_id}/topics/{topic_name}/configs:alter",
    ],
    ids: [
        "v3_topic_configs",
        "v3_topic_config",
        "v3_set_topic_config",
        "v3_unset_topic_config",
        "v3_alter_topic_configs",
    ],
    named: |operation| operation.path::<String>("topic_name", "The topic"),
};

const OF_BROKER: ConfigRoutes = ConfigRoutes {
    about: "Lists the configs of a broker",
    paths: [
        "/v3/clusters/{cluster_id}/brokers/{broker_id}/configs",
        "/v3/clusters/{cluster_id}/brokers/{broker_id}/configs/{name}",
        "/v3/clusters/{cluster_id}/brokers/{broker_id}/configs:alter",
    ],
    ids: [
        "v3_broker_configs",
        "v3_broker_config",
        "v3_set_broker_config",
        "v3_unset_broker_config",
        "v3_alter_broker_configs",
    ],
    named: |operation| operation.path::<i32>("broker_id", "The broker id"),
};

const OF_ALL_BROKERS: ConfigRoutes = ConfigRoutes {
    about: "Lists the cluster-wide broker configs",
    paths: [
        "/v3/clusters/{cluster_id}/broker-configs",
        "/v3/clusters/{cluster_id}/broker-configs/{name}",
        "/v3/clusters/{cluster_id}/broker-configs:alter",
    ],
    ids: [
        "v3_cluster_configs",
        "v3_cluster_config",
        "v3_set_cluster_config",
        "v3_unset_cluster_config",
        "v3_alter_cluster_configs",
    ],
    named: |operation| operation,
};

#[derive(Deserialize, JsonSchema)]
struct NewValue {
    value: Option<Lenient<String>>,
}

/// A batch of config changes.
#[derive(Deserialize, JsonSchema)]
struct AlterConfigBatch {
    data: Vec<AlterConfigEntry>,
    /// Only validates the changes.
    #[serde(default)]
    validate_only: Lenient<bool>,
}

#[derive(Deserialize, JsonSchema)]
struct AlterConfigEntry {
    name: String,
    value: Option<Lenient<String>>,
    /// `SET`, or `DELETE` to reset to the default.
    operation: Option<String>,
}

pub(super) fn add(routes: Routes<V3State>) -> Routes<V3State> {
    let path = "/v3/clusters/{cluster_id}/brokers/-/configs";
    let of_each = get(path, "v3_configs_of_each_broker", "Lists the configs of all brokers")
        .responds::<List>("The configs")
        .refuses(404, "Unknown cluster id");
    let path = "/v3/clusters/{cluster_id}/topics/-/configs";
    let of_topics = get(path, "v3_configs_of_each_topic", "Lists the configs of all topics")
        .responds::<List>("The configs, by topic")
        .refuses(404, "Unknown cluster id");
    let routes = routes.add(of_each, list_of_each_broker).add(of_topics, list_of_each_topic);
    [OF_TOPIC, OF_BROKER, OF_ALL_BROKERS].into_iter().fold(routes, |routes, settings| settings.add(routes))
}

impl ConfigRoutes {
    fn add(self, routes: Routes<V3State>) -> Routes<V3State> {
        let Self { about, paths: [all, one, altered], ids, named } = self;
        let [list_id, show_id, set_id, unset_id, alter_id] = ids;
        let get = |path, id, about| named(get(path, id, about)).refuses(404, NONE);
        let change = |method, path, id, about| {
            let operation = Operation::new(method, path, id, about).writes_on_behalf().numbers_errors();
            named(operation.path::<String>("cluster_id", CLUSTER)).refuses(404, NONE)
        };
        let setting = |operation: Operation| operation.path::<String>("name", "The config name");
        routes
            .add(get(all, list_id, about).responds::<List>("The configs"), list)
            .add(setting(get(one, show_id, "Describes a config")).responds::<V3Resource>("The config"), show)
            .add(
                setting(change(Method::PUT, one, set_id, "Sets a config"))
                    .body::<NewValue>("The new value")
                    .responds_empty(204, "The config was set"),
                set,
            )
            .add(
                setting(change(Method::DELETE, one, unset_id, "Resets a config to its default"))
                    .responds_empty(204, "The config was reset"),
                unset,
            )
            .add(
                change(Method::POST, altered, alter_id, "Alters several configs")
                    .body::<AlterConfigBatch>("The changes")
                    .responds_empty(204, "The changes were applied"),
                alter,
            )
    }
}

/// The resource and the config name in a path.
#[derive(Deserialize)]
struct ConfigPath {
    topic_name: Option<String>,
    broker_id: Option<i32>,
    #[serde(default)]
    name: String,
}

impl ConfigPath {
    fn owner(&self) -> ConfigOwner<'_> {
        match (&self.topic_name, self.broker_id) {
            (Some(topic), _) => ConfigOwner::Topic(topic),
            (None, Some(id)) => ConfigOwner::Broker(id),
            (None, None) => ConfigOwner::AllBrokers,
        }
    }

    /// Returns the path of the config list.
    fn path(&self) -> String {
        match self.owner() {
            ConfigOwner::Topic(topic) => format!("/topics/{}/configs", escaped(topic)),
            ConfigOwner::Broker(id) => format!("/brokers/{id}/configs"),
            _ => "/broker-configs".to_owned(),
        }
    }

    async fn read(&self, cluster: &ClusterContext) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
        self.check(cluster)?;
        cluster.client.configs(self.owner(), None).await.map_err(refusal)
    }

    /// Rejects an unknown broker.
    fn check(&self, cluster: &ClusterContext) -> Result<(), ApiError> {
        match self.owner() {
            ConfigOwner::Broker(id) if cluster.metadata.brokers.iter().all(|one| one.node_id != id) => {
                Err(error(404, 404, format!("Broker {id} not found.")))
            }
            _ => Ok(()),
        }
    }

    fn resource(&self, cluster: &ClusterContext, config: &DescribeConfigsResourceResult) -> V3Resource {
        let mut fields = json!({
            "name": &*config.name,
            "value": config.value.as_deref(),
            "is_default": config.config_source == 5,
            "is_read_only": config.read_only,
            "is_sensitive": config.is_sensitive,
            "source": source(config.config_source),
            "synonyms": [],
        });
        let path = format!("{}/{}", self.path(), config.name);
        match self.owner() {
            ConfigOwner::Topic(topic) => {
                fields["topic_name"] = topic.into();
                // A value inherited from the broker also counts as a default.
                fields["is_default"] = (config.config_source != 1).into();
                let names = [("topic", topic), ("config", &*config.name)];
                cluster.resource("KafkaTopicConfig", &path, &names, fields)
            }
            ConfigOwner::Broker(id) => {
                fields["broker_id"] = id.into();
                let id = id.to_string();
                let names = [("broker", id.as_str()), ("config", &*config.name)];
                cluster.resource("KafkaBrokerConfig", &path, &names, fields)
            }
            _ => {
                fields["config_type"] = "BROKER".into();
                cluster.resource("KafkaClusterConfig", &path, &[("broker-config", &*config.name)], fields)
            }
        }
    }

    async fn alter(
        &self,
        cluster: &ClusterContext,
        changes: Vec<AlterConfigEntry>,
        validate_only: bool,
    ) -> Result<StatusCode, ApiError> {
        self.check(cluster)?;
        let (mut set, mut unset) = (Vec::new(), Vec::new());
        for AlterConfigEntry { name, value, operation } in changes {
            let value = value.map(Lenient::get);
            match operation.as_deref().map(str::to_uppercase).as_deref() {
                None | Some("SET") => set.push((name, value.unwrap_or_default())),
                Some("DELETE") => unset.push(name),
                Some(other) => {
                    return Err(error(400, 400, format!("operation is {other:?}: expected SET or DELETE")));
                }
            }
        }
        let altered = cluster.client.alter_configs(self.owner(), &set, &unset, validate_only).await;
        altered.map_err(refusal)?;
        Ok(StatusCode::NO_CONTENT)
    }
}

/// Returns the name of a DescribeConfigs source code.
fn source(code: i8) -> &'static str {
    match code {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        _ => "UNKNOWN",
    }
}

async fn list(cluster: ClusterContext, Path(config_path): Path<ConfigPath>) -> Result<Json<List>, ApiError> {
    let configs = config_path.read(&cluster).await?;
    let data = configs.iter().map(|config| config_path.resource(&cluster, config)).collect();
    let kind = match config_path.owner() {
        ConfigOwner::Topic(_) => "KafkaTopicConfigList",
        ConfigOwner::Broker(_) => "KafkaBrokerConfigList",
        _ => "KafkaClusterConfigList",
    };
    Ok(Json(cluster.list(kind, &config_path.path(), data)))
}

async fn list_of_each_broker(cluster: ClusterContext) -> Result<Json<List>, ApiError> {
    let mut data = Vec::new();
    for broker in &cluster.metadata.brokers {
        let config_path =
            ConfigPath { topic_name: None, broker_id: Some(broker.node_id), name: String::new() };
        data.extend(
            config_path.read(&cluster).await?.iter().map(|config| config_path.resource(&cluster, config)),
        );
    }
    Ok(Json(cluster.list("KafkaBrokerConfigList", "/brokers/-/configs", data)))
}

async fn list_of_each_topic(cluster: ClusterContext) -> Result<Json<List>, ApiError> {
    let metadata = cluster.client.metadata(None, false).await.map_err(refusal)?;
    let names: BTreeSet<&str> = metadata.topics.iter().filter_map(|topic| topic.name.as_deref()).collect();
    let mut data = Vec::new();
    for name in names {
        let config_path =
            ConfigPath { topic_name: Some(name.to_owned()), broker_id: None, name: String::new() };
        match cluster.client.configs(config_path.owner(), None).await {
            Ok(configs) => data.extend(configs.iter().map(|config| config_path.resource(&cluster, config))),
            Err(refused) => match refused.code() {
                // The topic was deleted in the meantime, or the caller may not describe its configs.
                Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::TopicAuthorizationFailed) => {}
                _ => return Err(refusal(refused)),
            },
        }
    }
    Ok(Json(cluster.list("KafkaTopicConfigList", "/topics/-/configs", data)))
}

async fn show(
    cluster: ClusterContext,
    Path(config_path): Path<ConfigPath>,
) -> Result<Json<V3Resource>, ApiError> {
    let configs = config_path.read(&cluster).await?;
    let found = configs.iter().find(|config| *config.name == *config_path.name);
    let found =
        found.ok_or_else(|| error(404, 404, format!("Config {} cannot be found", config_path.name)))?;
    Ok(Json(config_path.resource(&cluster, found)))
}

async fn set(
    cluster: ClusterContext,
    Path(config_path): Path<ConfigPath>,
    Json(new): Json<NewValue>,
) -> Result<StatusCode, ApiError> {
    let change = AlterConfigEntry { name: config_path.name.clone(), value: new.value, operation: None };
    config_path.alter(&cluster, vec![change], false).await
}

async fn unset(cluster: ClusterContext, Path(config_path): Path<ConfigPath>) -> Result<StatusCode, ApiError> {
    let change = AlterConfigEntry {
        name: config_path.name.clone(),
        value: None,
        operation: Some("DELETE".to_owned()),
    };
    config_path.alter(&cluster, vec![change], false).await
}

async fn alter(
    cluster: ClusterContext,
    Path(config_path): Path<ConfigPath>,
    Json(AlterConfigBatch { data, validate_only }): Json<AlterConfigBatch>,
) -> Result<StatusCode, ApiError> {
    config_path.alter(&cluster, data, validate_only.0).await
}
