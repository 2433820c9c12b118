//! AlterShareGroupOffsets (91), version 0: sets the start offsets of an empty share group, which discards its delivery
//! state in those partitions (KIP-932). Responds once that is durable.
//!
//! An unknown group is created, and a group with members gets `NON_EMPTY_GROUP`.

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_coordination::groups::Groups;
use chronik_coordinator::{GroupError, GroupType, ModernOperation};
use chronik_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
};

use super::modern_groups::{admit, forward_one, wire_error};
use super::recorded::{AuditExtractor, by_error};
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entries.
pub(crate) fn changes(
    request: &AlterShareGroupOffsetsRequest,
) -> Option<AuditExtractor<AlterShareGroupOffsetsResponse>> {
    let request = request.clone();
    Some(Box::new(move |response| {
        let resource = (Operation::Read, ResourceKind::Group, &*request.group_id);
        if response.error_code != 0 {
            return by_error(resource, [(response.error_code, "share group offsets".to_owned())].into_iter());
        }
        let parts = request.topics.iter().zip(&response.responses).flat_map(|(topic, result)| {
            topic.partitions.iter().zip(&result.partitions).map(|(requested, result)| {
                let part = format!(
                    "{}-{} to {}",
                    topic.topic_name, requested.partition_index, requested.start_offset
                );
                (result.error_code, part)
            })
        });
        by_error(resource, parts)
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: AlterShareGroupOffsetsRequest,
    groups: &Arc<Groups>,
) -> Outcome {
    let is_named = if request.group_id.is_empty() { Err(ErrorCode::InvalidGroupId.into()) } else { Ok(()) };
    if let Err(error) =
        admit(call, groups, GroupType::Share, Operation::Read, &request.group_id).and(is_named)
    {
        return call.ready(&refusal(error));
    }
    let mut offsets = Vec::new();
    let responses = request.topics.into_iter().map(|topic| {
        let is_allowed = call.requester.may(Operation::Read, ResourceKind::Topic, &topic.topic_name);
        let found = groups.replicas.topics().by_name(&topic.topic_name).filter(|_| is_allowed);
        let partitions = topic.partitions.iter().map(|one| {
            let error = match &found {
                _ if !is_allowed => ErrorCode::TopicAuthorizationFailed,
                Some(found) if found.has_partition(one.partition_index) => {
                    offsets.push((found.id, one.partition_index, one.start_offset));
                    ErrorCode::None
                }
                _ => ErrorCode::UnknownTopicOrPartition,
            };
            AlterShareGroupOffsetsResponsePartition {
                partition_index: one.partition_index,
                error_code: error.code(),
                error_message: None,
            }
        });
        AlterShareGroupOffsetsResponseTopic {
            partitions: partitions.collect(),
            topic_id: found.map(|found| found.id).unwrap_or_default(),
            topic_name: topic.topic_name,
        }
    });
    let response = AlterShareGroupOffsetsResponse { responses: responses.collect(), ..Default::default() };
    forward_one(call, groups, &request.group_id, ModernOperation::AlterShareOffsets(offsets), |result| {
        result.map_or_else(refusal, |_| response)
    })
}

fn refusal(error: GroupError) -> AlterShareGroupOffsetsResponse {
    let (error_code, error_message) = wire_error(error);
    AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
}
