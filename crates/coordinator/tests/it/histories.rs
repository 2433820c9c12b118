//! Random histories of several groups, checked after every event.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_coordinator::*;
use proptest::prelude::*;

use crate::harness::{START_WALL_MS, SUBSCRIBED_TO_T};

const CLIENTS: usize = 6;
const PRODUCERS: usize = 2;
const GROUPS: [&str; 2] = ["g0", "g1"];

#[derive(Clone, Debug)]
enum Step {
    Join {
        client: usize,
        old_version: bool,
        protocol: usize,
    },
    Sync {
        client: usize,
    },
    Heartbeat {
        client: usize,
    },
    Leave {
        client: usize,
        by_instance: bool,
    },
    Commit {
        client: usize,
        as_member: bool,
        offset: i64,
        /// The producer, if the commit is transactional.
        producer: Option<usize>,
    },
    EndTransaction {
        producer: usize,
        is_committed: bool,
    },
    Fetch {
        group: usize,
        all: bool,
    },
    DeleteOffsets {
        group: usize,
    },
    DeleteGroup {
        group: usize,
    },
    DeleteTopic,
    Describe,
    Forget {
        client: usize,
    },
    Pass {
        ms: u64,
    },
    EndWrite {
        which: usize,
        ok: bool,
    },
    /// All members join and sync, so that histories get past the first rebalance.
    Settle {
        group: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let client = || 0..CLIENTS;
    prop_oneof![
        8 => (client(), any::<bool>(), 0..3usize)
            .prop_map(|(client, old_version, protocol)| Step::Join { client, old_version, protocol }),
        6 => client().prop_map(|client| Step::Sync { client }),
        4 => client().prop_map(|client| Step::Heartbeat { client }),
        1 => (client(), any::<bool>()).prop_map(|(client, by_instance)| Step::Leave { client, by_instance }),
        8 => (client(), any::<bool>(), 0..100i64, prop::option::of(0..PRODUCERS))
            .prop_map(|(client, as_member, offset, producer)| Step::Commit { client, as_member, offset, producer }),
        2 => (0..PRODUCERS, any::<bool>())
            .prop_map(|(producer, is_committed)| Step::EndTransaction { producer, is_committed }),
        3 => (0..GROUPS.len(), any::<bool>()).prop_map(|(group, all)| Step::Fetch { group, all }),
        1 => (0..GROUPS.len()).prop_map(|group| Step::DeleteOffsets { group }),
        1 => (0..GROUPS.len()).prop_map(|group| Step::DeleteGroup { group }),
        1 => Just(Step::DeleteTopic),
        1 => Just(Step::Describe),
        1 => client().prop_map(|client| Step::Forget { client }),
        6 => prop_oneof![0..200u64, 0..20_000u64, 0..2_000_000u64].prop_map(|ms| Step::Pass { ms }),
        9 => (0..3usize, prop::bool::weighted(0.9)).prop_map(|(which, ok)| Step::EndWrite { which, ok }),
        2 => (0..GROUPS.len()).prop_map(|group| Step::Settle { group }),
    ]
}

/// A client's state. Clients 4 and 5 are static members.
#[derive(Clone, Default)]
struct Client {
    member_id: Arc<str>,
    generation: i32,
    members: Vec<Arc<str>>,
    protocol: Option<Arc<str>>,
}

/// An entry in the log.
enum Entry {
    /// A record, and the producer whose transaction it belongs to.
    Record(GroupRecord, Option<i64>),
    /// The end of a producer's transaction, and whether it is committed.
    Marker(i64, bool),
}

/// A write, the producer whose transaction it belongs to, and whether it has succeeded.
type Write = (WriteToken, (Vec<GroupRecord>, Option<i64>), Option<bool>);

/// The part of the log that has been written.
#[derive(Default)]
struct Log {
    entries: Vec<Entry>,
    groups: BTreeMap<Arc<str>, GroupMetadataRecord>,
}

struct World {
    coordinator: GroupCoordinator,
    now: Now,
    clients: Vec<Client>,
    next_request: u64,
    /// Requests without a response, and the client that sent each.
    waiting: BTreeMap<RequestId, (Option<usize>, GroupRequest)>,
    /// Writes in log order, with their results.
    writes: VecDeque<Write>,
    limits: ResourceLimits,
    epochs: [i16; PRODUCERS],
    log: Log,
    /// For each group, the generation and the member announced as its leader.
    generations: BTreeMap<Arc<str>, (i32, Option<Arc<str>>)>,
}

impl World {
    fn new() -> Self {
        let limits = ResourceLimits::default();
        limits.set_max(CoordinatorResource::Offsets, 9);
        let config = CoordinatorConfig {
            limits: limits.clone(),
            max_group_size: 4,
            offsets_retention_ms: 1_000_000,
            offsets_retention_check_interval_ms: 300_000,
            ..CoordinatorConfig::default()
        };
        let now = Now { monotonic_ms: 0, wall_ms: START_WALL_MS };
        let mut coordinator = GroupCoordinator::new(config);
        assert_eq!(coordinator.loaded(now), []);
        Self {
            coordinator,
            now,
            clients: vec![Client::default(); CLIENTS],
            next_request: 0,
            waiting: BTreeMap::new(),
            writes: VecDeque::new(),
            limits,
            epochs: [0; PRODUCERS],
            log: Log::default(),
            generations: BTreeMap::new(),
        }
    }

