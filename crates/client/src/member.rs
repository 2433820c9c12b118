//! A group consumer that uses the classic protocol (`group.protocol=classic`) and the `range` assignor.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{ErrorCode, Timestamp};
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
use chronik_protocol::messages::offset_fetch::OffsetFetchRequest;
use chronik_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use chronik_protocol::{Decode, Reader, Str, encode_payload};
use chronik_records::Record;
use tokio::time::Instant;

use crate::read::{EARLIEST, LATEST, ReadOptions};
use crate::{Client, ClientError, To, TopicPartition};

/// The protocol type and the assignor name.
const CONSUMER: &str = "consumer";
const RANGE: &str = "range";

/// The version for encoding subscriptions and assignments, which every client can read.
const LAYOUT: i16 = 0;

/// A member that sends no heartbeat for this long is removed from its group.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// How long a rebalance waits for a member to rejoin.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(60);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// The last OffsetCommit version that identifies topics by name.
const OFFSET_COMMIT_BY_NAME: i16 = 9;
/// The last OffsetFetch version that names a single group.
const OFFSET_FETCH_OF_ONE_GROUP: i16 = 7;

/// A consumer group member.
pub struct Consumer {
    client: Client,
    group: String,
    /// The start position for partitions without a committed offset.
    begin: Timestamp,
    topics: Vec<String>,
    member_id: Str,
    generation: i32,
    /// Dropping this stops the heartbeats.
    heartbeat_state: Option<Arc<HeartbeatState>>,
    /// The next offset of each assigned partition.
    positions: BTreeMap<TopicPartition, i64>,
    /// Whether partitions are assigned by the group rather than manually.
    is_subscribed: bool,
}

/// State shared with the heartbeat task.
#[derive(Default)]
struct HeartbeatState {
    must_join: AtomicBool,
}

impl Consumer {
    /// Creates a consumer in `group`, without a subscription. `from_start` selects the start position for partitions
    /// without a committed offset.
    pub fn new(client: Client, group: &str, from_start: bool) -> Self {
        Self {
            client,
            group: group.to_owned(),
            begin: if from_start { EARLIEST } else { LATEST },
            topics: Vec::new(),
            member_id: Str::EMPTY,
            generation: -1,
            heartbeat_state: None,
            positions: BTreeMap::new(),
            is_subscribed: false,
        }
    }

    /// Returns the subscribed topics.
    pub fn subscription(&self) -> &[String] {
        &self.topics
    }

    /// Returns the next offset of each assigned partition.
    pub fn positions(&self) -> &BTreeMap<TopicPartition, i64> {
        &self.positions
    }

    /// Subscribes to these topics, effective from the next [`Consumer::poll`].
    pub fn subscribe(&mut self, topics: Vec<String>) {
        (self.topics, self.is_subscribed, self.heartbeat_state) = (topics, true, None);
        self.positions.clear();
    }

    /// Assigns these partitions manually, regardless of other members. Those that were already assigned manually keep
    /// their positions.
    ///
    /// # Errors
    /// Fails if the start offsets cannot be fetched.
    pub async fn assign(&mut self, partitions: Vec<TopicPartition>) -> Result<(), ClientError> {
        if self.is_subscribed {
            self.leave().await;
        }
        let mut positions = self.beginnings(&partitions).await?;
        for (partition, position) in &mut positions {
            *position = self.positions.get(partition).copied().unwrap_or(*position);
        }
        self.positions = positions;
        Ok(())
    }

    /// Sets the position in a partition. Returns false if the partition is not assigned.
    pub fn seek(&mut self, partition: &TopicPartition, offset: i64) -> bool {
        self.positions.get_mut(partition).map(|position| *position = offset).is_some()
    }

