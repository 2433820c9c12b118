//! LeaveGroup: members leave, or an administrator removes them.
//!
//! The response does not wait for the log. If the log still contains such a member after a restart, its session times
//! out.

use std::sync::Arc;

use chronik_base::ErrorCode;

use crate::classic::{ClassicGroup, ClassicState, rebalance};
use crate::context::GroupContext;
use crate::coordinator::GroupCoordinator;
use crate::correlation::RequestId;
use crate::departure::DepartureReason;
use crate::request::{LeaveGroupRequest, MemberIdentity};
use crate::response::{GroupResponse, LeaveGroupMember, LeaveGroupResponse};

impl GroupCoordinator {
    pub(crate) fn leave_group(&mut self, id: RequestId, request: &LeaveGroupRequest) {
        if self.has_consumer_group(&request.group_id) {
            return self.leave_consumer_group(id, request);
        }
        let response = self.leave(request);
        self.ctx.reply(id, GroupResponse::LeaveGroup(response));
    }

    fn leave(&mut self, request: &LeaveGroupRequest) -> LeaveGroupResponse {
        if request.group_id.is_empty() {
            return LeaveGroupResponse::refusal(ErrorCode::InvalidGroupId);
        }
        let group = self.groups.get_mut(&request.group_id).and_then(|group| group.classic_mut());
        if group.as_ref().is_some_and(|group| group.is(ClassicState::Dead)) {
            return LeaveGroupResponse::refusal(ErrorCode::CoordinatorNotAvailable);
        }
        let Some(group) = group else {
            let members =
                request.members.iter().map(|identity| outcome(identity, ErrorCode::UnknownMemberId));
            return LeaveGroupResponse { error: ErrorCode::None, members: members.collect() };
        };
        let size_before = group.size();
        let mut members = Vec::with_capacity(request.members.len());
        for identity in &request.members {
            members.push(outcome(identity, leave_one(group, &mut self.ctx, identity)));
        }
        // One rebalance for all members that left.
        match group.state {
            ClassicState::CompletingRebalance | ClassicState::Stable if group.size() < size_before => {
                rebalance::begin(group, &mut self.ctx);
            }
            _ => rebalance::complete_if_all_joined(group, &mut self.ctx),
        }
        LeaveGroupResponse { error: ErrorCode::None, members }
    }
}

fn outcome(identity: &MemberIdentity, error: ErrorCode) -> LeaveGroupMember {
    LeaveGroupMember {
        member_id: identity.member_id.clone(),
        group_instance_id: identity.group_instance_id.clone(),
        error,
    }
}

fn leave_one(group: &mut ClassicGroup, ctx: &mut GroupContext, identity: &MemberIdentity) -> ErrorCode {
    let member_id: Arc<str> = if identity.member_id.is_empty() {
        match identity.group_instance_id.as_deref().and_then(|instance_id| group.static_member(instance_id)) {
            Some(member_id) => member_id,
            None => return ErrorCode::UnknownMemberId,
        }
    } else {
        identity.member_id.clone()
    };
    if let Some(timer) = group.remove_pending_join(&member_id) {
        ctx.timers.cancel(Some(timer));
        return ErrorCode::None;
    }
    if let Err(error) = group.check_member(&member_id, identity.group_instance_id.as_deref()) {
        return error;
    }
    rebalance::remove_member(group, ctx, &member_id, DepartureReason::Left(identity.reason.clone()));
    ErrorCode::None
}
