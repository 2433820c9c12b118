//! The members. They follow the protocols as the Java clients do, with one request in flight.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_coordinator::{
    GroupRequest, GroupResponse, GroupType, HeartbeatSender, ModernOperation, ModernResponse,
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic, OffsetFetchRequest, TopicPartitions,
};
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_heartbeat::{self, ConsumerGroupHeartbeatRequest};
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use chronik_protocol::messages::streams_group_heartbeat::{StreamsGroupHeartbeatRequest, TaskIds};

use crate::classic::ClassicClient;
use crate::coordinator::modern;
use crate::distributions::Distributions;
use crate::metadata::{
    GROUP, GroupPartition, PartitionSet, SESSION_MS, TOPICS, by_topic, flatten, topic_id, topic_named,
    topic_with, topology,
};
use crate::shares::ShareClient;
use crate::world::{GroupCaller, GroupWorld, GroupWorldEvent};

pub(crate) const REQUEST_TIMEOUT_MS: u64 = 400;
const REBALANCE_TIMEOUT_MS: i32 = 900;
const POLL_MS: u64 = 100;

/// One run of an application instance.
#[derive(Default)]
pub(crate) struct MemberProcess {
    pub(crate) instance: usize,
    pub(crate) is_running: bool,
    pub(crate) paused_until: u64,
    /// The number of its last request that reached a node.
    pub(crate) last_arrived: u64,
    pub(crate) id: Arc<str>,
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) epoch: i32,
    /// It subscribes to this many of the first topics.
    pub(crate) topics: usize,
    /// The partitions or active tasks that it works on.
    pub(crate) owned: PartitionSet,
    pub(crate) standby: PartitionSet,
    pub(crate) positions: BTreeMap<GroupPartition, i64>,
    pub(crate) next_heartbeat_ms: u64,
    pub(crate) classic: Option<ClassicClient>,
    pub(crate) share: ShareClient,
    /// When it will have given up everything except these partitions and standby tasks.
    revocation: Option<(u64, [PartitionSet; 2])>,
    /// What it last reported to own. `None` makes it send all fields.
    reported: Option<[PartitionSet; 2]>,
    uses_regex: bool,
    assignor: Option<&'static str>,
    coordinator_epoch: usize,
    in_flight: Option<u64>,
}

impl MemberProcess {
    /// Ends the request in flight, if it has this number.
    pub(crate) fn complete(&mut self, number: u64) -> bool {
        self.in_flight.take_if(|sent| *sent == number).is_some()
    }

    /// Two instances are threads of one Streams process.
    pub(crate) fn process_id(&self) -> usize {
        self.instance / 2
    }

    pub(crate) fn topic_names(&self) -> Vec<Str> {
        TOPICS[..self.topics].iter().map(|name| Str::from_static(name)).collect()
    }

    pub(crate) fn keep_only(&mut self, [owned, standby]: &[PartitionSet; 2]) {
        self.owned.retain(|partition| owned.contains(partition));
        self.standby.retain(|task| standby.contains(task));
        self.positions.retain(|partition, _| owned.contains(partition));
        self.revocation = None;
    }

    fn heartbeat(&mut self, group_type: GroupType) -> GroupRequest {
        let is_full = self.reported.is_none();
        let held = [self.owned.clone(), self.standby.clone()];
        let has_changed = self.reported.replace(held.clone()) != Some(held);
        let (group_id, member_id) = (Str::from_static(GROUP), Str::from(self.id.clone()));
        let (member_epoch, instance_id) = (self.epoch, self.instance_id.clone().map(Str::from));
        let rebalance_timeout_ms = if is_full { REBALANCE_TIMEOUT_MS } else { -1 };
        let sender = HeartbeatSender::default();
        modern(match group_type {
            GroupType::Share => {
                let subscribed_topic_names = is_full.then(|| self.topic_names());
                let request = ShareGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    rack_id: None,
                    subscribed_topic_names,
                };
                ModernOperation::ShareHeartbeat(sender, request)
            }
            GroupType::Streams => {
                let entry =
                    |topic: usize, partitions| TaskIds { subtopology_id: TOPICS[topic].into(), partitions };
                let request = StreamsGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    instance_id,
                    rebalance_timeout_ms,
                    topology: (member_epoch == 0).then(topology),
                    process_id: is_full.then(|| self.process_id().to_string().into()),
                    active_tasks: has_changed.then(|| by_topic(&self.owned, entry)),
                    standby_tasks: has_changed.then(|| by_topic(&self.standby, entry)),
                    warmup_tasks: has_changed.then(Vec::new),
                    ..Default::default()
                };
                ModernOperation::StreamsHeartbeat(sender, Box::new(request))
            }
            _ => {
                let entry = |topic, partitions| consumer_group_heartbeat::TopicPartitions {
                    topic_id: topic_id(topic),
                    partitions,
                };
                let (names, regex) = if self.uses_regex && self.topics == 2 {
                    (Vec::new(), ".*")
                } else {
                    (self.topic_names(), "")
                };
                let request = ConsumerGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    instance_id,
                    rack_id: None,
                    rebalance_timeout_ms,
                    subscribed_topic_names: is_full.then_some(names),
                    subscribed_topic_regex: is_full.then(|| regex.into()),
                    server_assignor: self.assignor.filter(|_| is_full).map(Str::from_static),
                    topic_partitions: has_changed.then(|| by_topic(&self.owned, entry)),
                };
                ModernOperation::ConsumerHeartbeat(sender, request, None)
            }
        })
    }

    /// Fetches the offsets of new partitions, or else processes a record of each partition and commits.
    fn offset_request(&mut self) -> GroupRequest {
        let new: PartitionSet =
            self.owned.iter().filter(|one| !self.positions.contains_key(one)).copied().collect();
        if !new.is_empty() {
            let entry = |topic: usize, partitions| TopicPartitions {
                topic: TOPICS[topic].into(),
                topic_id: topic_id(topic),
                partitions,
            };
            return GroupRequest::OffsetFetch(OffsetFetchRequest {
                group_id: GROUP.into(),
                topics: Some(by_topic(&new, entry)),
                require_stable: true,
                member: self.classic.is_none().then(|| (self.id.clone(), self.epoch)),
            });
        }
        self.positions.values_mut().for_each(|position| *position += 1);
        let topics = by_topic(&self.owned, |topic, partitions| {
            let partitions = partitions.into_iter().map(|partition| OffsetCommitPartition {
                partition,
                offset: self.positions[&(topic, partition)],
                ..Default::default()
            });
            OffsetCommitTopic {
                topic: TOPICS[topic].into(),
                topic_id: topic_id(topic),
                partitions: partitions.collect(),
            }
        });
        GroupRequest::OffsetCommit(OffsetCommitRequest {
            api_version: 9,
            group_id: GROUP.into(),
            generation: self.epoch,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            retention_time_ms: -1,
            topics,
        })
    }
}

