//! Converts a group between the classic and the modern protocols (`group.consumer.migration.policy`).

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_protocol::decode_member_payload;
use chronik_protocol::messages::consumer_protocol::ConsumerProtocolAssignment;

use super::classic_members::{classic_profile, encode_assignment, owned_units, read_subscription};
use crate::classic::{CONSUMER, ClassicGroup, ClassicState, Member, rebalance};
use crate::context::GroupContext;
use crate::group::{Group, GroupMembership};
use crate::group_type::GroupType;
use crate::limits::UsageAccount;
use crate::member_profile::MemberProfile;
use crate::modern::{ModernGroup, ModernMember};
use crate::modern_request::GroupError;
use crate::request::JoinGroupRequest;

impl Group {
    /// Converts a classic group with members to a consumer group. Each member keeps its partitions.
    pub(super) fn upgrade(&mut self, ctx: &mut GroupContext) -> Result<(), GroupError> {
        let Some(classic) = self.classic() else { return Ok(()) };
        let modern = consumer_group_of(classic, ctx).map_err(|reason| {
            let message = format!("Cannot upgrade classic group {} to a consumer group: {reason}.", self.id);
            GroupError::new(ErrorCode::GroupIdNotFound, message)
        })?;
        self.end_classic(ctx, modern);
        Ok(())
    }

    /// Replaces the classic membership. Members that were waiting for a rebalance must rejoin.
    pub(super) fn end_classic(&mut self, ctx: &mut GroupContext, mut modern: Box<ModernGroup>) {
        if let Some(classic) = self.classic_mut() {
            ctx.timers.cancel(classic.join_timer.take());
            ctx.timers.cancel(classic.sync_timer.take());
            classic.pending_joins.values().for_each(|(timer, _)| ctx.timers.cancel(Some(*timer)));
            for member in classic.members_mut() {
                ctx.end_session(member);
                if let Some(join) = member.join.take() {
                    ctx.reject_join(join, ErrorCode::RebalanceInProgress, member.id.clone());
                }
                if let Some(sync) = member.sync.take() {
                    ctx.reject_sync(sync, ErrorCode::RebalanceInProgress);
                }
            }
        }
        for id in modern.members.keys().cloned().collect::<Vec<_>>() {
            modern.keep_session(ctx, &id);
        }
        self.replace_membership(GroupMembership::Modern(modern));
    }

    /// Converts a consumer group to a classic one if only classic members are left.
    pub(crate) fn on_members_removed(&mut self, ctx: &mut GroupContext) {
        if self.modern().is_some_and(|modern| !modern.members.is_empty() && modern.may_downgrade(ctx, None)) {
            self.downgrade(ctx);
        }
    }

    /// Converts the group to a classic one for a new classic member, if the group is empty, or if the member replaces
    /// its last member of the consumer protocol.
    pub(super) fn downgrade_for(&mut self, ctx: &mut GroupContext, instance_id: Option<&str>) {
        let Some(modern) = self.modern_mut().filter(|modern| modern.group_type != GroupType::Share) else {
            return;
        };
        let replaced = modern.static_member(instance_id).map(|member| member.id.clone());
        if let Some(id) = replaced.filter(|id| modern.may_downgrade(ctx, Some(id))) {
            modern.remove_member(ctx, &id, None);
        } else if !modern.members.is_empty() || modern.is_dead {
            return;
        }
        self.downgrade(ctx);
    }

    /// The conversion always starts a rebalance, because the target assignment is outdated. It is not written until that
    /// completes: another coordinator would load the classic group as stable, and never assign the freed partitions.
    fn downgrade(&mut self, ctx: &mut GroupContext) {
        let mut classic = ClassicGroup::new(self.id.clone(), Some(ctx.now.wall_ms), self.account());
        let Some(modern) = self.modern() else { return };
        classic.generation = if modern.members.is_empty() { 0 } else { modern.assignment_epoch };
        for member in modern.members.values() {
            ctx.timers.cancel(member.timer);
            let mut member = classic_member_of(member, self.account(), ctx);
            ctx.keep_session(&self.id, &mut member);
            classic.add(member, &CONSUMER.into());
        }
        if classic.size() > 0 {
            classic.state = ClassicState::Stable;
            classic.protocol = classic.select_protocol();
            classic.read_subscriptions();
            rebalance::begin(&mut classic, ctx);
        }
        self.writes.fail_waiting(ctx, ErrorCode::CoordinatorLoadInProgress);
        self.replace_membership(GroupMembership::Classic(classic));
    }
}

