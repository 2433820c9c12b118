//! The stored state of a share group's partitions.
//!
//! A partition's leader opens the state, which raises its state epoch, and then writes changes in that epoch. So the
//! writes of an earlier leader, and those from before an operator's reset, are rejected. Only leaders decode the pages.

use bytes::Bytes;
use chronik_base::{ErrorCode, TopicId, TopicPartition};
use chronik_protocol::messages::share_group_records::{
    SharePage, ShareStateCall, ShareStateValue, ShareTotals,
};

use super::group::ModernGroup;
use super::record_part::RecordPart;
use crate::context::GroupContext;
use crate::limits::CoordinatorResource;
use crate::modern_request::{GroupError, ModernResponse, ShareProgress};
use crate::offset_sync_response::OffsetSyncResponse;
use crate::view::{MetadataView, TopicView};

/// The end offset of a partition that the group has not fetched yet. `share.auto.offset.reset` then applies.
const UNINITIALIZED: i64 = -1;
/// The memory of a page besides its ranges, and the largest size of its record besides the group id.
const PAGE_OVERHEAD: usize = 96;

/// Returns the first offset that is not complete.
fn start_offset(state: &ShareStateValue) -> i64 {
    let first_pending = state.pending.first().map_or(state.end_offset, |range| range.first_offset);
    state.paged.as_ref().map_or(first_pending, |paged| paged.start_offset)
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
            self.account(),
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
        self.range_bytes += state.as_ref().map_or(0, |state| size_of_val(&*state.pending));
        let old = match state {
            Some(state) => self.share_states.insert(key, state),
            None => self.share_states.remove(&key),
        };
        self.range_bytes -= old.map_or(0, |old| size_of_val(&*old.pending));
        self.changed.insert(RecordPart::ShareState(key.0, key.1));
    }

    /// Replaces a page, or removes it if it has no ranges. The caller recharges the group.
    pub(super) fn set_share_page(&mut self, key: (TopicId, i32), slot: i32, ranges: &[u8]) {
        let old = match ranges {
            [] => self.share_pages.remove(&(key, slot)),
            _ => self.share_pages.insert((key, slot), ranges.into()),
        };
        let old = old.unwrap_or_default();
        let bytes =
            |ranges: &[u8]| if ranges.is_empty() { 0 } else { ranges.len() + PAGE_OVERHEAD + self.id.len() };
        self.range_bytes = self.range_bytes + bytes(ranges) - bytes(&old);
        if *old != *ranges {
            self.changed.insert(RecordPart::SharePage(key.0, key.1, slot));
        }
    }

    fn pages_of(&self, key: (TopicId, i32)) -> impl Iterator<Item = (i32, &[u8])> {
        self.share_pages
            .range((key, i32::MIN)..=(key, i32::MAX))
            .map(|((_, slot), ranges)| (*slot, &**ranges))
    }

    /// Replaces or removes a state, and removes its pages.
    fn reset_share_state(&mut self, key: (TopicId, i32), state: Option<ShareStateValue>) {
        for slot in Vec::from_iter(self.pages_of(key).map(|(slot, _)| slot)) {
            self.set_share_page(key, slot, &[]);
        }
        self.set_share_state(key, state);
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

    pub(crate) fn open_share_state(
        &mut self,
        ctx: &mut GroupContext,
        call: &ShareStateCall,
    ) -> Result<(ShareStateValue, Vec<SharePage>), GroupError> {
        let key = (call.topic_id, call.partition);
        if call.must_exist && self.share_state_count(key.0) == 0 {
            return Err(ErrorCode::FencedStateEpoch.into());
        }
        let mut state = self.share_state(ctx, key)?;
        if call.state.leader_epoch < state.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch.into());
        }
        state.leader_epoch = call.state.leader_epoch;
        state.state_epoch = state.state_epoch.wrapping_add(1);
        state.sequence = 0;
        self.set_share_state(key, Some(state.clone()));
        let pages = self
            .pages_of(key)
            .map(|(slot, ranges)| SharePage { slot, ranges: Bytes::copy_from_slice(ranges) });
        Ok((state, pages.collect()))
    }

    pub(crate) fn write_share_state(&mut self, call: &ShareStateCall) -> Result<(), GroupError> {
        let (key, new) = ((call.topic_id, call.partition), &call.state);
        let owner = |state: &ShareStateValue| (state.create_timestamp, state.state_epoch);
        // After an unclean election, the coordinator may lack earlier changes of the pages.
        let follows =
            |old: &ShareStateValue| old.paged.is_none() || new.sequence <= old.sequence.saturating_add(1);
        let old = self.share_states.get(&key).filter(|old| owner(old) == owner(new) && follows(old));
        // Any other call is a retry, or only checks the epoch.
        if new.sequence > old.ok_or(ErrorCode::FencedStateEpoch)?.sequence {
            call.pages.iter().for_each(|page| self.set_share_page(key, page.slot, &page.ranges));
            self.set_share_state(key, Some(new.clone()));
            self.recharge();
        }
        Ok(())
    }

    pub(crate) fn alter_share_offsets(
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
                paged: None,
                ..old
            };
            self.reset_share_state((topic, partition), Some(state));
        }
        self.recharge();
        Ok(ModernResponse::Done)
    }

    /// Workers that still run may have opened the state. The new epoch makes their leader read it again.
    pub(crate) fn restore_share_state(
        &mut self,
        ctx: &mut GroupContext,
        call: &ShareStateCall,
    ) -> Result<ModernResponse, GroupError> {
        let key = (call.topic_id, call.partition);
        let old = self.share_state(ctx, key)?;
        let pages: usize = call.pages.iter().map(|page| page.ranges.len() + PAGE_OVERHEAD).sum();
        let bytes = pages + size_of_val(&*call.state.pending);
        ctx.admit(&self.id, self.account(), &[(CoordinatorResource::GroupBytes, bytes)])?;
        let state = ShareStateValue {
            create_timestamp: old.create_timestamp,
            state_epoch: old.state_epoch.wrapping_add(1),
            leader_epoch: old.leader_epoch,
            sequence: 0,
            ..call.state.clone()
        };
        self.reset_share_state(key, Some(state));
        call.pages.iter().for_each(|page| self.set_share_page(key, page.slot, &page.ranges));
        self.recharge();
        Ok(ModernResponse::Done)
    }

    /// Follows the start offsets of a link's source. Complete records above them are delivered again.
    pub(crate) fn sync_share_offsets(
        &mut self,
        ctx: &mut GroupContext,
        offsets: &[(TopicId, i32, i64)],
    ) -> Result<OffsetSyncResponse, GroupError> {
        let (is_local, has_members) = (self.has_had_members(), !self.members.is_empty());
        let mut response = OffsetSyncResponse { is_local, has_members, ..OffsetSyncResponse::default() };
        let mut changed = Vec::new();
        for &(id, partition, offset) in offsets {
            // This node's metadata may lag.
            let topic = ctx.metadata.topic_by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
            let start = self.share_states.get(&(id, partition)).map_or(UNINITIALIZED, start_offset);
            if is_local {
                response.skipped += usize::from(start < offset);
                // Jobs after the start offset may be complete too.
                response.is_further |=
                    self.share_states.get(&(id, partition)).is_some_and(|state| state.end_offset > offset);
                response
                    .missing
                    .extend((start == UNINITIALIZED).then(|| TopicPartition::new(topic.name, partition)));
            } else if start != offset && ctx.follows_source(id) {
                changed.push((id, partition, offset));
            }
        }
        if !changed.is_empty() {
            self.alter_share_offsets(ctx, &changed)?;
        }
        Ok(response)
    }

    pub(crate) fn delete_share_offsets(&mut self, topics: &[TopicId]) -> Result<ModernResponse, GroupError> {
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
        keys.iter().for_each(|key| self.reset_share_state(*key, None));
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
                totals: ShareTotals::default(),
            })
        });
        let stored = self.share_states.iter().filter_map(|((topic, partition), state)| {
            let start_offset = start_offset(state);
            let pending = state.pending.iter().map(|range| range.last_offset - range.first_offset + 1);
            let incomplete = state.paged.as_ref().map_or_else(|| pending.sum(), |paged| paged.incomplete);
            Some(ShareProgress {
                totals: state.totals.clone(),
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
