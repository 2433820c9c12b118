//! ShareGroupHeartbeat (KIP-932).

use std::sync::Arc;

use chronik_protocol::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};

use super::group::MemberClaim;
use super::member::{LEAVE_EPOCH, by_topic};
use super::request::{GroupError, HeartbeatSender, ModernResponse, require};
use crate::coordinator::GroupCoordinator;
use crate::group_type::GroupType;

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
