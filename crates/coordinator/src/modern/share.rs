//! ShareGroupHeartbeat, and the stored state of a share group's partitions (KIP-932).
//!
//! A partition's leader opens the state, which raises its state epoch, and then writes snapshots in that epoch. So the
//! writes of an earlier leader, and those from before an operator's reset, are rejected.

use std::sync::Arc;

use chronik_base::{ErrorCode, TopicId};
use chronik_protocol::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};
use chronik_protocol::messages::share_group_records::{ShareStateCall, ShareStateValue};

use super::group::{MemberClaim, ModernGroup};
use super::member::{LEAVE_EPOCH, by_topic};
use super::records::RecordPart;
use super::request::{GroupError, HeartbeatSender, ModernResponse, ShareProgress, require};
use crate::context::GroupContext;
use crate::coordinator::GroupCoordinator;
use crate::group_type::GroupType;
use crate::limits::CoordinatorResource;
use crate::view::{MetadataView, TopicView};

/// The end offset of a partition that the group has not fetched yet. `share.auto.offset.reset` then applies.
const UNINITIALIZED: i64 = -1;

impl GroupCoordinator {
    pub(super) fn share_heartbeat(
        &mut self,
        group_id: &Arc<str>,
        sender: &HeartbeatSender,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<ModernResponse, GroupError> {
        let claim =
            MemberClaim { member_id: &request.member_id, instance_id: None, epoch: request.member_epoch };
        let topics = request.subscribed_topic_names.as_deref();
        require(claim.epoch >= LEAVE_EPOCH, "MemberEpoch is invalid.")?;
        claim.validate(group_id, request.rack_id.as_deref())?;
        let is_subscribed = claim.epoch != 0 || topics.is_some_and(|topics| !topics.is_empty());
        require(is_subscribed, "SubscribedTopicNames must be set in first request.")?;
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: claim.epoch,
            ..ShareGroupHeartbeatResponse::default()
        };
        let (group, ctx) = self.modern_group(group_id, GroupType::Share, claim.epoch == 0)?;
        if claim.epoch < 0 {
            group.leave(ctx, claim)?;
            return Ok(ModernResponse::ShareHeartbeat(response));
        }
        group.refresh(ctx);
        let old = group.check_claim(claim, None)?;
        let mut profile = old.map(|old| old.profile().clone()).unwrap_or_default();
        profile.update(sender, None, request.rack_id.as_deref(), -1);
        if let Some(topics) = topics {
            profile.subscribe(topics);
        }
        let id = group.put_member(ctx, old.map(|old| old.id.clone()), claim.member_id, profile)?;
        let has_changed = group.advance(ctx, &id, claim.epoch, None)?;
        let member = group.member(&id)?;
        response.member_epoch = member.epoch;
        response.heartbeat_interval_ms = group.heartbeat_interval_ms(member);
        // After an error or a lost response, a client sends its subscription again.
        if has_changed || topics.is_some() {
            let topics = by_topic(member.assigned.keys());
            let topics = topics.map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
            response.assignment = Some(Assignment { topic_partitions: topics.collect() });
        }
        Ok(ModernResponse::ShareHeartbeat(response))
    }
}

impl ModernGroup {
    /// Creates the missing states of a topic's partitions. Partitions that were added to a topic that the group already
    /// reads start at their beginning, because records may arrive before any member fetches.
    pub(super) fn add_share_topic(
        &mut self,
        ctx: &mut GroupContext,
        topic: &TopicView,
    ) -> Result<(), GroupError> {
        let known = self.share_state_count(topic.id);
        let missing = known..topic.partitions;
        if missing.is_empty() {
            return Ok(());
        }
        let key_bytes = missing.len().saturating_mul(self.id.len());
        ctx.admit(
            &self.id,
            &[(CoordinatorResource::Offsets, missing.len()), (CoordinatorResource::GroupBytes, key_bytes)],
        )?;
        let end_offset = if known == 0 { UNINITIALIZED } else { 0 };
        for partition in missing {
            let state = ShareStateValue {
                create_timestamp: ctx.now.wall_ms,
                end_offset,
                ..ShareStateValue::default()
            };
            self.set_share_state((topic.id, partition), Some(state));
        }
        self.recharge();
        Ok(())
    }

    /// Returns how many of a topic's partitions have a state.
    fn share_state_count(&self, topic: TopicId) -> i32 {
        let last = self.share_states.range((topic, 0)..=(topic, i32::MAX)).next_back();
        last.map_or(0, |((_, partition), _)| partition.saturating_add(1))
    }

    /// Replaces or removes a state. The caller recharges the group.
    pub(super) fn set_share_state(&mut self, key: (TopicId, i32), state: Option<ShareStateValue>) {
        self.range_count += state.as_ref().map_or(0, |state| state.pending.len());
        let old = match state {
            Some(state) => self.share_states.insert(key, state),
            None => self.share_states.remove(&key),
        };
        self.range_count -= old.map_or(0, |old| old.pending.len());
        self.changed.insert(RecordPart::ShareState(key.0, key.1));
    }

