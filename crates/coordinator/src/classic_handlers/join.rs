//! JoinGroup: a member joins the next generation.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::{ErrorCode, Uuid};

use crate::classic::{ClassicGroup, ClassicState, Member, protocol_bytes, rebalance, subscribed_topics};
use crate::context::{GroupContext, WriteCompletion};
use crate::coordinator::GroupCoordinator;
use crate::correlation::RequestId;
use crate::departure::DepartureReason;
use crate::limits::CoordinatorResource;
use crate::request::JoinGroupRequest;
use crate::timers::Timer;

/// The first version in which a dynamic member is issued an id before it joins with that id (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// The first version in which a leader can be instructed to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;
/// The length of a member id's suffix: a hyphen and a UUID.
const ID_SUFFIX_BYTES: usize = 37;

impl GroupCoordinator {
    pub(crate) fn join_group(&mut self, id: RequestId, request: &JoinGroupRequest) {
        let ctx = &mut self.ctx;
        let member_id = &request.member_id;
        if request.group_id.is_empty() {
            return ctx.reject_join(id, ErrorCode::InvalidGroupId, member_id.clone());
        }
        let timeouts = ctx.config.min_session_timeout_ms..=ctx.config.max_session_timeout_ms;
        if !timeouts.contains(&request.session_timeout_ms) {
            return ctx.reject_join(id, ErrorCode::InvalidSessionTimeout, member_id.clone());
        }
        if self.join_modern_group(id, request) {
            return;
        }
        if member_id.is_empty()
            && let Err(error) = self.create_group(&request.group_id)
        {
            return self.ctx.reject_join(id, error, member_id.clone());
        }
        let ctx = &mut self.ctx;
        let Some(group) = self.groups.get_mut(&request.group_id).and_then(|group| group.classic_mut()) else {
            return ctx.reject_join(id, ErrorCode::UnknownMemberId, member_id.clone());
        };
        if !has_room(group, request, ctx.config.max_group_size) {
            let why = DepartureReason::GroupFull(ctx.config.max_group_size);
            rebalance::remove_member(group, ctx, member_id, why);
            ctx.reject_join(id, ErrorCode::GroupMaxSizeReached, Arc::default());
            return stop_waiting_for(group, ctx, member_id);
        }
        if group.is(ClassicState::Dead) {
            return ctx.reject_join(id, ErrorCode::CoordinatorNotAvailable, member_id.clone());
        }
        if !group.supports(&request.protocol_type, &request.protocols) {
            ctx.reject_join(id, ErrorCode::InconsistentGroupProtocol, member_id.clone());
            return stop_waiting_for(group, ctx, member_id);
        }
        if let Err(error) = ctx.admit(&group.id, group.account(), &growth(group, request)) {
            ctx.reject_join(id, error, member_id.clone());
            return stop_waiting_for(group, ctx, member_id);
        }
        if member_id.is_empty() {
            join_first_time(group, ctx, id, request);
        } else {
            join_with_id(group, ctx, id, request);
        }
    }
}

/// Returns the member that sent a JoinGroup request, if it is already in the group.
fn known_member<'a>(group: &'a ClassicGroup, request: &JoinGroupRequest) -> Option<&'a Member> {
    // A static member that rejoins without a member id reuses its existing slot.
    let instance_id = request.group_instance_id.as_deref().filter(|_| request.member_id.is_empty());
    let known = instance_id.and_then(|instance_id| group.static_member(instance_id));
    group.member(known.as_ref().unwrap_or(&request.member_id))
}

/// Returns the usage that a JoinGroup request adds to the node.
fn growth(group: &ClassicGroup, request: &JoinGroupRequest) -> [(CoordinatorResource, usize); 2] {
    let protocols = protocol_bytes(&request.protocols);
    let instance_id = request.group_instance_id.as_deref().map_or(0, str::len);
    let protocol_type = if group.size() == 0 { request.protocol_type.len() } else { 0 };
    let new = protocols + instance_id + request.client_id.len() + request.client_host.len() + protocol_type;
    let (members, bytes) = match known_member(group, request) {
        Some(member) => (0, protocols.saturating_sub(protocol_bytes(&member.protocols))),
        None if request.member_id.is_empty() => (1, new + id_prefix(request).len() + ID_SUFFIX_BYTES),
        None if group.pending_joins.contains_key(&request.member_id) => (0, new),
        // The request will be rejected because the member is unknown.
        None => (0, 0),
    };
    [(CoordinatorResource::Members, members), (CoordinatorResource::GroupBytes, bytes)]
}

