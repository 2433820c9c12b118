//! ListPartitionReassignments (46), version 0: lists the reassignments in progress (KIP-455).
//!
//! Any node responds, from its own metadata. As in Kafka, partitions that are unknown or not being reassigned are
//! omitted. The replica list is the union of the old and new replicas.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_meta::{Partition, Topic};
use chronik_protocol::Str;
use chronik_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
    OngoingTopicReassignment,
};

use crate::call::Call;
use crate::cluster::Cluster;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(
    _request: &ListPartitionReassignmentsRequest,
    error: ErrorCode,
) -> ListPartitionReassignmentsResponse {
    ListPartitionReassignmentsResponse {
        error_code: error.code(),
        ..ListPartitionReassignmentsResponse::default()
    }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: ListPartitionReassignmentsRequest,
    cluster: &Arc<Cluster>,
) -> Outcome {
    let image = cluster.image();
    let topics = match &request.topics {
        None => image.topics().filter_map(|topic| ongoing(topic, topic.partitions.iter())).collect(),
        Some(requested) => requested
            .iter()
            .filter_map(|requested| {
                let topic = image.topic(&requested.name)?;
                let indexes: BTreeSet<i32> = requested.partition_indexes.iter().copied().collect();
                let found = |index| Some((index, topic.partitions.get(index)?));
                ongoing(topic, indexes.into_iter().filter_map(found))
            })
            .collect(),
    };
    call.ready(&ListPartitionReassignmentsResponse {
        error_message: None,
        topics,
        ..ListPartitionReassignmentsResponse::default()
    })
}

fn ongoing<'a>(
    topic: &Topic,
    partitions: impl Iterator<Item = (i32, &'a Partition)>,
) -> Option<OngoingTopicReassignment> {
    let moving = |partition: &Partition| !partition.adding.is_empty() || !partition.removing.is_empty();
    let partitions: Vec<_> = partitions
        .filter(|(_, partition)| moving(partition))
        .map(|(partition_index, partition)| OngoingPartitionReassignment {
            partition_index,
            replicas: partition.replicas.to_vec(),
            adding_replicas: partition.adding.to_vec(),
            removing_replicas: partition.removing.to_vec(),
        })
        .collect();
    (!partitions.is_empty()).then(|| OngoingTopicReassignment { name: Str::from(&*topic.name), partitions })
}