    fn group_of(client: usize) -> Arc<str> {
        GROUPS[client % GROUPS.len()].into()
    }

    fn instance_of(client: usize) -> Option<Arc<str>> {
        (client >= 4).then(|| format!("i{client}").into())
    }

    fn send(&mut self, client: Option<usize>, request: GroupRequest) {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        self.waiting.insert(id, (client, request.clone()));
        self.handle(Event::Request { id, request, source: Default::default() });
    }

    fn handle(&mut self, event: Event) {
        let actions = self.coordinator.handle(self.now, event);
        self.carry_out(actions);
        self.check_generations();
    }

    fn carry_out(&mut self, actions: Vec<Action>) {
        for action in actions {
            let producer = match &action {
                Action::PersistInTransaction { transaction, .. } => Some(transaction.producer_id),
                _ => None,
            };
            match action {
                Action::Assign(_) | Action::MemberLeft(_) | Action::LimitExceeded(_) => {}
                Action::Persist { token, records } | Action::PersistInTransaction { token, records, .. } => {
                    assert!(!records.is_empty());
                    assert!(self.writes.back().is_none_or(|(last, ..)| *last < token), "tokens increase");
                    self.writes.push_back((token, (records, producer), None));
                }
                Action::Reply { request, response } => {
                    let (client, sent) =
                        self.waiting.remove(&request).expect("exactly one response per request");
                    self.check_response(client, &sent, response);
                }
            }
        }
    }

    fn check_generations(&mut self) {
        for group in GROUPS.map(Arc::from) {
            match self.coordinator.group_generation(&group) {
                None => drop(self.generations.remove(&group)),
                Some(generation) => {
                    let known = self.generations.entry(group).or_insert((generation, None));
                    assert!(generation >= known.0, "generation {generation} after {}", known.0);
                    if generation > known.0 {
                        *known = (generation, None);
                    }
                }
            }
        }
    }

    fn check_response(&mut self, client: Option<usize>, sent: &GroupRequest, response: GroupResponse) {
        match (sent, response) {
            (GroupRequest::JoinGroup(request), GroupResponse::JoinGroup(response)) => {
                self.check_join(client.unwrap(), request, response);
            }
            (GroupRequest::SyncGroup(request), GroupResponse::SyncGroup(response)) => {
                if response.error.is_ok() {
                    let group = &self.log.groups[&request.group_id];
                    let member = group.members.iter().find(|member| member.member_id == request.member_id);
                    let member = member.expect("a member that has an assignment is in the log");
                    assert_eq!(member.assignment, response.assignment, "the log matches the response");
                    assert_eq!(group.generation, request.generation);
                }
            }
            (
                GroupRequest::OffsetCommit(_) | GroupRequest::TxnOffsetCommit(_),
                GroupResponse::OffsetCommit(response),
            ) => {
                assert_eq!(response.topics.len(), 1);
            }
            (GroupRequest::OffsetFetch(request), GroupResponse::OffsetFetch(response)) => {
                for topic in &response.topics {
                    for (partition, shown) in &topic.partitions {
                        let key = (request.group_id.clone(), topic.topic.clone(), *partition);
                        let shown = shown.as_ref().map(|shown| shown.offset);
                        assert_eq!(
                            shown,
                            self.log.offsets().get(&key).copied(),
                            "visible offsets are in the log"
                        );
                    }
                }
            }
            (GroupRequest::Heartbeat(_), GroupResponse::Heartbeat(_))
            | (GroupRequest::LeaveGroup(_), GroupResponse::LeaveGroup(_))
            | (GroupRequest::OffsetDelete(_), GroupResponse::OffsetDelete(_))
            | (GroupRequest::DescribeGroups(_), GroupResponse::DescribeGroups(_))
            | (GroupRequest::DeleteGroups(_), GroupResponse::DeleteGroups(_)) => {}
            (sent, response) => panic!("{sent:?} got the response {response:?}"),
        }
    }

