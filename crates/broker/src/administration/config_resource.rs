//! What has settings that can be asked for and altered, and how a change of them becomes a command.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{ErrorCode, NodeId, TopicId};
use chronik_config::{ConfigChange, ConfigError, Scope, changed, kept, validate_dynamic, validate_topic};
use chronik_meta::{Command, Configs, Image, topic_name_problem};
use chronik_quorum::is_in_maintenance;

use super::Administration;
use crate::refusal::Refusal;

pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
const CLIENT_METRICS: i8 = 16;
pub(crate) const GROUP: i8 = 32;

/// Whose settings are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    /// A topic's.
    Topic(TopicId),
    /// One node's.
    Node(NodeId),
    /// Those altered for all nodes.
    AllNodes,
    /// A consumer group's: there are none here.
    Group,
    /// Those of clients' metrics: there are none here.
    ClientMetrics,
}

impl Resource {
    /// The resource of a request's type and name.
    pub(crate) fn find(
        administration: &Administration,
        image: &Image,
        kind: i8,
        name: &str,
    ) -> Result<Self, Refusal> {
        let bad = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
        match kind {
            TOPIC => match (image.topic(name), topic_name_problem(name)) {
                (Some(topic), _) => Ok(Resource::Topic(topic.id)),
                (None, Some(problem)) => Err(Refusal::new(ErrorCode::InvalidTopicException, problem)),
                (None, None) => Err(Refusal::unknown_topic()),
            },
            BROKER if name.is_empty() => Ok(Resource::AllNodes),
            BROKER => match name.parse::<i32>() {
                Ok(id) if id == administration.node.id || image.broker(id).is_some() => {
                    Ok(Resource::Node(id))
                }
                Ok(id) => bad(format!(
                    "broker {id} is not registered: the registered ones are listed by DescribeCluster"
                )),
                Err(_) => bad(format!("Broker id must be an integer, but it is: {name}")),
            },
            GROUP if name.is_empty() => bad("Default group resources are not allowed.".to_owned()),
            GROUP => Ok(Resource::Group),
            CLIENT_METRICS if name.is_empty() => bad("Subscription name can't be empty".to_owned()),
            CLIENT_METRICS => Ok(Resource::ClientMetrics),
            _ => bad(format!(
                "Resource type {kind} has no settings here: only topics ({TOPIC}) and brokers ({BROKER}) have"
            )),
        }
    }

    pub(crate) fn scope(self) -> Scope {
        match self {
            Resource::Topic(_) => Scope::Topic,
            Resource::Node(_) | Resource::AllNodes => Scope::Node,
            Resource::Group | Resource::ClientMetrics => Scope::Other,
        }
    }

    /// What is set for it now.
    pub(crate) fn current(self, image: &Image) -> Arc<Configs> {
        match self {
            Resource::Topic(id) => {
                image.topic_by_id(&id).map(|topic| topic.configs.clone()).unwrap_or_default()
            }
            Resource::Node(id) => image.broker_configs(id).cloned().unwrap_or_default(),
            Resource::AllNodes => image.default_broker_configs().clone(),
            Resource::Group | Resource::ClientMetrics => Arc::default(),
        }
    }

    /// The error code and message that Kafka's clients expect for this kind of resource.
    fn refusal(self, error: &ConfigError) -> Refusal {
        let code = match self {
            Resource::Topic(_) | Resource::Group => ErrorCode::InvalidConfig,
            Resource::Node(_) | Resource::AllNodes | Resource::ClientMetrics => ErrorCode::InvalidRequest,
        };
        Refusal::new(code, error.to_string())
    }