impl GroupWorld {
    pub(crate) fn start_member(&mut self, instance: usize) {
        let member = self.members.len();
        let classic = self.random.per_mille(self.classic_share).then(|| ClassicClient::new(&mut self.random));
        let is_static = instance % 3 == 1 && self.group_type != GroupType::Share;
        self.note(|| format!("m{member} starts as instance {instance}, static: {is_static}, {classic:?}"));
        self.members.push(MemberProcess {
            instance,
            is_running: true,
            id: if classic.is_some() {
                Arc::default()
            } else {
                format!("{}-m{member}", self.random.below(10)).into()
            },
            instance_id: is_static.then(|| format!("i{instance}").into()),
            topics: if self.group_type == GroupType::Streams || self.random.per_mille(700) { 2 } else { 1 },
            uses_regex: self.random.per_mille(200),
            assignor: self.random.per_mille(200).then_some("range"),
            coordinator_epoch: self.coordinator_epoch(),
            classic,
            ..MemberProcess::default()
        });
        self.after(0, GroupWorldEvent::Poll(member));
    }

    /// Ends a process. Its instance usually starts again, and the first instance always does.
    pub(crate) fn stop_member(&mut self, member: usize) {
        let process = &mut self.members[member];
        process.is_running = false;
        let instance = process.instance;
        if instance == 0 || !self.misfortune(100) {
            let most = if self.misfortune(500) { 2 * SESSION_MS } else { 100 };
            self.within(most, GroupWorldEvent::Start(instance));
        }
    }

    pub(crate) fn close_member(&mut self, member: usize) {
        self.note(|| format!("FAULT m{member} closes"));
        let process = &mut self.members[member];
        process.keep_only(&Default::default());
        let request = if process.classic.is_some() {
            process.classic_leave()
        } else {
            process.epoch = if process.instance_id.is_some() { -2 } else { -1 };
            Some(process.heartbeat(self.group_type))
        };
        if let Some(request) = request {
            self.send_request(member, request);
        }
        self.stop_member(member);
    }

    pub(crate) fn resubscribe(&mut self, member: usize) {
        if self.group_type != GroupType::Streams && self.members[member].classic.is_none() {
            self.note(|| format!("FAULT m{member} changes its subscription"));
            let process = &mut self.members[member];
            (process.topics, process.reported) = (3 - process.topics, None);
        }
    }

    /// Starts a request of a member, and returns its sender.
    pub(crate) fn begin_request(&mut self, member: usize, timeout_ms: u64) -> GroupCaller {
        let number = self.next_number();
        self.members[member].in_flight = Some(number);
        let caller = GroupCaller::Member(member, number);
        self.after(timeout_ms, GroupWorldEvent::Timeout(caller));
        caller
    }

    pub(crate) fn send_request(&mut self, member: usize, request: GroupRequest) {
        let is_join = matches!(request, GroupRequest::JoinGroup(_));
        let caller = self.begin_request(member, if is_join { SESSION_MS - 200 } else { REQUEST_TIMEOUT_MS });
        self.transmit(GroupWorldEvent::Request(self.members[member].coordinator_epoch, caller, request));
    }

