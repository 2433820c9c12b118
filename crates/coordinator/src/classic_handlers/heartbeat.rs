//! Heartbeat: keeps a member's session alive, and notifies the member when it must rejoin.

use chronik_base::ErrorCode;

use crate::classic::{ClassicGroup, ClassicState};
use crate::coordinator::GroupCoordinator;
use crate::correlation::RequestId;
use crate::request::HeartbeatRequest;

impl GroupCoordinator {
    pub(crate) fn heartbeat(&mut self, id: RequestId, request: &HeartbeatRequest) {
        if self.has_consumer_group(&request.group_id) {
            return self.heartbeat_in_consumer_group(id, request);
        }
        let ctx = &mut self.ctx;
        if request.group_id.is_empty() {
            return ctx.reply_heartbeat(id, ErrorCode::InvalidGroupId);
        }
        let Some(group) = self.groups.get_mut(&request.group_id).and_then(|group| group.classic_mut()) else {
            return ctx.reply_heartbeat(id, ErrorCode::UnknownMemberId);
        };
        let result = check(group, request);
        if matches!(result, Ok(()) | Err(ErrorCode::RebalanceInProgress)) {
            let group_id = group.id.clone();
            if let Some(member) = group.member_mut(&request.member_id) {
                ctx.keep_session(&group_id, member);
            }
        }
        ctx.reply_heartbeat(id, result.err().unwrap_or(ErrorCode::None));
    }
}

fn check(group: &ClassicGroup, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
    if group.is(ClassicState::Dead) {
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    group.check_member(&request.member_id, request.group_instance_id.as_deref())?;
    if request.generation != group.generation {
        return Err(ErrorCode::IllegalGeneration);
    }
    match group.state {
        ClassicState::CompletingRebalance | ClassicState::Stable => Ok(()),
        ClassicState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
        ClassicState::Empty | ClassicState::Dead => Err(ErrorCode::UnknownMemberId),
    }
}
