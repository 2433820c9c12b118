//! Serves members that use the classic protocol in a consumer group, while an application migrates.
//!
//! Such a member's generation is its member epoch, and it is never the leader. A heartbeat makes it rejoin whenever it
//! has a step to take, and its JoinGroup request reports the partitions that it owns.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_protocol::messages::consumer_group_records::{ClassicMemberMetadata, ClassicProtocol};
use chronik_protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition,
};
use chronik_protocol::{Str, Versioned, decode_member_payload, encode_payload, payload_version};

use crate::classic::CONSUMER;
use crate::classic_handlers::new_member_id;
use crate::context::GroupContext;
use crate::coordinator::GroupCoordinator;
use crate::correlation::RequestId;
use crate::departure::DepartureReason;
use crate::group_type::GroupType;
use crate::member_profile::{MemberProfile, WorkSource, WorkUnit};
use crate::modern::{ModernGroup, ModernMember, by_topic, check_size, units_of};
use crate::request::{HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest};
use crate::response::{
    GroupResponse, JoinGroupResponse, LeaveGroupMember, LeaveGroupResponse, SyncGroupResponse,
};
use crate::view::MetadataView;

/// The first version in which a dynamic member is issued an id before it joins with that id (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;

impl GroupCoordinator {
    pub(crate) fn has_consumer_group(&self, id: &str) -> bool {
        self.groups.get(id).is_some_and(|group| group.group_type() == GroupType::Consumer && !group.is_dead())
    }

    /// Handles a JoinGroup request for a modern group. Returns false if the group is classic, or has just become so.
    pub(crate) fn join_modern_group(&mut self, id: RequestId, request: &JoinGroupRequest) -> bool {
        let ctx = &mut self.ctx;
        let Some(group) = self.groups.get_mut(&request.group_id) else { return false };
        if request.member_id.is_empty() {
            group.downgrade_for(ctx, request.group_instance_id.as_deref());
        }
        let is_empty = group.is_empty();
        let Some(modern) = group.modern_mut() else { return false };
        let is_migrating = ctx.config.allows_upgrade || ctx.config.allows_downgrade;
        let result = match modern.group_type {
            _ if modern.is_dead => Err(ErrorCode::CoordinatorNotAvailable),
            GroupType::Consumer | GroupType::Streams if is_empty => Err(ErrorCode::UnknownMemberId),
            GroupType::Consumer if is_migrating => modern.join_classic(ctx, request),
            _ => Err(ErrorCode::InconsistentGroupProtocol),
        };
        let response =
            result.unwrap_or_else(|error| JoinGroupResponse::refusal(error, request.member_id.clone()));
        group.write_changes(ctx, Some((id, GroupResponse::JoinGroup(response))));
        true
    }

    pub(crate) fn sync_in_consumer_group(&mut self, id: RequestId, request: &SyncGroupRequest) {
        self.in_consumer_group(id, &request.group_id, |group, ctx| {
            GroupResponse::SyncGroup(
                group.sync_classic(ctx, request).unwrap_or_else(SyncGroupResponse::refusal),
            )
        });
    }

    pub(crate) fn heartbeat_in_consumer_group(&mut self, id: RequestId, request: &HeartbeatRequest) {
        let Some(group) = self.groups.get_mut(&request.group_id) else { return };
        let result = group.modern_mut().map(|modern| modern.heartbeat_classic(&mut self.ctx, request));
        group.write_changes(&mut self.ctx, None);
        self.ctx.reply_heartbeat(id, result.and_then(Result::err).unwrap_or(ErrorCode::None));
    }

    /// Handles LeaveGroup, with which an administrator can also remove members of the consumer protocol.
    pub(crate) fn leave_consumer_group(&mut self, id: RequestId, request: &LeaveGroupRequest) {
        self.in_consumer_group(id, &request.group_id, |group, ctx| {
            let members = request.members.iter().map(|identity| {
                let instance_id = identity.group_instance_id.as_deref();
                let known = group.static_member(instance_id).filter(|_| identity.member_id.is_empty());
                let member_id = known.map_or(&identity.member_id, |known| &known.id).clone();
                let error = group.identify(&member_id, instance_id).err().map(|error| error.code);
                if error.is_none() {
                    group.remove_member(
                        ctx,
                        &member_id,
                        Some(DepartureReason::Left(identity.reason.clone())),
                    );
                }
                LeaveGroupMember {
                    member_id: identity.member_id.clone(),
                    group_instance_id: identity.group_instance_id.clone(),
                    error: error.unwrap_or(ErrorCode::None),
                }
            });
            GroupResponse::LeaveGroup(LeaveGroupResponse {
                error: ErrorCode::None,
                members: members.collect(),
            })
        });
        if let Some(group) = self.groups.get_mut(&request.group_id) {
            group.on_members_removed(&mut self.ctx);
        }
    }

