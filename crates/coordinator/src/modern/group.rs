//! The state of a consumer, share or Streams group, and how members join, stay and leave.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::{ErrorCode, Timestamp, TopicId};
use chronik_protocol::messages::share_group_records::ShareStateValue;

use super::member::{LEAVE_EPOCH, ModernMember, STATIC_LEAVE_EPOCH};
use super::record_part::RecordPart;
use super::streams_state::StreamsState;
use crate::context::GroupContext;
use crate::departure::{DepartureReason, MemberDeparture};
use crate::event::Action;
use crate::group_type::{GroupState, GroupType};
use crate::limits::{Charge, CoordinatorResource, UsageAccount};
use crate::member_profile::{MemberProfile, NAME_OVERHEAD, WorkUnit};
use crate::modern_request::{GroupError, ResolvedRegex, require};
use crate::timers::Timer;
use crate::view::GroupSettings;

/// The maximum size of a subscription, a topology or its description, each of which must fit into one record: 4 MiB.
const RECORD_BYTES_MAX: usize = 4 << 20;
/// The memory that one assigned partition or task uses in all indexes, in bytes.
pub(super) const UNIT_BYTES: usize = 256;
/// A member that waits for the assignor or for other members sends heartbeats this many times as often.
const WAITING_SPEEDUP: i32 = 10;

/// A partition, and the slot of a page in its state.
type PageKey = ((TopicId, i32), i32);

/// A consumer, share or Streams group.
#[derive(Debug)]
pub(crate) struct ModernGroup {
    pub(crate) id: Arc<str>,
    pub(crate) group_type: GroupType,
    pub(crate) is_dead: bool,
    /// Raised whenever the target assignment must be computed again.
    pub(crate) epoch: i32,
    /// The epoch of the target assignment.
    pub(crate) assignment_epoch: i32,
    /// When the target assignment was computed, which for an empty group is when its last member left.
    pub(crate) assignment_timestamp_ms: Timestamp,
    /// The earliest time of the next assignment, on the monotonic clock.
    pub(crate) next_assignment_ms: u64,
    /// Whether the last assignment failed, because it exceeded a limit of the node.
    pub(crate) is_over_limit: bool,
    /// The number of the assignment that the caller is computing.
    pub(crate) running_job: Option<u64>,
    /// A hash of the topics and configs that the target assignment is based on.
    pub(super) metadata_hash: i64,
    /// The [`GroupContext::metadata_number`] that `settings` and the hash were last checked against.
    pub(super) metadata_number: u64,
    pub(crate) settings: GroupSettings,
    pub(crate) members: BTreeMap<Arc<str>, Box<ModernMember>>,
    /// Member id by instance id.
    pub(super) static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Every unit that is assigned or being revoked, with its member.
    pub(super) holders: BTreeSet<(WorkUnit, Arc<str>)>,
    pub(crate) regexes: BTreeMap<Arc<str>, ResolvedRegex>,
    pub(crate) streams: Option<Box<StreamsState>>,
    pub(crate) share_states: BTreeMap<(TopicId, i32), ShareStateValue>,
    /// Their pages.
    pub(super) share_pages: BTreeMap<PageKey, Box<[u8]>>,
    /// The records that changed since the group last passed them on for writing.
    pub(crate) changed: BTreeSet<RecordPart>,
    /// The number of units in the target assignment.
    pub(crate) unit_count: usize,
    /// The memory of the incomplete ranges in `share_states` and `share_pages`.
    pub(crate) range_bytes: usize,
    charge: Charge,
}

/// Identifies the sender of a heartbeat.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberClaim<'a> {
    pub(crate) member_id: &'a str,
    pub(crate) instance_id: Option<&'a str>,
    pub(crate) epoch: i32,
}