    /// Returns a partition's state, which is created if necessary.
    fn share_state(
        &mut self,
        ctx: &mut GroupContext,
        key: (TopicId, i32),
    ) -> Result<ShareStateValue, GroupError> {
        let topic = ctx.metadata.topic_by_id(key.0).ok_or(ErrorCode::UnknownTopicId)?;
        self.add_share_topic(ctx, &topic)?;
        Ok(self.share_states.get(&key).ok_or(ErrorCode::UnknownTopicOrPartition)?.clone())
    }

    pub(super) fn open_share_state(
        &mut self,
        ctx: &mut GroupContext,
        call: &ShareStateCall,
    ) -> Result<ModernResponse, GroupError> {
        let key = (call.topic_id, call.partition);
        let mut state = self.share_state(ctx, key)?;
        if call.state.leader_epoch < state.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch.into());
        }
        state.leader_epoch = call.state.leader_epoch;
        state.state_epoch = state.state_epoch.wrapping_add(1);
        state.sequence = 0;
        self.set_share_state(key, Some(state.clone()));
        Ok(ModernResponse::ShareState(state))
    }

    pub(super) fn write_share_state(&mut self, call: &ShareStateCall) -> Result<ModernResponse, GroupError> {
        let (key, new) = ((call.topic_id, call.partition), &call.state);
        let owner = |state: &ShareStateValue| (state.create_timestamp, state.state_epoch);
        let old = self.share_states.get_mut(&key).filter(|old| owner(old) == owner(new));
        let old = old.ok_or(ErrorCode::FencedStateEpoch)?;
        // A lower sequence number is a delayed call, which the leader has given up on.
        if new.sequence > old.sequence {
            old.sequence = new.sequence;
            if old != new {
                self.set_share_state(key, Some(new.clone()));
                self.recharge();
            }
        }
        Ok(ModernResponse::Done)
    }

    pub(super) fn alter_share_offsets(
        &mut self,
        ctx: &mut GroupContext,
        offsets: &[(TopicId, i32, i64)],
    ) -> Result<ModernResponse, GroupError> {
        self.check_empty()?;
        let states =
            offsets.iter().map(|(topic, partition, _)| self.share_state(ctx, (*topic, *partition)).map(drop));
        states.collect::<Result<(), _>>()?;
        for &(topic, partition, offset) in offsets {
            let old = self.share_state(ctx, (topic, partition))?;
            let state = ShareStateValue {
                state_epoch: old.state_epoch.wrapping_add(1),
                sequence: 0,
                end_offset: offset.max(UNINITIALIZED),
                pending: Vec::new(),
                ..old
            };
            self.set_share_state((topic, partition), Some(state));
        }
        self.recharge();
        Ok(ModernResponse::Done)
    }

    pub(super) fn delete_share_offsets(&mut self, topics: &[TopicId]) -> Result<ModernResponse, GroupError> {
        self.check_empty()?;
        Ok(ModernResponse::ShareOffsetsDeleted(
            topics.iter().map(|topic| self.remove_share_topic(*topic)).collect(),
        ))
    }

    fn check_empty(&self) -> Result<(), GroupError> {
        if self.members.is_empty() {
            return Ok(());
        }
        let message = format!("Group {} has {} members: stop them first.", self.id, self.members.len());
        Err(GroupError::new(ErrorCode::NonEmptyGroup, message))
    }

    /// Removes the states of a topic. Returns whether there were any.
    fn remove_share_topic(&mut self, topic: TopicId) -> bool {
        let keys: Vec<_> =
            self.share_states.range((topic, 0)..=(topic, i32::MAX)).map(|(key, _)| *key).collect();
        keys.iter().for_each(|key| self.set_share_state(*key, None));
        self.recharge();
        !keys.is_empty()
    }

    pub(crate) fn remove_states_of_deleted_topics(&mut self, metadata: &dyn MetadataView) {
        let topics =
            self.share_states.keys().filter(|(_, partition)| *partition == 0).map(|(topic, _)| *topic);
        let deleted: Vec<_> = topics.filter(|topic| metadata.topic_by_id(*topic).is_none()).collect();
        for topic in deleted {
            self.remove_share_topic(topic);
        }
    }

    /// Includes the partitions that were added since the group last had members, and therefore have no state yet.
    pub(crate) fn share_progress<'a>(
        &'a self,
        metadata: &'a dyn MetadataView,
    ) -> impl Iterator<Item = ShareProgress> + 'a {
        let firsts = self.share_states.keys().filter(|(_, partition)| *partition == 0);
        let added = firsts.filter_map(|(topic, _)| metadata.topic_by_id(*topic)).flat_map(|topic| {
            (self.share_state_count(topic.id)..topic.partitions).map(move |partition| ShareProgress {
                topic: topic.clone(),
                partition,
                leader_epoch: 0,
                start_offset: 0,
                completed: 0,
            })
        });
        let stored = self.share_states.iter().filter_map(|((topic, partition), state)| {
            let start_offset = state.pending.first().map_or(state.end_offset, |range| range.first_offset);
            let incomplete: i64 =
                state.pending.iter().map(|range| range.last_offset - range.first_offset + 1).sum();
            Some(ShareProgress {
                topic: metadata.topic_by_id(*topic)?,
                partition: *partition,
                leader_epoch: state.leader_epoch,
                start_offset,
                completed: state.end_offset - start_offset - incomplete,
            })
        });
        stored.chain(added)
    }
}
