//! Cases for topic and config APIs.

use chronik_kafka_comparison::{ANY_VERSION, Topics};
use chronik_protocol::Str;
use chronik_protocol::messages::alter_configs::{self, AlterConfigsRequest};
use chronik_protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::delete_topics::{
    DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use chronik_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use chronik_protocol::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicRequest,
};
use chronik_protocol::messages::incremental_alter_configs::{self, IncrementalAlterConfigsRequest};
use chronik_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};

use super::{MISSING, NEW, REQUESTED, VICTIM};
use crate::case::{Case, Outcome};

/// Config resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
/// An internal topic that only Kafka has.
const SHARE_STATE: &str = "__share_group_state";
/// Before this version, Metadata always creates missing topics.
const OPTIONAL_CREATION_FROM: i16 = 4;
const METADATA_BY_ID_FROM: i16 = 12;
/// The last version in which Metadata returns the cluster's authorized operations.
const METADATA_OF_CLUSTER: i16 = 10;
const DELETE_BY_ID_FROM: i16 = 6;

pub fn cases() -> Vec<Case> {
    vec![
        Case::new(
            "named",
            OPTIONAL_CREATION_FROM..=i16::MAX,
            |_| metadata(Some(named(&REQUESTED))),
            described,
        ),
        Case::new("by id", METADATA_BY_ID_FROM..=i16::MAX, |topics| metadata(Some(by_id(topics))), described),
        Case::new("with auto-creation", ANY_VERSION, auto_create, |_, response, outcome| {
            response.topics.iter().for_each(|topic| outcome.denial(NEW, topic.error_code));
        }),
        Case::new("all", 0..=METADATA_OF_CLUSTER, |_| metadata(None), described),
        Case::new("named", ANY_VERSION, |_| partitions_of(&REQUESTED), partitions_described),
        Case::new("all", ANY_VERSION, |_| partitions_of(&[]), partitions_described),
        Case::new("", ANY_VERSION, create_topics, |_, response, outcome| {
            for topic in response.topics {
                outcome.code(&topic.name, topic.error_code);
                outcome.code(format!("settings of {}", topic.name), topic.topic_config_error_code);
            }
        }),
        Case::new("by name", ANY_VERSION, delete_by_name, deleted),
        Case::new("by id", DELETE_BY_ID_FROM..=i16::MAX, delete_by_id, deleted),
        Case::new("", ANY_VERSION, create_partitions, |_, response, outcome| {
            response.results.iter().for_each(|topic| outcome.code(&topic.name, topic.error_code));
        }),
        Case::new("", ANY_VERSION, describe_configs, |_, response, outcome| {
            for one in response.results {
                outcome.code(format!("{} {:?}", one.resource_type, one.resource_name), one.error_code);
            }
        }),
        Case::new("", ANY_VERSION, alter_configs, |_, response, outcome| {
            for one in response.responses {
                outcome.code(format!("{} {:?}", one.resource_type, one.resource_name), one.error_code);
            }
        }),
        Case::new("", ANY_VERSION, incremental_alter_configs, |_, response, outcome| {
            for one in response.responses {
                outcome.code(format!("{} {:?}", one.resource_type, one.resource_name), one.error_code);
            }
        }),
    ]
}

fn named(names: &[&'static str]) -> Vec<MetadataRequestTopic> {
    let topic = |name: &&'static str| MetadataRequestTopic {
        name: Some(Str::from_static(name)),
        ..Default::default()
    };
    names.iter().map(topic).collect()
}

fn by_id(topics: &Topics) -> Vec<MetadataRequestTopic> {
    REQUESTED.map(|name| MetadataRequestTopic { name: None, topic_id: topics.id(name) }).into()
}

fn metadata(topics: Option<Vec<MetadataRequestTopic>>) -> MetadataRequest {
    MetadataRequest {
        topics,
        allow_auto_topic_creation: false,
        include_cluster_authorized_operations: true,
        include_topic_authorized_operations: true,
    }
}

fn described(topics: &Topics, response: MetadataResponse, outcome: &mut Outcome) {
    outcome.item(format!("operations of the cluster: {:#b}", response.cluster_authorized_operations));
    for topic in response.topics.iter().filter(|topic| topic.name.as_deref() != Some(SHARE_STATE)) {
        let name = topics.name(topic.name.as_deref().unwrap_or_default(), topic.topic_id);
        outcome.code(&name, topic.error_code);
        outcome.item(format!("operations of {name}: {:#b}", topic.topic_authorized_operations));
    }
}

