//! OffsetForLeaderEpoch (23), versions 2 to 4: returns the end offset of a leader epoch, so that consumers can detect
//! log truncation (KIP-320).
//!
//! - The response has the log's largest epoch that is not above the requested one, and the offset after its last
//!   record.
//! - An epoch that the leader has not reached gets -1. Consumers then reset, so the leader first confirms that it has
//!   not been replaced.
//! - `ClusterAction` authorizes every topic, as in Kafka, whose followers use this API.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_log::PartitionKey;
use chronik_partitions::{Partition, RemoteEpochs, Replicas};
use chronik_protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopicResult,
};
use chronik_security::access::RequestContext;

use crate::call::Call;
use crate::cluster::Cluster;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: OffsetForLeaderEpochRequest,
    replicas: &Arc<Replicas>,
    cluster: &Arc<Cluster>,
) -> Outcome {
    let not_reached = not_reached(&request, replicas);
    let remote = ended_remotely(call.requester, &request, replicas);
    if not_reached.is_empty() && remote.is_empty() {
        let (replaced, epochs) = (BTreeSet::new(), RemoteEpochs::default());
        return call.ready(&build_response(call.requester, request, replicas, &replaced, &epochs));
    }
    let (requester, replicas, cluster) = (call.requester.later(), replicas.clone(), cluster.clone());
    call.spawn(async move {
        let epochs = replicas.reader().remote_epochs(remote).await;
        let led = cluster.still_led(&not_reached).await;
        let replaced = not_reached.iter().filter(|about| !led.contains(about)).map(|(key, _)| *key);
        let replaced: BTreeSet<PartitionKey> = replaced.collect();
        build_response(requester.now(), request, &replicas, &replaced, &epochs)
    })
}

/// Returns the partitions in which only the object store has the end of the requested epoch.
fn ended_remotely(
    requester: RequestContext<'_>,
    request: &OffsetForLeaderEpochRequest,
    replicas: &Replicas,
) -> Vec<Arc<Partition>> {
    let mut found = Vec::new();
    for topic in &request.topics {
        let Some(known) = replicas.topics().by_name(&topic.topic) else { continue };
        for requested in &topic.partitions {
            if let Ok(partition) = known.led(requested.partition)
                && RemoteEpochs::are_needed(partition)
                && local_end(partition, requested.leader_epoch).is_none()
                && (requester.sees(Operation::Describe, ResourceKind::Topic, &topic.topic)
                    || requester.sees(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER_NAME))
            {
                found.push(partition.clone());
            }
        }
    }
    found
}

/// Returns the locally led partitions that have not reached the requested epoch, each with its current epoch.
fn not_reached(request: &OffsetForLeaderEpochRequest, replicas: &Replicas) -> Vec<(PartitionKey, i32)> {
    let mut found = Vec::new();
    for topic in &request.topics {
        let Some(known) = replicas.topics().by_name(&topic.topic) else { continue };
        let led = topic
            .partitions
            .iter()
            .filter_map(|requested| Some((requested, known.led(requested.partition).ok()?)));
        let later = led.filter(|(requested, partition)| requested.leader_epoch > partition.leader_epoch());
        found.extend(later.map(|(_, partition)| (partition.key(), partition.leader_epoch())));
    }
    found
}

fn build_response(
    requester: RequestContext<'_>,
    request: OffsetForLeaderEpochRequest,
    replicas: &Replicas,
    replaced: &BTreeSet<PartitionKey>,
    epochs: &RemoteEpochs,
) -> OffsetForLeaderEpochResponse {
    let sees_all = requester.sees(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER_NAME);
    let topics = request.topics.into_iter().map(|topic| {
        let found = replicas.topics().by_name(&topic.topic);
        let may_see = sees_all || requester.may(Operation::Describe, ResourceKind::Topic, &topic.topic);
        let partitions = topic.partitions.iter().map(|requested| {
            let partition = found
                .as_ref()
                .ok_or(ErrorCode::UnknownTopicOrPartition)
                .and_then(|found| found.led_for(requested.partition, requested.current_leader_epoch));
            let outcome = match may_see {
                true => partition.and_then(|partition| match replaced.contains(&partition.key()) {
                    true => Err(ErrorCode::NotLeaderOrFollower),
                    false => end_of_epoch(partition, requested, epochs),
                }),
                false => Err(ErrorCode::TopicAuthorizationFailed),
            };
            let (leader_epoch, end_offset) = outcome.unwrap_or((-1, -1));
            let error_code = outcome.err().unwrap_or(ErrorCode::None).code();
            EpochEndOffset { error_code, partition: requested.partition, leader_epoch, end_offset }
        });
        OffsetForLeaderTopicResult { partitions: partitions.collect(), topic: topic.topic.clone() }
    });
    let topics = topics.collect();
    OffsetForLeaderEpochResponse { topics, ..OffsetForLeaderEpochResponse::default() }
}

fn end_of_epoch(
    partition: &Partition,
    requested: &OffsetForLeaderPartition,
    epochs: &RemoteEpochs,
) -> Result<(i32, i64), ErrorCode> {
    let error = partition.check_leader_epoch(requested.current_leader_epoch);
    if !error.is_ok() {
        return Err(error);
    }
    let epoch = requested.leader_epoch;
    Ok(local_end(partition, epoch).unwrap_or_else(|| epochs.end_of(partition, epoch)))
}

/// Returns `None` if the epoch is older than the local log.
fn local_end(partition: &Partition, epoch: i32) -> Option<(i32, i64)> {
    if epoch < 0 || epoch > partition.leader_epoch() {
        Some((-1, -1))
    } else if epoch == partition.leader_epoch() {
        // The log records an epoch only with its first record, but the leader is already in it.
        Some((epoch, partition.log_end()))
    } else {
        let (start, local_start) = (partition.log_start(), partition.local_start());
        partition
            .local_log()
            .end_offset_for_epoch(epoch)
            .filter(|(_, end)| *end > local_start || start >= local_start)
    }
}
