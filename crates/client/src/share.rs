//! Consumes a topic in a share group (KIP-932): acquires records, and acknowledges them.

mod acquired;

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::{ErrorCode, NodeId, TopicId, Uuid};
use chronik_protocol::Str;
use chronik_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use chronik_protocol::messages::share_fetch::{
    FetchPartition, FetchTopic, ForgottenTopic, ShareFetchRequest,
};
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use tokio::time::{Instant, sleep, sleep_until};

pub use self::acquired::{AcknowledgeType, Acknowledgement, AcquiredPartition};
use crate::error::read_failure_cause;
use crate::{Client, ClientError, To, random_id};

/// The member epoch that leaves a group, and the session epoch that closes a share session.
const FINAL_EPOCH: i32 = -1;

/// The acquire mode in which a broker never exceeds the requested number of records (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// The record bytes per fetch. One batch may exceed it.
const FETCH_BYTES: i32 = 1 << 20;

/// The longest wait of one [`ShareReader::fetch`]. The leaders share it, so it bounds the latency of a record.
const WAIT_MAX: Duration = Duration::from_millis(300);

/// A consumer of one topic in a share group.
pub struct ShareReader {
    /// The delay of [`AcknowledgeType::ReleaseAfter`].
    pub release_delay_ms: i64,
    client: Client,
    group: Str,
    topic: String,
    topic_id: TopicId,
    member_id: Str,
    /// `None` for a reader inside a node, which needs neither heartbeats nor share sessions.
    membership: Option<ShareMembership>,
    /// Rotates the order of leaders and partitions, so that none starves.
    turn: usize,
    /// The leader and the partitions of the last fetch that found records.
    source: Option<(NodeId, Vec<i32>)>,
    /// Whether the last fetch found nothing.
    is_idle: bool,
    lock_timeout_ms: i32,
}

struct ShareMembership {
    epoch: i32,
    heartbeat_at: Instant,
    assigned: Vec<i32>,
    sessions: BTreeMap<NodeId, OpenShareSession>,
}

#[derive(Default)]
struct OpenShareSession {
    /// The epoch of the next request.
    epoch: i32,
    partitions: Vec<i32>,
}

impl ShareReader {
    /// Creates a reader that joins the group with its first fetch.
    ///
    /// # Errors
    /// The topic does not exist.
    pub async fn member(client: &Client, group: &str, topic: &str) -> Result<Self, ClientError> {
        let (assigned, sessions) = Default::default();
        let membership = Some(ShareMembership { epoch: 0, heartbeat_at: Instant::now(), assigned, sessions });
        Ok(Self { membership, ..Self::within(client, group, topic).await? })
    }

    /// Creates a reader of all partitions that is not a member of the group, for a [`Client::within`] a node. Its
    /// acquisition locks outlive it.
    ///
    /// # Errors
    /// The topic does not exist.
    pub async fn within(client: &Client, group: &str, topic: &str) -> Result<Self, ClientError> {
        // Kafka 4.1 accepts only a UUID as the member id. 24 digits in base 36 fit.
        let random =
            random_id().get(..24).and_then(|digits| u128::from_str_radix(digits, 36).ok()).unwrap_or(0);
        Ok(Self {
            client: client.clone(),
            group: Str::from(group),
            topic: topic.to_owned(),
            topic_id: client.topic(topic, false).await?.id,
            member_id: Str::from(Uuid(random.to_le_bytes()).to_string()),
            membership: None,
            turn: usize::from(random as u16),
            source: None,
            is_idle: false,
            lock_timeout_ms: 0,
            release_delay_ms: 0,
        })
    }

    /// Returns the member id, which owns the acquisition locks.
    pub fn member_id(&self) -> &str {
        &self.member_id
    }

    /// Takes over the acquisition locks of an earlier reader inside a node.
    pub fn set_member_id(&mut self, member_id: &str) {
        self.member_id = Str::from(member_id);
    }

    /// Returns the id of the topic.
    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    /// Returns the duration of acquisition locks in the latest response, in milliseconds.
    pub fn lock_timeout_ms(&self) -> i32 {
        self.lock_timeout_ms
    }

