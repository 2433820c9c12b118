//! The coordinator for all groups in one partition of `__consumer_offsets`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;

use crate::classic::{ClassicGroup, ClassicState, Member, rebalance};
use crate::config::CoordinatorConfig;
use crate::context::GroupContext;
use crate::correlation::RequestId;
use crate::deletion_mark_key;
use crate::event::{Action, Event};
use crate::group::{Group, GroupMembership};
use crate::group_offsets::{OffsetEntry, OffsetKey};
use crate::group_type::{GroupState, GroupType};
use crate::limits::{CoordinatorResource, RequestSource, UsageAccount};
use crate::modern::{ModernGroup, RecordPart, decode_key};
use crate::modern_request::ShareProgress;
use crate::now::Now;
use crate::open_transactions::EndOfTransaction;
use crate::records::{GroupMetadataRecord, GroupRecord, OffsetCommitRecord};
use crate::request::GroupRequest;
use crate::response::GroupResponse;
use crate::timers::Timer;

/// Whether the coordinator may serve its groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CoordinatorState {
    Loading,
    Serving,
    Resigned,
}

/// The coordinator for all groups in one partition of `__consumer_offsets`.
///
/// It starts in the loading state: pass the partition's records in order to [`load_record`](Self::load_record), then
/// call [`loaded`](Self::loaded). Until then, requests get `COORDINATOR_LOAD_IN_PROGRESS`, except that heartbeats
/// succeed, as in Kafka.
#[derive(Debug)]
pub struct GroupCoordinator {
    state: CoordinatorState,
    /// Boxed, because about half of a tree's slots are empty.
    pub(crate) groups: BTreeMap<Arc<str>, Box<Group>>,
    pub(crate) ctx: GroupContext,
    /// The last group visited by the current scan for expired offsets; `None` between scans.
    pub(crate) expiry_cursor: Option<Arc<str>>,
}

impl GroupCoordinator {
    /// Creates a coordinator in the loading state.
    pub fn new(config: CoordinatorConfig) -> Self {
        Self {
            state: CoordinatorState::Loading,
            groups: BTreeMap::new(),
            ctx: GroupContext::new(config),
            expiry_cursor: None,
        }
    }

    /// Handles an event and returns the actions to perform, in order.
    pub fn handle(&mut self, now: Now, event: Event) -> Vec<Action> {
        self.ctx.now = now;
        match event {
            Event::Request { id, request, source } => {
                self.ctx.source = source;
                self.request(id, request);
                self.ctx.source = RequestSource::Node;
            }
            Event::Persisted { token, result } => self.persisted(token, result),
            Event::TransactionEnded { producer_id, next_epoch, is_committed } => {
                let end = EndOfTransaction { producer_id, next_epoch, is_committed };
                match self.state {
                    // The transaction's offsets may not be loaded yet, and its marker may lie beyond the range being
                    // loaded.
                    CoordinatorState::Loading => self.ctx.transactional.ended_early.push(end),
                    _ => self.transaction_ended(end),
                }
            }
            Event::TopicDeleted { topic } => {
                if self.state == CoordinatorState::Serving {
                    self.remove_offsets_of(&topic, |_| true);
                }
            }
            Event::TopicIdentified { topic, topic_id } => {
                if self.state == CoordinatorState::Serving {
                    self.remove_offsets_of(&topic, |entry| entry.is_stale(topic_id));
                }
            }
            Event::MirrorPromoted { topic, ends } => {
                if self.state == CoordinatorState::Serving {
                    self.clamp_synced_offsets(&topic, &ends);
                }
            }
            Event::MetadataChanged(metadata) => {
                self.ctx.metadata = metadata;
                self.ctx.metadata_number += 1;
            }
            Event::Assigned(computed) => {
                if let Some(group) = self.groups.get_mut(&computed.job.group)
                    && let Some(modern) = group.modern_mut()
                {
                    modern.on_assigned(&mut self.ctx, *computed);
                    group.write_changes(&mut self.ctx, None);
                }
            }
            Event::Tick => self.tick(),
        }
        std::mem::take(&mut self.ctx.actions)
    }

    /// Returns when the next [`Event::Tick`] is due, on the monotonic clock. Any event may change this. An early tick
    /// is harmless.
    pub fn next_deadline(&self) -> Option<u64> {
        self.ctx.timers.next_deadline()
    }

