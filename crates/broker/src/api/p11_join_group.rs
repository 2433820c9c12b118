//! JoinGroup (11), versions 0 to 9: adds a member to the group's next generation, and responds when the join phase of
//! the rebalance completes.
//!
//! - From version 4, a new dynamic member first receives its id (KIP-394).
//! - From version 5, static members are supported (KIP-345).
//! - From version 9, a returning static leader skips the assignment (KIP-814).
//! - The reason field of version 8 is not stored.
//!
//! The group logic is in `chronik_coordinator`.

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_base::random;
use chronik_context::text::{arc, text};
use chronik_coordination::groups::Groups;
use chronik_coordinator as coordinator;
use chronik_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember};

use super::group_requests::{client_host, forward};
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(call: &Call<'_>, request: JoinGroupRequest, groups: &Arc<Groups>) -> Outcome {
    if !call.requester.may(Operation::Read, ResourceKind::Group, &request.group_id) {
        let error_code = ErrorCode::GroupAuthorizationFailed.code();
        return call.ready(&JoinGroupResponse { error_code, ..JoinGroupResponse::default() });
    }
    let group_id: Arc<str> = arc(&request.group_id);
    let protocols = request.protocols.into_iter();
    let request = coordinator::JoinGroupRequest {
        api_version: call.version,
        group_id: group_id.clone(),
        member_id: arc(&request.member_id),
        group_instance_id: request.group_instance_id.as_deref().map(arc),
        client_id: call.client_id.as_deref().map(arc).unwrap_or_default(),
        client_host: client_host(call.requester.connection()),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        protocol_type: arc(&request.protocol_type),
        protocols: protocols.map(|protocol| (arc(&protocol.name), protocol.metadata)).collect(),
        random: random::uuid().0,
    };
    let requests = vec![(group_id, coordinator::GroupRequest::JoinGroup(request))];
    forward(call, groups, requests, |responses| match responses.into_iter().next() {
        Some(coordinator::GroupResponse::JoinGroup(response)) => build_response(response),
        _ => JoinGroupResponse {
            error_code: ErrorCode::UnknownServerError.code(),
            ..JoinGroupResponse::default()
        },
    })
}

fn build_response(response: coordinator::JoinGroupResponse) -> JoinGroupResponse {
    let members = response.members.into_iter().map(|member| JoinGroupResponseMember {
        member_id: text(&member.member_id),
        group_instance_id: member.group_instance_id.as_deref().map(text),
        metadata: member.metadata,
    });
    JoinGroupResponse {
        error_code: response.error.code(),
        generation_id: response.generation,
        protocol_type: response.protocol_type.as_deref().map(text),
        protocol_name: response.protocol_name.as_deref().map(text),
        leader: text(&response.leader),
        skip_assignment: response.skip_assignment,
        member_id: text(&response.member_id),
        members: members.collect(),
        ..JoinGroupResponse::default()
    }
}