impl MemberClaim<'_> {
    /// Validates the fields that all heartbeats have.
    pub(crate) fn validate(&self, group_id: &str, rack_id: Option<&str>) -> Result<(), GroupError> {
        let is_set = |text: Option<&str>| text.is_none_or(|text| !text.trim().is_empty());
        require(is_set(Some(self.member_id)), "MemberId can't be empty.")?;
        require(is_set(Some(group_id)), "GroupId can't be empty.")?;
        require(is_set(self.instance_id), "InstanceId can't be empty.")?;
        require(is_set(rack_id), "RackId can't be empty.")?;
        require(self.epoch >= STATIC_LEAVE_EPOCH, "MemberEpoch is invalid.")?;
        require(self.epoch != STATIC_LEAVE_EPOCH || self.instance_id.is_some(), "InstanceId can't be null.")
    }
}

/// Checks that a subscription, a topology or its description fits into a record.
pub(crate) fn check_size(what: &str, bytes: usize) -> Result<(), GroupError> {
    if bytes <= RECORD_BYTES_MAX {
        return Ok(());
    }
    let message = format!("The {what} takes {bytes} bytes, which exceeds the limit of {RECORD_BYTES_MAX}.");
    Err(GroupError::new(ErrorCode::InvalidRequest, message))
}

impl ModernGroup {
    /// Creates an empty group. As in Kafka, epoch 1 is that of the empty assignment.
    pub(crate) fn new(id: Arc<str>, group_type: GroupType, account: &UsageAccount) -> Box<Self> {
        Box::new(Self {
            id,
            group_type,
            is_dead: false,
            epoch: 1,
            assignment_epoch: 1,
            assignment_timestamp_ms: 0,
            next_assignment_ms: 0,
            is_over_limit: false,
            running_job: None,
            share_pages: BTreeMap::new(),
            metadata_hash: 0,
            metadata_number: 0,
            settings: GroupSettings::default(),
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            holders: BTreeSet::new(),
            regexes: BTreeMap::new(),
            streams: None,
            share_states: BTreeMap::new(),
            changed: BTreeSet::from([RecordPart::Epoch]),
            unit_count: 0,
            range_bytes: 0,
            charge: account.charge([CoordinatorResource::Offsets, CoordinatorResource::GroupBytes], [0, 0]),
        })
    }

    pub(crate) fn account(&self) -> &UsageAccount {
        self.charge.account()
    }

    /// Updates the charge for everything except the members' profiles.
    pub(crate) fn recharge(&mut self) {
        let regexes: usize = self.regexes.values().map(regex_bytes).sum();
        let streams = self.streams.as_ref().map_or(0, |streams| streams.bytes());
        // The key of each share state has the group id.
        let shares = self.range_bytes + self.share_states.len() * self.id.len();
        self.charge.set([self.share_states.len(), self.unit_count * UNIT_BYTES + regexes + streams + shares]);
    }

