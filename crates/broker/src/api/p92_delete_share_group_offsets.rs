//! DeleteShareGroupOffsets (92), version 0: deletes an empty share group's delivery state for topics (KIP-932), so that
//! `share.auto.offset.reset` applies to them again. Responds once that is durable.
//!
//! A group with members gets `NON_EMPTY_GROUP`, and a topic without state `UNKNOWN_TOPIC_OR_PARTITION`.

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_coordination::groups::Groups;
use chronik_coordinator::{GroupError, GroupType, ModernOperation, ModernResponse};
use chronik_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponseTopic,
};

use super::modern_groups::{admit, failure, forward_one, wire_error};
use super::recorded::{AuditExtractor, by_error};
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entries.
pub(crate) fn changes(
    request: &DeleteShareGroupOffsetsRequest,
) -> Option<AuditExtractor<DeleteShareGroupOffsetsResponse>> {
    let group = request.group_id.clone();
    Some(Box::new(move |response| {
        let whole =
            (response.error_code != 0).then(|| (response.error_code, "share group offsets".to_owned()));
        let topics = response
            .responses
            .iter()
            .map(|topic| (topic.error_code, format!("offsets of {}", topic.topic_name)));
        by_error((Operation::Delete, ResourceKind::Group, &group), whole.into_iter().chain(topics))
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: DeleteShareGroupOffsetsRequest,
    groups: &Arc<Groups>,
) -> Outcome {
    let is_named = if request.group_id.is_empty() { Err(ErrorCode::InvalidGroupId.into()) } else { Ok(()) };
    if let Err(error) =
        admit(call, groups, GroupType::Share, Operation::Delete, &request.group_id).and(is_named)
    {
        return call.ready(&refusal(error));
    }
    let topics = request.topics.into_iter().map(|topic| {
        let found = match call.requester.may(Operation::Read, ResourceKind::Topic, &topic.topic_name) {
            true => {
                groups.replicas.topics().by_name(&topic.topic_name).ok_or(ErrorCode::UnknownTopicOrPartition)
            }
            false => Err(ErrorCode::TopicAuthorizationFailed),
        };
        (topic.topic_name, found.map(|found| found.id))
    });
    let topics: Vec<_> = topics.collect();
    let operation =
        ModernOperation::DeleteShareOffsets(topics.iter().filter_map(|(_, id)| id.ok()).collect());
    forward_one(call, groups, &request.group_id, operation, |result| {
        let Ok(ModernResponse::ShareOffsetsDeleted(deleted)) = result else {
            return refusal(failure(result));
        };
        let mut deleted = deleted.into_iter();
        let responses = topics.into_iter().map(|(topic_name, id)| {
            let outcome = id.map_err(GroupError::from).and_then(|id| match deleted.next() {
                Some(true) => Ok(id),
                _ => Err(GroupError::new(
                    ErrorCode::UnknownTopicOrPartition,
                    "The group has no offsets for this topic.",
                )),
            });
            let topic_id = outcome.as_ref().copied().unwrap_or_default();
            let (error_code, error_message) = outcome.err().map(wire_error).unwrap_or_default();
            DeleteShareGroupOffsetsResponseTopic { topic_name, topic_id, error_code, error_message }
        });
        DeleteShareGroupOffsetsResponse { responses: responses.collect(), ..Default::default() }
    })
}

fn refusal(error: GroupError) -> DeleteShareGroupOffsetsResponse {
    let (error_code, error_message) = wire_error(error);
    DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
}
