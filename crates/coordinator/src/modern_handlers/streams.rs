//! StreamsGroupHeartbeat (KIP-1071).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_protocol::messages::streams_group_heartbeat::{
    Endpoint, EndpointToPartitions, Status, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    TaskIds, TaskOffset, TopicPartition, Topology,
};
use chronik_protocol::messages::streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest;
use chronik_protocol::{Str, encode_payload};

use crate::context::GroupContext;
use crate::coordinator::GroupCoordinator;
use crate::group_type::GroupType;
use crate::limits::CoordinatorResource;
use crate::member_profile::{MemberProfile, WorkSource, WorkUnit};
use crate::modern::topology::{self, StreamsStatus, inputs};
use crate::modern::{
    DECODED_FACTOR, MemberClaim, ModernGroup, ModernMember, RecordPart, StreamsState, by_subtopology,
    check_size, task_offset_bytes, units_of,
};
use crate::modern_request::{GroupError, HeartbeatSender, ModernResponse, require};

/// Kafka's heartbeat interval. An application fails once a source topic has been missing for two intervals.
const KAFKA_HEARTBEAT_MS: i32 = 5_000;

impl GroupCoordinator {
    pub(super) fn streams_heartbeat(
        &mut self,
        group_id: &Arc<str>,
        sender: &HeartbeatSender,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<ModernResponse, GroupError> {
        let claim = MemberClaim {
            member_id: &request.member_id,
            instance_id: request.instance_id.as_deref(),
            epoch: request.member_epoch,
        };
        validate(group_id, claim, request)?;
        let topology = request.topology.as_ref().map(encode_topology).transpose()?;
        let (group, ctx) = self.modern_group(group_id, GroupType::Streams, claim.epoch == 0)?;
        let mut response = StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: claim.epoch,
            status: Some(Vec::new()),
            ..StreamsGroupHeartbeatResponse::default()
        };
        if claim.epoch < 0 {
            group.leave(ctx, claim)?;
            group.note_shutdown(request);
            return Ok(ModernResponse::StreamsHeartbeat(Box::new(response), Vec::new()));
        }
        if let (Some(topology), Some(encoded)) = (&request.topology, topology) {
            // As in Kafka, an instance id that is in use is reported first.
            group.check_claim(claim, None)?;
            group.put_topology(ctx, topology.epoch, encoded)?;
        }
        group.refresh(ctx);
        let owned = owned_tasks(request);
        let old = group.check_claim(claim, owned.as_ref())?;
        group.streams.as_ref().map_or(Ok(()), |streams| streams.check_tasks(request))?;
        let profile = updated_profile(old, sender, request);
        let has_moved = endpoint_of(&profile) != old.and_then(|old| endpoint_of(old.profile()));
        let id = group.put_member(ctx, old.map(|old| old.id.clone()), claim.member_id, profile)?;
        group.note_task_offsets(&id, request);
        let has_changed = group.advance(ctx, &id, claim.epoch, owned.as_ref())?;
        group.note_shutdown(request);
        let has_endpoint = endpoint_of(group.member(&id)?.profile()).is_some();
        if let Some(streams) = group.streams.as_mut().filter(|_| has_moved || (has_changed && has_endpoint)) {
            streams.endpoint_epoch = streams.endpoint_epoch.wrapping_add(1);
        }

        let (member, Some(streams)) = (group.member(&id)?, &group.streams) else {
            return Err(ErrorCode::UnknownMemberId.into());
        };
        // A member that reports other tasks than it has may have missed a response.
        if claim.epoch == 0 || has_changed || owned.is_some_and(|owned| !member.assigned.keys().eq(&owned)) {
            let tasks = |is_active| {
                let tasks = by_subtopology(member.assigned.keys(), is_active);
                Some(
                    tasks
                        .map(|(subtopology_id, partitions)| TaskIds { subtopology_id, partitions })
                        .collect(),
                )
            };
            (response.active_tasks, response.standby_tasks) = (tasks(true), tasks(false));
            response.warmup_tasks = Some(Vec::new());
        }
        response.member_epoch = member.epoch;
        response.heartbeat_interval_ms = group.heartbeat_interval_ms(member);
        if matches!(streams.configured.problem, Some((StreamsStatus::MissingSourceTopics, _))) {
            let most = i32::try_from(group.settings.session_timeout_ms / 3).unwrap_or(i32::MAX);
            response.heartbeat_interval_ms =
                group.settings.heartbeat_interval_ms.max(KAFKA_HEARTBEAT_MS.min(most));
        }
        response.task_offset_interval_ms = group.settings.task_offset_interval_ms;
        response.acceptable_recovery_lag = group.settings.acceptable_recovery_lag;
        response.status = Some(group.statuses(streams, member, sender.api_version));
        response.topology_description_required = streams.description.is_none()
            && group.members.first_key_value().is_some_and(|(first, _)| *first == id);
        response.endpoint_information_epoch = streams.endpoint_epoch;
        if request.endpoint_information_epoch != streams.endpoint_epoch {
            response.partitions_by_user_endpoint = Some(group.endpoints(streams));
        }
        Ok(ModernResponse::StreamsHeartbeat(Box::new(response), streams.configured.missing.clone()))
    }
}

