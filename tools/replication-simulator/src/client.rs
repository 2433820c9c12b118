//! Simulated clients: producers whose records must not be lost, duplicated or reordered, consumers, and groups that
//! commit offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{ErrorCode, NodeId, TopicId};
use chronik_coordinator as group;
use chronik_meta::Command;
use chronik_replica::EpochLog;

use crate::event::{ClientAttempt, Event, NodeEvent, Origin, Reply, Request, Tp};
use crate::groups::GROUPS;
use crate::node::ReplicaRole;
use crate::plan::Plan;
use crate::rng::Rng;
use crate::transactions::Writer;
use crate::world::World;

/// How long a client waits for a response before it retries, in microseconds.
const REQUEST_TIMEOUT_US: u64 = 2_500_000;
/// How long groups keep committing after the last fault, in microseconds.
const LAST_COMMITS_US: u64 = 2_000_000;
/// Producers with a transactional id; two share each id.
const WRITERS: usize = 4;

/// A client's workload.
#[derive(Debug)]
enum Workload {
    Producer {
        tp: Tp,
        all: bool,
        idempotent: bool,
        id: Option<i64>,
        sequence: i32,
        batch: Option<(u64, i64)>,
    },
    Consumer {
        positions: Vec<(Tp, i64)>,
    },
    Group {
        committing: i64,
        fetching: bool,
    },
    /// See [`Client::writer`].
    Writer,
    /// Reads with `read_committed`.
    Committed {
        positions: BTreeMap<Tp, i64>,
    },
}

/// One client.
#[derive(Debug)]
pub(crate) struct Client {
    number: usize,
    pub(crate) rng: Rng,
    kind: Workload,
    pub(crate) writer: Option<Writer>,
    attempt: u64,
    waiting: bool,
}

impl Client {
    pub(crate) fn all(plan: &Plan, seed: u64) -> Vec<Self> {
        let mut rng = Rng::new(seed, 5);
        let topics = (0u8..).zip(&plan.topics).take(2);
        let tps: Vec<Tp> = topics
            .flat_map(|(topic, of)| (0..of.len() as i32).map(move |index| Tp { topic, index }))
            .collect();
        let producer =
            |tp, all| Workload::Producer { tp, all, idempotent: all, id: None, sequence: 0, batch: None };
        let mut kinds = Vec::new();
        for &tp in &tps {
            kinds.extend((0..rng.between(1, 2)).map(|_| producer(tp, true)));
            if rng.chance(400) {
                kinds.push(producer(tp, false));
            }
        }
        for _ in 0..2 {
            kinds.push(Workload::Consumer { positions: tps.iter().map(|tp| (*tp, 0)).collect() });
            kinds.push(Workload::Group { committing: 0, fetching: false });
        }
        if plan.has_transactions() {
            kinds.extend((0..WRITERS).map(|_| Workload::Writer));
            kinds.push(Workload::Committed { positions: tps.iter().map(|tp| (*tp, 0)).collect() });
        }
        let first_writer = kinds.iter().position(|kind| matches!(kind, Workload::Writer)).unwrap_or(0);
        let tps = Arc::new(tps);
        let client = |(number, kind)| {
            let rng = Rng::new(seed, 1000 + number as u64);
            let writer = matches!(kind, Workload::Writer).then(|| {
                let id = format!("id-{}", (number - first_writer) / 2);
                let reads = number - first_writer >= WRITERS / 2;
                Writer::new(id.into(), tps.clone(), reads, Rng::new(seed, 2000 + number as u64).chance(300))
            });
            Self { number, rng, kind, writer, attempt: 0, waiting: false }
        };
        kinds.into_iter().enumerate().map(client).collect()
    }

    /// Returns the client's group. Each client has its own.
    pub(crate) fn group(&self) -> usize {
        self.number
    }

    /// Returns the partition from which the client still awaits an acknowledgement, if any.
    pub(crate) fn unfinished(&self) -> Option<Tp> {
        match &self.kind {
            Workload::Producer { tp, batch: Some(_), .. } => Some(*tp),
            _ => self.writer.as_ref().and_then(Writer::unfinished),
        }
    }

    /// Returns the fetch positions of a `read_committed` consumer.
    pub(crate) fn committed_positions(&mut self) -> Option<&mut BTreeMap<Tp, i64>> {
        match &mut self.kind {
            Workload::Committed { positions } => Some(positions),
            _ => None,
        }
    }
}