    /// Validates changes of `cordoned.log.dirs` and `maintenance.mode`.
    fn check_per_broker(
        self,
        administration: &Administration,
        image: &Image,
        changes: &[ConfigChange],
    ) -> Result<(), String> {
        for (name, value) in changes {
            match (name.as_str(), value.as_deref(), self) {
                ("cordoned.log.dirs" | "maintenance.mode", Some(_), Resource::AllNodes) => {
                    return Err(format!(
                        "Cannot update {name} at default cluster level, broker id must be specified."
                    ));
                }
                ("cordoned.log.dirs", Some(value), Resource::Node(id)) if value.trim() != "*" => {
                    // Only the broker itself knows its directory. Kafka's clients send the request there.
                    let node = &administration.node;
                    let own = std::path::absolute(&node.data_path).ok().filter(|_| id == node.id);
                    let is_own = |entry: &str| own.is_some() && std::path::absolute(entry).ok() == own;
                    if !value.split(',').map(str::trim).all(|entry| entry.is_empty() || is_own(entry)) {
                        let directory = own.map(|own| format!(", or its data directory {}", own.display()));
                        return Err(format!(
                            "cordoned.log.dirs of broker {id} must be *{}.",
                            directory
                                .unwrap_or_else(|| ", unless the request is sent to that broker".to_owned())
                        ));
                    }
                }
                ("maintenance.mode", Some("true"), Resource::Node(id)) => {
                    // Two such brokers would pass leadership back and forth.
                    let mut others = image.brokers().map(|broker| broker.id).filter(|other| *other != id);
                    if let Some(other) = others.find(|other| is_in_maintenance(image, *other)) {
                        return Err(format!(
                            "Broker {other} is in maintenance, and only one broker can be: run \
                             `chronik cluster maintenance disable {other}` first."
                        ));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks the settings as they would be, and gives the command that makes the changes; none if there is
    /// nothing to change. It is refused if somebody else changes the same settings first.
    pub(crate) fn command(
        self,
        administration: &Administration,
        image: &Image,
        changes: Vec<ConfigChange>,
    ) -> Result<Option<Command>, Refusal> {
        let as_kept = |(name, value): ConfigChange| {
            let value = value.map(|value| kept(&name, &value));
            (name, value)
        };
        let changes: Vec<ConfigChange> = changes.into_iter().map(as_kept).collect();
        let next = changed(&self.current(image), &changes);
        let settings = &administration.settings.now().settings;
        let refuse = |error: ConfigError| self.refusal(&error);
        match self {
            Resource::Topic(topic) => {
                validate_topic(&next, settings).map_err(refuse)?;
                Ok(Some(image.bind(Command::AlterTopicConfigs { topic, changes })))
            }
            Resource::Group | Resource::ClientMetrics => match next.keys().next() {
                None => Ok(None),
                Some(name) if self == Resource::Group => {
                    let message = format!(
                        "Unknown group config name: {name} (groups that have settings, KIP-848, are not served yet)"
                    );
                    Err(Refusal::new(ErrorCode::InvalidConfig, message))
                }
                Some(name) => {
                    let message = format!(
                        "Unknown client metrics configuration: {name} (metrics of clients are not taken yet)"
                    );
                    Err(Refusal::new(ErrorCode::InvalidRequest, message))
                }
            },
            Resource::Node(_) | Resource::AllNodes => {
                validate_dynamic(&next).map_err(refuse)?;
                self.check_per_broker(administration, image, &changes)
                    .map_err(|message| Refusal::new(ErrorCode::InvalidRequest, message))?;
                let (cluster, own, node) = match self {
                    Resource::Node(id) => (image.default_broker_configs().clone(), Arc::new(next), Some(id)),
                    _ => {
                        let own = Resource::Node(administration.node.id).current(image);
                        (Arc::new(next), own, None)
                    }
                };
                // Topics without settings of their own take the node's, so these must fit together too.
                // Another node's settings file isn't known here; this node's stands in for it.
                let settings = settings.with_dynamic(&cluster, &own);
                validate_topic(&BTreeMap::new(), &settings).map_err(refuse)?;
                Ok(Some(image.bind(Command::AlterBrokerConfigs { broker: node, changes })))
            }
        }
    }
}
