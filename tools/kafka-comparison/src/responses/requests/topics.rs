//! Requests for topics and their configs.

use chronik_base::Random;
use chronik_kafka_comparison::ANY_VERSION;
use chronik_protocol::messages::alter_configs::{self, AlterConfigsRequest};
use chronik_protocol::messages::create_partitions::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use chronik_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use chronik_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use chronik_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use chronik_protocol::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, TopicRequest,
};
use chronik_protocol::messages::incremental_alter_configs::{self, IncrementalAlterConfigsRequest};
use chronik_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};

use super::{TOPICS, any_topic, name, pick, several, some};
use crate::namespace::Namespace;
use crate::template::RequestTemplate;

const TOPIC: i8 = 2;
/// An invalid resource type.
const NO_TYPE: i8 = 3;
/// Before this version, Metadata always creates missing topics.
const OPTIONAL_CREATION_FROM: i16 = 4;
const METADATA_BY_ID_FROM: i16 = 12;
const DELETE_BY_ID_FROM: i16 = 6;
/// The broker's id, and an unknown one.
const NODES: [i32; 4] = [1, 1, 1, 2];

/// Valid and invalid topic configs.
const SETTINGS: &[(&str, &str)] = &[
    ("retention.ms", "-1"),
    ("retention.ms", "900000000000"),
    ("retention.ms", "-2"),
    ("retention.ms", "soon"),
    ("retention.ms", ""),
    ("retention.bytes", "1000000"),
    ("cleanup.policy", "compact"),
    ("cleanup.policy", "compact,delete"),
    ("cleanup.policy", " delete , compact "),
    ("cleanup.policy", "keep"),
    ("cleanup.policy", ""),
    ("max.message.bytes", "300"),
    ("max.message.bytes", "-1"),
    ("min.insync.replicas", "1"),
    ("min.insync.replicas", "2"),
    ("min.insync.replicas", "0"),
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.type", "Createtime"),
    ("message.timestamp.before.max.ms", "1000"),
    ("message.timestamp.after.max.ms", "1000"),
    ("message.timestamp.after.max.ms", "-5"),
    ("compression.type", "producer"),
    ("compression.type", "lz5"),
    ("segment.bytes", "1048576"),
    ("segment.bytes", "10"),
    ("segment.ms", "0"),
    ("unclean.leader.election.enable", "TRUE"),
    ("unclean.leader.election.enable", "maybe"),
    ("min.cleanable.dirty.ratio", "0.3"),
    ("min.cleanable.dirty.ratio", "1.3"),
    ("delete.retention.ms", "5"),
    ("no.such.setting", "1"),
    ("", "1"),
];

fn setting(random: &mut Random) -> (&'static str, Option<&'static str>) {
    let (name, value) = pick(random, SETTINGS);
    (name, (!random.one_in(15)).then_some(value))
}

pub fn create(random: &mut Random) -> RequestTemplate {
    let topics = several(random, 2, |random| {
        let assignments = if random.one_in(6) {
            several(random, 2, |random| {
                (random.below(2) as i32, several(random, 2, |random| pick(random, &NODES)))
            })
        } else {
            Vec::new()
        };
        let is_assigned = !assignments.is_empty() && !random.one_in(5);
        let partitions = if is_assigned { -1 } else { pick(random, &[1, 1, 2, 2, 3, -1, 0, -2]) };
        let replicas = if is_assigned { -1 } else { pick(random, &[1, 1, 1, 1, 1, -1, 0, 2]) };
        let settings = if random.one_in(2) { Vec::new() } else { several(random, 2, setting) };
        (any_topic(random), partitions, replicas, assignments, settings)
    });
    let validate_only = random.one_in(8);
    let make = move |namespace: &Namespace| CreateTopicsRequest {
        topics: topics
            .iter()
            .map(|(name, partitions, replicas, assignments, settings)| CreatableTopic {
                name: namespace.name(name),
                num_partitions: *partitions,
                replication_factor: *replicas,
                assignments: assignments
                    .iter()
                    .map(|(partition_index, broker_ids)| CreatableReplicaAssignment {
                        partition_index: *partition_index,
                        broker_ids: broker_ids.clone(),
                    })
                    .collect(),
                configs: settings
                    .iter()
                    .map(|(name, value)| CreatableTopicConfig {
                        name: (*name).into(),
                        value: value.map(Into::into),
                    })
                    .collect(),
            })
            .collect(),
        timeout_ms: 10_000,
        validate_only,
    };
    RequestTemplate::new(ANY_VERSION, make, |response, namespace| {
        response.topics.iter().for_each(|topic| namespace.learn_topic(&topic.name, topic.topic_id));
    })
}

pub fn delete(random: &mut Random) -> RequestTemplate {
    let names = several(random, 2, |random| name(random, &TOPICS));
    let by_id = random.one_in(3);
    let both = random.one_in(10);
    let versions = if by_id || both { DELETE_BY_ID_FROM..=i16::MAX } else { ANY_VERSION };
    let make = move |namespace: &Namespace| DeleteTopicsRequest {
        topics: names
            .iter()
            .map(|name| DeleteTopicState {
                name: (!by_id || both).then(|| namespace.name(name)),
                topic_id: if by_id || both { namespace.topic_id(name) } else { Default::default() },
            })
            .collect(),
        topic_names: names.iter().map(|name| namespace.name(name)).collect(),
        timeout_ms: 10_000,
        force: false,
    };
    RequestTemplate::new(versions, make, |_, _| {})
}

