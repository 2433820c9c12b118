//! SyncGroup (14), versions 0 to 5: the group leader submits the assignment, and each member receives its share once
//! the assignment is in the offsets topic.
//!
//! Supports static members from version 3 (KIP-345). Version 5 names the protocol (KIP-559).

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::{arc, text};
use chronik_coordination::groups::Groups;
use chronik_coordinator as coordinator;
use chronik_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

use super::group_requests::forward;
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(call: &Call<'_>, request: SyncGroupRequest, groups: &Arc<Groups>) -> Outcome {
    if !call.requester.may(Operation::Read, ResourceKind::Group, &request.group_id) {
        let error_code = ErrorCode::GroupAuthorizationFailed.code();
        return call.ready(&SyncGroupResponse { error_code, ..SyncGroupResponse::default() });
    }
    let group_id: Arc<str> = arc(&request.group_id);
    let assignments = request.assignments.into_iter();
    let request = coordinator::SyncGroupRequest {
        api_version: call.version,
        group_id: group_id.clone(),
        generation: request.generation_id,
        member_id: arc(&request.member_id),
        group_instance_id: request.group_instance_id.as_deref().map(arc),
        protocol_type: request.protocol_type.as_deref().map(arc),
        protocol_name: request.protocol_name.as_deref().map(arc),
        assignments: assignments.map(|member| (arc(&member.member_id), member.assignment)).collect(),
    };
    let requests = vec![(group_id, coordinator::GroupRequest::SyncGroup(request))];
    forward(call, groups, requests, |responses| match responses.into_iter().next() {
        Some(coordinator::GroupResponse::SyncGroup(response)) => SyncGroupResponse {
            error_code: response.error.code(),
            protocol_type: response.protocol_type.as_deref().map(text),
            protocol_name: response.protocol_name.as_deref().map(text),
            assignment: response.assignment,
            ..SyncGroupResponse::default()
        },
        _ => SyncGroupResponse {
            error_code: ErrorCode::UnknownServerError.code(),
            ..SyncGroupResponse::default()
        },
    })
}
