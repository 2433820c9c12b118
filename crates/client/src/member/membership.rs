//! Membership in a consumer group with the classic protocol: joins, heartbeats, commits and leaves.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{ErrorCode, TopicId};
use chronik_protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition as TopicPartitions,
};
use chronik_protocol::messages::heartbeat::HeartbeatRequest;
use chronik_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse, JoinGroupResponseMember,
};
use chronik_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use chronik_protocol::{Decode, Reader, Str, encode_payload};

use super::assignors::{Assignor, MemberSubscription, PartitionCounts};
use crate::backoff::RetryBackoff;
use crate::retry::is_loading_or_moved;
use crate::{Client, ClientError, To, TopicPartition};

/// The protocol type.
const CONSUMER: &str = "consumer";

/// The version for encoding subscriptions and assignments, which every client can read.
const LAYOUT: i16 = 0;
/// The version of a cooperative subscription, which adds the owned partitions. Without that list, librdkafka crashes as
/// the group's leader.
const COOPERATIVE_LAYOUT: i16 = 1;

/// A member that sends no heartbeat for this long is removed from its group.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// How long a rebalance waits for a member to rejoin.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(60);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// The last OffsetCommit version that identifies topics by name, and the first that identifies them by id.
const OFFSET_COMMIT_BY_NAME: i16 = 9;
const OFFSET_COMMIT_BY_ID: i16 = 10;

/// The group's leader looks for new partitions once in this many heartbeats.
const HEARTBEATS_PER_METADATA: u64 = 3;

/// A member of a consumer group. It gives up all its partitions whenever it joins. A task sends its heartbeats, so the
/// runtime must not be blocked.
pub struct GroupMembership {
    client: Client,
    group: String,
    member_id: Str,
    generation: i32,
    /// Dropping this stops the heartbeats.
    heartbeat_state: Option<Arc<HeartbeatState>>,
}

/// State shared with the heartbeat task.
#[derive(Default)]
struct HeartbeatState {
    must_join: AtomicBool,
}

impl GroupMembership {
    /// Creates a member that has not joined yet.
    pub fn new(client: Client, group: &str) -> Self {
        Self { client, group: group.to_owned(), member_id: Str::EMPTY, generation: -1, heartbeat_state: None }
    }

    /// Returns whether the member has not joined yet, or the group needs a rebalance.
    pub fn must_join(&self) -> bool {
        self.heartbeat_state.as_ref().is_none_or(|state| state.must_join.load(Ordering::Acquire))
    }

    /// Returns whether this error means that the member must join again.
    pub fn is_rebalance(code: ErrorCode) -> bool {
        matches!(
            code,
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId
        )
    }

    /// Commits offsets for the group, each with its metadata. Topics in `topic_ids` are identified by id where the
    /// broker supports it, so that their offsets cannot apply to a recreated topic.
    ///
    /// # Errors
    /// [`ClientError::Refused`], including when the group has rebalanced without this member. A deleted or recreated
    /// topic gets `UNKNOWN_TOPIC_OR_PARTITION`, and the other topics are still committed.
    pub async fn commit(
        &self,
        offsets: &BTreeMap<TopicPartition, (i64, String)>,
        topic_ids: &BTreeMap<String, TopicId>,
    ) -> Result<(), ClientError> {
        let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for ((topic, partition_index), (committed_offset, metadata)) in offsets {
            topics.entry(topic).or_default().push(OffsetCommitRequestPartition {
                partition_index: *partition_index,
                committed_offset: *committed_offset,
                committed_metadata: Some(Str::from(metadata)),
                ..Default::default()
            });
        }
        let topic = |(name, partitions): (&str, _)| OffsetCommitRequestTopic {
            name: Str::from(name),
            topic_id: topic_ids.get(name).copied().unwrap_or_default(),
            partitions,
        };
        let (by_name, by_id) = topics.into_iter().map(topic).partition(|one| one.topic_id == TopicId::ZERO);
        let outcome = self.send_commit(by_id, OFFSET_COMMIT_BY_ID).await;
        outcome.and(self.send_commit(by_name, OFFSET_COMMIT_BY_NAME).await)
    }

    async fn send_commit(
        &self,
        topics: Vec<OffsetCommitRequestTopic>,
        version_max: i16,
    ) -> Result<(), ClientError> {
        if topics.is_empty() {
            return Ok(());
        }
        let make = |_| OffsetCommitRequest {
            group_id: Str::from(&self.group),
            generation_id_or_member_epoch: self.generation,
            member_id: self.member_id.clone(),
            topics: topics.clone(),
            ..Default::default()
        };
        for topic in self.client.send_to_coordinator(To::Group(&self.group), version_max, make).await?.topics
        {
            for partition in topic.partitions {
                if partition.error_code == ErrorCode::UnknownTopicId.code()
                    && let Some(gone) = topics.iter().find(|one| one.topic_id == topic.topic_id)
                {
                    return Err(ClientError::Refused {
                        what: format!("topic {}", gone.name),
                        code: ErrorCode::UnknownTopicOrPartition.code(),
                        message: Some("the topic that these offsets were read from was deleted".to_owned()),
                    });
                }
                self.check(partition.error_code)?;
            }
        }
        Ok(())
    }