    fn check_join(&mut self, client: usize, request: &JoinGroupRequest, response: JoinGroupResponse) {
        let knows = &mut self.clients[client];
        match response.error {
            ErrorCode::None => {
                assert!(response.protocol_name.is_some(), "the members have a protocol in common");
                // A generation may start and end within one event, so detect it from its first response.
                let leads = response.leader == response.member_id;
                if leads && !response.skip_assignment {
                    let (generation, leader) = self
                        .generations
                        .entry(request.group_id.clone())
                        .or_insert((response.generation, None));
                    if *generation < response.generation {
                        (*generation, *leader) = (response.generation, None);
                    }
                    if *generation == response.generation {
                        let first = leader.get_or_insert_with(|| response.member_id.clone());
                        assert_eq!(*first, response.member_id, "one leader in a generation");
                    }
                    assert!(response.members.iter().any(|member| member.member_id == response.member_id));
                } else if !leads {
                    assert_eq!(response.members, []);
                }
                knows.member_id = response.member_id;
                knows.generation = response.generation;
                knows.protocol = response.protocol_name;
                knows.members = response.members.into_iter().map(|member| member.member_id).collect();
            }
            ErrorCode::MemberIdRequired => knows.member_id = response.member_id,
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => *knows = Client::default(),
            _ => {}
        }
    }

    fn end_write(&mut self, which: usize, ok: bool) {
        let open: Vec<usize> =
            (0..self.writes.len()).filter(|position| self.writes[*position].2.is_none()).collect();
        let Some(position) = open.get(which.min(open.len().saturating_sub(1))) else { return };
        self.writes[*position].2 = Some(ok);
        let token = self.writes[*position].0;
        while let Some((_, _, Some(ok))) = self.writes.front() {
            let ok = *ok;
            let (_, (records, producer), _) = self.writes.pop_front().unwrap();
            if ok {
                self.log.append(records, producer);
            }
        }
        let result = if ok { Ok(()) } else { Err(ErrorCode::NotEnoughReplicas) };
        self.handle(Event::Persisted { token, result });
    }

    fn pass(&mut self, ms: u64) {
        let end = self.now.monotonic_ms + ms;
        while let Some(deadline) = self.coordinator.next_deadline().filter(|deadline| *deadline <= end) {
            self.set_time(deadline);
            self.handle(Event::Tick);
            assert!(
                self.coordinator.next_deadline() > Some(self.now.monotonic_ms),
                "a tick handles everything that is due"
            );
        }
        self.set_time(end);
    }

    fn set_time(&mut self, monotonic_ms: u64) {
        let ms = monotonic_ms.saturating_sub(self.now.monotonic_ms);
        self.now.monotonic_ms += ms;
        self.now.wall_ms += ms as i64;
    }