fn auto_create(_: &Topics) -> MetadataRequest {
    MetadataRequest { allow_auto_topic_creation: true, ..metadata(Some(named(&[NEW]))) }
}

fn partitions_of(names: &[&'static str]) -> DescribeTopicPartitionsRequest {
    let topics = names.iter().map(|name| TopicRequest { name: Str::from_static(name) });
    DescribeTopicPartitionsRequest { topics: topics.collect(), ..Default::default() }
}

fn partitions_described(topics: &Topics, response: DescribeTopicPartitionsResponse, outcome: &mut Outcome) {
    for topic in response.topics.iter().filter(|topic| topic.name.as_deref() != Some(SHARE_STATE)) {
        let name = topics.name(topic.name.as_deref().unwrap_or_default(), topic.topic_id);
        outcome.code(&name, topic.error_code);
        outcome.item(format!("operations of {name}: {:#b}", topic.topic_authorized_operations));
    }
}

fn create_topics(_: &Topics) -> CreateTopicsRequest {
    let topic = |name| CreatableTopic {
        name: Str::from_static(name),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    CreateTopicsRequest { topics: REQUESTED.map(topic).into(), validate_only: true, ..Default::default() }
}

fn delete_by_name(_: &Topics) -> DeleteTopicsRequest {
    let names = [VICTIM, MISSING[0], MISSING[1]].map(Str::from_static);
    let topics = names.clone().map(|name| DeleteTopicState { name: Some(name), ..Default::default() });
    DeleteTopicsRequest { topics: topics.into(), topic_names: names.into(), timeout_ms: 5_000, force: false }
}

fn delete_by_id(topics: &Topics) -> DeleteTopicsRequest {
    let by_id = |name| DeleteTopicState { name: None, topic_id: topics.id(name) };
    let topics = [VICTIM, MISSING[0]].map(by_id).into();
    DeleteTopicsRequest { topics, timeout_ms: 5_000, ..Default::default() }
}

fn deleted(topics: &Topics, response: DeleteTopicsResponse, outcome: &mut Outcome) {
    for topic in response.responses {
        let name = topics.name(topic.name.as_deref().unwrap_or_default(), topic.topic_id);
        outcome.code(name, topic.error_code);
    }
}

fn create_partitions(_: &Topics) -> CreatePartitionsRequest {
    let topic = |name| CreatePartitionsTopic { name: Str::from_static(name), count: 5, assignments: None };
    CreatePartitionsRequest { topics: REQUESTED.map(topic).into(), timeout_ms: 5_000, validate_only: true }
}

/// Returns config resources by type and name: topics, groups, this broker, the cluster default, and a client metrics
/// subscription.
fn resources() -> impl Iterator<Item = (i8, &'static str)> {
    let named = REQUESTED.into_iter().flat_map(|name| [(TOPIC, name), (GROUP, name)]);
    named.chain([(BROKER, "1"), (BROKER, ""), (CLIENT_METRICS, "some")])
}

fn describe_configs(_: &Topics) -> DescribeConfigsRequest {
    let resource = |(resource_type, name)| DescribeConfigsResource {
        resource_type,
        resource_name: Str::from_static(name),
        configuration_keys: Some(vec![Str::from_static("retention.ms")]),
    };
    let resources = resources().map(resource).collect();
    DescribeConfigsRequest { resources, ..Default::default() }
}

fn alter_configs(_: &Topics) -> AlterConfigsRequest {
    let resource = |(resource_type, name)| alter_configs::AlterConfigsResource {
        resource_type,
        resource_name: Str::from_static(name),
        configs: Vec::new(),
    };
    // Kafka rejects AlterConfigs for the cluster default.
    let resources = resources().filter(|(_, name)| !name.is_empty()).map(resource).collect();
    AlterConfigsRequest { resources, validate_only: true }
}

fn incremental_alter_configs(_: &Topics) -> IncrementalAlterConfigsRequest {
    let resource = |(resource_type, name)| incremental_alter_configs::AlterConfigsResource {
        resource_type,
        resource_name: Str::from_static(name),
        configs: Vec::new(),
    };
    let resources = resources().map(resource).collect();
    IncrementalAlterConfigsRequest { resources, validate_only: true }
}