    pub(crate) fn poll(&mut self, member: usize) {
        self.within(POLL_MS, GroupWorldEvent::Poll(member));
        let process = &mut self.members[member];
        if let Some((_, kept)) = process.revocation.take_if(|(at, _)| *at <= self.now) {
            process.keep_only(&kept);
            process.next_heartbeat_ms = 0;
        }
        if process.in_flight.is_some() {
            return;
        }
        // After a pause, a client may commit before it sends its next heartbeat.
        let is_due =
            process.next_heartbeat_ms <= self.now && (process.owned.is_empty() || self.random.per_mille(800));
        if process.classic.is_some() && (is_due || self.must_rejoin(member)) {
            return self.poll_classic(member);
        }
        let process = &mut self.members[member];
        let request = if is_due {
            process.heartbeat(self.group_type)
        } else if self.group_type == GroupType::Share {
            return self.poll_share(member);
        } else if !process.owned.is_empty() && self.random.per_mille(400) {
            process.offset_request()
        } else {
            return;
        };
        self.send_request(member, request);
    }

    pub(crate) fn on_member_response(&mut self, member: usize, response: GroupResponse) {
        let error = match response {
            GroupResponse::Modern(Ok(response)) => return self.on_heartbeat_response(member, *response),
            GroupResponse::Modern(Err(error)) => error.code,
            GroupResponse::OffsetCommit(response) => response.topics[0].partitions[0].1,
            GroupResponse::OffsetFetch(response) => {
                let process = &mut self.members[member];
                for topic in response.topics {
                    for (index, committed) in topic.partitions {
                        let partition = (topic_named(&topic.topic), index);
                        if process.owned.contains(&partition) {
                            process.positions.insert(partition, committed.map_or(0, |found| found.offset));
                        }
                    }
                }
                response.error
            }
            classic => self.on_classic_response(member, classic),
        };
        if error != ErrorCode::None {
            self.on_member_error(member, error);
        }
    }

    fn on_heartbeat_response(&mut self, member: usize, response: ModernResponse) {
        let (epoch, interval_ms, owned, standby) = match response {
            ModernResponse::ConsumerHeartbeat(response) => {
                let owned = (response.assignment).map(|all| {
                    flatten(all.topic_partitions, |one| (topic_with(one.topic_id), one.partitions))
                });
                (response.member_epoch, response.heartbeat_interval_ms, owned, None)
            }
            ModernResponse::ShareHeartbeat(response) => {
                let owned = (response.assignment).map(|all| {
                    flatten(all.topic_partitions, |one| (topic_with(one.topic_id), one.partitions))
                });
                (response.member_epoch, response.heartbeat_interval_ms, owned, None)
            }
            ModernResponse::StreamsHeartbeat(response, _) => {
                let tasks =
                    |all| flatten(all, |one: TaskIds| (topic_named(&one.subtopology_id), one.partitions));
                let (active, standby) = (response.active_tasks.map(tasks), response.standby_tasks.map(tasks));
                (response.member_epoch, response.heartbeat_interval_ms, active, standby)
            }
            other => return self.fail(format!("a heartbeat got {other:?}")),
        };
        let most = if self.misfortune(200) { 1_500 } else { 100 };
        let revoked_at = self.now + self.random.below(most);
        let process = &mut self.members[member];
        (process.epoch, process.next_heartbeat_ms) =
            (epoch, self.now + u64::from(interval_ms.unsigned_abs()));
        let (Some(owned), standby) = (owned, standby.unwrap_or_default()) else { return };
        process.owned.extend(&owned);
        process.standby.extend(&standby);
        process.standby.retain(|task| !owned.contains(task));
        if process.owned != owned || process.standby != standby {
            let at = process.revocation.take().map_or(revoked_at, |(at, _)| at);
            process.revocation = Some((at, [owned, standby]));
        } else {
            process.revocation = None;
        }
        self.on_assigned(member);
    }

    pub(crate) fn on_member_error(&mut self, member: usize, error: ErrorCode) {
        self.note(|| format!("m{member} gets {error:?}"));
        let coordinator_epoch = self.coordinator_epoch();
        let process = &mut self.members[member];
        (process.reported, process.next_heartbeat_ms) = (None, 0);
        process.share.end_sessions();
        match error {
            ErrorCode::RequestTimedOut
            | ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress => process.coordinator_epoch = coordinator_epoch,
            ErrorCode::StaleMemberEpoch | ErrorCode::UnreleasedInstanceId => {}
            ErrorCode::RebalanceInProgress | ErrorCode::MemberIdRequired => process.rejoin_classic(),
            // The group is not found if it has become a classic one.
            ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::GroupIdNotFound => {
                process.keep_only(&Default::default());
                process.epoch = 0;
                process.rejoin_classic();
                if process.classic.is_some() && error == ErrorCode::UnknownMemberId {
                    process.id = Arc::default();
                }
            }
            // A delayed request of the instance's previous process has replaced this one.
            ErrorCode::FencedInstanceId => self.stop_member(member),
            _ => self.fail(format!("m{member} got the fatal error {error:?}")),
        }
    }
}