    fn in_consumer_group(
        &mut self,
        id: RequestId,
        group_id: &str,
        handle: impl FnOnce(&mut ModernGroup, &mut GroupContext) -> GroupResponse,
    ) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let response = group.modern_mut().map(|modern| (id, handle(modern, &mut self.ctx)));
        group.write_changes(&mut self.ctx, response);
    }
}

impl ModernGroup {
    fn join_classic(
        &mut self,
        ctx: &mut GroupContext,
        request: &JoinGroupRequest,
    ) -> Result<JoinGroupResponse, ErrorCode> {
        self.refresh(ctx);
        let instance_id = request.group_instance_id.as_deref();
        let (protocol, metadata) = request.protocols.first().ok_or(ErrorCode::InconsistentGroupProtocol)?;
        if *request.protocol_type != *CONSUMER || !self.shares_protocol(request) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let subscription = read_subscription(metadata).ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let (id, old) = if request.member_id.is_empty() {
            let id = new_member_id(instance_id.unwrap_or(&request.client_id), request.random);
            if instance_id.is_none() && request.api_version >= MEMBER_ID_REQUIRED_FROM {
                return Ok(JoinGroupResponse::refusal(ErrorCode::MemberIdRequired, id));
            }
            (id, self.static_member(instance_id))
        } else {
            let known = self.identify(&request.member_id, instance_id);
            // A dynamic member joins with the id that it was issued.
            let known =
                if instance_id.is_some() { Some(known.map_err(|error| error.code)?) } else { known.ok() };
            (request.member_id.clone(), known)
        };
        let timeouts = (request.session_timeout_ms, request.rebalance_timeout_ms);
        let profile = MemberProfile {
            instance_id: request.group_instance_id.clone(),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            ..classic_profile(&subscription, &request.protocols, timeouts)
        };
        let (old_id, epoch) = (old.map(|old| old.id.clone()), old.map_or(0, |old| old.epoch.max(0)));
        let id = self.put_member(ctx, old_id, &id, profile).map_err(|error| error.code)?;
        // Without an assignment now, the member would wait for its next heartbeat and rejoin.
        self.next_assignment_ms = 0;
        let owned = owned_units(&subscription.owned_partitions, &*ctx.metadata);
        self.advance(ctx, &id, epoch, Some(&owned)).map_err(|error| error.code)?;
        self.set_deadline(ctx, &id, Some(DepartureReason::NotSynced));
        Ok(JoinGroupResponse {
            generation: self.member(&id).map_err(|error| error.code)?.epoch,
            protocol_type: Some(CONSUMER.into()),
            protocol_name: Some(protocol.clone()),
            ..JoinGroupResponse::refusal(ErrorCode::None, id)
        })
    }

    /// Returns true if one of the request's protocols is supported by all other classic members, which a downgrade
    /// requires.
    fn shares_protocol(&self, request: &JoinGroupRequest) -> bool {
        let mut common: BTreeSet<&str> = request.protocols.iter().map(|(name, _)| &**name).collect();
        let others = self.members.values().filter(|member| member.id != request.member_id);
        for classic in others.filter_map(|member| member.profile().classic.as_ref()) {
            let supported = classic.supported_protocols.iter().map(|protocol| protocol.name.as_str());
            common = supported.filter(|name| common.contains(name)).collect();
        }
        !common.is_empty()
    }

    fn sync_classic(
        &mut self,
        ctx: &mut GroupContext,
        request: &SyncGroupRequest,
    ) -> Result<SyncGroupResponse, ErrorCode> {
        let member = self.classic_member(
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation,
        )?;
        let protocol =
            member.profile().classic.iter().flat_map(|classic| &classic.supported_protocols).next();
        let differs =
            |given: &Option<Arc<str>>, own: Option<&str>| given.is_some() && given.as_deref() != own;
        if differs(&request.protocol_type, Some(CONSUMER))
            || differs(&request.protocol_name, protocol.map(|protocol| protocol.name.as_str()))
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if member.epoch < self.assignment_epoch && member.revoking.is_empty() {
            self.set_deadline(ctx, &request.member_id, Some(DepartureReason::NotRejoined));
            return Err(ErrorCode::RebalanceInProgress);
        }
        let assignment = encode_assignment(member, &*ctx.metadata);
        self.set_deadline(ctx, &request.member_id, None);
        Ok(SyncGroupResponse {
            error: ErrorCode::None,
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment,
        })
    }