    /// Returns whether the reader has partitions to fetch from.
    pub fn is_assigned(&self) -> bool {
        self.membership.as_ref().is_none_or(|membership| !membership.assigned.is_empty())
    }

    /// Returns whether a later fetch may succeed after this error.
    pub fn may_retry(error: &ClientError) -> bool {
        use ClientError::{BrokerUnreachable, Io, NoBootstrap, TimedOut};
        use ErrorCode::{
            InvalidShareSessionEpoch, KafkaStorageError, RequestTimedOut, ShareSessionLimitReached,
            ShareSessionNotFound,
        };
        error.is_temporary()
            || matches!(error, Io { .. } | NoBootstrap(_) | BrokerUnreachable { .. } | TimedOut { .. })
            || matches!(
                error.code(),
                Some(
                    InvalidShareSessionEpoch
                        | KafkaStorageError
                        | RequestTimedOut
                        | ShareSessionLimitReached
                        | ShareSessionNotFound
                )
            )
    }

    /// Acquires up to `limit` records from the first leader that has any. It waits briefly, and at most for `wait`.
    ///
    /// Leaders are queried one after the other. Concurrent requests would acquire more than `limit` records, and
    /// releasing a record uses up one of its delivery attempts.
    ///
    /// # Errors
    /// No record was acquired, and a request or a partition failed.
    pub async fn fetch(&mut self, limit: i32, wait: Duration) -> Result<Vec<AcquiredPartition>, ClientError> {
        let wait = wait.min(WAIT_MAX);
        let until = Instant::now() + wait;
        let mut failure = None;
        let leaders = match self.leaders(&mut failure).await {
            Ok(leaders) => leaders,
            Err(error) => {
                sleep(wait).await;
                return Err(error);
            }
        };
        // After a success, check all leaders before waiting at any.
        let waits = self.is_idle || leaders.len() <= 1;
        let each = if waits {
            wait / u32::try_from(leaders.len().max(1)).unwrap_or(u32::MAX)
        } else {
            Duration::ZERO
        };
        for (leader, partitions) in leaders {
            match self.fetch_from(leader, partitions.clone(), (0, limit), each, &mut failure).await {
                Ok(acquired) if acquired.is_empty() => {}
                Ok(acquired) => {
                    (self.is_idle, self.source) = (false, Some((leader, partitions)));
                    return Ok(acquired);
                }
                Err(error) => failure = Some(error),
            }
        }
        self.is_idle = true;
        if waits && !wait.is_zero() {
            // Errors and throttled responses arrive early.
            sleep_until(until).await;
        }
        failure.map_or(Ok(Vec::new()), |error| {
            self.client.forget_topic(&self.topic);
            Err(error)
        })
    }

    /// Acquires up to `limit` more records from the leader that last had some, without waiting, for a response that has
    /// `count` already. Errors are left to the next [`ShareReader::fetch`].
    pub async fn fetch_more(&mut self, count: i32, limit: i32) -> Vec<AcquiredPartition> {
        let Some((leader, partitions)) = self.source.clone() else { return Vec::new() };
        self.fetch_from(leader, partitions, (count, limit), Duration::ZERO, &mut None)
            .await
            .unwrap_or_default()
    }

    /// Returns the reader's partitions by leader, in the order of this turn. Offline partitions set `failure`.
    async fn leaders(
        &mut self,
        failure: &mut Option<ClientError>,
    ) -> Result<Vec<(NodeId, Vec<i32>)>, ClientError> {
        self.heartbeat().await?;
        let topic = self.client.topic(&self.topic, false).await?;
        let known = topic.partitions;
        let partitions = match &self.membership {
            // It would be assigned the new topic's partitions, and never fetch them.
            Some(_) if topic.id != self.topic_id => {
                return Err(ClientError::TopicReplaced(self.topic.clone()));
            }
            Some(membership) => membership.assigned.clone(),
            None => known.keys().copied().collect(),
        };
        let mut by_leader: BTreeMap<NodeId, Vec<i32>> = BTreeMap::new();
        for partition in partitions {
            match known.get(&partition).and_then(|known| known.leader) {
                Some(leader) => by_leader.entry(leader).or_default().push(partition),
                None => *failure = self.check(partition, ErrorCode::LeaderNotAvailable.code(), None).err(),
            }
        }
        let mut leaders = Vec::from_iter(by_leader);
        self.turn = self.turn.wrapping_add(1);
        let count = leaders.len().max(1);
        leaders.rotate_left(self.turn % count);
        for (_, partitions) in &mut leaders {
            let first = self.turn / count % partitions.len().max(1);
            partitions.rotate_left(first);
        }
        Ok(leaders)
    }

