//! The members of one classic group. Nothing in this module sends responses or sets timers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{ErrorCode, Timestamp, debug_invariant};

use super::member::Member;
use super::subscription::subscribed_topics;
use crate::correlation::{RequestId, WriteToken};
use crate::group_type::GroupState;
use crate::limits::{Charge, CoordinatorResource, UsageAccount};
use crate::records::GroupMetadataRecord;
use crate::request::JoinGroupRequest;
use crate::response::JoinGroupMember;
use crate::timers::TimerHandle;

/// The protocol type of Kafka's consumers.
pub(crate) const CONSUMER: &str = "consumer";
/// The memory overhead of an entry in a set of names, excluding the name, in bytes.
const NAME_OVERHEAD: usize = 64;

/// The state of a classic group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum ClassicState {
    /// The group has no members, but may have offsets.
    Empty,
    /// A rebalance has started, and members must rejoin.
    PreparingRebalance,
    /// All members have joined, and the leader is computing the assignment.
    CompletingRebalance,
    /// Every member has an assignment, or can fetch it.
    Stable,
    /// The group is being deleted, or never existed.
    Dead,
}

impl From<ClassicState> for GroupState {
    fn from(state: ClassicState) -> Self {
        match state {
            ClassicState::Empty => GroupState::Empty,
            ClassicState::PreparingRebalance => GroupState::PreparingRebalance,
            ClassicState::CompletingRebalance => GroupState::CompletingRebalance,
            ClassicState::Stable => GroupState::Stable,
            ClassicState::Dead => GroupState::Dead,
        }
    }
}

/// The delay during which an empty group's first rebalance waits for more members.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InitialDelay {
    /// Whether a member has joined since the timer was last set.
    pub(crate) new_member: bool,
    /// The latest time at which the delay ends, on the monotonic clock.
    pub(crate) limit: u64,
}

/// The members of a classic group.
#[derive(Debug)]
pub(crate) struct ClassicGroup {
    pub(crate) id: Arc<str>,
    pub(crate) state: ClassicState,
    /// The wall-clock time at which the group entered its state. Old record versions lack it.
    pub(crate) state_since: Option<Timestamp>,
    pub(crate) generation: i32,
    pub(crate) protocol_type: Option<Arc<str>>,
    pub(crate) protocol: Option<Arc<str>>,
    pub(crate) leader: Option<Arc<str>>,
    members: BTreeMap<Arc<str>, Box<Member>>,
    /// Member id by instance id.
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Member ids that were issued to new members (KIP-394) and have not been used to join yet.
    pub(crate) pending_joins: BTreeMap<Arc<str>, (TimerHandle, Charge)>,
    /// Members of this generation that have not yet sent SyncGroup.
    pub(crate) pending_syncs: BTreeSet<Arc<str>>,
    /// The number of members that support each protocol.
    supported: BTreeMap<Arc<str>, usize>,
    /// The number of members waiting for the rebalance to complete.
    awaiting_join: usize,
    pub(crate) join_timer: Option<TimerHandle>,
    pub(crate) sync_timer: Option<TimerHandle>,
    /// Set during the first rebalance after the group was empty.
    pub(crate) initial_delay: Option<InitialDelay>,
    /// The write of this generation's assignment, once the leader has sent it.
    pub(crate) assignment_write: Option<WriteToken>,
    /// The topics that the members subscribe to; `None` if unknown.
    pub(crate) subscribed: Option<BTreeSet<Arc<str>>>,
    /// Whether the log has the group's metadata record, or its write has started.
    pub(crate) in_log: bool,
    /// The charge for the protocol type and the subscriptions.
    charge: Charge,
}

impl ClassicGroup {
    pub(crate) fn new(id: Arc<str>, now: Option<Timestamp>, account: &UsageAccount) -> Box<Self> {
        Box::new(Self {
            charge: account.charge([CoordinatorResource::Groups, CoordinatorResource::GroupBytes], [0, 0]),
            id,
            state: ClassicState::Empty,
            state_since: now,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_joins: BTreeMap::new(),
            pending_syncs: BTreeSet::new(),
            supported: BTreeMap::new(),
            awaiting_join: 0,
            join_timer: None,
            sync_timer: None,
            initial_delay: None,
            assignment_write: None,
            subscribed: None,
            in_log: false,
        })
    }

    fn recharge(&mut self) {
        let protocol_type = self.protocol_type.as_deref().map_or(0, str::len);
        let subscribed = self.subscribed.as_ref().map_or(0, bytes_of);
        self.charge.set([0, protocol_type + subscribed]);
    }

    pub(crate) fn is(&self, state: ClassicState) -> bool {
        self.state == state
    }