fn id_prefix(request: &JoinGroupRequest) -> &str {
    request.group_instance_id.as_ref().unwrap_or(&request.client_id)
}

/// Returns true if the group has room for this member. During a rebalance, only members that have already rejoined
/// count, so an oversized group drops the members that rejoin last.
fn has_room(group: &ClassicGroup, request: &JoinGroupRequest, max_size: usize) -> bool {
    let member = known_member(group, request);
    match group.state {
        ClassicState::Empty | ClassicState::Dead => true,
        ClassicState::PreparingRebalance => {
            member.is_some_and(|member| member.join.is_some()) || group.awaiting_join() < max_size
        }
        ClassicState::CompletingRebalance | ClassicState::Stable => {
            member.is_some() || group.size() < max_size
        }
    }
}

/// Handles a permanently rejected JoinGroup request. If its member id was still pending, the other members stop waiting
/// for it.
fn stop_waiting_for(group: &mut ClassicGroup, ctx: &mut GroupContext, member_id: &str) {
    ctx.timers.cancel(group.remove_pending_join(member_id));
    rebalance::complete_if_all_joined(group, ctx);
}

fn join_first_time(
    group: &mut ClassicGroup,
    ctx: &mut GroupContext,
    id: RequestId,
    request: &JoinGroupRequest,
) {
    let member_id = new_member_id(id_prefix(request), request.random);
    match &request.group_instance_id {
        Some(instance_id) => match group.static_member(instance_id) {
            Some(old_id) => replace_static_member(group, ctx, id, request, &old_id, member_id),
            None => add_member(group, ctx, id, request, member_id),
        },
        None if request.api_version >= MEMBER_ID_REQUIRED_FROM => {
            let wait = u64::try_from(request.session_timeout_ms).unwrap_or(0);
            let timer = Timer::Session { group: group.id.clone(), member: member_id.clone() };
            group.add_pending_join(member_id.clone(), ctx.timers.set(ctx.after(wait), timer));
            ctx.reject_join(id, ErrorCode::MemberIdRequired, member_id);
        }
        None => add_member(group, ctx, id, request, member_id),
    }
}

fn join_with_id(group: &mut ClassicGroup, ctx: &mut GroupContext, id: RequestId, request: &JoinGroupRequest) {
    let member_id = &request.member_id;
    if request.group_instance_id.is_none()
        && let Some(timer) = group.remove_pending_join(member_id)
    {
        ctx.timers.cancel(Some(timer));
        return add_member(group, ctx, id, request, member_id.clone());
    }
    if let Err(error) = group.check_member(member_id, request.group_instance_id.as_deref()) {
        return ctx.reject_join(id, error, member_id.clone());
    }
    let same = group.member(member_id).is_some_and(|member| member.matches(&request.protocols));
    let leads = group.is_leader(member_id);
    match group.state {
        ClassicState::PreparingRebalance => update_member(group, ctx, id, request),
        // The response to the member's first JoinGroup request may have been lost, so send it again.
        ClassicState::CompletingRebalance if same => {
            let members = if leads { group.members_for_leader() } else { Vec::new() };
            ctx.reply_join(id, rebalance::joined(group, member_id, members));
        }
        // A leader rejoins when the inputs of its assignment have changed, for example a topic's partitions.
        ClassicState::Stable if same && !leads => {
            ctx.reply_join(id, rebalance::joined(group, member_id, Vec::new()));
        }
        ClassicState::CompletingRebalance | ClassicState::Stable => update_member(group, ctx, id, request),
        ClassicState::Empty | ClassicState::Dead => {
            ctx.reject_join(id, ErrorCode::UnknownMemberId, member_id.clone());
        }
    }
}

fn add_member(
    group: &mut ClassicGroup,
    ctx: &mut GroupContext,
    id: RequestId,
    request: &JoinGroupRequest,
    member_id: Arc<str>,
) {
    if let Some(delay) = &mut group.initial_delay {
        delay.new_member = true;
    }
    let mut member = Member::joining(member_id, request, group.account());
    member.join = Some(id);
    // The session must not expire yet, because the client sends no heartbeats until it gets this response. There is
    // also no way to know whether the client is still alive, so the wait is bounded.
    ctx.start_session(&group.id, &mut member, ctx.config.new_member_join_timeout_ms);
    group.add(member, &request.protocol_type);
    rebalance::begin_or_complete(group, ctx);
}

