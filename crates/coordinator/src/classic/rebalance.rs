//! The phases of a rebalance: it starts, members rejoin, the generation is incremented, and members fetch their
//! assignments.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;

use super::group::{ClassicGroup, ClassicState, InitialDelay};
use crate::config::MAX_INITIAL_DELAYS;
use crate::context::{GroupContext, WriteCompletion};
use crate::departure::{DepartureReason, MemberDeparture};
use crate::event::Action;
use crate::response::{JoinGroupMember, JoinGroupResponse};
use crate::timers::Timer;

/// The minimum interval, in milliseconds, at which a rebalance rechecks when only absent static members remain. Their
/// rebalance timeout may be close to 0 while their sessions are long.
const ABSENT_MEMBERS_WAIT_MIN_MS: u64 = 1_000;

/// Handles a member that joined or changed. Starts a rebalance, or completes the current one if this was the last
/// missing member.
pub(crate) fn begin_or_complete(group: &mut ClassicGroup, ctx: &mut GroupContext) {
    match group.state {
        ClassicState::Empty | ClassicState::CompletingRebalance | ClassicState::Stable => begin(group, ctx),
        ClassicState::PreparingRebalance => complete_if_all_joined(group, ctx),
        ClassicState::Dead => {}
    }
}

/// Starts a rebalance. Members learn of it from their heartbeat responses and must rejoin.
pub(crate) fn begin(group: &mut ClassicGroup, ctx: &mut GroupContext) {
    if group.is(ClassicState::CompletingRebalance) {
        drop_assignments(group, ctx, ErrorCode::RebalanceInProgress);
    }
    ctx.timers.cancel(group.sync_timer.take());
    ctx.timers.cancel(group.join_timer.take());
    group.assignment_write = None;
    let initial = group.is(ClassicState::Empty);
    group.enter(ClassicState::PreparingRebalance, ctx.now.wall_ms);
    let timeout = group.rebalance_timeout_ms().max(1);
    let delay = ctx.config.initial_rebalance_delay_ms;
    if initial && delay == 0 {
        complete(group, ctx);
    } else if initial {
        let limit = ctx.after(delay.saturating_mul(MAX_INITIAL_DELAYS).min(timeout));
        group.initial_delay = Some(InitialDelay { new_member: false, limit });
        set_join_timer(group, ctx, delay.min(timeout));
    } else {
        group.initial_delay = None;
        set_join_timer(group, ctx, timeout);
        complete_if_all_joined(group, ctx);
    }
}

/// Completes the join phase if every member has joined. The first rebalance of an empty group keeps waiting, because
/// more members may arrive.
pub(crate) fn complete_if_all_joined(group: &mut ClassicGroup, ctx: &mut GroupContext) {
    if group.is(ClassicState::PreparingRebalance) && group.initial_delay.is_none() && group.all_joined() {
        complete(group, ctx);
    }
}

/// Handles the timeout of the join phase.
pub(crate) fn on_join_timer(group: &mut ClassicGroup, ctx: &mut GroupContext) {
    group.join_timer = None;
    if !group.is(ClassicState::PreparingRebalance) {
        return;
    }
    let now = ctx.now.monotonic_ms;
    match &mut group.initial_delay {
        Some(delay) if delay.new_member && now < delay.limit => {
            delay.new_member = false;
            let wait = ctx.config.initial_rebalance_delay_ms.min(delay.limit - now);
            set_join_timer(group, ctx, wait);
        }
        _ => complete(group, ctx),
    }
}

/// Handles the timeout of the sync phase. Members that have not fetched their assignment are removed.
pub(crate) fn on_sync_timer(group: &mut ClassicGroup, ctx: &mut GroupContext) {
    group.sync_timer = None;
    let in_generation = matches!(group.state, ClassicState::CompletingRebalance | ClassicState::Stable);
    if !in_generation || group.pending_syncs.is_empty() {
        return;
    }
    let within = group.rebalance_timeout_ms();
    for member in std::mem::take(&mut group.pending_syncs) {
        remove_member(group, ctx, &member, DepartureReason::NotSynced(within));
    }
    begin(group, ctx);
}

/// Handles the session timer of a member, or of a member id that was issued.
pub(crate) fn on_session_timer(group: &mut ClassicGroup, ctx: &mut GroupContext, member_id: &str) {
    if group.remove_pending_join(member_id).is_some() {
        return complete_if_all_joined(group, ctx);
    }
    let group_id = group.id.clone();
    let Some(member) = group.member_mut(member_id) else { return };
    member.session_timer = None;
    if member.session_deadline > ctx.now.monotonic_ms {
        ctx.set_session_timer(&group_id, member);
    } else if member.is_new || (member.join.is_none() && member.sync.is_none()) {
        // A member that is waiting for other members counts as alive, and its session restarts with the response. A new
        // member has no session yet: its limit is the timeout for its first rebalance.
        let limit =
            if member.is_new { ctx.config.new_member_join_timeout_ms } else { member.session_timeout_ms };
        remove_and_rebalance(group, ctx, member_id, DepartureReason::Silent(limit));
    }
}