impl ModernGroup {
    /// Stores the topology of a joining member. It can replace another only while the group is empty.
    fn put_topology(&mut self, ctx: &mut GroupContext, epoch: i32, encoded: Bytes) -> Result<(), GroupError> {
        match &self.streams {
            Some(streams) if streams.encoded == encoded => return Ok(()),
            Some(streams) if !self.members.is_empty() => {
                return require(
                    epoch < streams.topology.epoch,
                    "The topology differs from the group's: stop all instances of the application, and then start \
                     the new version.",
                );
            }
            _ => {}
        }
        ctx.admit(
            &self.id,
            self.account(),
            &[(CoordinatorResource::GroupBytes, encoded.len() * DECODED_FACTOR)],
        )?;
        let streams = self.streams.get_or_insert_default();
        streams.set_topology(encoded).ok_or(ErrorCode::StreamsInvalidTopology)?;
        streams.configure(&*ctx.metadata);
        self.changed.insert(RecordPart::Topology);
        if streams.description.take().is_some() {
            self.changed.insert(RecordPart::Description);
        }
        self.recharge();
        Ok(())
    }

    pub(super) fn store_description(
        &mut self,
        ctx: &mut GroupContext,
        request: &StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> Result<ModernResponse, GroupError> {
        require(!request.member_id.is_empty(), "MemberId can't be empty.")?;
        self.member(&request.member_id)?;
        let encoded = encode_payload(&request.topology_description, 0);
        check_size("topology description", encoded.len())?;
        ctx.admit(&self.id, self.account(), &[(CoordinatorResource::GroupBytes, encoded.len())])?;
        let streams =
            self.streams.as_mut().filter(|streams| streams.topology.epoch == request.topology_epoch);
        let message = format!("Topology epoch {} is not the group's.", request.topology_epoch);
        streams.ok_or(GroupError::new(ErrorCode::InvalidRequest, message))?.description = Some(encoded);
        self.changed.insert(RecordPart::Description);
        self.recharge();
        Ok(ModernResponse::Done)
    }

    fn note_shutdown(&mut self, request: &StreamsGroupHeartbeatRequest) {
        if let Some(streams) =
            self.streams.as_mut().filter(|_| request.shutdown_application && !self.members.is_empty())
        {
            streams.shutdown_by.get_or_insert_with(|| Arc::from(&*request.member_id));
        }
    }

    /// Keeps the reported offsets for the assignor and for descriptions, if the limits have room for them.
    fn note_task_offsets(&mut self, id: &str, request: &StreamsGroupHeartbeatRequest) {
        let account = self.account().clone();
        let Some(member) = self.members.get_mut(id) else { return };
        for (at, reported) in [&request.task_offsets, &request.task_end_offsets].into_iter().enumerate() {
            if let (Some(reported), Some(kept)) = (reported, member.task_offsets.get_mut(at))
                && account.has_room(CoordinatorResource::GroupBytes, task_offset_bytes(reported))
            {
                let detached =
                    |one: &TaskOffset| TaskOffset { subtopology_id: one.subtopology_id.detached(), ..*one };
                *kept = reported.iter().map(detached).collect();
                member.recharge();
            }
        }
    }

    fn statuses(&self, streams: &StreamsState, member: &ModernMember, api_version: i16) -> Vec<Status> {
        let own = member.profile().streams.clone().unwrap_or_default();
        let mut statuses = Vec::new();
        if own.topology_epoch < streams.topology.epoch {
            let (theirs, ours) = (own.topology_epoch, streams.topology.epoch);
            let detail =
                format!("The member's topology epoch {theirs} is behind the group's topology epoch {ours}.");
            statuses.push((StreamsStatus::StaleTopology, detail));
        }
        if self.is_over_limit {
            let detail =
                "The assignment exceeds the coordinator's max.group.bytes.per.node: raise that setting.";
            statuses.push((StreamsStatus::AssignmentDelayed, detail.to_owned()));
        } else if self.epoch > self.assignment_epoch && member.assigned.is_empty() {
            statuses.push((
                StreamsStatus::AssignmentDelayed,
                "The assignment waits for more members.".to_owned(),
            ));
        }
        statuses.extend(streams.configured.problem.clone());
        if let Some(by) = &streams.shutdown_by {
            let detail =
                format!("Member {by} had a fatal error, and requested that the whole application shut down.");
            statuses.push((StreamsStatus::ShutdownApplication, detail));
        }
        let tags = self.settings.rack_aware_tags.iter().filter(|tag| !own.tags.contains_key(tag.as_str()));
        let missing: Vec<&str> = tags.map(String::as_str).collect();
        if !missing.is_empty() && api_version >= 1 {
            let detail = format!(
                "Standby tasks are spread by tags that the member lacks: set client.tag.NAME for {}.",
                missing.join(", ")
            );
            statuses.push((StreamsStatus::MissingClientTags, detail));
        }
        let statuses = statuses.into_iter();
        statuses
            .map(|(code, detail)| Status { status_code: code as i8, status_detail: Str::from(detail) })
            .collect()
    }

    /// Returns the partitions behind each member's `application.server`, for interactive queries.
    fn endpoints(&self, streams: &StreamsState) -> Vec<EndpointToPartitions> {
        let partitions = |member: &ModernMember, is_active| {
            let mut topics = Vec::new();
            for (id, tasks) in by_subtopology(member.assigned.keys(), is_active) {
                for topic in streams.subtopology(&id).into_iter().flat_map(|(_, one)| inputs(one)) {
                    let count = streams.configured.counts.get(topic).copied().unwrap_or(0);
                    let partitions: Vec<i32> =
                        tasks.iter().copied().take_while(|index| *index < count).collect();
                    if !partitions.is_empty() {
                        topics.push(TopicPartition { topic: topic.clone(), partitions });
                    }
                }
            }
            topics
        };
        let endpoints = self.members.values().filter_map(|member| {
            let (host, port) = endpoint_of(member.profile())?;
            Some(EndpointToPartitions {
                user_endpoint: Endpoint { host: Str::from(&**host), port: *port },
                active_partitions: partitions(member, true),
                standby_partitions: partitions(member, false),
            })
        });
        endpoints.collect()
    }
}

fn validate(
    group_id: &str,
    claim: MemberClaim<'_>,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), GroupError> {
    claim.validate(group_id, request.rack_id.as_deref())?;
    let tasks = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    if claim.epoch == 0 {
        require(request.rebalance_timeout_ms != -1, "RebalanceTimeoutMs must be provided in first request.")?;
        let owns_nothing = tasks.iter().all(|tasks| tasks.as_ref().is_some_and(Vec::is_empty));
        require(owns_nothing, "ActiveTasks, StandbyTasks and WarmupTasks must be empty when (re-)joining.")?;
    }
    let is_consistent = tasks.iter().all(|other| other.is_some() == request.active_tasks.is_some());
    require(is_consistent, "If one task-type is non-null, all must be non-null.")?;
    require(
        request.topology.is_some() == (claim.epoch == 0),
        "Topology must be provided when (re-)joining, and only then.",
    )
}

/// Validates a topology, and returns its record value.
fn encode_topology(topology: &Topology) -> Result<Bytes, GroupError> {
    let mut sorted = topology.clone();
    sorted.subtopologies.sort_by(|one, other| one.subtopology_id.cmp(&other.subtopology_id));
    topology::validate(&sorted)?;
    let encoded = encode_payload(&sorted, 0);
    check_size("topology", encoded.len())?;
    Ok(encoded)
}

fn owned_tasks(request: &StreamsGroupHeartbeatRequest) -> Option<BTreeSet<WorkUnit>> {
    let mut owned = BTreeSet::new();
    for tasks in request.active_tasks.as_ref()? {
        owned.extend(units_of(WorkSource::Active(Arc::from(&*tasks.subtopology_id)), &tasks.partitions));
    }
    for tasks in request.standby_tasks.iter().flatten() {
        owned.extend(units_of(WorkSource::Standby(Arc::from(&*tasks.subtopology_id)), &tasks.partitions));
    }
    Some(owned)
}

fn updated_profile(
    old: Option<&ModernMember>,
    sender: &HeartbeatSender,
    request: &StreamsGroupHeartbeatRequest,
) -> MemberProfile {
    let mut profile = old.map(|old| old.profile().clone()).unwrap_or_default();
    profile.update(
        sender,
        request.instance_id.as_deref(),
        request.rack_id.as_deref(),
        request.rebalance_timeout_ms,
    );
    let mut streams = profile.streams.as_deref().cloned().unwrap_or_default();
    if let Some(topology) = &request.topology {
        streams.topology_epoch = topology.epoch;
    }
    if let Some(process_id) = &request.process_id {
        streams.process_id = Arc::from(&**process_id);
    }
    if request.user_endpoint.is_some() || request.member_epoch == 0 {
        streams.endpoint =
            request.user_endpoint.as_ref().map(|endpoint| (Arc::from(&*endpoint.host), endpoint.port));
    }
    if let Some(tags) = &request.client_tags {
        streams.tags = tags.iter().map(|tag| (Arc::from(&*tag.key), Arc::from(&*tag.value))).collect();
    }
    profile.streams = Some(Arc::new(streams));
    profile
}

fn endpoint_of(profile: &MemberProfile) -> Option<&(Arc<str>, u16)> {
    profile.streams.as_ref()?.endpoint.as_ref()
}