    pub(crate) fn state(&self) -> GroupState {
        let is_reconciled =
            || self.members.values().all(|member| member.is_reconciled(self.assignment_epoch));
        if self.is_dead {
            GroupState::Dead
        } else if self.members.is_empty() {
            GroupState::Empty
        } else if self.group_type == GroupType::Share {
            GroupState::Stable
        } else if self.streams.as_ref().is_some_and(|streams| !streams.is_ready()) {
            GroupState::NotReady
        } else if self.epoch > self.assignment_epoch {
            GroupState::Assigning
        } else if is_reconciled() {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    /// Returns whether the group has or has had a member. The first one ends the epoch of the empty assignment.
    pub(crate) fn has_had_members(&self) -> bool {
        self.epoch > 1 || !self.members.is_empty()
    }

    pub(crate) fn raise_epoch(&mut self) {
        self.epoch = self.epoch.saturating_add(1);
        self.changed.insert(RecordPart::Epoch);
    }

    // Identity.

    pub(crate) fn member(&self, id: &str) -> Result<&ModernMember, GroupError> {
        self.members.get(id).map(Box::as_ref).ok_or_else(|| {
            let message = format!("Member {id} is not a member of group {}.", self.id);
            GroupError::new(ErrorCode::UnknownMemberId, message)
        })
    }

    pub(crate) fn static_member(&self, instance_id: Option<&str>) -> Option<&ModernMember> {
        self.members.get(self.static_members.get(instance_id?)?).map(Box::as_ref)
    }

    /// Returns the member with this id, which must be the one with this instance id, if one is given.
    pub(crate) fn identify(&self, id: &str, instance_id: Option<&str>) -> Result<&ModernMember, GroupError> {
        let Some(instance) = instance_id else { return self.member(id) };
        match self.static_member(instance_id) {
            None => Err(GroupError::new(
                ErrorCode::UnknownMemberId,
                format!("Instance id {instance} is unknown."),
            )),
            Some(member) if *member.id == *id => Ok(member),
            Some(member) => Err(GroupError::new(
                ErrorCode::FencedInstanceId,
                format!("Static member {id} with instance id {instance} was fenced by member {}.", member.id),
            )),
        }
    }

    /// Checks the sender of a heartbeat that is not a leave. Returns the member that it is or replaces, if any.
    pub(crate) fn check_claim(
        &self,
        claim: MemberClaim<'_>,
        owned: Option<&BTreeSet<WorkUnit>>,
    ) -> Result<Option<&ModernMember>, GroupError> {
        if claim.epoch == 0 {
            return match self.static_member(claim.instance_id) {
                // The same member id is a retry, or a member that rejoins after it was fenced.
                Some(old)
                    if old.epoch == STATIC_LEAVE_EPOCH || old.is_classic() || *old.id == *claim.member_id =>
                {
                    Ok(Some(old))
                }
                Some(old) => Err(GroupError::new(
                    ErrorCode::UnreleasedInstanceId,
                    format!(
                        "Instance id {} is in use by member {}: stop that member, or wait for its session to expire.",
                        claim.instance_id.unwrap_or_default(),
                        old.id
                    ),
                )),
                None => Ok(self.members.get(claim.member_id).map(Box::as_ref)),
            };
        }
        let member = self.identify(claim.member_id, claim.instance_id)?;
        let owns_nothing_else = || match owned {
            Some(owned) => owned.iter().all(|unit| member.held_since(unit).is_some()),
            None => self.group_type == GroupType::Share,
        };
        let has_lost_response = claim.epoch < member.epoch && claim.epoch == member.previous_epoch;
        if claim.epoch == member.epoch || (has_lost_response && owns_nothing_else()) {
            return Ok(Some(member));
        }
        let message = format!(
            "The member has epoch {}, but the coordinator knows it with epoch {}. The member must give up its \
             assignment and rejoin.",
            claim.epoch, member.epoch
        );
        Err(GroupError::new(ErrorCode::FencedMemberEpoch, message))
    }

    // Joining.

    /// Adds a member, or updates the member `old_id` and gives it `id`.
    pub(crate) fn put_member(
        &mut self,
        ctx: &mut GroupContext,
        old_id: Option<Arc<str>>,
        id: &str,
        mut profile: MemberProfile,
    ) -> Result<Arc<str>, GroupError> {
        let old = old_id.as_ref().and_then(|old_id| self.members.get(old_id));
        if let Some(old) = old.filter(|old| *old.id == *id && *old.profile() == profile) {
            return Ok(old.id.clone());
        }
        let is_renamed = old.is_some_and(|old| *old.id != *id);
        require(!is_renamed || !self.members.contains_key(id), "MemberId belongs to another member.")?;
        if old.is_none() && self.members.len() >= self.settings.max_size {
            let (kind, max) = (self.group_type, self.settings.max_size);
            let message =
                format!("The {kind} group has reached its maximum of {max} members (group.{kind}.max.size).");
            return Err(GroupError::new(ErrorCode::GroupMaxSizeReached, message));
        }
        let bytes = profile.bytes();
        check_size("member's subscription", bytes)?;
        let growth =
            (id.len() + bytes).saturating_sub(old.map_or(0, |old| old.id.len() + old.profile().bytes()));
        let members = usize::from(old.is_none());
        ctx.admit(
            &self.id,
            self.account(),
            &[(CoordinatorResource::Members, members), (CoordinatorResource::GroupBytes, growth)],
        )?;

        let needs_assignment = old.is_none_or(|old| !old.profile().is_assigned_like(&profile));
        if needs_assignment && old.is_some() {
            // A member must not keep topics that it no longer subscribes to for the rest of the interval.
            self.next_assignment_ms = self.next_assignment_ms.min(ctx.now.monotonic_ms);
        } else if self.members.is_empty() {
            self.next_assignment_ms = ctx.after(self.settings.initial_delay_ms);
        }
        if let Some(other) = self.members.values().find(|other| other.has_profile())
            && other.profile().topics == profile.topics
        {
            profile.topics = other.profile().topics.clone();
        }
        let mut member = match old_id.and_then(|old_id| self.take_member(ctx, &old_id, is_renamed)) {
            Some(member) if !is_renamed => member,
            Some(mut member) => {
                member.id = id.into();
                member
            }
            None => ModernMember::new(id.into(), self.account()),
        };
        member.set_profile(profile);
        let id = member.id.clone();
        self.changed.insert(RecordPart::Member(id.clone()));
        if is_renamed || members > 0 {
            self.changed.extend([RecordPart::Target(id.clone()), RecordPart::Current(id.clone())]);
        }
        self.index_member(member);
        if needs_assignment {
            self.raise_epoch();
        }
        Ok(id)
    }

    /// Inserts a member into the group and its indexes.
    pub(crate) fn index_member(&mut self, member: Box<ModernMember>) {
        if let Some(instance_id) = &member.profile().instance_id {
            self.static_members.insert(instance_id.clone(), member.id.clone());
        }
        let held = member.assigned.keys().chain(member.revoking.keys());
        self.holders.extend(held.map(|unit| (unit.clone(), member.id.clone())));
        self.members.insert(member.id.clone(), member);
    }

    /// Removes a member from the group and its indexes.
    fn take_member(
        &mut self,
        ctx: &mut GroupContext,
        id: &str,
        deletes_records: bool,
    ) -> Option<Box<ModernMember>> {
        let mut member = self.members.remove(id)?;
        ctx.timers.cancel(member.timer.take());
        if let Some(instance_id) = &member.profile().instance_id {
            self.static_members.remove(instance_id);
        }
        for unit in member.assigned.keys().chain(member.revoking.keys()) {
            self.holders.remove(&(unit.clone(), member.id.clone()));
        }
        if deletes_records {
            self.changed.extend(RecordPart::of_member(&member.id));
        }
        Some(member)
    }

    /// Finishes a heartbeat of a member that [`Self::put_member`] accepted: computes a due target assignment, moves the
    /// member towards it, and extends its session. Returns whether the member's assignment changed.
    pub(crate) fn advance(
        &mut self,
        ctx: &mut GroupContext,
        id: &Arc<str>,
        claimed_epoch: i32,
        owned: Option<&BTreeSet<WorkUnit>>,
    ) -> Result<bool, GroupError> {
        if let Err(error) = self.assign_if_due(ctx)
            && claimed_epoch == 0
        {
            self.remove_member(ctx, id, None);
            return Err(error);
        }
        let has_changed = self.reconcile(ctx, id, claimed_epoch, owned);
        self.keep_session(ctx, id);
        Ok(has_changed)
    }

    /// Returns when a member should send its next heartbeat, in milliseconds.
    pub(crate) fn heartbeat_interval_ms(&self, member: &ModernMember) -> i32 {
        let is_waiting = (member.revoking.is_empty() && !member.is_reconciled(self.assignment_epoch))
            || (self.epoch > self.assignment_epoch && member.assigned.is_empty());
        let interval = self.settings.heartbeat_interval_ms;
        if is_waiting { (interval / WAITING_SPEEDUP).max(1) } else { interval }
    }

    // Sessions.

    fn session_timeout_ms(&self, member: &ModernMember) -> u64 {
        let classic = member.profile().classic.as_ref();
        classic.map_or(self.settings.session_timeout_ms, |classic| {
            classic.session_timeout_ms.unsigned_abs().into()
        })
    }

    /// Extends a member's session, and ensures that its timer covers both of its deadlines.
    pub(crate) fn keep_session(&mut self, ctx: &mut GroupContext, id: &str) {
        let timeout = self.members.get(id).map_or(0, |member| self.session_timeout_ms(member));
        if let Some(member) = self.members.get_mut(id) {
            member.session_deadline = ctx.after(timeout);
            arm_timer(ctx, &self.id, member);
        }
    }

    /// Handles a member's timer. Returns true if the member was removed.
    pub(crate) fn on_member_timer(&mut self, ctx: &mut GroupContext, id: &str) -> bool {
        let timeout = self.members.get(id).map_or(0, |member| self.session_timeout_ms(member));
        let Some(member) = self.members.get_mut(id) else { return false };
        member.timer = None;
        let now = ctx.now.monotonic_ms;
        let why = match &member.rebalance_deadline {
            Some((deadline, why)) if *deadline <= now => why.clone(),
            _ if member.session_deadline > now => {
                arm_timer(ctx, &self.id, member);
                return false;
            }
            _ if member.is_classic() => DepartureReason::Silent(timeout),
            _ => DepartureReason::SessionExpired(timeout),
        };
        self.remove_member(ctx, id, Some(why));
        true
    }

    // Leaving.

    /// Handles a heartbeat with a negative epoch.
    pub(crate) fn leave(&mut self, ctx: &mut GroupContext, claim: MemberClaim<'_>) -> Result<(), GroupError> {
        let id = self.identify(claim.member_id, claim.instance_id)?.id.clone();
        if claim.epoch == LEAVE_EPOCH {
            self.remove_member(ctx, &id, Some(DepartureReason::Left(None)));
            return Ok(());
        }
        self.release_revoked(&id);
        if let Some(member) = self.members.get_mut(&id) {
            member.epoch = STATIC_LEAVE_EPOCH;
        }
        self.changed.insert(RecordPart::Current(id));
        Ok(())
    }

    /// Removes a member, which frees its units. Without a reason, the departure is not reported.
    pub(crate) fn remove_member(&mut self, ctx: &mut GroupContext, id: &str, why: Option<DepartureReason>) {
        let Some(member) = self.take_member(ctx, id, true) else { return };
        if let Some(why) = why {
            ctx.actions.push(Action::MemberLeft(MemberDeparture {
                group: self.id.clone(),
                member: member.id.clone(),
                client_id: member.profile().client_id.clone(),
                client_host: member.profile().client_host.clone(),
                generation: self.epoch,
                why,
            }));
        }
        self.raise_epoch();
        if let Some(streams) = &mut self.streams {
            streams.on_member_removed(self.members.is_empty());
        }
        if self.members.is_empty() {
            // No heartbeat will come to do this.
            self.next_assignment_ms = 0;
            let _: Result<(), GroupError> = self.assign_if_due(ctx);
        }
    }
}

fn arm_timer(ctx: &mut GroupContext, group: &Arc<str>, member: &mut ModernMember) {
    let rebalance = member.rebalance_deadline.as_ref().map_or(u64::MAX, |(deadline, _)| *deadline);
    let deadline = member.session_deadline.min(rebalance);
    // A timer that fires too early is rearmed, so a heartbeat rarely touches the ordered timer queue.
    if member.timer.is_none_or(|timer| timer.deadline() > deadline) {
        ctx.timers.cancel(member.timer);
        let timer = Timer::Session { group: group.clone(), member: member.id.clone() };
        member.timer = Some(ctx.timers.set(deadline, timer));
    }
}

/// Returns the memory that a resolved regular expression uses, in bytes.
pub(crate) fn regex_bytes(resolved: &ResolvedRegex) -> usize {
    resolved.topics.iter().chain([&resolved.regex]).map(|name| name.len() + NAME_OVERHEAD).sum()
}
