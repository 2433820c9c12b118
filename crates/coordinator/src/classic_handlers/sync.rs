//! SyncGroup: the leader sends the assignment, and every member fetches its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;

use crate::classic::{ClassicGroup, ClassicState, owned, rebalance};
use crate::context::{GroupContext, WriteCompletion};
use crate::coordinator::GroupCoordinator;
use crate::correlation::RequestId;
use crate::limits::CoordinatorResource;
use crate::request::SyncGroupRequest;
use crate::response::SyncGroupResponse;

/// The first version in which the request must include the protocol type and name (KIP-559).
const PROTOCOL_REQUIRED_FROM: i16 = 5;

impl GroupCoordinator {
    pub(crate) fn sync_group(&mut self, id: RequestId, request: &SyncGroupRequest) {
        let ctx = &mut self.ctx;
        if request.api_version >= PROTOCOL_REQUIRED_FROM
            && (request.protocol_type.is_none() || request.protocol_name.is_none())
        {
            return ctx.reject_sync(id, ErrorCode::InconsistentGroupProtocol);
        }
        if request.group_id.is_empty() {
            return ctx.reject_sync(id, ErrorCode::InvalidGroupId);
        }
        if self.has_consumer_group(&request.group_id) {
            return self.sync_in_consumer_group(id, request);
        }
        let ctx = &mut self.ctx;
        let Some(group) = self.groups.get_mut(&request.group_id).and_then(|group| group.classic_mut()) else {
            return ctx.reject_sync(id, ErrorCode::UnknownMemberId);
        };
        if let Err(error) = check(group, request) {
            return ctx.reject_sync(id, error);
        }
        note_sync(group, ctx, &request.member_id);
        if group.is(ClassicState::Stable) {
            if let Some(response) = assignment_of(group, &request.member_id) {
                ctx.reply_sync(id, response);
            }
            // The member's next heartbeat comes one interval after this response.
            let group_id = group.id.clone();
            if let Some(member) = group.member_mut(&request.member_id) {
                ctx.keep_session(&group_id, member);
            }
            return;
        }
        if let Some(member) = group.member_mut(&request.member_id)
            && let Some(earlier) = member.sync.replace(id)
        {
            ctx.reject_sync(earlier, ErrorCode::RebalanceInProgress);
        }
        if group.is_leader(&request.member_id) && group.assignment_write.is_none() {
            write_assignment(group, ctx, request);
        }
    }
}

fn check(group: &ClassicGroup, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
    fn differs(theirs: Option<&str>, ours: Option<&str>) -> bool {
        matches!((theirs, ours), (Some(theirs), Some(ours)) if theirs != ours)
    }
    if group.is(ClassicState::Dead) {
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    group.check_member(&request.member_id, request.group_instance_id.as_deref())?;
    if request.generation != group.generation {
        return Err(ErrorCode::IllegalGeneration);
    }
    if differs(request.protocol_type.as_deref(), group.protocol_type.as_deref())
        || differs(request.protocol_name.as_deref(), group.protocol.as_deref())
    {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    match group.state {
        ClassicState::CompletingRebalance | ClassicState::Stable => Ok(()),
        ClassicState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
        ClassicState::Empty | ClassicState::Dead => Err(ErrorCode::UnknownMemberId),
    }
}

/// Records that a member has sent SyncGroup. Once all members have, the sync phase is complete.
fn note_sync(group: &mut ClassicGroup, ctx: &mut GroupContext, member: &str) {
    group.pending_syncs.remove(member);
    if group.pending_syncs.is_empty() {
        ctx.timers.cancel(group.sync_timer.take());
    }
}

fn write_assignment(group: &mut ClassicGroup, ctx: &mut GroupContext, request: &SyncGroupRequest) {
    let assignment: BTreeMap<_, _> = request
        .assignments
        .iter()
        .filter(|(member, _)| group.has_member(member))
        .map(|(member, assignment)| (member.clone(), owned(assignment)))
        .collect();
    let held: usize = group.members().map(|member| member.assignment.len()).sum();
    let growth = assignment.values().map(Bytes::len).sum::<usize>().saturating_sub(held);
    if let Err(error) = ctx.admit(&group.id, group.account(), &[(CoordinatorResource::GroupBytes, growth)]) {
        rebalance::drop_assignments(group, ctx, error);
        return rebalance::begin(group, ctx);
    }
    let record = group.record(|member| assignment.get(&member.id).cloned().unwrap_or_default());
    let write =
        WriteCompletion::Assignment { group: group.id.clone(), generation: group.generation, assignment };
    group.in_log = true;
    group.assignment_write = Some(ctx.persist_group(&group.id, record, write));
}

/// Sends each waiting member its assignment, once the generation's assignment is in the log.
pub(crate) fn on_assignment_written(
    group: &mut ClassicGroup,
    ctx: &mut GroupContext,
    mut assignment: BTreeMap<Arc<str>, Bytes>,
) {
    group.assignment_write = None;
    let id = group.id.clone();
    for member in group.members_mut() {
        member.assign(assignment.remove(&member.id).unwrap_or_default());
    }
    group.enter(ClassicState::Stable, ctx.now.wall_ms);
    for member_id in group.member_ids() {
        let Some(sync) = group.member_mut(&member_id).and_then(|member| member.sync.take()) else { continue };
        if let Some(response) = assignment_of(group, &member_id) {
            ctx.reply_sync(sync, response);
        }
        // A session timeout was ignored while the member was waiting, so restart the session now.
        if let Some(member) = group.member_mut(&member_id) {
            ctx.keep_session(&id, member);
        }
    }
}

fn assignment_of(group: &ClassicGroup, member: &str) -> Option<SyncGroupResponse> {
    Some(SyncGroupResponse {
        error: ErrorCode::None,
        protocol_type: group.protocol_type.clone(),
        protocol_name: group.protocol.clone(),
        assignment: group.member(member)?.assignment.clone(),
    })
}
