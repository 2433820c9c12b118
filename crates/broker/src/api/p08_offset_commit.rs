//! OffsetCommit (8), versions 2 to 10: commits a group's offsets, and responds once they are durable in the offsets
//! topic.
//!
//! - Topics are identified by name up to version 9, and by id from version 10.
//! - Unknown partitions get `UNKNOWN_TOPIC_OR_PARTITION` (by id: `UNKNOWN_TOPIC_ID`). The others go to the group
//!   coordinator, whose checks are in `chronik_coordinator`.
//! - The retention time of versions 2 to 4 is stored with the offset.
//! - Versions 0 and 1, which wrote to ZooKeeper or carried their own timestamp, are not supported.
//! - Members of consumer and Streams groups need version 9. An earlier member epoch is accepted for partitions that the
//!   member has held since that epoch (KIP-1251).

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::Metadata;
use chronik_context::text::arc;
use chronik_coordination::groups::Groups;
use chronik_coordinator as coordinator;
use chronik_partitions::Replicas;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use chronik_security::audit::AuditEntry;

use super::commits::{self, PendingTopicResult, RequestedTopic};
use super::group_requests::forward;
use super::recorded::{AuditExtractor, by_error};
use crate::call::Call;
use crate::outcome::Outcome;

const BY_ID_FROM: i16 = 10;

/// Returns the audit entries for commits from outside the group, as administrators make them. Members' commits are not
/// audited.
pub(crate) fn changes(
    request: &OffsetCommitRequest,
    metadata: &Metadata,
) -> Option<AuditExtractor<OffsetCommitResponse>> {
    if !request.member_id.is_empty() || request.generation_id_or_member_epoch >= 0 {
        return None;
    }
    let (group, topics, image) = (request.group_id.clone(), request.topics.clone(), metadata.image());
    Some(Box::new(move |response| {
        let parts = topics.iter().zip(&response.topics).flat_map(|(topic, result)| {
            let name = match image.topic_by_id(&topic.topic_id) {
                Some(known) => known.name.to_string(),
                None if topic.name.is_empty() => topic.topic_id.to_string(),
                None => topic.name.to_string(),
            };
            topic.partitions.iter().zip(&result.partitions).map(move |(requested, result)| {
                let part = format!("{name}-{} to {}", requested.partition_index, requested.committed_offset);
                (result.error_code, part)
            })
        });
        let changes = by_error((Operation::Read, ResourceKind::Group, &group), parts);
        // Consumers with manual partition assignment look the same.
        changes.into_iter().map(AuditEntry::routine).collect()
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: OffsetCommitRequest,
    replicas: &Arc<Replicas>,
    groups: &Arc<Groups>,
) -> Outcome {
    let may_commit = call.requester.may(Operation::Read, ResourceKind::Group, &request.group_id);
    let refused = (!may_commit).then_some(ErrorCode::GroupAuthorizationFailed);
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut result = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let by_id = call.version >= BY_ID_FROM;
        let (for_coordinator, for_client) =
            commits::sort(call.requester, replicas, requested_topic(topic), by_id, refused);
        topics.extend(for_coordinator);
        result.push(for_client);
    }
    if topics.is_empty() {
        return call.ready(&build_response(result, Vec::new()));
    }
    let group: Arc<str> = arc(&request.group_id);
    let request = coordinator::OffsetCommitRequest {
        api_version: call.version,
        group_id: group.clone(),
        generation: request.generation_id_or_member_epoch,
        member_id: arc(&request.member_id),
        group_instance_id: request.group_instance_id.as_deref().map(arc),
        retention_time_ms: request.retention_time_ms,
        topics,
    };
    let requests = vec![(group, coordinator::GroupRequest::OffsetCommit(request))];
    forward(call, groups, requests, |responses| match responses.into_iter().next() {
        Some(coordinator::GroupResponse::OffsetCommit(response)) => build_response(result, response.topics),
        _ => build_response(result, Vec::new()),
    })
}

fn requested_topic(topic: OffsetCommitRequestTopic) -> RequestedTopic {
    let partitions = topic.partitions.into_iter().map(|partition| coordinator::OffsetCommitPartition {
        partition: partition.partition_index,
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.as_deref().map(arc),
    });
    RequestedTopic { partitions: partitions.collect(), name: topic.name, topic_id: topic.topic_id }
}

fn build_response(
    result: Vec<PendingTopicResult>,
    coordinators: Vec<coordinator::TopicErrors>,
) -> OffsetCommitResponse {
    let topics = commits::merge_results(result, coordinators, ErrorCode::UnknownServerError).map(|topic| {
        let partitions = topic.partitions.into_iter().map(|(partition_index, error)| {
            OffsetCommitResponsePartition { partition_index, error_code: error.code() }
        });
        let partitions = partitions.collect();
        OffsetCommitResponseTopic { name: topic.name, topic_id: topic.topic_id, partitions }
    });
    OffsetCommitResponse { topics: topics.collect(), ..OffsetCommitResponse::default() }
}
