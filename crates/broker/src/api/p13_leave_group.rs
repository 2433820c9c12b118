//! LeaveGroup (13), versions 0 to 5: removes a member from its group.
//!
//! From version 3, a request can remove several members, and static members by instance id alone, as administrators do
//! (KIP-345). The reasons of version 5 are logged (KIP-800).

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::{arc, text};
use chronik_coordination::groups::Groups;
use chronik_coordinator as coordinator;
use chronik_protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse,
};

use super::group_requests::{forward, shortened};
use crate::call::Call;
use crate::outcome::Outcome;

const MEMBERS_FROM: i16 = 3;

pub(crate) fn handle(call: &Call<'_>, request: LeaveGroupRequest, groups: &Arc<Groups>) -> Outcome {
    if !call.requester.may(Operation::Read, ResourceKind::Group, &request.group_id) {
        let error_code = ErrorCode::GroupAuthorizationFailed.code();
        return call.ready(&LeaveGroupResponse { error_code, ..LeaveGroupResponse::default() });
    }
    let several = call.version >= MEMBERS_FROM;
    let members = if several {
        request.members
    } else {
        vec![MemberIdentity { member_id: request.member_id, ..MemberIdentity::default() }]
    };
    let group_id: Arc<str> = arc(&request.group_id);
    let members = members.iter().map(|member| coordinator::MemberIdentity {
        member_id: arc(&member.member_id),
        group_instance_id: member.group_instance_id.as_deref().map(arc),
        reason: member.reason.as_deref().filter(|reason| !reason.is_empty()).map(shortened),
    });
    let request = coordinator::LeaveGroupRequest { group_id: group_id.clone(), members: members.collect() };
    let requests = vec![(group_id, coordinator::GroupRequest::LeaveGroup(request))];
    forward(call, groups, requests, move |responses| match responses.into_iter().next() {
        Some(coordinator::GroupResponse::LeaveGroup(response)) => build_response(response, several),
        _ => LeaveGroupResponse {
            error_code: ErrorCode::UnknownServerError.code(),
            ..LeaveGroupResponse::default()
        },
    })
}

fn build_response(response: coordinator::LeaveGroupResponse, several: bool) -> LeaveGroupResponse {
    let only = response.members.first().map_or(ErrorCode::None, |member| member.error);
    let error = if several || !response.error.is_ok() { response.error } else { only };
    let members = response.members.into_iter().map(|member| MemberResponse {
        member_id: text(&member.member_id),
        group_instance_id: member.group_instance_id.as_deref().map(text),
        error_code: member.error.code(),
    });
    LeaveGroupResponse {
        error_code: error.code(),
        members: members.collect(),
        ..LeaveGroupResponse::default()
    }
}