/// Removes a member and rebalances, so that the others take over its partitions.
fn remove_and_rebalance(
    group: &mut ClassicGroup,
    ctx: &mut GroupContext,
    member: &str,
    why: DepartureReason,
) {
    remove_member(group, ctx, member, why);
    match group.state {
        ClassicState::CompletingRebalance | ClassicState::Stable => begin(group, ctx),
        ClassicState::PreparingRebalance => complete_if_all_joined(group, ctx),
        ClassicState::Empty | ClassicState::Dead => {}
    }
}

/// Removes a member. Its pending requests are rejected, so that its client rejoins if it is alive.
pub(crate) fn remove_member(
    group: &mut ClassicGroup,
    ctx: &mut GroupContext,
    member: &str,
    why: DepartureReason,
) {
    let Some(mut member) = group.remove(member) else { return };
    ctx.actions.push(Action::MemberLeft(MemberDeparture::new(&group.id, group.generation, &member, why)));
    ctx.end_session(&mut member);
    if let Some(join) = member.join.take() {
        ctx.reject_join(join, ErrorCode::UnknownMemberId, Arc::default());
    }
    if let Some(sync) = member.sync.take() {
        ctx.reject_sync(sync, ErrorCode::UnknownMemberId);
    }
}

/// Discards all assignments, and rejects the pending SyncGroup requests.
pub(crate) fn drop_assignments(group: &mut ClassicGroup, ctx: &mut GroupContext, error: ErrorCode) {
    let id = group.id.clone();
    for member in group.members_mut() {
        member.assign(Bytes::new());
        if let Some(sync) = member.sync.take() {
            ctx.reject_sync(sync, error);
            ctx.keep_session(&id, member);
        }
    }
}

/// Builds a member's JoinGroup response for the current generation.
pub(crate) fn joined(
    group: &ClassicGroup,
    member: &Arc<str>,
    members: Vec<JoinGroupMember>,
) -> JoinGroupResponse {
    JoinGroupResponse {
        error: ErrorCode::None,
        generation: group.generation,
        protocol_type: group.protocol_type.clone(),
        protocol_name: group.protocol.clone(),
        leader: group.leader.clone().unwrap_or_default(),
        skip_assignment: false,
        member_id: member.clone(),
        members,
    }
}

/// Completes the join phase. Members that did not rejoin are removed, but static members remain until their session
/// expires.
fn complete(group: &mut ClassicGroup, ctx: &mut GroupContext) {
    ctx.timers.cancel(group.join_timer.take());
    let missing: Vec<Arc<str>> = group
        .members()
        .filter(|member| member.join.is_none() && member.instance_id.is_none())
        .map(|member| member.id.clone())
        .collect();
    let within = group.rebalance_timeout_ms();
    for member in missing {
        remove_member(group, ctx, &member, DepartureReason::NotRejoined(within));
    }
    if group.size() > 0 && !group.elect_joined_leader() {
        // Only static members remain, and none has rejoined yet.
        let timeout = group.rebalance_timeout_ms().max(ABSENT_MEMBERS_WAIT_MIN_MS);
        set_join_timer(group, ctx, timeout);
        return;
    }
    group.initial_delay = None;
    group.pending_syncs.clear();
    group.generation = group.generation.wrapping_add(1).max(1);
    if group.size() == 0 {
        become_empty(group, ctx);
    } else {
        announce_generation(group, ctx);
    }
}

fn become_empty(group: &mut ClassicGroup, ctx: &mut GroupContext) {
    group.protocol = None;
    group.leader = None;
    group.read_subscriptions();
    group.enter(ClassicState::Empty, ctx.now.wall_ms);
    group.in_log = true;
    let record = group.record(|member| member.assignment.clone());
    ctx.persist_group(&group.id, record, WriteCompletion::EmptyGroup { group: group.id.clone() });
}

fn announce_generation(group: &mut ClassicGroup, ctx: &mut GroupContext) {
    group.protocol = group.select_protocol();
    group.read_subscriptions();
    group.enter(ClassicState::CompletingRebalance, ctx.now.wall_ms);
    let id = group.id.clone();
    for member_id in group.member_ids() {
        if let Some(join) = group.take_join(&member_id) {
            let members = if group.is_leader(&member_id) { group.members_for_leader() } else { Vec::new() };
            ctx.reply_join(join, joined(group, &member_id, members));
        }
        if let Some(member) = group.member_mut(&member_id) {
            member.is_new = false;
            ctx.keep_session(&id, member);
        }
        group.pending_syncs.insert(member_id);
    }
    let deadline = ctx.after(group.rebalance_timeout_ms().max(1));
    group.sync_timer = Some(ctx.timers.set(deadline, Timer::Sync { group: id }));
}

fn set_join_timer(group: &mut ClassicGroup, ctx: &mut GroupContext, ms: u64) {
    ctx.timers.cancel(group.join_timer.take());
    group.join_timer = Some(ctx.timers.set(ctx.after(ms), Timer::Join { group: group.id.clone() }));
}
