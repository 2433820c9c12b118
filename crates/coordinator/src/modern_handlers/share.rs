//! ShareGroupHeartbeat, and the calls that read and write the state of a share-partition (KIP-932).

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_protocol::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};
use chronik_protocol::messages::share_group_records::{ShareStateCall, ShareStateResult};

use crate::coordinator::GroupCoordinator;
use crate::group_type::GroupType;
use crate::limits::CoordinatorResource;
use crate::modern::{LEAVE_EPOCH, MemberClaim, by_topic};
use crate::modern_request::{GroupError, HeartbeatSender, ModernResponse, require};

const PAGE_RECORD_BYTES: usize = 1_024;
/// Leaders retry while a group has this much to write, so that a state and its pages go into one batch.
const UNWRITTEN_BYTES_MAX: usize = 6 << 20;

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

    pub(super) fn share_state_call(
        &mut self,
        id: &Arc<str>,
        call: &ShareStateCall,
    ) -> Result<ModernResponse, GroupError> {
        let unwritten = self.groups.get(id).map_or(0, |group| group.writes.unwritten.len());
        if !call.pages.is_empty() && unwritten * (id.len() + PAGE_RECORD_BYTES) > UNWRITTEN_BYTES_MAX {
            return Err(ErrorCode::CoordinatorLoadInProgress.into());
        }
        let (group, ctx) = self.modern_group(id, GroupType::Share, call.is_open && !call.must_exist)?;
        let mut result = ShareStateResult::default();
        if call.is_open {
            let mut states = group.share_states.range((call.topic_id, 0)..=(call.topic_id, i32::MAX));
            result.is_new_topic = states.all(|(_, state)| state.state_epoch == 0);
            (result.state, result.pages) = group.open_share_state(ctx, call)?;
        } else {
            group.write_share_state(call)?;
        }
        // One group leaves at least as much memory as it takes.
        result.is_full = !group.account().has_room(CoordinatorResource::GroupBytes, group.range_bytes);
        Ok(ModernResponse::ShareState(Box::new(result)))
    }
}