impl World {
    /// Wakes every client once.
    pub(crate) fn start_clients(&mut self) {
        for client in 0..self.clients.len() {
            let at = self.now + self.rng.between(0, 300_000);
            self.schedule.at(at, Event::Client(client));
        }
    }

    pub(crate) fn again(&mut self, client: usize, typical_us: u64) {
        let at = self.now + self.clients[client].rng.about(typical_us);
        self.schedule.at(at, Event::Client(client));
    }

    /// Returns a partition's leader according to a random running node.
    fn guess_leader(&mut self, client: usize, tp: Tp) -> Option<NodeId> {
        let up: Vec<NodeId> =
            self.nodes.iter().filter(|node| node.on && !node.paused).map(|n| n.id).collect();
        let source = *self.clients[client].rng.pick(&up)?;
        let partition = self.node(source).partition(tp)?;
        let (leader, epoch) = (partition.leader, partition.leader_epoch);
        let writer = self.clients[client].writer.as_mut();
        let is_news = writer.is_none_or(|writer| writer.hears_of_leader(tp, epoch));
        (leader > 0 && is_news).then_some(leader)
    }

    /// Sends the client's next record or a retry.
    pub(crate) fn client_next(&mut self, number: usize) {
        if self.clients[number].waiting {
            return;
        }
        let client = &mut self.clients[number];
        match &mut client.kind {
            Workload::Producer { tp, all, idempotent, id, sequence, batch } => {
                if *idempotent && id.is_none() {
                    let requester = self.begin_attempt(number);
                    let command = Command::AllocateProducerIds { count: 1 };
                    return self.submit(Origin::Client(requester), vec![command]);
                }
                if batch.is_none() && self.healed {
                    return;
                }
                let (batch, count) = *batch.get_or_insert_with(|| {
                    self.batch_ids += 1;
                    (self.batch_ids, client.rng.between(1, 3) as i64)
                });
                let producer = id.map(|id| (id, *sequence));
                let request = Request::Produce { id: batch, count, producer, all: *all };
                let tp = *tp;
                self.request(number, tp, request);
            }
            Workload::Consumer { .. } => self.consume(number),
            Workload::Writer => self.writer_next(number),
            Workload::Committed { .. } => self.read_committed(number),
            Workload::Group { committing, fetching } => {
                if self.now > self.plan.heal_us + LAST_COMMITS_US && !*fetching {
                    return;
                }
                let request = offsets_request(number, *committing, *fetching);
                self.request(number, GROUPS, Request::Group(request));
            }
        }
    }

    fn begin_attempt(&mut self, number: usize) -> ClientAttempt {
        let client = &mut self.clients[number];
        client.attempt += 1;
        client.waiting = true;
        let requester = ClientAttempt { client: number, attempt: client.attempt };
        self.schedule.at(self.now + REQUEST_TIMEOUT_US, Event::ClientTimeout(requester));
        requester
    }

    pub(crate) fn request(&mut self, number: usize, tp: Tp, request: Request) {
        let Some(leader) = self.guess_leader(number, tp) else { return self.again(number, 60_000) };
        let requester = self.begin_attempt(number);
        let client = &mut self.clients[number];
        let (rng, is_writer) = (&mut client.rng, client.writer.is_some());
        let (delay, lost) = (rng.about(500), rng.chance(5));
        // An abandoned request may still arrive much later.
        let may_repeat = client.writer.as_ref().is_some_and(|writer| writer.may_repeat(&request));
        let late = is_writer && rng.chance(30) && may_repeat;
        let late_us = if late { rng.about(1_500_000) } else { 0 };
        let process = self.process(leader);
        if lost || !self.is_on(leader) {
            // A refused connection is noticed immediately, a lost request only by its timeout.
            if !lost {
                self.clients[number].waiting = false;
                self.again(number, 40_000);
            }
            return;
        }
        if late {
            let again = NodeEvent::Request(requester, tp, request.clone());
            self.schedule.at(self.now + late_us, Event::Node(process, again));
        }
        self.schedule.at(self.now + delay, Event::Node(process, NodeEvent::Request(requester, tp, request)));
    }

    /// Sends a response to a client. Some responses are lost.
    pub(crate) fn respond(&mut self, id: NodeId, requester: ClientAttempt, reply: Reply) {
        let rng = &mut self.node_mut(id).rng;
        let (delay, lost) = (rng.about(500), rng.chance(5));
        if !lost {
            self.schedule.at(self.now + delay, Event::Response(requester, reply));
        }
    }