    /// Applies a record from the log. Ignored after [`loaded`](Self::loaded).
    pub fn load_record(&mut self, record: GroupRecord) {
        if !self.is_loading() {
            return;
        }
        match record {
            GroupRecord::OffsetCommit { group, topic, partition, value } => {
                let order = self.ctx.transactional.next_loaded();
                let key = OffsetKey { group, topic, partition };
                if value.is_none() {
                    self.cancel_transactional(&key);
                }
                self.load_offset(&key, value.is_some(), |entry| entry.apply(order, value));
            }
            GroupRecord::GroupMetadata { group, value } => self.load_group(group, value),
            GroupRecord::Modern { key, value } => match deletion_mark_key::decode_key(&key) {
                Some(mark) => {
                    let account = value.map(|_| UsageAccount::new(&self.ctx.config.limits));
                    self.ctx.load_mark(mark, account.as_ref());
                }
                None => self.load_modern(key, value),
            },
        }
    }

    /// Finishes loading and starts serving the groups. Members restored from the log have one session timeout to find
    /// the coordinator.
    pub fn loaded(&mut self, now: Now) -> Vec<Action> {
        if self.state == CoordinatorState::Loading {
            self.ctx.now = now;
            self.state = CoordinatorState::Serving;
            for end in std::mem::take(&mut self.ctx.transactional.ended_early) {
                self.transaction_ended(end);
            }
            self.groups.retain(|_, group| !group.is_unused());
            for group in self.groups.values_mut() {
                match &mut group.membership {
                    GroupMembership::Classic(classic) => {
                        for member in classic.members_mut() {
                            self.ctx.keep_session(&group.id, member);
                        }
                        if classic.size() > self.ctx.config.max_group_size {
                            rebalance::begin(classic, &mut self.ctx);
                        }
                    }
                    GroupMembership::Modern(modern) => modern.on_loaded(&mut self.ctx),
                }
            }
            let interval = self.ctx.config.offsets_retention_check_interval_ms.max(1);
            self.ctx.timers.set(self.ctx.after(interval), Timer::Expiry);
        }
        std::mem::take(&mut self.ctx.actions)
    }

    /// Resigns because this node no longer leads the partition. All pending and future requests get `NOT_COORDINATOR`.
    /// The groups are unloaded, and late write results are ignored.
    pub fn resign(&mut self) -> Vec<Action> {
        self.state = CoordinatorState::Resigned;
        let error = ErrorCode::NotCoordinator;
        for group in self.groups.values_mut() {
            group.writes.abandon(&mut self.ctx, error);
            for member in group.classic_mut().into_iter().flat_map(ClassicGroup::members_mut) {
                if let Some(join) = member.join.take() {
                    self.ctx.reject_join(join, error, member.id.clone());
                }
                if let Some(sync) = member.sync.take() {
                    self.ctx.reject_sync(sync, error);
                }
            }
        }
        self.groups.clear();
        for (_, pending) in std::mem::take(&mut self.ctx.writes) {
            if let Some((id, mut response)) = pending.write.into_reply() {
                response.fail(error);
                self.ctx.reply(id, response);
            }
            for (id, request) in pending.fetches {
                self.ctx.reply(id, GroupResponse::refusal(error, &GroupRequest::OffsetFetch(request)));
            }
        }
        self.ctx.clear();
        self.expiry_cursor = None;
        std::mem::take(&mut self.ctx.actions)
    }

    /// Returns to the loading state when this node leads the partition again after [`resign`](Self::resign). The caller
    /// must reload its records.
    pub fn start_loading(&mut self) {
        if self.state == CoordinatorState::Resigned {
            self.state = CoordinatorState::Loading;
        }
    }

    /// Returns true while writes are in flight. If possible, wait for them before calling [`resign`](Self::resign);
    /// otherwise clients get an error for a write that may still succeed.
    pub fn has_writes(&self) -> bool {
        !self.ctx.writes.is_empty()
    }

    /// Returns the state of a group, if it exists.
    pub fn group_state(&self, group_id: &str) -> Option<GroupState> {
        self.groups.get(group_id).map(|group| group.state())
    }

    /// Returns the generation or epoch of a group, if it exists.
    pub fn group_generation(&self, group_id: &str) -> Option<i32> {
        self.groups.get(group_id).map(|group| match &group.membership {
            GroupMembership::Classic(classic) => classic.generation,
            GroupMembership::Modern(modern) => modern.epoch,
        })
    }

