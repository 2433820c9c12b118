//! ConsumerGroupHeartbeat (KIP-848).

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};

use crate::assignor::Assignor;
use crate::context::GroupContext;
use crate::coordinator::GroupCoordinator;
use crate::group_type::GroupType;
use crate::limits::CoordinatorResource;
use crate::member_profile::{WorkSource, WorkUnit};
use crate::modern::{MemberClaim, ModernGroup, RecordPart, by_topic, check_size, regex_bytes, units_of};
use crate::modern_request::{GroupError, HeartbeatSender, ModernResponse, ResolvedRegex, require};

impl GroupCoordinator {
    pub(super) fn consumer_heartbeat(
        &mut self,
        group_id: &Arc<str>,
        sender: &HeartbeatSender,
        request: &ConsumerGroupHeartbeatRequest,
        resolved: Option<&ResolvedRegex>,
    ) -> Result<ModernResponse, GroupError> {
        let claim = MemberClaim {
            member_id: &request.member_id,
            instance_id: request.instance_id.as_deref(),
            epoch: request.member_epoch,
        };
        validate(group_id, claim, request)?;
        let assignor =
            request.server_assignor.as_ref().map(|name| find_assignor(&self.ctx, name)).transpose()?;
        let mut response = ConsumerGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: claim.epoch,
            ..ConsumerGroupHeartbeatResponse::default()
        };
        if claim.epoch < 0 {
            let (group, ctx) = self.modern_group(group_id, GroupType::Consumer, false)?;
            group.leave(ctx, claim)?;
            if let Some(group) = self.groups.get_mut(group_id) {
                group.on_members_removed(&mut self.ctx);
            }
            return Ok(ModernResponse::ConsumerHeartbeat(response));
        }
        // This comes first, so that an invalid expression changes nothing.
        if let Some(regex) = self.unresolved_regex(group_id, request).filter(|_| resolved.is_none()) {
            return Ok(ModernResponse::UnresolvedRegex(regex));
        }

        let (group, ctx) = self.modern_group(group_id, GroupType::Consumer, claim.epoch == 0)?;
        group.refresh(ctx);
        let owned: Option<BTreeSet<WorkUnit>> = request.topic_partitions.as_ref().map(|topics| {
            topics
                .iter()
                .flat_map(|topic| units_of(WorkSource::Topic(topic.topic_id), &topic.partitions))
                .collect()
        });
        let old = group.check_claim(claim, owned.as_ref())?;
        let mut profile = old.map(|old| old.profile().clone()).unwrap_or_default();
        profile.update(sender, claim.instance_id, request.rack_id.as_deref(), request.rebalance_timeout_ms);
        profile.classic = None;
        profile.assignor = assignor.or(profile.assignor);
        // A join states the whole subscription, also when it replaces a static member.
        if request.subscribed_topic_names.is_some() || claim.epoch == 0 {
            profile.subscribe(request.subscribed_topic_names.as_deref().unwrap_or_default());
        }
        if request.subscribed_topic_regex.is_some() || claim.epoch == 0 {
            profile.regex =
                request.subscribed_topic_regex.as_deref().filter(|regex| !regex.is_empty()).map(Arc::from);
        }
        let resolved = resolved.filter(|resolved| profile.regex.as_ref() == Some(&resolved.regex));
        let old_id = old.map(|old| old.id.clone());
        if let Some(resolved) = resolved {
            group.admit_regex(ctx, resolved)?;
        }
        let id = group.put_member(ctx, old_id, claim.member_id, profile)?;
        if let Some(resolved) = resolved {
            group.put_regex(resolved);
        }
        if let Some(member) = group.members.get_mut(&id).filter(|member| member.revoking.is_empty()) {
            // A classic member that this one replaces may have been due to rejoin.
            member.rebalance_deadline = None;
        }
        let has_changed = group.advance(ctx, &id, claim.epoch, owned.as_ref())?;

        // After an error or a lost response, a client sends all fields.
        let has_subscription =
            request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        let is_full = request.rebalance_timeout_ms != -1 && has_subscription && owned.is_some();
        let member = group.member(&id)?;
        response.member_epoch = member.epoch;
        response.heartbeat_interval_ms = group.heartbeat_interval_ms(member);
        if has_changed || is_full {
            let topics = by_topic(member.assigned.keys());
            let topics = topics.map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
            response.assignment = Some(Assignment { topic_partitions: topics.collect() });
        }
        Ok(ModernResponse::ConsumerHeartbeat(response))
    }

    /// Returns the sender's regular expression, if it has not been matched against the current topics.
    fn unresolved_regex(&self, group_id: &str, request: &ConsumerGroupHeartbeatRequest) -> Option<Arc<str>> {
        let group = self.groups.get(group_id).and_then(|group| group.modern());
        let regex = match request.subscribed_topic_regex.as_deref() {
            Some(regex) => regex,
            None if request.member_epoch == 0 => return None,
            None => group
                .filter(|group| !group.regexes.is_empty())?
                .member(&request.member_id)
                .ok()?
                .profile()
                .regex
                .as_deref()?,
        };
        let version = group.and_then(|group| group.regexes.get(regex)).map(|resolved| resolved.version);
        (!regex.is_empty() && version != Some(self.ctx.metadata.topics_version())).then(|| regex.into())
    }
}

impl ModernGroup {
    fn admit_regex(&self, ctx: &mut GroupContext, resolved: &ResolvedRegex) -> Result<(), GroupError> {
        let bytes = regex_bytes(resolved);
        check_size("list of topics that match the regular expression", bytes)?;
        let growth = bytes.saturating_sub(self.regexes.get(&resolved.regex).map_or(0, regex_bytes));
        Ok(ctx.admit(&self.id, self.account(), &[(CoordinatorResource::GroupBytes, growth)])?)
    }

    fn put_regex(&mut self, resolved: &ResolvedRegex) {
        let old = self.regexes.insert(resolved.regex.clone(), resolved.clone());
        if old.is_none_or(|old| old.topics != resolved.topics) {
            self.changed.insert(RecordPart::Regex(resolved.regex.clone()));
            self.recharge();
            if self.epoch == self.assignment_epoch || self.running_job.is_some() {
                self.raise_epoch();
            }
        }
    }
}

fn validate(
    group_id: &str,
    claim: MemberClaim<'_>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), GroupError> {
    claim.validate(group_id, request.rack_id.as_deref())?;
    if claim.epoch != 0 {
        return Ok(());
    }
    require(request.rebalance_timeout_ms != -1, "RebalanceTimeoutMs must be provided in first request.")?;
    let owns_nothing = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
    require(owns_nothing, "TopicPartitions must be empty when (re-)joining.")?;
    require(
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some(),
        "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
    )
}

fn find_assignor(ctx: &GroupContext, name: &Str) -> Result<Assignor, GroupError> {
    let assignors = &ctx.config.assignors;
    assignors.iter().copied().find(|assignor| *name == assignor.name()).ok_or_else(|| {
        let names: Vec<&str> = assignors.iter().map(|assignor| assignor.name()).collect();
        let message = format!(
            "ServerAssignor {name} is not supported: set group.remote.assignor to one of {} (group.consumer.assignors).",
            names.join(", ")
        );
        GroupError::new(ErrorCode::UnsupportedAssignor, message)
    })
}