impl ModernGroup {
    fn may_downgrade(&self, ctx: &GroupContext, except: Option<&Arc<str>>) -> bool {
        ctx.config.allows_downgrade
            && self.group_type == GroupType::Consumer
            && self.members.len() <= ctx.config.max_group_size
            && self.members.values().all(|member| member.is_classic() || Some(&member.id) == except)
    }
}

fn consumer_group_of(classic: &ClassicGroup, ctx: &GroupContext) -> Result<Box<ModernGroup>, &'static str> {
    const MALFORMED: &str = "a member's subscription or assignment is malformed";
    if !ctx.config.allows_upgrade {
        return Err("group.consumer.migration.policy does not allow it. Stop all members first");
    }
    if !classic.is_consumer_group() {
        return Err("its members are not consumers");
    }
    let mut modern = ModernGroup::new(classic.id.clone(), GroupType::Consumer, classic.account());
    modern.refresh(ctx);
    if classic.size() > modern.settings.max_size {
        return Err("it has more members than group.consumer.max.size");
    }
    let epoch = classic.generation.max(1);
    (modern.epoch, modern.assignment_epoch) = (epoch, epoch);
    let (mut members, mut taken) = (Vec::new(), BTreeSet::new());
    for old in classic.members() {
        let metadata = old.protocols.first().map(|(_, metadata)| metadata);
        let subscription = metadata.and_then(read_subscription).ok_or(MALFORMED)?;
        let assignment: ConsumerProtocolAssignment = match old.assignment.is_empty() {
            true => ConsumerProtocolAssignment::default(),
            false => decode_member_payload(old.assignment.clone()).map_err(|_| MALFORMED)?.1,
        };
        if assignment.user_data.is_some_and(|data| !data.is_empty()) {
            return Err("it uses a custom assignor. Switch to a built-in one, or stop all members first");
        }
        let millis = |timeout: u64| i32::try_from(timeout).unwrap_or(i32::MAX);
        let timeouts = (millis(old.session_timeout_ms), millis(old.rebalance_timeout_ms));
        let mut member = ModernMember::new(old.id.clone(), classic.account());
        member.set_profile(MemberProfile {
            instance_id: old.instance_id.clone(),
            client_id: old.client_id.clone(),
            client_host: old.client_host.clone(),
            ..classic_profile(&subscription, &old.protocols, timeouts)
        });
        (member.epoch, member.previous_epoch) = (classic.generation, classic.generation);
        let assigned = owned_units(&assignment.assigned_partitions, &*ctx.metadata);
        member.target = assigned.into_iter().filter(|unit| taken.insert(unit.clone())).collect();
        member.assigned = member.target.iter().map(|unit| (unit.clone(), classic.generation)).collect();
        members.push((member, owned_units(&subscription.owned_partitions, &*ctx.metadata)));
    }
    for (mut member, owned) in members {
        // In the middle of a cooperative rebalance, a member still owns partitions that are in no assignment.
        let unassigned = owned.into_iter().filter(|unit| taken.insert(unit.clone()));
        member.revoking = unassigned.map(|unit| (unit, classic.generation)).collect();
        modern.index_member(member);
    }
    modern.unit_count = taken.len();
    modern.recharge();
    modern.raise_epoch();
    modern.changed = modern.parts().into_iter().collect();
    Ok(modern)
}

fn classic_member_of(member: &ModernMember, account: &UsageAccount, ctx: &GroupContext) -> Member {
    let profile = member.profile();
    let protocols = profile.classic.iter().flat_map(|classic| &classic.supported_protocols);
    let request = JoinGroupRequest {
        group_instance_id: profile.instance_id.clone(),
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        session_timeout_ms: profile.classic.as_ref().map_or(0, |classic| classic.session_timeout_ms),
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        protocols: protocols
            .map(|protocol| (Arc::from(&*protocol.name), protocol.metadata.clone()))
            .collect(),
        ..JoinGroupRequest::default()
    };
    let mut classic = Member::joining(member.id.clone(), &request, account);
    classic.is_new = false;
    classic.assign(encode_assignment(member, &*ctx.metadata));
    classic
}