    pub(crate) fn enter(&mut self, state: ClassicState, now: Timestamp) {
        debug_invariant(
            || self.awaiting_join == self.members().filter(|member| member.join.is_some()).count(),
            "a group counts the members that wait for its rebalance",
        );
        self.state = state;
        self.state_since = Some(now);
    }

    // Members.

    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values().map(Box::as_ref)
    }

    pub(crate) fn members_mut(&mut self) -> impl Iterator<Item = &mut Member> {
        self.members.values_mut().map(Box::as_mut)
    }

    pub(crate) fn member_ids(&self) -> Vec<Arc<str>> {
        self.members.keys().cloned().collect()
    }

    pub(crate) fn member(&self, id: &str) -> Option<&Member> {
        self.members.get(id).map(Box::as_ref)
    }

    pub(crate) fn member_mut(&mut self, id: &str) -> Option<&mut Member> {
        self.members.get_mut(id).map(Box::as_mut)
    }

    pub(crate) fn has_member(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    pub(crate) fn static_member(&self, instance_id: &str) -> Option<Arc<str>> {
        self.static_members.get(instance_id).cloned()
    }

    pub(crate) fn is_leader(&self, id: &str) -> bool {
        self.leader.as_deref() == Some(id)
    }

    /// Adds a member. The first one sets the protocol type and becomes the leader.
    pub(crate) fn add(&mut self, member: Member, protocol_type: &Arc<str>) {
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.clone());
            self.recharge();
        }
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), member.id.clone());
        }
        self.awaiting_join += usize::from(member.join.is_some());
        self.count_protocols(&member, true);
        self.members.insert(member.id.clone(), Box::new(member));
    }

    /// Removes a member. If it was the leader, another member takes over.
    pub(crate) fn remove(&mut self, id: &str) -> Option<Member> {
        let member = self.members.remove(id)?;
        self.count_protocols(&member, false);
        self.awaiting_join -= usize::from(member.join.is_some());
        if let Some(instance_id) = &member.instance_id
            && self.static_members.get(instance_id).is_some_and(|current| **current == *id)
        {
            self.static_members.remove(instance_id);
        }
        self.pending_syncs.remove(id);
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        if self.members.is_empty() {
            // An emptied tree keeps its root node, and the group may stay for days.
            self.members.clear();
            self.static_members.clear();
            self.supported.clear();
        }
        Some(*member)
    }

    pub(crate) fn account(&self) -> &UsageAccount {
        self.charge.account()
    }

    /// Records a newly issued member id (KIP-394).
    pub(crate) fn add_pending_join(&mut self, id: Arc<str>, timer: TimerHandle) {
        let charge = self
            .account()
            .charge([CoordinatorResource::Members, CoordinatorResource::GroupBytes], [1, id.len()]);
        self.pending_joins.insert(id, (timer, charge));
    }

    /// Removes a pending member id and returns its timer.
    pub(crate) fn remove_pending_join(&mut self, id: &str) -> Option<TimerHandle> {
        let (timer, _) = self.pending_joins.remove(id)?;
        if self.pending_joins.is_empty() {
            // Frees the root node.
            self.pending_joins.clear();
        }
        Some(timer)
    }

    /// Gives a static member a new member id, leaving the rest of its state unchanged.
    pub(crate) fn rename(&mut self, old: &str, new: Arc<str>) {
        let Some(mut member) = self.members.remove(old) else { return };
        member.id = new.clone();
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), new.clone());
        }
        if self.pending_syncs.remove(old) {
            self.pending_syncs.insert(new.clone());
        }
        if self.is_leader(old) {
            self.leader = Some(new.clone());
        }
        self.members.insert(new, member);
    }

    /// Updates a member from its JoinGroup request. `join` gets its response when the rebalance completes. Returns the
    /// member's earlier JoinGroup request, if one was pending.
    pub(crate) fn update(
        &mut self,
        id: &str,
        request: &JoinGroupRequest,
        join: RequestId,
    ) -> Option<RequestId> {
        let mut member = self.members.remove(id)?;
        self.count_protocols(&member, false);
        member.update(request);
        self.count_protocols(&member, true);
        let earlier = member.join.replace(join);
        self.awaiting_join += usize::from(earlier.is_none());
        self.members.insert(member.id.clone(), member);
        earlier
    }

    /// Takes a member's pending JoinGroup request, in order to respond to it.
    pub(crate) fn take_join(&mut self, id: &str) -> Option<RequestId> {
        let join = self.members.get_mut(id)?.join.take()?;
        self.awaiting_join -= 1;
        Some(join)
    }

    pub(crate) fn awaiting_join(&self) -> usize {
        self.awaiting_join
    }

    /// Returns true if every member that was issued an id has joined.
    pub(crate) fn all_joined(&self) -> bool {
        self.awaiting_join == self.members.len() && self.pending_joins.is_empty()
    }

    /// Returns the longest rebalance timeout of any member.
    pub(crate) fn rebalance_timeout_ms(&self) -> u64 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0)
    }

    /// Checks the identity of a member (KIP-345).
    pub(crate) fn check_member(&self, id: &str, instance_id: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(current) if **current != *id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.has_member(id) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }

    /// Ensures that the leader is a member that has rejoined. Returns false if no member has.
    pub(crate) fn elect_joined_leader(&mut self) -> bool {
        let leader_joined = self
            .leader
            .as_deref()
            .and_then(|leader| self.member(leader))
            .is_some_and(|leader| leader.join.is_some());
        if !leader_joined {
            let Some(joined) = self.members.values().find(|member| member.join.is_some()) else {
                return false;
            };
            self.leader = Some(joined.id.clone());
        }
        true
    }

    // Protocols.

    fn count_protocols(&mut self, member: &Member, joins: bool) {
        for (name, _) in &member.protocols {
            if joins {
                *self.supported.entry(name.clone()).or_default() += 1;
            } else if let Some(count) = self.supported.get_mut(name) {
                *count -= 1;
                if *count == 0 {
                    self.supported.remove(name);
                }
            }
        }
    }

    /// Returns true if at least one of these protocols is supported by all members.
    pub(crate) fn supports(&self, protocol_type: &str, protocols: &[(Arc<str>, Bytes)]) -> bool {
        if self.is(ClassicState::Empty) {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols
                .iter()
                .any(|(name, _)| self.supported.get(name).copied().unwrap_or(0) == self.members.len())
    }

    /// Selects the protocol with the most votes among those that every member supports. The leader's preference breaks
    /// ties.
    pub(crate) fn select_protocol(&self) -> Option<Arc<str>> {
        let candidates: BTreeSet<Arc<str>> = self
            .supported
            .iter()
            .filter(|(_, count)| **count == self.members.len())
            .map(|(name, _)| name.clone())
            .collect();
        let mut votes: BTreeMap<Arc<str>, usize> = BTreeMap::new();
        for vote in self.members.values().filter_map(|member| member.vote(&candidates)) {
            *votes.entry(vote).or_default() += 1;
        }
        let most = votes.values().copied().max()?;
        votes.retain(|_, count| *count == most);
        let tied: BTreeSet<Arc<str>> = votes.into_keys().collect();
        self.leader
            .as_deref()
            .and_then(|leader| self.member(leader))
            .and_then(|leader| leader.vote(&tied))
            .or_else(|| tied.first().cloned())
    }

    /// Determines the topics that the members subscribe to. If their names would exceed the node's limits, the
    /// subscriptions are treated as unknown.
    pub(crate) fn read_subscriptions(&mut self) {
        self.subscribed = match (&self.protocol_type, &self.protocol) {
            (Some(protocol_type), _) if **protocol_type != *CONSUMER => None,
            (Some(_), _) if self.members.is_empty() => Some(BTreeSet::new()),
            (Some(_), Some(protocol)) => {
                let mut topics = BTreeSet::new();
                let readable = self
                    .members
                    .values()
                    .all(|member| subscribed_topics(&member.metadata(protocol), &mut topics));
                let growth = bytes_of(&topics).saturating_sub(self.subscribed.as_ref().map_or(0, bytes_of));
                (readable && self.account().has_room(CoordinatorResource::GroupBytes, growth))
                    .then_some(topics)
            }
            _ => None,
        };
        self.recharge();
    }

    pub(crate) fn is_consumer_group(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// Returns true if the members subscribe to the topic, or might: a consumer group with unreadable subscriptions
    /// counts as subscribed.
    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        match &self.subscribed {
            Some(topics) => topics.contains(topic),
            None => self.is_consumer_group(),
        }
    }

    // Views.

    /// Returns the member list for the leader's JoinGroup response.
    pub(crate) fn members_for_leader(&self) -> Vec<JoinGroupMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        self.members
            .values()
            .map(|member| JoinGroupMember {
                member_id: member.id.clone(),
                group_instance_id: member.instance_id.clone(),
                metadata: member.metadata(protocol),
            })
            .collect()
    }

    /// Returns the group's metadata record. `assignment` provides each member's assignment.
    pub(crate) fn record(&self, assignment: impl Fn(&Member) -> Bytes) -> GroupMetadataRecord {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        GroupMetadataRecord {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            state_timestamp_ms: self.state_since,
            members: self
                .members
                .values()
                .map(|member| member.record(protocol, assignment(member)))
                .collect(),
        }
    }
}

/// Returns the memory used by a set of names, in bytes.
fn bytes_of(names: &BTreeSet<Arc<str>>) -> usize {
    names.iter().map(|name| name.len() + NAME_OVERHEAD).sum()
}