    fn run(&mut self, number: usize, step: Step) {
        match step {
            Step::Join { client, old_version, protocol } => {
                let protocols: &[&str] = [&["a", "b"][..], &["b", "a"], &["a"]][protocol];
                let request = JoinGroupRequest {
                    api_version: if old_version { 3 } else { 9 },
                    group_id: Self::group_of(client),
                    member_id: self.clients[client].member_id.clone(),
                    group_instance_id: Self::instance_of(client),
                    client_id: format!("c{client}").into(),
                    client_host: "/".into(),
                    session_timeout_ms: 10_000,
                    rebalance_timeout_ms: 30_000,
                    protocol_type: "consumer".into(),
                    protocols: protocols
                        .iter()
                        .map(|name| (Arc::from(*name), Bytes::from_static(SUBSCRIBED_TO_T)))
                        .collect(),
                    random: ((number * CLIENTS + client) as u128).to_be_bytes(),
                };
                self.send(Some(client), GroupRequest::JoinGroup(request));
            }
            Step::Sync { client } => {
                let knows = self.clients[client].clone();
                let assignment = |member: &Arc<str>| {
                    (member.clone(), Bytes::from(format!("{member} in {}", knows.generation)))
                };
                let request = SyncGroupRequest {
                    api_version: 4,
                    group_id: Self::group_of(client),
                    generation: knows.generation,
                    member_id: knows.member_id.clone(),
                    group_instance_id: Self::instance_of(client),
                    protocol_type: None,
                    protocol_name: knows.protocol.clone(),
                    assignments: knows.members.iter().map(assignment).collect(),
                };
                self.send(Some(client), GroupRequest::SyncGroup(request));
            }
            Step::Heartbeat { client } => {
                let request = HeartbeatRequest {
                    group_id: Self::group_of(client),
                    generation: self.clients[client].generation,
                    member_id: self.clients[client].member_id.clone(),
                    group_instance_id: Self::instance_of(client),
                };
                self.send(Some(client), GroupRequest::Heartbeat(request));
            }
            Step::Leave { client, by_instance } => {
                let group_instance_id = Self::instance_of(client);
                let member_id = match group_instance_id {
                    Some(_) if by_instance => Arc::default(),
                    _ => self.clients[client].member_id.clone(),
                };
                let members = vec![MemberIdentity { member_id, group_instance_id, reason: None }];
                let request = LeaveGroupRequest { group_id: Self::group_of(client), members };
                self.send(Some(client), GroupRequest::LeaveGroup(request));
            }
            Step::EndTransaction { producer, is_committed } => {
                // The marker follows the producer's writes in the log.
                let producer_id = producer as i64;
                while self.writes.iter().any(|(_, (_, writer), _)| *writer == Some(producer_id)) {
                    self.end_write(0, true);
                }
                self.log.entries.push(Entry::Marker(producer_id, is_committed));
                self.epochs[producer] += 1;
                self.handle(Event::TransactionEnded {
                    producer_id,
                    next_epoch: self.epochs[producer],
                    is_committed,
                });
            }
            Step::Commit { client, as_member, offset, producer } => {
                let knows = &self.clients[client];
                let request = OffsetCommitRequest {
                    api_version: 8,
                    group_id: Self::group_of(client),
                    generation: if as_member { knows.generation } else { -1 },
                    member_id: if as_member { knows.member_id.clone() } else { Arc::default() },
                    group_instance_id: Self::instance_of(client).filter(|_| as_member),
                    retention_time_ms: -1,
                    topics: vec![OffsetCommitTopic {
                        topic: if offset % 2 == 0 { "t".into() } else { "u".into() },
                        partitions: vec![OffsetCommitPartition {
                            partition: (offset % 3) as i32,
                            offset,
                            leader_epoch: -1,
                            metadata: Some("m".repeat(offset as usize % 5).into()),
                        }],
                        ..OffsetCommitTopic::default()
                    }],
                };
                let request = match producer {
                    Some(producer) => {
                        let (producer_id, producer_epoch) = (producer as i64, self.epochs[producer]);
                        let transaction = TransactionalWrite { producer_id, producer_epoch, guard: None };
                        GroupRequest::TxnOffsetCommit(TxnOffsetCommitRequest { commit: request, transaction })
                    }
                    None => GroupRequest::OffsetCommit(request),
                };
                self.send(Some(client), request);
            }
            Step::Fetch { group, all } => {
                let topic = |name: &str| TopicPartitions {
                    topic: name.into(),
                    partitions: vec![0, 1, 2],
                    ..TopicPartitions::default()
                };
                let topics = (!all).then(|| vec![topic("t"), topic("u")]);
                let group_id = GROUPS[group].into();
                let request = OffsetFetchRequest { member: None, group_id, topics, require_stable: true };
                self.send(None, GroupRequest::OffsetFetch(request));
            }
            Step::DeleteOffsets { group } => {
                let topic = TopicPartitions {
                    topic: "u".into(),
                    partitions: vec![0, 1],
                    ..TopicPartitions::default()
                };
                let request = OffsetDeleteRequest { group_id: GROUPS[group].into(), topics: vec![topic] };
                self.send(None, GroupRequest::OffsetDelete(request));
            }
            Step::DeleteGroup { group } => {
                let request = DeleteGroupsRequest { groups: vec![GROUPS[group].into()] };
                self.send(None, GroupRequest::DeleteGroups(request));
            }
            Step::DeleteTopic => self.handle(Event::TopicDeleted { topic: "u".into() }),
            Step::Describe => {
                let groups = GROUPS.map(Arc::from).to_vec();
                let request = DescribeGroupsRequest { api_version: 6, groups };
                self.send(None, GroupRequest::DescribeGroups(request));
            }
            Step::Forget { client } => self.clients[client] = Client::default(),
            Step::Pass { ms } => self.pass(ms),
            Step::EndWrite { which, ok } => self.end_write(which, ok),
            Step::Settle { group } => {
                let clients = || (group..CLIENTS).step_by(GROUPS.len());
                for client in clients().chain(clients()) {
                    self.run(number, Step::Join { client, old_version: false, protocol: 0 });
                }
                self.pass(1_200);
                clients().for_each(|client| self.run(number, Step::Sync { client }));
                self.end_write(0, true);
            }
        }
    }