    /// Iterates over the type and state of each group. Scans all groups.
    pub fn group_states(&self) -> impl Iterator<Item = (GroupType, GroupState)> + '_ {
        self.groups.values().map(|group| (group.group_type(), group.state()))
    }

    /// Iterates over the partitions of all share groups, each with its group. Scans all groups.
    pub fn share_progress(&self) -> impl Iterator<Item = (&Arc<str>, ShareProgress)> + '_ {
        self.groups.values().filter_map(|group| group.modern()).flat_map(|modern| {
            modern.share_progress(&*self.ctx.metadata).map(|progress| (&modern.id, progress))
        })
    }

    /// Iterates over all committed offsets as group, topic, partition and commit. Scans all groups.
    pub fn committed_offsets(
        &self,
    ) -> impl Iterator<Item = (&Arc<str>, &Arc<str>, i32, OffsetCommitRecord)> + '_ {
        self.groups.iter().flat_map(|(id, group)| {
            group
                .offsets
                .committed()
                .map(move |(topic, partition, committed)| (id, topic, partition, committed))
        })
    }

    /// Returns the topics for which any group has offsets, including offsets in open transactions. Compare them with
    /// the existing topics after [`loaded`](Self::loaded): a topic may have been deleted and recreated while no
    /// coordinator was running.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<str>> + '_ {
        self.ctx.groups_by_topic.keys()
    }

    fn request(&mut self, id: RequestId, request: GroupRequest) {
        match self.state {
            CoordinatorState::Serving => {}
            CoordinatorState::Loading => {
                return match &request {
                    // Membership is not known yet, and an error would make the client abandon its session.
                    GroupRequest::Heartbeat(request) if !request.group_id.is_empty() => {
                        self.ctx.reply_heartbeat(id, ErrorCode::None);
                    }
                    request => {
                        self.ctx
                            .reply(id, GroupResponse::refusal(ErrorCode::CoordinatorLoadInProgress, request));
                    }
                };
            }
            CoordinatorState::Resigned => {
                return self.ctx.reply(id, GroupResponse::refusal(ErrorCode::NotCoordinator, &request));
            }
        }
        match &request {
            GroupRequest::Modern(request) => {
                self.modern_request(id, request);
                self.forget_if_unused(&request.group_id);
            }
            GroupRequest::JoinGroup(request) => {
                self.join_group(id, request);
                self.forget_if_unused(&request.group_id);
            }
            GroupRequest::SyncGroup(request) => self.sync_group(id, request),
            GroupRequest::Heartbeat(request) => self.heartbeat(id, request),
            GroupRequest::LeaveGroup(request) => {
                self.leave_group(id, request);
                self.forget_if_unused(&request.group_id);
            }
            GroupRequest::OffsetCommit(request) => {
                self.commit_offsets(id, request);
                self.forget_if_unused(&request.group_id);
            }
            GroupRequest::TxnOffsetCommit(request) => {
                self.commit_in_transaction(id, request);
                self.forget_if_unused(&request.commit.group_id);
            }
            GroupRequest::OffsetRestore(request) => {
                self.restore_offsets(id, request);
                self.forget_if_unused(&request.group_id);
            }
            GroupRequest::OffsetSync(request) => {
                self.sync_offsets(id, request);
                self.forget_if_unused(&request.group_id);
            }
            GroupRequest::OffsetFetch(request) => self.fetch_offsets(id, request),
            GroupRequest::OffsetDelete(request) => self.delete_offsets(id, request),
            GroupRequest::DescribeGroups(request) => self.describe_groups(id, request),
            GroupRequest::ListGroups(request) => self.list_groups(id, request),
            GroupRequest::DeleteGroups(request) => self.delete_groups(id, request),
        }
    }

    fn tick(&mut self) {
        let now = self.ctx.now.monotonic_ms;
        while let Some(timer) = self.ctx.timers.pop_due(now) {
            match timer {
                Timer::Session { group, member } => {
                    self.on_session_timer(&group, &member);
                    self.forget_if_unused(&group);
                }
                Timer::Join { group } => {
                    if let Some(group) = self.groups.get_mut(&group).and_then(|group| group.classic_mut()) {
                        rebalance::on_join_timer(group, &mut self.ctx);
                    }
                }
                Timer::Sync { group } => {
                    if let Some(group) = self.groups.get_mut(&group).and_then(|group| group.classic_mut()) {
                        rebalance::on_sync_timer(group, &mut self.ctx);
                    }
                }
                Timer::Expiry => self.on_expiry_timer(),
            }
        }
    }

    fn on_session_timer(&mut self, group: &Arc<str>, member_id: &Arc<str>) {
        let Some(group) = self.groups.get_mut(group) else { return };
        match &mut group.membership {
            GroupMembership::Classic(classic) => {
                rebalance::on_session_timer(classic, &mut self.ctx, member_id)
            }
            GroupMembership::Modern(modern) => {
                if modern.on_member_timer(&mut self.ctx, member_id) {
                    group.on_members_removed(&mut self.ctx);
                    group.write_changes(&mut self.ctx, None);
                }
            }
        }
    }

    pub(crate) fn forget_if_unused(&mut self, group_id: &str) {
        if self.groups.get(group_id).is_some_and(|group| group.is_unused()) {
            self.groups.remove(group_id);
        }
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.state == CoordinatorState::Loading
    }

    /// Creates a group if it does not exist and the limits allow it.
    pub(crate) fn create_group(&mut self, id: &Arc<str>) -> Result<(), ErrorCode> {
        if !self.groups.contains_key(id) {
            let account = UsageAccount::new(&self.ctx.config.limits);
            self.ctx.admit(
                id,
                &account,
                &[(CoordinatorResource::Groups, 1), (CoordinatorResource::GroupBytes, id.len())],
            )?;
            let group = Group::new(id.clone(), Some(self.ctx.now.wall_ms), &account);
            self.groups.insert(id.clone(), group);
        }
        Ok(())
    }

    /// Applies an offset record from the log. A record with a value creates its group.
    pub(crate) fn load_offset(
        &mut self,
        key: &OffsetKey,
        has_value: bool,
        apply: impl FnOnce(&mut OffsetEntry),
    ) {
        if has_value {
            let group = self.groups.entry(key.group.clone());
            group.or_insert_with_key(|id| Group::loaded(id, &self.ctx.config.limits)).in_log = true;
        }
        if let Some(group) = self.groups.get_mut(&key.group) {
            self.ctx.update_offset(group, key, apply);
        }
    }

    fn load_group(&mut self, id: Arc<str>, value: Option<GroupMetadataRecord>) {
        let limits = &self.ctx.config.limits;
        let Some(record) = value else {
            return self.load_group_tombstone(&id, GroupType::Classic);
        };
        let group = self.groups.entry(id).or_insert_with_key(|id| Group::loaded(id, limits));
        let mut classic = ClassicGroup::new(group.id.clone(), record.state_timestamp_ms, group.account());
        let protocol = record.protocol.clone().unwrap_or_default();
        for member in record.members {
            classic.add(Member::loaded(member, protocol.clone(), group.account()), &record.protocol_type);
        }
        classic.state = if classic.size() == 0 { ClassicState::Empty } else { ClassicState::Stable };
        classic.generation = record.generation;
        classic.protocol_type = Some(record.protocol_type).filter(|protocol_type| !protocol_type.is_empty());
        classic.protocol = record.protocol;
        classic.leader = record.leader;
        classic.in_log = true;
        classic.read_subscriptions();
        group.replace_membership(GroupMembership::Classic(classic));
        group.writes.unwritten.remove(&(GroupType::Classic, RecordPart::Epoch));
    }

    /// Applies the tombstone of a group's main record. Offsets have their own records, and outlive it.
    pub(crate) fn load_group_tombstone(&mut self, id: &str, group_type: GroupType) {
        let Some(group) = self.groups.get_mut(id) else { return };
        if group.group_type() == group_type {
            let empty = ClassicGroup::new(group.id.clone(), None, group.account());
            group.replace_membership(GroupMembership::Classic(empty));
            group.in_log = false;
        }
        group.writes.unwritten.remove(&(group_type, RecordPart::Epoch));
        self.forget_if_unused(id);
    }
}

