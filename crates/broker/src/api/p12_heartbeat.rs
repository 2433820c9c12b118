//! Heartbeat (12), versions 0 to 4: keeps a member's session alive and signals rebalances. Supports static members from
//! version 3 (KIP-345).

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::arc;
use chronik_coordination::groups::Groups;
use chronik_coordinator as coordinator;
use chronik_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use super::group_requests::forward;
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(call: &Call<'_>, request: HeartbeatRequest, groups: &Arc<Groups>) -> Outcome {
    if !call.requester.may(Operation::Read, ResourceKind::Group, &request.group_id) {
        let error_code = ErrorCode::GroupAuthorizationFailed.code();
        return call.ready(&HeartbeatResponse { error_code, ..HeartbeatResponse::default() });
    }
    let group_id: Arc<str> = arc(&request.group_id);
    let request = coordinator::HeartbeatRequest {
        group_id: group_id.clone(),
        generation: request.generation_id,
        member_id: arc(&request.member_id),
        group_instance_id: request.group_instance_id.as_deref().map(arc),
    };
    let requests = vec![(group_id, coordinator::GroupRequest::Heartbeat(request))];
    forward(call, groups, requests, |responses| {
        let error = match responses.into_iter().next() {
            Some(coordinator::GroupResponse::Heartbeat(response)) => response.error,
            _ => ErrorCode::UnknownServerError,
        };
        HeartbeatResponse { error_code: error.code(), ..HeartbeatResponse::default() }
    })
}
