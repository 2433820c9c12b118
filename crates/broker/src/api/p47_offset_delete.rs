//! OffsetDelete (47), version 0: deletes committed offsets of topics that the group does not consume (KIP-496), and
//! responds once the deletion is in the offsets topic.
//!
//! Unknown partitions get `UNKNOWN_TOPIC_OR_PARTITION`, and consumed ones `GROUP_SUBSCRIBED_TO_TOPIC`.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::arc;
use chronik_coordination::groups::Groups;
use chronik_coordinator as coordinator;
use chronik_partitions::Replicas;
use chronik_protocol::Str;
use chronik_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestTopic, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};

use super::group_requests::forward;
use super::recorded::{AuditExtractor, by_error};
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entries.
pub(crate) fn changes(request: &OffsetDeleteRequest) -> Option<AuditExtractor<OffsetDeleteResponse>> {
    let group = request.group_id.clone();
    Some(Box::new(move |reply| {
        let resource = (Operation::Delete, ResourceKind::Group, &*group);
        if reply.error_code != 0 {
            return by_error(resource, [(reply.error_code, "offsets".to_owned())].into_iter());
        }
        let parts = reply.topics.iter().flat_map(|topic| {
            let name = &topic.name;
            let part = move |index| format!("offset of {name}-{index}");
            topic.partitions.iter().map(move |result| (result.error_code, part(result.partition_index)))
        });
        by_error(resource, parts)
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: OffsetDeleteRequest,
    replicas: &Arc<Replicas>,
    groups: &Arc<Groups>,
) -> Outcome {
    if !call.requester.may(Operation::Delete, ResourceKind::Group, &request.group_id) {
        let error_code = ErrorCode::GroupAuthorizationFailed.code();
        return call.ready(&OffsetDeleteResponse { error_code, ..OffsetDeleteResponse::default() });
    }
    let group_id: Arc<str> = arc(&request.group_id);
    let may_read = |topic: &OffsetDeleteRequestTopic| {
        call.requester.may(Operation::Read, ResourceKind::Topic, &topic.name)
    };
    let denied: BTreeSet<Str> =
        request.topics.iter().filter(|topic| !may_read(topic)).map(|topic| topic.name.clone()).collect();
    let replicas = replicas.clone();
    let topics = request.topics.iter().map(|topic| {
        let known = topic.partitions.iter().map(|partition| partition.partition_index);
        coordinator::TopicPartitions {
            topic: arc(&topic.name),
            partitions: known
                .filter(|index| !denied.contains(&topic.name) && exists(&replicas, topic, *index))
                .collect(),
            ..coordinator::TopicPartitions::default()
        }
    });
    let delete = coordinator::OffsetDeleteRequest { group_id: group_id.clone(), topics: topics.collect() };
    let requests = vec![(group_id, coordinator::GroupRequest::OffsetDelete(delete))];
    forward(call, groups, requests, move |responses| match responses.into_iter().next() {
        Some(coordinator::GroupResponse::OffsetDelete(response)) => {
            build_response(request.topics, response, &denied)
        }
        _ => OffsetDeleteResponse {
            error_code: ErrorCode::UnknownServerError.code(),
            ..OffsetDeleteResponse::default()
        },
    })
}

fn exists(replicas: &Replicas, topic: &OffsetDeleteRequestTopic, index: i32) -> bool {
    replicas.topics().by_name(&topic.name).is_some_and(|found| found.has_partition(index))
}

fn build_response(
    requested: Vec<OffsetDeleteRequestTopic>,
    response: coordinator::OffsetDeleteResponse,
    denied: &BTreeSet<Str>,
) -> OffsetDeleteResponse {
    if !response.error.is_ok() {
        return OffsetDeleteResponse { error_code: response.error.code(), ..OffsetDeleteResponse::default() };
    }
    let topics = requested.into_iter().zip(response.topics).map(|(requested, result)| {
        let mut result = result.partitions.into_iter().peekable();
        let is_denied = denied.contains(&requested.name);
        let partitions = requested.partitions.into_iter().map(|partition| {
            let index = partition.partition_index;
            // The coordinator received only the partitions that exist, in this order.
            let reply = result.next_if(|(result, _)| *result == index);
            let error = match reply {
                _ if is_denied => ErrorCode::TopicAuthorizationFailed,
                Some((_, error)) => error,
                None => ErrorCode::UnknownTopicOrPartition,
            };
            OffsetDeleteResponsePartition { partition_index: index, error_code: error.code() }
        });
        OffsetDeleteResponseTopic { name: requested.name, partitions: partitions.collect() }
    });
    OffsetDeleteResponse { topics: topics.collect(), ..OffsetDeleteResponse::default() }
}