    fn heartbeat_classic(
        &mut self,
        ctx: &mut GroupContext,
        request: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        let id = &request.member_id;
        self.classic_member(id, request.group_instance_id.as_deref(), request.generation)?;
        self.refresh(ctx);
        // A group that exceeds the limits keeps its assignment.
        let _ = self.assign_if_due(ctx);
        self.keep_session(ctx, id);
        let member = self.member(id).map_err(|error| error.code)?;
        let missing = member.target.len().saturating_sub(member.assigned.len());
        // Rejoin once all missing partitions are free: with an eager assignor, each rejoin pauses all partitions.
        let can_complete = missing > 0 && self.free_units(member).count() == missing;
        if member.epoch == self.assignment_epoch && member.revoking.is_empty() && !can_complete {
            return Ok(());
        }
        if member.rebalance_deadline.is_none() {
            self.set_deadline(ctx, id, Some(DepartureReason::NotRejoined));
        }
        Err(ErrorCode::RebalanceInProgress)
    }

    fn classic_member(
        &self,
        id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<&ModernMember, ErrorCode> {
        match self.identify(id, instance_id).map_err(|error| error.code)? {
            member if !member.is_classic() => Err(ErrorCode::UnknownMemberId),
            member if member.epoch != generation => Err(ErrorCode::IllegalGeneration),
            member => Ok(member),
        }
    }

    /// Gives a member its rebalance timeout for the next step, or clears that deadline. Also extends its session.
    fn set_deadline(&mut self, ctx: &mut GroupContext, id: &str, why: Option<fn(u64) -> DepartureReason>) {
        if let Some(member) = self.members.get_mut(id) {
            let timeout = member.rebalance_timeout_ms();
            member.rebalance_deadline = why.map(|why| (ctx.after(timeout), why(timeout)));
        }
        self.keep_session(ctx, id);
    }
}

pub(super) fn read_subscription(metadata: &Bytes) -> Option<ConsumerProtocolSubscription> {
    check_size("subscription", metadata.len()).ok()?;
    decode_member_payload(metadata.clone()).ok().map(|(_, subscription)| subscription)
}

/// Returns the part of a classic member's profile that comes from its protocols and its session and rebalance timeouts.
pub(super) fn classic_profile(
    subscription: &ConsumerProtocolSubscription,
    protocols: &[(Arc<str>, Bytes)],
    (session_timeout_ms, rebalance_timeout_ms): (i32, i32),
) -> MemberProfile {
    let protocols = protocols.iter().map(|(name, metadata)| ClassicProtocol {
        name: Str::from(&**name),
        metadata: Bytes::copy_from_slice(metadata),
    });
    let classic = ClassicMemberMetadata { session_timeout_ms, supported_protocols: protocols.collect() };
    let mut profile = MemberProfile {
        rack_id: subscription.rack_id.as_deref().filter(|rack| !rack.is_empty()).map(Arc::from),
        rebalance_timeout_ms: if rebalance_timeout_ms < 0 {
            session_timeout_ms
        } else {
            rebalance_timeout_ms
        },
        classic: Some(Arc::new(classic)),
        ..MemberProfile::default()
    };
    profile.subscribe(&subscription.topics);
    profile
}

/// Converts partitions in the classic form. Those of deleted topics are dropped.
pub(super) fn owned_units(topics: &[TopicPartition], metadata: &dyn MetadataView) -> BTreeSet<WorkUnit> {
    let known = topics.iter().filter_map(|topic| Some((metadata.topic(&topic.topic)?.id, &topic.partitions)));
    known.flat_map(|(id, partitions)| units_of(WorkSource::Topic(id), partitions)).collect()
}

/// Encodes a classic member's assignment, in the version of its subscription.
pub(super) fn encode_assignment(member: &ModernMember, metadata: &dyn MetadataView) -> Bytes {
    let topics = by_topic(member.assigned.keys()).filter_map(|(id, partitions)| {
        Some(TopicPartition { topic: Str::from(&*metadata.topic_by_id(id)?.name), partitions })
    });
    let protocol = member.profile().classic.iter().flat_map(|classic| &classic.supported_protocols).next();
    let version = protocol.and_then(|protocol| payload_version(&protocol.metadata).ok()).unwrap_or(0);
    let assignment = ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None };
    encode_payload(&assignment, version.clamp(0, *ConsumerProtocolAssignment::VERSIONS.end()))
}