impl GroupCoordinator {
    /// Applies a record from the log. A value of another type than the group's replaces the membership, whose remaining
    /// records are then deleted by the next write.
    pub(crate) fn load_modern(&mut self, key: Bytes, value: Option<Bytes>) {
        let Some((id, group_type, part)) = decode_key(key) else { return };
        let limits = &self.ctx.config.limits;
        let Some(value) = value else {
            if part == RecordPart::Epoch {
                return self.load_group_tombstone(&id, group_type);
            }
            if let Some(group) = self.groups.get_mut(&id) {
                group
                    .modern_mut()
                    .filter(|modern| modern.group_type == group_type)
                    .into_iter()
                    .for_each(|modern| modern.load_tombstone(&part));
                group.writes.unwritten.remove(&(group_type, part));
            }
            return;
        };
        let group = self.groups.entry(id).or_insert_with_key(|id| Group::loaded(id, limits));
        if group.group_type() != group_type {
            let mut modern = ModernGroup::new(group.id.clone(), group_type, group.account());
            modern.changed.clear();
            group.replace_membership(GroupMembership::Modern(modern));
        }
        group.in_log = true;
        group.writes.unwritten.remove(&(group_type, part.clone()));
        if let Some(modern) = group.modern_mut() {
            modern.load_value(part, value);
        }
    }
}