    /// Reads the available records, and waits up to `timeout` if there are none. Joins the group first if necessary.
    /// Each fetch requests at most `fetch_bytes`. Stops when `visit` returns false; that record counts as consumed, and
    /// later ones do not.
    ///
    /// # Errors
    /// Fails if the cluster is unreachable or rejects a request.
    pub async fn poll(
        &mut self,
        timeout: Duration,
        fetch_bytes: usize,
        mut visit: impl FnMut(&str, i32, &Record<'_>) -> bool,
    ) -> Result<usize, ClientError> {
        let deadline = Instant::now() + timeout;
        let must_join = self
            .heartbeat_state
            .as_ref()
            .is_none_or(|heartbeat_state| heartbeat_state.must_join.load(Ordering::Acquire));
        if self.is_subscribed && must_join {
            // A slower join continues in the next poll.
            let joined = tokio::time::timeout_at(deadline.max(Instant::now() + PAUSE), self.join()).await;
            if let Ok(joined) = joined { joined? } else { return Ok(0) }
        }
        let mut by_topic: BTreeMap<String, BTreeMap<i32, i64>> = BTreeMap::new();
        for ((topic, partition), position) in &self.positions {
            by_topic.entry(topic.clone()).or_default().insert(*partition, *position);
        }
        let mut visited = 0;
        loop {
            for (topic, positions) in &mut by_topic {
                let mut options = ReadOptions { max_wait: Duration::ZERO, ..ReadOptions::default() };
                options.max_bytes = options.max_bytes.min(i32::try_from(fetch_bytes).unwrap_or(i32::MAX));
                let mut reader = self.client.read(topic, positions.clone(), options);
                let mut goes_on = true;
                let read = reader
                    .poll(|partition, record| {
                        visited += 1;
                        goes_on = visit(topic, partition, record);
                        goes_on
                    })
                    .await;
                for (partition, position) in reader.positions() {
                    self.positions.insert((topic.clone(), *partition), *position);
                }
                positions.clone_from(reader.positions());
                let read = match read {
                    Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                        self.reset_positions(topic, positions).await
                    }
                    read => read.map(|_| ()),
                };
                // The position has advanced past the visited records, so they must not be lost. The next poll hits the
                // error again.
                if let Err(error) = read
                    && visited == 0
                {
                    return Err(error);
                }
                if !goes_on {
                    return Ok(visited);
                }
            }
            if visited > 0 || Instant::now() + PAUSE >= deadline {
                return Ok(visited);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Applies the offset reset policy to partitions whose position is out of range, because of retention or because
    /// the topic was emptied.
    async fn reset_positions(
        &mut self,
        topic: &str,
        positions: &mut BTreeMap<i32, i64>,
    ) -> Result<(), ClientError> {
        let partitions: Vec<TopicPartition> =
            positions.keys().map(|partition| (topic.to_owned(), *partition)).collect();
        let starts = self.client.offsets_at(&partitions, EARLIEST).await?;
        let ends = self.client.offsets_at(&partitions, LATEST).await?;
        let resets = self.client.stable_offsets_at(&partitions, self.begin).await?;
        for partition in partitions {
            let (Some(&start), Some(&end)) = (starts.get(&partition), ends.get(&partition)) else { continue };
            let Some(position) = positions.get_mut(&partition.1) else { continue };
            let Some(&reset) = resets.get(&partition) else { continue };
            if *position < start || *position > end {
                *position = reset;
                self.positions.insert(partition, *position);
            }
        }
        Ok(())
    }

    /// Commits offsets for the group, each with its metadata.
    ///
    /// # Errors
    /// [`ClientError::Refused`], including when the group has rebalanced without this member.
    pub async fn commit(&self, offsets: &BTreeMap<TopicPartition, (i64, String)>) -> Result<(), ClientError> {
        if offsets.is_empty() {
            return Ok(());
        }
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
            partitions,
            ..Default::default()
        };
        let make = |_| OffsetCommitRequest {
            group_id: Str::from(&self.group),
            generation_id_or_member_epoch: self.generation,
            member_id: self.member_id.clone(),
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        };
        let response = self.client.send_up_to(To::Group(&self.group), OFFSET_COMMIT_BY_NAME, make).await?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.into_iter().try_for_each(|partition| self.check(partition.error_code))
    }

    /// Fetches the group's committed offsets, each with its metadata.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn committed(&self) -> Result<BTreeMap<TopicPartition, (i64, String)>, ClientError> {
        let make =
            |_| OffsetFetchRequest { group_id: Str::from(&self.group), topics: None, ..Default::default() };
        let response =
            self.client.send_up_to(To::Group(&self.group), OFFSET_FETCH_OF_ONE_GROUP, make).await?;
        self.check(response.error_code)?;
        let mut committed = BTreeMap::new();
        for topic in &response.topics {
            for one in topic.partitions.iter().filter(|one| one.committed_offset >= 0) {
                let metadata = one.metadata.as_deref().unwrap_or_default().to_owned();
                committed
                    .insert((topic.name.to_string(), one.partition_index), (one.committed_offset, metadata));
            }
        }
        Ok(committed)
    }

    /// Leaves the group, so that its partitions are reassigned immediately instead of after the session timeout.
    pub async fn leave(&mut self) {
        (self.is_subscribed, self.heartbeat_state) = (false, None);
        self.positions.clear();
        self.topics.clear();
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

    async fn join(&mut self) -> Result<(), ClientError> {
        loop {
            let joined = self.join_once().await?;
            let is_leader = joined.leader == joined.member_id;
            let assignments = if is_leader { self.assignments(&joined.members).await? } else { Vec::new() };
            let request = SyncGroupRequest {
                group_id: Str::from(&self.group),
                generation_id: joined.generation_id,
                member_id: joined.member_id.clone(),
                protocol_type: Some(Str::from_static(CONSUMER)),
                protocol_name: Some(Str::from_static(RANGE)),
                assignments,
                ..Default::default()
            };
            let to = To::Group(&self.group);
            let synced =
                self.client.send_with_extra_timeout(to, i16::MAX, REBALANCE_TIMEOUT, |_| request).await?;
            match ErrorCode::from_code(synced.error_code) {
                Some(ErrorCode::RebalanceInProgress) => continue,
                Some(ErrorCode::UnknownMemberId) => {
                    self.member_id = Str::EMPTY;
                    continue;
                }
                _ => self.check(synced.error_code)?,
            }
            self.generation = joined.generation_id;
            let partitions = assigned(&synced.assignment);
            self.positions = self.beginnings(&partitions).await?;
            let heartbeat_state = Arc::new(HeartbeatState::default());
            let heartbeat = HeartbeatRequest {
                group_id: Str::from(&self.group),
                generation_id: self.generation,
                member_id: self.member_id.clone(),
                ..Default::default()
            };
            tokio::spawn(beat(self.client.clone(), heartbeat, Arc::downgrade(&heartbeat_state)));
            self.heartbeat_state = Some(heartbeat_state);
            return Ok(());
        }
    }

    async fn join_once(&mut self) -> Result<JoinGroupResponse, ClientError> {
        let topics = self.topics.iter().map(Str::from).collect();
        let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
        let metadata = encode_payload(&subscription, LAYOUT);
        let ms = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
        loop {
            let request = JoinGroupRequest {
                group_id: Str::from(&self.group),
                session_timeout_ms: ms(SESSION_TIMEOUT),
                rebalance_timeout_ms: ms(REBALANCE_TIMEOUT),
                member_id: self.member_id.clone(),
                protocol_type: Str::from_static(CONSUMER),
                protocols: vec![JoinGroupRequestProtocol {
                    name: Str::from_static(RANGE),
                    metadata: metadata.clone(),
                }],
                ..Default::default()
            };
            let to = To::Group(&self.group);
            let joined =
                self.client.send_with_extra_timeout(to, i16::MAX, REBALANCE_TIMEOUT, |_| request).await?;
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

    /// Computes the range assignment: each topic's partitions are split as evenly as possible among its subscribers.
    async fn assignments(
        &self,
        members: &[JoinGroupResponseMember],
    ) -> Result<Vec<SyncGroupRequestAssignment>, ClientError> {
        let mut subscribers: BTreeMap<String, Vec<&Str>> = BTreeMap::new();
        for member in members {
            for topic in subscribed(&member.metadata) {
                subscribers.entry(topic).or_default().push(&member.member_id);
            }
        }
        let names: Vec<&str> = subscribers.keys().map(String::as_str).collect();
        let metadata = self.client.metadata(Some(&names), false).await?;
        let counts: BTreeMap<String, usize> = metadata
            .topics
            .iter()
            .map(|topic| (topic.name.as_deref().unwrap_or_default().to_owned(), topic.partitions.len()))
            .collect();
        let mut shares: BTreeMap<&Str, Vec<TopicPartitions>> = BTreeMap::new();
        for (topic, members) in &mut subscribers {
            members.sort();
            let count = counts.get(topic).copied().unwrap_or_default();
            for (member, partitions) in members.iter().zip(ranges(count, members.len())) {
                if !partitions.is_empty() {
                    let topic = Str::from(topic.as_str());
                    shares.entry(member).or_default().push(TopicPartitions { topic, partitions });
                }
            }
        }
        let share = |member: &JoinGroupResponseMember| {
            let assigned_partitions = shares.remove(&member.member_id).unwrap_or_default();
            let assignment = ConsumerProtocolAssignment { assigned_partitions, ..Default::default() };
            let assignment = encode_payload(&assignment, LAYOUT);
            SyncGroupRequestAssignment { member_id: member.member_id.clone(), assignment }
        };
        Ok(members.iter().map(share).collect())
    }

    /// Returns the start offsets: the committed offsets, or else those of the reset policy.
    async fn beginnings(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let committed = self.client.committed_offsets(&self.group).await?;
        let mut positions = self.client.stable_offsets_at(partitions, self.begin).await?;
        for (partition, position) in &mut positions {
            *position = committed.get(partition).copied().unwrap_or(*position);
        }
        Ok(positions)
    }
}

/// The delay between two polls for records.
const PAUSE: Duration = Duration::from_millis(50);

/// Splits `count` partitions into `members` ranges. The first ranges may have one more than the others.
fn ranges(count: usize, members: usize) -> Vec<Vec<i32>> {
    let members = members.max(1);
    let (each, more) = (count / members, count % members);
    let mut next = 0..;
    (0..members).map(|at| next.by_ref().take(each + usize::from(at < more)).collect()).collect()
}

/// Sends heartbeats until the member is dropped or must rejoin.
async fn beat(client: Client, heartbeat: HeartbeatRequest, heartbeat_state: Weak<HeartbeatState>) {
    loop {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        if heartbeat_state.strong_count() == 0 {
            return;
        }
        let response = client.send(To::Group(&heartbeat.group_id), &heartbeat).await;
        let is_over = response.is_ok_and(|response| {
            matches!(
                ErrorCode::from_code(response.error_code),
                Some(
                    ErrorCode::RebalanceInProgress
                        | ErrorCode::IllegalGeneration
                        | ErrorCode::UnknownMemberId
                )
            )
        });
        if is_over {
            if let Some(heartbeat_state) = heartbeat_state.upgrade() {
                heartbeat_state.must_join.store(true, Ordering::Release);
            }
            return;
        }
    }
}

/// Decodes a subscription or an assignment of any version. Later versions only add fields.
fn body<T: Decode>(payload: &Bytes) -> Option<T> {
    let (version, body) = payload.split_first_chunk::<2>()?;
    let version = i16::from_be_bytes(*version).clamp(0, 3);
    T::decode(&mut Reader::new(payload.slice_ref(body)), version).ok()
}

/// Returns the topics of a consumer protocol subscription.
pub(crate) fn subscribed(metadata: &Bytes) -> Vec<String> {
    let subscription = body::<ConsumerProtocolSubscription>(metadata).unwrap_or_default();
    subscription.topics.iter().map(ToString::to_string).collect()
}

/// Returns the partitions of a consumer protocol assignment.
pub(crate) fn assigned(assignment: &Bytes) -> Vec<TopicPartition> {
    let assignment = body::<ConsumerProtocolAssignment>(assignment).unwrap_or_default();
    let of_topic = |topic: &TopicPartitions| {
        let name = topic.topic.to_string();
        topic.partitions.iter().map(|partition| (name.clone(), *partition)).collect::<Vec<_>>()
    };
    assignment.assigned_partitions.iter().flat_map(of_topic).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_as_equal_as_possible() {
        assert_eq!(ranges(5, 2), [vec![0, 1, 2], vec![3, 4]]);
        assert_eq!(ranges(1, 3), [vec![0], vec![], vec![]]);
        assert_eq!(ranges(0, 1), [Vec::<i32>::new()]);
    }
}
