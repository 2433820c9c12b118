//! ShareGroupDescribe (77), version 1: returns the epochs, members and assignments of share groups.
//!
//! A group of another type gets `GROUP_ID_NOT_FOUND`, and one with topics that the client may not describe gets
//! `TOPIC_AUTHORIZATION_FAILED`. Duplicate groups are listed again, up to a limit.

use std::sync::Arc;

use chronik_access::ResourceKind;
use chronik_coordination::groups::{Groups, ModernResult};
use chronik_coordinator::{GroupError, GroupType, ModernOperation, ModernResponse};
use chronik_protocol::messages::share_group_describe::{
    DescribedGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use chronik_security::access::RequestContext;

use super::modern_groups::{describe, failure, may_see, wire_error};
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(call: &Call<'_>, request: ShareGroupDescribeRequest, groups: &Arc<Groups>) -> Outcome {
    let (operation, with_operations) =
        (ModernOperation::DescribeShare, request.include_authorized_operations);
    let kind = (GroupType::Share, operation);
    describe(call, groups, kind, request.group_ids, move |requester, results, repeated| {
        let groups = results.into_iter().map(|(group_id, result)| match visible(requester, result) {
            Ok(group) => DescribedGroup {
                authorized_operations: requester.operations(ResourceKind::Group, &group_id, with_operations),
                ..group
            },
            Err(error) => {
                let (error_code, error_message) = wire_error(error);
                DescribedGroup { group_id, error_code, error_message, ..DescribedGroup::default() }
            }
        });
        ShareGroupDescribeResponse { groups: repeated.restore(groups.collect()), throttle_time_ms: 0 }
    })
}

fn visible(requester: RequestContext<'_>, result: ModernResult) -> Result<DescribedGroup, GroupError> {
    let Ok(ModernResponse::ShareDescription(group)) = result else { return Err(failure(result)) };
    let assigned = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    let topics = assigned.map(|topic| &topic.topic_name);
    may_see(requester, topics)?;
    Ok(*group)
}