pub fn create_partitions(random: &mut Random) -> RequestTemplate {
    let topics = several(random, 2, |random| {
        let assignments = random
            .one_in(4)
            .then(|| several(random, 2, |random| several(random, 2, |random| pick(random, &NODES))));
        (name(random, &TOPICS), pick(random, &[1, 2, 3, 3, 4, 0, -1]), assignments)
    });
    let validate_only = random.one_in(5);
    let make = move |namespace: &Namespace| CreatePartitionsRequest {
        topics: topics
            .iter()
            .map(|(name, count, assignments)| CreatePartitionsTopic {
                name: namespace.name(name),
                count: *count,
                assignments: assignments.as_ref().map(|all| {
                    all.iter()
                        .map(|broker_ids| CreatePartitionsAssignment { broker_ids: broker_ids.clone() })
                        .collect()
                }),
            })
            .collect(),
        timeout_ms: 10_000,
        validate_only,
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn metadata(random: &mut Random) -> RequestTemplate {
    let names = several(random, 3, any_topic);
    let by_id = random.one_in(3);
    let operations = random.one_in(2);
    let make = move |namespace: &Namespace| MetadataRequest {
        topics: Some(
            names
                .iter()
                .map(|name| MetadataRequestTopic {
                    name: (!by_id).then(|| namespace.name(name)),
                    topic_id: if by_id { namespace.topic_id(name) } else { Default::default() },
                })
                .collect(),
        ),
        allow_auto_topic_creation: false,
        include_cluster_authorized_operations: operations,
        include_topic_authorized_operations: operations,
    };
    let first = if by_id { METADATA_BY_ID_FROM } else { OPTIONAL_CREATION_FROM };
    RequestTemplate::new(first..=i16::MAX, make, |_, _| {})
}

pub fn describe_partitions(random: &mut Random) -> RequestTemplate {
    // An empty list would match all topics, including those of other histories.
    let names = some(random, 3, any_topic);
    let limit = pick(random, &[2000, 2000, 1, 2, 0, -1]);
    let cursor = random.one_in(4).then(|| (name(random, &TOPICS), pick(random, &[0, 0, 1, 5, -1])));
    let make = move |namespace: &Namespace| DescribeTopicPartitionsRequest {
        topics: names.iter().map(|topic| TopicRequest { name: namespace.name(topic) }).collect(),
        response_partition_limit: limit,
        cursor: cursor
            .map(|(topic, partition_index)| Cursor { topic_name: namespace.name(topic), partition_index }),
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn incremental_alter_configs(random: &mut Random) -> RequestTemplate {
    let resources = several(random, 2, |random| {
        let changes = several(random, 3, |random| (setting(random), pick(random, &[0, 0, 0, 1, 2, 3, 4])));
        (pick(random, &[TOPIC, TOPIC, TOPIC, TOPIC, NO_TYPE]), name(random, &TOPICS), changes)
    });
    let validate_only = random.one_in(6);
    let make = move |namespace: &Namespace| IncrementalAlterConfigsRequest {
        resources: resources
            .iter()
            .map(|(resource_type, name, changes)| incremental_alter_configs::AlterConfigsResource {
                resource_type: *resource_type,
                resource_name: namespace.name(name),
                configs: changes
                    .iter()
                    .map(|((name, value), operation)| incremental_alter_configs::AlterableConfig {
                        name: (*name).into(),
                        config_operation: *operation,
                        value: value.map(Into::into),
                    })
                    .collect(),
            })
            .collect(),
        validate_only,
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn alter_configs(random: &mut Random) -> RequestTemplate {
    let mut topics = several(random, 2, |random| (name(random, &TOPICS), several(random, 3, setting)));
    // Kafka never responds if a resource is listed twice.
    topics.sort_by_key(|(topic, _)| *topic);
    topics.dedup_by_key(|(topic, _)| *topic);
    let validate_only = random.one_in(6);
    let make = move |namespace: &Namespace| AlterConfigsRequest {
        resources: topics
            .iter()
            .map(|(topic, settings)| alter_configs::AlterConfigsResource {
                resource_type: TOPIC,
                resource_name: namespace.name(topic),
                configs: settings
                    .iter()
                    .map(|(name, value)| alter_configs::AlterableConfig {
                        name: (*name).into(),
                        value: value.map(Into::into),
                    })
                    .collect(),
            })
            .collect(),
        validate_only,
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn describe_configs(random: &mut Random) -> RequestTemplate {
    let resources = several(random, 2, |random| {
        (pick(random, &[TOPIC, TOPIC, TOPIC, TOPIC, TOPIC, TOPIC, NO_TYPE]), name(random, &TOPICS))
    });
    let keys = (!random.one_in(4)).then(|| several(random, 4, |random| setting(random).0));
    let include_synonyms = random.one_in(2);
    let make = move |namespace: &Namespace| DescribeConfigsRequest {
        resources: resources
            .iter()
            .map(|(resource_type, name)| DescribeConfigsResource {
                resource_type: *resource_type,
                resource_name: namespace.name(name),
                configuration_keys: keys.as_ref().map(|keys| keys.iter().map(|key| (*key).into()).collect()),
            })
            .collect(),
        include_synonyms,
        include_documentation: false,
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}