    fn committed(coordinator: &GroupCoordinator) -> BTreeMap<(Arc<str>, Arc<str>, i32), i64> {
        coordinator
            .committed_offsets()
            .map(|(group, topic, partition, committed)| {
                ((group.clone(), topic.clone(), partition), committed.offset)
            })
            .collect()
    }

    /// Checks that nothing is pending once all writes have completed, and that the log matches the in-memory state.
    fn finish(mut self) {
        while !self.writes.is_empty() {
            self.end_write(0, true);
        }
        for producer in 0..PRODUCERS {
            self.run(0, Step::EndTransaction { producer, is_committed: producer == 0 });
        }
        assert_eq!(Self::committed(&self.coordinator), self.log.offsets());
        assert_eq!(self.limits.used(CoordinatorResource::Offsets), self.log.offsets().len());
        let topics: BTreeSet<Arc<str>> = self.coordinator.topics().cloned().collect();
        let expected: BTreeSet<Arc<str>> =
            self.log.offsets().keys().map(|(_, topic, _)| topic.clone()).collect();
        assert_eq!(topics, expected);

        let mut loaded = GroupCoordinator::new(CoordinatorConfig::default());
        for entry in &self.log.entries {
            match entry {
                Entry::Record(record, None) => loaded.load_record(record.clone()),
                Entry::Record(record, Some(id)) => {
                    loaded
                        .load_record_in_transaction(ProducerIdAndEpoch { id: *id, epoch: 0 }, record.clone());
                }
                Entry::Marker(id, is_committed) => loaded.load_end_of_transaction(*id, *is_committed),
            }
        }
        loaded.loaded(self.now);
        assert_eq!(Self::committed(&loaded), self.log.offsets());

        let actions = self.coordinator.resign();
        self.carry_out(actions);
        assert_eq!(
            self.waiting.keys().collect::<Vec<_>>(),
            Vec::<&RequestId>::new(),
            "every request got a response"
        );
        assert_eq!(CoordinatorResource::ALL.map(|resource| self.limits.used(resource)), [0; 7]);
    }
}

impl Log {
    fn append(&mut self, records: Vec<GroupRecord>, producer: Option<i64>) {
        for record in records {
            if let GroupRecord::GroupMetadata { group, value } = &record {
                match value {
                    Some(value) => drop(self.groups.insert(group.clone(), value.clone())),
                    None => drop(self.groups.remove(group)),
                }
            }
            self.entries.push(Entry::Record(record, producer));
        }
    }

    /// Returns the last value of each key, ignoring records of open and aborted transactions.
    fn offsets(&self) -> BTreeMap<(Arc<str>, Arc<str>, i32), i64> {
        let (mut last, mut committed) = (BTreeMap::new(), BTreeMap::new());
        for entry in self.entries.iter().rev() {
            match entry {
                Entry::Marker(producer, is_committed) => drop(committed.insert(*producer, *is_committed)),
                Entry::Record(GroupRecord::OffsetCommit { group, topic, partition, value }, producer)
                    if producer.is_none_or(|producer| committed.get(&producer) == Some(&true)) =>
                {
                    let offset = value.as_ref().map(|value| value.offset);
                    last.entry((group.clone(), topic.clone(), *partition)).or_insert(offset);
                }
                Entry::Record(..) => {}
            }
        }
        last.into_iter().filter_map(|(key, offset)| Some((key, offset?))).collect()
    }
}

proptest! {
    #[test]
    fn every_history_preserves_the_invariants(steps in prop::collection::vec(step(), 1..200)) {
        let mut world = World::new();
        for (number, step) in steps.into_iter().enumerate() {
            world.run(number, step);
        }
        world.finish();
    }
}