    /// Leaves the group, so that its partitions are reassigned immediately instead of after the session timeout.
    pub async fn leave(&mut self) {
        self.heartbeat_state = None;
        if self.member_id.is_empty() {
            return;
        }
        let member = std::mem::take(&mut self.member_id);
        self.generation = -1;
        let make = |version| {
            let (member_id, members) = match version {
                ..3 => (member, Vec::new()),
                _ => (Str::EMPTY, vec![MemberIdentity { member_id: member, ..Default::default() }]),
            };
            LeaveGroupRequest { group_id: Str::from(&self.group), member_id, members }
        };
        // If this fails, the session times out.
        let _ = self.client.send_up_to(To::Group(&self.group), i16::MAX, make).await;
    }

    fn check(&self, code: i16) -> Result<(), ClientError> {
        ClientError::check(code, None, || format!("group {}", self.group))
    }

    /// Joins the group, waits for the rebalance, and returns the assigned partitions. It may be cancelled and repeated.
    ///
    /// # Errors
    /// Fails if the coordinator is unreachable or rejects the member.
    pub async fn join(&mut self, topics: &[String]) -> Result<Vec<TopicPartition>, ClientError> {
        self.heartbeat_state = None;
        loop {
            let joined = self.join_once(topics).await?;
            let is_leader = joined.leader == joined.member_id;
            let (assignments, counts) =
                if is_leader { self.assignments(&joined).await? } else { Default::default() };
            let request = SyncGroupRequest {
                group_id: Str::from(&self.group),
                generation_id: joined.generation_id,
                member_id: joined.member_id.clone(),
                protocol_type: Some(Str::from_static(CONSUMER)),
                protocol_name: joined.protocol_name.clone(),
                assignments,
                ..Default::default()
            };
            let to = To::Group(&self.group);
            let synced =
                self.client.send_with_extra_timeout(to, i16::MAX, REBALANCE_TIMEOUT, |_| request).await?;
            match ErrorCode::from_code(synced.error_code) {
                Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => continue,
                Some(ErrorCode::UnknownMemberId) => {
                    self.member_id = Str::EMPTY;
                    continue;
                }
                _ => self.check(synced.error_code)?,
            }
            self.generation = joined.generation_id;
            let heartbeat_state = Arc::new(HeartbeatState::default());
            let heartbeat = HeartbeatRequest {
                group_id: Str::from(&self.group),
                generation_id: self.generation,
                member_id: self.member_id.clone(),
                ..Default::default()
            };
            tokio::spawn(beat(self.client.clone(), heartbeat, counts, Arc::downgrade(&heartbeat_state)));
            self.heartbeat_state = Some(heartbeat_state);
            return Ok(assigned(&synced.assignment));
        }
    }

    async fn join_once(&mut self, topics: &[String]) -> Result<JoinGroupResponse, ClientError> {
        let topics = topics.iter().map(Str::from).collect();
        let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
        let protocol = |assignor: Assignor| JoinGroupRequestProtocol {
            name: Str::from_static(assignor.name()),
            metadata: match assignor {
                Assignor::CooperativeSticky => encode_payload(&subscription, COOPERATIVE_LAYOUT),
                Assignor::Range | Assignor::RoundRobin => encode_payload(&subscription, LAYOUT),
            },
        };
        let ms = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
        let mut backoff = RetryBackoff::new(self.client.options().request_timeout);
        loop {
            let request = JoinGroupRequest {
                group_id: Str::from(&self.group),
                session_timeout_ms: ms(SESSION_TIMEOUT),
                rebalance_timeout_ms: ms(REBALANCE_TIMEOUT),
                member_id: self.member_id.clone(),
                protocol_type: Str::from_static(CONSUMER),
                protocols: Assignor::ALL.map(protocol).into(),
                ..Default::default()
            };
            let to = To::Group(&self.group);
            let joined =
                self.client.send_with_extra_timeout(to, i16::MAX, REBALANCE_TIMEOUT, |_| request).await?;
            if is_loading_or_moved(joined.error_code) && backoff.pause().await {
                continue;
            }
            match ErrorCode::from_code(joined.error_code) {
                // The first response only assigns the member id (KIP-394).
                Some(ErrorCode::MemberIdRequired) => self.member_id = joined.member_id,
                Some(ErrorCode::UnknownMemberId) => self.member_id = Str::EMPTY,
                _ => {
                    self.check(joined.error_code)?;
                    self.member_id = joined.member_id.clone();
                    return Ok(joined);
                }
            }
        }
    }

