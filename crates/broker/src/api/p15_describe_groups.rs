//! DescribeGroups (15), versions 0 to 6: returns the state, protocol and members of groups.
//!
//! An unknown group, or one that is not classic, is reported as dead, and from version 6 also as an error (KIP-1043).
//! Duplicate groups are listed again, up to a limit.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::{arc, text};
use chronik_coordination::groups::Groups;
use chronik_coordinator as coordinator;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};

use super::group_requests::{forward, group_error_message};
use super::repeats::{RepeatedGroups, Repeats};
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(call: &Call<'_>, request: DescribeGroupsRequest, groups: &Arc<Groups>) -> Outcome {
    let (requested, requester) = (request.include_authorized_operations, call.requester.later());
    let (mut met, mut repeats) = (BTreeSet::new(), Repeats::new());
    let (mut allowed, denied): (Vec<Str>, Vec<Str>) = request
        .groups
        .into_iter()
        .filter(|group| repeats.allow(met.insert(group.clone())))
        .partition(|group| call.requester.may(Operation::Describe, ResourceKind::Group, group));
    let repeated = RepeatedGroups::remove(&mut allowed, call.version);
    let requests = allowed.iter().map(|group| {
        let group: Arc<str> = arc(group);
        let request =
            coordinator::DescribeGroupsRequest { api_version: call.version, groups: vec![group.clone()] };
        (group, coordinator::GroupRequest::DescribeGroups(request))
    });
    forward(call, groups, requests.collect(), move |responses| {
        let groups = responses.into_iter().flat_map(|response| match response {
            coordinator::GroupResponse::DescribeGroups(response) => response.groups,
            _ => Vec::new(),
        });
        let groups = groups.map(|group| {
            let operations = requester.now().operations(ResourceKind::Group, &group.group_id, requested);
            build_response(group, operations)
        });
        DescribeGroupsResponse {
            groups: denied.into_iter().map(denial).chain(repeated.restore(groups.collect())).collect(),
            ..DescribeGroupsResponse::default()
        }
    })
}

/// Builds the entry for a group that the client may not describe.
fn denial(group: Str) -> DescribedGroup {
    let error_code = ErrorCode::GroupAuthorizationFailed.code();
    DescribedGroup { group_id: group, error_code, ..DescribedGroup::default() }
}

fn build_response(group: coordinator::GroupDescription, operations: i32) -> DescribedGroup {
    let members = group.members.into_iter().map(|member| DescribedGroupMember {
        member_id: text(&member.member_id),
        group_instance_id: member.group_instance_id.as_deref().map(text),
        client_id: text(&member.client_id),
        client_host: text(&member.client_host),
        member_metadata: member.metadata,
        member_assignment: member.assignment,
    });
    DescribedGroup {
        error_code: group.error.code(),
        error_message: match group.other_type.filter(|_| !group.error.is_ok()) {
            Some(other) => {
                Some(format!("Group {} is not a classic group: its type is {other}.", group.group_id).into())
            }
            None => group_error_message(group.error, &group.group_id),
        },
        group_id: text(&group.group_id),
        group_state: group.state.map_or_else(Str::default, |state| text(state.name())),
        protocol_type: text(&group.protocol_type),
        protocol_data: text(&group.protocol),
        members: members.collect(),
        authorized_operations: if group.error == ErrorCode::None { operations } else { i32::MIN },
    }
}