    fn check(&self, partition: i32, code: i16, message: Option<&str>) -> Result<(), ClientError> {
        let is_other_type = code == ErrorCode::GroupIdNotFound.code();
        let message =
            message.or(is_other_type.then_some("the group is not a share group; choose another id"));
        ClientError::check(code, message.or(read_failure_cause(code)), || {
            format!("{}-{partition} in share group {}", self.topic, self.group)
        })
    }

    fn check_group(&self, code: i16, message: Option<&str>) -> Result<(), ClientError> {
        ClientError::check(code, message, || format!("share group {}", self.group))
    }

    /// Sends a heartbeat if one is due. A member without partitions does not wait for the interval.
    ///
    /// # Errors
    /// The request fails or is rejected.
    pub async fn heartbeat(&mut self) -> Result<(), ClientError> {
        let is_due =
            |member: &&ShareMembership| member.assigned.is_empty() || member.heartbeat_at <= Instant::now();
        let Some(epoch) = self.membership.as_ref().filter(is_due).map(|member| member.epoch) else {
            return Ok(());
        };
        let request = self.heartbeat_request(epoch);
        let response = self.client.send_to_coordinator(To::Group(&self.group), i16::MAX, |_| request).await?;
        let checked = self.check_group(response.error_code, response.error_message.as_deref());
        let Some(member) = &mut self.membership else { return Ok(()) };
        if let Err(error) = checked {
            if !matches!(error.code(), Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch)) {
                return Err(error);
            }
            (member.epoch, member.assigned) = (0, Vec::new());
            return Ok(());
        }
        member.epoch = response.member_epoch;
        member.heartbeat_at =
            Instant::now() + Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
        if let Some(assignment) = response.assignment {
            let topics =
                assignment.topic_partitions.into_iter().filter(|topic| topic.topic_id == self.topic_id);
            member.assigned = topics.flat_map(|topic| topic.partitions).collect();
            // The topic may have new partitions, or be deleted.
            self.client.forget_topic(&self.topic);
        }
        Ok(())
    }

    fn heartbeat_request(&self, member_epoch: i32) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member_id.clone(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: (member_epoch == 0).then(|| vec![Str::from(&self.topic)]),
        }
    }

    /// Removes a share session for the duration of a request, so that a failure starts a new one.
    fn take_session(&mut self, leader: NodeId) -> OpenShareSession {
        self.membership.as_mut().and_then(|member| member.sessions.remove(&leader)).unwrap_or_default()
    }

    fn continue_session(&mut self, leader: NodeId, epoch: i32, partitions: Vec<i32>) {
        if let Some(member) = &mut self.membership {
            member
                .sessions
                .insert(leader, OpenShareSession { epoch: epoch.checked_add(1).unwrap_or(1), partitions });
        }
    }

    /// Sends one ShareFetch request. Errors of partitions set `failure`.
    async fn fetch_from(
        &mut self,
        leader: NodeId,
        partitions: Vec<i32>,
        (records_before, limit): (i32, i32),
        wait: Duration,
        failure: &mut Option<ClientError>,
    ) -> Result<Vec<AcquiredPartition>, ClientError> {
        let (topic_id, session) = (self.topic_id, self.take_session(leader));
        let mut forgotten = ForgottenTopic { topic_id, partitions: session.partitions };
        forgotten.partitions.retain(|partition| !partitions.contains(partition));
        let one = |&partition_index: &i32| FetchPartition { partition_index, ..Default::default() };
        let request = ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: session.epoch,
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            max_records: limit,
            batch_size: limit,
            share_acquire_mode: RECORD_LIMIT,
            is_renew_ack: false,
            records_before,
            topics: vec![FetchTopic { topic_id, partitions: partitions.iter().map(one).collect() }],
            forgotten_topics_data: if forgotten.partitions.is_empty() { Vec::new() } else { vec![forgotten] },
        };
        let response =
            self.client.send_with_extra_timeout(To::Broker(leader), i16::MAX, wait, |_| request).await?;
        self.check_group(response.error_code, response.error_message.as_deref())?;
        self.continue_session(leader, session.epoch, partitions);
        self.lock_timeout_ms = response.acquisition_lock_timeout_ms;
        let mut acquired = Vec::new();
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            if let Err(error) =
                self.check(data.partition_index, data.error_code, data.error_message.as_deref())
            {
                self.client.forget_topic(&self.topic);
                *failure = Some(error);
            } else if !data.acquired_records.is_empty() {
                acquired.push(AcquiredPartition::new(&self.topic, data));
            }
        }
        Ok(acquired)
    }

    /// Acknowledges acquired offsets, which must not overlap. Those of one partition succeed or fail together. Returns
    /// the partitions that failed.
    pub async fn acknowledge(&mut self, acknowledgements: &[Acknowledgement]) -> Vec<(i32, ClientError)> {
        let mut by_partition: BTreeMap<i32, Vec<AcknowledgementBatch>> = BTreeMap::new();
        for one in acknowledgements {
            let batches = by_partition.entry(one.partition).or_default();
            let batch = AcknowledgementBatch {
                first_offset: one.first_offset,
                last_offset: one.last_offset,
                acknowledge_types: vec![one.r#type as i8],
            };
            batches.insert(batches.partition_point(|other| other.first_offset < one.first_offset), batch);
        }
        let is_renewal = acknowledgements.iter().any(|one| one.r#type == AcknowledgeType::Renew);
        let (mut by_leader, mut failures) =
            (BTreeMap::<NodeId, Vec<AcknowledgePartition>>::new(), Vec::new());
        for (partition_index, acknowledgement_batches) in by_partition {
            let partition = AcknowledgePartition { partition_index, acknowledgement_batches };
            match self.client.leader(&self.topic, partition_index).await {
                Ok(leader) => by_leader.entry(leader).or_default().push(partition),
                Err(error) => failures.push((partition_index, error)),
            }
        }
        for (leader, partitions) in by_leader {
            let indexes: Vec<i32> = partitions.iter().map(|partition| partition.partition_index).collect();
            let session = self.take_session(leader);
            // Epoch 0 opens a session, which only a fetch may do.
            let mut request = self.acknowledge_request(session.epoch.max(1));
            (request.is_renew_ack, request.release_delay_ms) = (is_renewal, self.release_delay_ms);
            request.topics.push(AcknowledgeTopic { topic_id: self.topic_id, partitions });
            let (code, message) = match self.client.send(To::Broker(leader), &request).await {
                Ok(response) if response.error_code == 0 => {
                    self.continue_session(leader, session.epoch, session.partitions);
                    self.lock_timeout_ms = response.acquisition_lock_timeout_ms;
                    for one in response.responses.iter().flat_map(|topic| &topic.partitions) {
                        let checked =
                            self.check(one.partition_index, one.error_code, one.error_message.as_deref());
                        failures.extend(checked.err().map(|error| (one.partition_index, error)));
                    }
                    continue;
                }
                Ok(response) => (response.error_code, response.error_message),
                Err(error) => (ErrorCode::LeaderNotAvailable.code(), Some(Str::from(error.to_string()))),
            };
            for partition in indexes {
                failures.extend(
                    self.check(partition, code, message.as_deref()).err().map(|error| (partition, error)),
                );
            }
        }
        failures
    }

    fn acknowledge_request(&self, share_session_epoch: i32) -> ShareAcknowledgeRequest {
        let (group_id, member_id) = (Some(self.group.clone()), Some(self.member_id.clone()));
        ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, ..Default::default() }
    }

    /// Closes the share sessions, which releases the remaining records, and leaves the group. Errors are ignored, since
    /// locks and membership also expire.
    pub async fn close(self) {
        let Some(member) = &self.membership else { return };
        for leader in member.sessions.keys() {
            let _ = self.client.send(To::Broker(*leader), &self.acknowledge_request(FINAL_EPOCH)).await;
        }
        if member.epoch > 0 {
            let _ = self.client.send(To::Group(&self.group), &self.heartbeat_request(FINAL_EPOCH)).await;
        }
    }
}
