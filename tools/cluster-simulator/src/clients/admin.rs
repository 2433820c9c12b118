//! An operator's requests. Each is sent once, and may take effect even if it fails.

use chronik_base::NodeId;
use chronik_protocol::messages::alter_partition_reassignments::*;
use chronik_protocol::messages::alter_replica_log_dirs::*;
use chronik_protocol::messages::create_partitions::*;
use chronik_protocol::messages::create_topics::*;
use chronik_protocol::messages::delete_records::*;
use chronik_protocol::messages::delete_topics::DeleteTopicsRequest;
use chronik_protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use chronik_protocol::messages::incremental_alter_configs::*;
use chronik_protocol::messages::update_features::{FeatureUpdate, UpdateFeaturesRequest};

use super::connection::Destination::{AnyNode, Leader, Node};
use super::connection::{Reply, SimulatedClient, check, message};
use crate::host::trace::note;
use crate::plan::{Configs, PartitionId};

pub const TOPIC_RESOURCE: i8 = 2;
pub const BROKER_RESOURCE: i8 = 4;
pub const GROUP_RESOURCE: i8 = 32;

pub async fn create_topic(
    client: &mut SimulatedClient,
    name: &str,
    partitions: usize,
    configs: Configs,
) -> Reply {
    note(format_args!("creating {name} with {configs:?}"));
    let config =
        |(name, value): (&str, String)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
    let (num_partitions, configs) = (partitions as i32, configs.into_iter().map(config).collect());
    let replication_factor = client.world.plan.nodes.min(3) as i16;
    let topics =
        vec![message!(CreatableTopic { name: name.into(), num_partitions, replication_factor, configs })];
    let request = message!(CreateTopicsRequest { topics, timeout_ms: 2_000 });
    client.send(AnyNode, (7, &request), |got| check(got.topics[0].error_code)).await
}

pub async fn add_partitions(client: &mut SimulatedClient, name: &str, count: i32) -> Reply {
    note(format_args!("growing {name} to {count} partitions"));
    let topics = vec![CreatePartitionsTopic { name: name.into(), count, assignments: None }];
    let request = message!(CreatePartitionsRequest { topics, timeout_ms: 2_000 });
    client.send(AnyNode, (3, &request), |got| check(got.results[0].error_code)).await
}

pub async fn delete_topic(client: &mut SimulatedClient, name: &str) -> Reply {
    note(format_args!("deleting {name}"));
    let request = message!(DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: 2_000 });
    client.send(AnyNode, (5, &request), |got| check(got.responses[0].error_code)).await
}

pub async fn delete_records(client: &mut SimulatedClient, partition: PartitionId, offset: i64) -> Reply {
    note(format_args!("deleting {partition} below {offset}"));
    let deleted_to = client.world.history.borrow_mut().partition(partition).deleted_to;
    client.world.history.borrow_mut().partition(partition).deleted_to = deleted_to.max(offset);
    let partitions = vec![DeleteRecordsPartition { partition_index: partition.index, offset }];
    let topics = vec![DeleteRecordsTopic { name: partition.topic.name().into(), partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 2_000 };
    client.send(Leader(partition), (2, &request), |got| check(got.topics[0].partitions[0].error_code)).await
}

pub async fn set_config(
    client: &mut SimulatedClient,
    (resource_type, resource): (i8, &str),
    (name, value): (&str, &str),
) -> Reply {
    note(format_args!("setting {name}={value} on {resource:?}"));
    let configs = vec![message!(AlterableConfig { name: name.into(), value: Some(value.into()) })];
    let resources = vec![AlterConfigsResource { resource_type, resource_name: resource.into(), configs }];
    let request = message!(IncrementalAlterConfigsRequest { resources });
    client.send(AnyNode, (1, &request), |got| check(got.responses[0].error_code)).await
}

/// Without replicas, cancels a reassignment.
pub async fn reassign(
    client: &mut SimulatedClient,
    (topic, index): (&str, i32),
    replicas: Option<Vec<NodeId>>,
) -> Reply {
    note(format_args!("reassigning {topic}-{index} to {replicas:?}"));
    let partitions = vec![ReassignablePartition { partition_index: index, replicas }];
    let topics = vec![ReassignableTopic { name: topic.into(), partitions }];
    let request = message!(AlterPartitionReassignmentsRequest { topics, timeout_ms: 2_000 });
    client.send(AnyNode, (0, &request), |got| check(got.error_code)).await
}

/// Makes the first of `replicas` the leader.
pub async fn elect(
    client: &mut SimulatedClient,
    (topic, index): (&str, i32),
    replicas: Vec<NodeId>,
) -> Reply {
    reassign(client, (topic, index), Some(replicas)).await?;
    let topic_partitions = Some(vec![TopicPartitions { topic: topic.into(), partitions: vec![index] }]);
    let request = message!(ElectLeadersRequest { topic_partitions, timeout_ms: 2_000 });
    client.send(Node(client.node), (2, &request), |got| check(got.error_code)).await
}

pub async fn move_replica(
    client: &mut SimulatedClient,
    node: NodeId,
    (topic, index): (&str, i32),
    path: String,
) -> Reply {
    note(format_args!("moving {topic}-{index} on node {node} to {path}"));
    let topics = vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![index] }];
    let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: path.into(), topics }] };
    client.send(Node(node), (2, &request), |got| check(got.results[0].partitions[0].error_code)).await
}

pub async fn finalize_upgrade(client: &mut SimulatedClient) -> Reply {
    note("finalizing the upgrade");
    client.world.is_unfinalized.set(false);
    let image = client.world.image();
    let pending = chronik_meta::FEATURES.iter().filter(|feature| image.feature(feature.name) < feature.usual);
    let update = |feature: &chronik_meta::Feature| {
        message!(FeatureUpdate { feature: feature.name.into(), max_version_level: feature.usual as i16 })
    };
    let feature_updates = pending.map(update).collect();
    let request = message!(UpdateFeaturesRequest { feature_updates, timeout_ms: 2_000 });
    client.send(AnyNode, (1, &request), |got| check(got.error_code)).await
}