fn update_member(
    group: &mut ClassicGroup,
    ctx: &mut GroupContext,
    id: RequestId,
    request: &JoinGroupRequest,
) {
    if let Some(earlier) = group.update(&request.member_id, request, id) {
        ctx.reject_join(earlier, ErrorCode::RebalanceInProgress, request.member_id.clone());
    }
    rebalance::begin_or_complete(group, ctx);
}

/// Handles a static member that rejoins without a member id. It replaces its previous incarnation, which is fenced.
fn replace_static_member(
    group: &mut ClassicGroup,
    ctx: &mut GroupContext,
    id: RequestId,
    request: &JoinGroupRequest,
    old_id: &str,
    new_id: Arc<str>,
) {
    let led_by = group.leader.clone();
    let topics = topics_of(group, old_id);
    if let Some(join) = group.take_join(old_id) {
        ctx.reject_join(join, ErrorCode::FencedInstanceId, old_id.into());
    }
    if let Some(old) = group.member_mut(old_id) {
        if let Some(sync) = old.sync.take() {
            ctx.reject_sync(sync, ErrorCode::FencedInstanceId);
        }
        // The session does not expire while the member waits for a rebalance.
        old.is_new = false;
        ctx.end_session(old);
    }
    group.rename(old_id, new_id.clone());
    group.update(&new_id, request, id);
    let group_id = group.id.clone();
    if let Some(member) = group.member_mut(&new_id) {
        ctx.keep_session(&group_id, member);
    }
    let has_other_topics = topics_of(group, &new_id) != topics;
    match group.state {
        ClassicState::Stable if group.select_protocol() == group.protocol && !has_other_topics => {
            // The assignment is unchanged, so no rebalance is needed. But the new id must be in the log before the
            // client receives it.
            let leads = group.is_leader(&new_id);
            let response = if request.api_version >= SKIP_ASSIGNMENT_FROM {
                let members = if leads { group.members_for_leader() } else { Vec::new() };
                let mut response = rebalance::joined(group, &new_id, members);
                response.skip_assignment = leads;
                response
            } else {
                // Older clients would compute an assignment if the response named them as the leader.
                let mut response = rebalance::joined(group, &new_id, Vec::new());
                response.leader = led_by.unwrap_or_default();
                response
            };
            let write = WriteCompletion::StaticMember {
                group: group_id.clone(),
                generation: group.generation,
                member: new_id,
                request: id,
                response,
            };
            ctx.persist_group(&group_id, group.record(|member| member.assignment.clone()), write);
        }
        // The leader may be computing an assignment for the old id right now.
        ClassicState::CompletingRebalance => rebalance::begin(group, ctx),
        _ => rebalance::begin_or_complete(group, ctx),
    }
}

/// Returns the topics that a member subscribes to, if they are known.
fn topics_of(group: &ClassicGroup, member_id: &str) -> Option<BTreeSet<Arc<str>>> {
    let metadata = group.member(member_id)?.metadata(group.protocol.as_deref()?);
    let mut topics = BTreeSet::new();
    (group.is_consumer_group() && subscribed_topics(&metadata, &mut topics)).then_some(topics)
}

/// Creates a member id in Kafka's format: a recognisable prefix and a random 36-character UUID.
pub(crate) fn new_member_id(prefix: &str, random: [u8; 16]) -> Arc<str> {
    let hex = Uuid::from_random(random).to_hex();
    let mut id = String::with_capacity(prefix.len() + ID_SUFFIX_BYTES);
    id.push_str(prefix);
    for (position, digit) in hex.char_indices() {
        if matches!(position, 0 | 8 | 12 | 16 | 20) {
            id.push('-');
        }
        id.push(digit);
    }
    id.into()
}

#[cfg(test)]
mod tests {
    use super::new_member_id;

    #[test]
    fn member_ids_look_like_kafkas() {
        assert_eq!(&*new_member_id("app", [0xab; 16]), "app-abababab-abab-4bab-abab-abababababab");
    }
}
