//! ShareGroupHeartbeat (76), version 1: joins, stays in or leaves a share group, and returns the member's partitions
//! (KIP-932).
//!
//! Responds once every change that the response depends on is durable. The group logic is in `chronik_coordinator`.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_coordination::groups::{Groups, ModernResult};
use chronik_coordinator::{GroupType, ModernOperation, ModernResponse};
use chronik_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};

use super::modern_groups::{admit, failure, forward_one, may_subscribe, sender, wire_error};
use super::share_requests::check_member_id;
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(call: &Call<'_>, request: ShareGroupHeartbeatRequest, groups: &Arc<Groups>) -> Outcome {
    let admitted = admit(call, groups, GroupType::Share, Operation::Read, &request.group_id)
        .and_then(|()| check_member_id(&request.member_id))
        .and_then(|()| may_subscribe(call, request.subscribed_topic_names.iter().flatten()));
    if let Err(error) = admitted {
        return call.ready(&build_response(Err(error)));
    }
    let group = request.group_id.clone();
    forward_one(call, groups, &group, ModernOperation::ShareHeartbeat(sender(call), request), build_response)
}

fn build_response(result: ModernResult) -> ShareGroupHeartbeatResponse {
    if let Ok(ModernResponse::ShareHeartbeat(response)) = result {
        return response;
    }
    let (error_code, error_message) = wire_error(failure(result));
    ShareGroupHeartbeatResponse { error_code, error_message, ..ShareGroupHeartbeatResponse::default() }
}