    pub(crate) fn client_timeout(&mut self, requester: ClientAttempt) {
        let client = &mut self.clients[requester.client];
        if client.waiting && client.attempt == requester.attempt {
            client.waiting = false;
            self.give_up_unrepeatable(requester.client);
            self.client_next(requester.client);
        }
    }

    /// Moves a non-idempotent producer to its next record, because a retry could create a duplicate.
    fn give_up_unrepeatable(&mut self, number: usize) {
        if let Workload::Producer { idempotent: false, batch, .. } = &mut self.clients[number].kind {
            *batch = None;
        }
    }

    pub(crate) fn on_client_response(&mut self, requester: ClientAttempt, reply: Reply) {
        let number = requester.client;
        let client = &mut self.clients[number];
        if !client.waiting || client.attempt != requester.attempt {
            return;
        }
        client.waiting = false;
        match (&mut client.kind, reply) {
            (Workload::Writer, reply) => self.on_writer_response(requester, reply),
            (Workload::Producer { id, sequence, .. }, Reply::ProducerId(Some(new))) => {
                (*id, *sequence) = (Some(new), 0);
                self.checker.on_producer_id(new);
                self.again(number, 1_000);
            }
            (Workload::Producer { sequence, batch, .. }, Reply::Produced(Ok(()))) => {
                *sequence += 1;
                *batch = None;
                self.again(number, 8_000);
            }
            (
                Workload::Producer { tp, id, .. },
                Reply::Produced(Err(ErrorCode::OutOfOrderSequenceNumber)),
            ) => {
                if self.checker.may_lose(*tp) {
                    *id = None;
                }
                self.again(number, 40_000);
            }
            (Workload::Group { committing, fetching }, Reply::Group(response)) => {
                match response {
                    group::GroupResponse::OffsetCommit(done) => {
                        let mut errors = done.topics.iter().flat_map(|topic| &topic.partitions);
                        if errors.all(|(_, error)| *error == ErrorCode::None) {
                            *committing += 1;
                            *fetching = client.rng.chance(400);
                        }
                    }
                    _ => *fetching = false,
                }
                self.again(number, 25_000);
            }
            _ => {
                self.give_up_unrepeatable(number);
                self.again(number, 40_000);
            }
        }
    }

    /// Fetches from the leader or any other replica, up to its high watermark.
    fn consume(&mut self, number: usize) {
        self.again(number, 30_000);
        let Workload::Consumer { positions } = &self.clients[number].kind else { return };
        let positions = positions.clone();
        for (at, (tp, position)) in positions.into_iter().enumerate() {
            let up: Vec<_> = self.nodes.iter().filter(|node| node.on && !node.paused).map(|n| n.id).collect();
            let Some(&id) = self.clients[number].rng.pick(&up) else { return };
            let node = &self.nodes[id as usize - 1];
            let (Some(role), Some(log)) = (node.roles.get(&tp), node.logs.get(&tp)) else { continue };
            let committed = match role {
                ReplicaRole::Leader(leading) => leading.machine.high_watermark(),
                ReplicaRole::Follower(following) => following.machine.high_watermark(),
            };
            let mut next = position.max(log.log_start());
            let most = self.plan.capacities.fetch_batches;
            for batch in log.from(next).iter().take_while(|batch| batch.end() <= committed).take(most) {
                self.checker.on_read(tp, id, batch);
                next = batch.end();
            }
            if let Workload::Consumer { positions } = &mut self.clients[number].kind
                && let Some(position) = positions.get_mut(at)
            {
                position.1 = next;
            }
        }
    }
}

/// Returns a request that commits or fetches the offset of the client's group.
fn offsets_request(number: usize, committing: i64, fetching: bool) -> group::GroupRequest {
    let group_id: Arc<str> = format!("group-{number}").into();
    let topic: Arc<str> = crate::world::TOPICS[0].into();
    if fetching {
        return group::GroupRequest::OffsetFetch(group::OffsetFetchRequest {
            group_id,
            topics: Some(vec![group::TopicPartitions {
                topic,
                topic_id: TopicId::ZERO,
                partitions: vec![0],
            }]),
            require_stable: false,
            member: None,
        });
    }
    let offset =
        group::OffsetCommitPartition { partition: 0, offset: committing, leader_epoch: -1, metadata: None };
    let topic = group::OffsetCommitTopic { topic, topic_id: TopicId::ZERO, partitions: vec![offset] };
    group::GroupRequest::OffsetCommit(group::OffsetCommitRequest {
        api_version: 8,
        group_id,
        generation: -1,
        member_id: "".into(),
        group_instance_id: None,
        retention_time_ms: -1,
        topics: vec![topic],
    })
}