    /// Computes the assignment as the group's leader. Also returns the partition counts that it is based on.
    async fn assignments(
        &self,
        joined: &JoinGroupResponse,
    ) -> Result<(Vec<SyncGroupRequestAssignment>, PartitionCounts), ClientError> {
        let mut members: Vec<&JoinGroupResponseMember> = joined.members.iter().collect();
        // Static members keep their partitions when their member ids change.
        members.sort_by_key(|member| member.group_instance_id.as_ref().unwrap_or(&member.member_id).clone());
        let subscriptions: Vec<_> = members.iter().map(|member| subscription(&member.metadata)).collect();
        let topics = subscriptions.iter().flat_map(|subscription| &subscription.topics);
        let mut counts: PartitionCounts = topics.map(|topic| (topic.clone(), 0)).collect();
        refresh(&self.client, &mut counts).await?;
        let chosen =
            Assignor::ALL.into_iter().find(|one| Some(one.name()) == joined.protocol_name.as_deref());
        let shares = chosen.unwrap_or(Assignor::Range).assign(&subscriptions, &counts);
        let assignments = members.iter().zip(shares).map(|(member, share)| {
            let topics = share
                .into_iter()
                .map(|(name, partitions)| TopicPartitions { topic: Str::from(name), partitions });
            let assignment =
                ConsumerProtocolAssignment { assigned_partitions: topics.collect(), ..Default::default() };
            let assignment = encode_payload(&assignment, LAYOUT);
            SyncGroupRequestAssignment { member_id: member.member_id.clone(), assignment }
        });
        Ok((assignments.collect(), counts))
    }
}

/// Updates the partition counts, and returns whether any has changed.
async fn refresh(client: &Client, counts: &mut PartitionCounts) -> Result<bool, ClientError> {
    if counts.is_empty() {
        return Ok(false);
    }
    let names: Vec<&str> = counts.keys().map(String::as_str).collect();
    let metadata = client.metadata(Some(&names), false).await?;
    let mut has_changed = false;
    for topic in metadata.topics.iter().filter(|topic| topic.error_code == 0) {
        if let Some(count) = counts.get_mut(topic.name.as_deref().unwrap_or_default()) {
            has_changed |= *count != topic.partitions.len();
            *count = topic.partitions.len();
        }
    }
    Ok(has_changed)
}

/// Sends heartbeats until the member is dropped or must rejoin. Only the leader has `counts`: in the classic protocol,
/// it starts the rebalance that assigns new partitions.
async fn beat(
    client: Client,
    heartbeat: HeartbeatRequest,
    mut counts: PartitionCounts,
    state: Weak<HeartbeatState>,
) {
    for number in 1u64.. {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        if state.strong_count() == 0 {
            return;
        }
        let response = client.send(To::Group(&heartbeat.group_id), &heartbeat).await;
        let code = response.ok().and_then(|response| ErrorCode::from_code(response.error_code));
        if code.is_some_and(GroupMembership::is_rebalance)
            || number.is_multiple_of(HEARTBEATS_PER_METADATA)
                && refresh(&client, &mut counts).await.unwrap_or(false)
        {
            break;
        }
    }
    if let Some(state) = state.upgrade() {
        state.must_join.store(true, Ordering::Release);
    }
}

/// Decodes a subscription or an assignment of any version. Later versions only add fields.
fn body<T: Decode>(payload: &Bytes) -> Option<T> {
    let (version, body) = payload.split_first_chunk::<2>()?;
    let version = i16::from_be_bytes(*version).clamp(0, 3);
    T::decode(&mut Reader::new(payload.slice_ref(body)), version).ok()
}

fn subscription(metadata: &Bytes) -> MemberSubscription {
    let subscription = body::<ConsumerProtocolSubscription>(metadata).unwrap_or_default();
    MemberSubscription {
        topics: subscription.topics.iter().map(ToString::to_string).collect(),
        owned: flatten(&subscription.owned_partitions),
    }
}

/// Returns the topics of a consumer protocol subscription.
pub(crate) fn subscribed(metadata: &Bytes) -> Vec<String> {
    let subscription = body::<ConsumerProtocolSubscription>(metadata).unwrap_or_default();
    subscription.topics.iter().map(ToString::to_string).collect()
}

/// Returns the partitions of a consumer protocol assignment.
pub(crate) fn assigned(assignment: &Bytes) -> Vec<TopicPartition> {
    let assignment = body::<ConsumerProtocolAssignment>(assignment).unwrap_or_default();
    flatten(&assignment.assigned_partitions)
        .into_iter()
        .map(|(topic, index)| (topic.to_string(), index))
        .collect()
}

fn flatten(topics: &[TopicPartitions]) -> Vec<(Str, i32)> {
    topics.iter().flat_map(|one| one.partitions.iter().map(|index| (one.topic.clone(), *index))).collect()
}
