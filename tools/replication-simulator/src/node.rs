//! A simulated broker: its disk, its metadata and its roles.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{ErrorCode, NodeId, Uuid};
use chronik_coordinator::{GroupCoordinator, WriteToken};
use chronik_meta::{BrokerHeartbeat, Command, Image, Partition, ReplicaFault, Reply as MetaReply, Results};
use chronik_replica::{Follower, Leader, ProposalFailure, StreamId};

use crate::event::{ClientAttempt, Connection, Event, NodeEvent, Origin, Process, Tp};
use crate::log::SimLog;
use crate::mutant::Mutant;
use crate::rng::Rng;
use crate::transactions::{MarkerFor, PendingVerification, TransactionCoordinatorState};
use crate::world::{World, topic_id};

/// The interval of a broker's periodic work, in microseconds.
const TICK_US: u64 = 50_000;
/// The timeout of a quorum request, in microseconds.
const SUBMIT_US: u64 = 1_200_000;

/// A party that waits for an acknowledgement.
#[derive(Clone, Debug)]
pub(crate) enum Waiter {
    /// A producer.
    Produce { requester: ClientAttempt, arrived_us: u64, all: bool, base: i64, end: i64 },
    /// The group coordinator.
    Group(WriteToken, i64, i64),
    /// The transaction coordinator.
    Ids(WriteToken, i64, i64),
    /// A coordinator that requested a marker.
    Marker { from: Process, marker: MarkerFor, base: i64, end: i64 },
}

/// A stream to a follower.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) stream: StreamId,
    pub(crate) on: Connection,
    pub(crate) next: i64,
    pub(crate) sent_high_watermark: i64,
    /// The follower's epoch. Equals the leader's, unless a mutant skipped the check.
    pub(crate) epoch: i32,
}

/// A node's role for a partition.
#[derive(Debug)]
pub(crate) enum ReplicaRole {
    Leader(Leading),
    Follower(Following),
}

#[derive(Debug)]
pub(crate) struct Leading {
    pub(crate) machine: Leader<Waiter>,
    /// The leader epoch in the metadata. Equals the state machine's, unless a mutant reuses epochs.
    pub(crate) epoch: i32,
    pub(crate) streams: BTreeMap<NodeId, Outgoing>,
    /// The start of the leadership: the time in milliseconds, and the offset.
    pub(crate) led: (i64, i64),
}

#[derive(Debug)]
pub(crate) struct Following {
    pub(crate) machine: Follower,
    pub(crate) epoch: i32,
    pub(crate) retry_us: u64,
}

/// A node's request to the quorum.
#[derive(Clone, Copy, Debug)]
pub(crate) enum QuorumRequest {
    Register,
    Isr {
        tp: Tp,
        epoch: i32,
        partition_epoch: i32,
    },
    ProducerId,
    /// Reports a replica whose log directory is offline or lost.
    Absent(Tp, ReplicaFault),
    Other,
}

/// The group coordinator on the node that leads its partition.
#[derive(Debug)]
pub(crate) struct Groups {
    pub(crate) machine: GroupCoordinator,
    pub(crate) epoch: i32,
    /// The log end offset when loading began.
    pub(crate) loading: Option<i64>,
    pub(crate) loaded: bool,
    /// The waiting clients, each with the offset of its commit.
    pub(crate) requesters: BTreeMap<u64, (ClientAttempt, i64)>,
    pub(crate) requests: u64,
}

/// One broker.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) rng: Rng,
    // Machine state.
    pub(crate) machine_on: bool,
    pub(crate) logs: BTreeMap<Tp, SimLog>,
    pub(crate) checkpoints: BTreeMap<Tp, i64>,
    /// Incremented when the disk is lost.
    pub(crate) disk: u32,
    /// The replicas whose log directory is offline or lost.
    pub(crate) absent: BTreeMap<Tp, ReplicaFault>,
    pub(crate) disk_slow: bool,
    pub(crate) disk_full: bool,
    pub(crate) clock_jump_ms: i64,
    // Process state.
    pub(crate) on: bool,
    pub(crate) boot: u64,
    pub(crate) paused: bool,
    pub(crate) inbox: Vec<NodeEvent>,
    pub(crate) term: u64,
    pub(crate) image: Arc<Image>,
    pub(crate) broker_epoch: Option<i64>,
    pub(crate) roles: BTreeMap<Tp, ReplicaRole>,
    pub(crate) streams: u64,
    pub(crate) flush: Option<Vec<(Tp, i64, u64)>>,
    pub(crate) flushes: u64,
    pub(crate) wants_flush: bool,
    pub(crate) flushed_us: u64,
    pub(crate) heartbeat_us: u64,
    pending: BTreeMap<u64, (QuorumRequest, u64)>,
    /// Results for commands that this node's image does not have yet.
    early: Vec<(u64, Results, u64, u64)>,
    numbers: u64,
    pub(crate) groups: Option<Groups>,
    pub(crate) ids: Option<TransactionCoordinatorState>,
    pub(crate) verifications: Vec<PendingVerification>,
    /// Calls to coordinators so far.
    pub(crate) calls: u64,
    /// The last time that a fault delayed this node.
    pub(crate) disturbed_us: u64,
}

impl Node {
    pub(crate) fn new(id: NodeId, seed: u64) -> Self {
        Self {
            id,
            rng: Rng::new(seed, 100 + id as u64),
            machine_on: true,
            logs: BTreeMap::new(),
            checkpoints: BTreeMap::new(),
            disk: 0,
            absent: BTreeMap::new(),
            disk_slow: false,
            disk_full: false,
            clock_jump_ms: 0,
            on: false,
            boot: 0,
            paused: false,
            inbox: Vec::new(),
            term: 0,
            image: Arc::default(),
            broker_epoch: None,
            roles: BTreeMap::new(),
            streams: 0,
            flush: None,
            flushes: 0,
            wants_flush: false,
            flushed_us: 0,
            heartbeat_us: 0,
            pending: BTreeMap::new(),
            early: Vec::new(),
            numbers: 0,
            groups: None,
            ids: None,
            verifications: Vec::new(),
            calls: 0,
            disturbed_us: 0,
        }
    }

    /// Clears all in-memory state.
    pub(crate) fn forget(&mut self) {
        self.on = false;
        self.paused = false;
        self.inbox.clear();
        self.broker_epoch = None;
        self.roles.clear();
        self.flush = None;
        self.wants_flush = false;
        self.pending.clear();
        self.early.clear();
        self.groups = None;
        self.ids = None;
        self.verifications.clear();
    }

    /// Returns a partition from the node's metadata.
    pub(crate) fn partition(&self, tp: Tp) -> Option<&Partition> {
        self.image.topic_by_id(&topic_id(tp.topic))?.partitions.get(tp.index)
    }

    /// Returns this node's high watermark for a partition.
    pub(crate) fn high_watermark(&self, tp: Tp) -> i64 {
        match self.roles.get(&tp) {
            Some(ReplicaRole::Leader(leading)) => leading.machine.high_watermark(),
            Some(ReplicaRole::Follower(following)) => following.machine.high_watermark(),
            None => self.checkpoints.get(&tp).copied().unwrap_or(0),
        }
    }

    pub(crate) fn next_stream(&mut self) -> StreamId {
        self.streams += 1;
        StreamId { broker_epoch: self.broker_epoch.unwrap_or(-1), number: self.streams }
    }
}

impl World {
    /// Starts a process.
    pub(crate) fn start(&mut self, id: NodeId) {
        if self.is_on(id) {
            return;
        }
        let now = self.now;
        let node = self.node_mut(id);
        node.on = true;
        node.machine_on = true;
        node.boot += 1;
        node.disturbed_us = now;
        node.heartbeat_us = 0;
        node.logs.values_mut().for_each(SimLog::recover);
        self.trace.line(now, || format!("n{id} starts"));
        let process = self.process(id);
        for to in (1..=self.plan.nodes).filter(|to| *to != id) {
            let at = now + self.rng.about(5_000);
            self.schedule.at(at, Event::Dial(process, to));
        }
        self.schedule.at(now + self.rng.below(TICK_US), Event::Node(process, NodeEvent::Tick));
    }

    pub(crate) fn handle(&mut self, id: NodeId, event: NodeEvent) {
        match event {
            NodeEvent::Tick => self.tick(id),
            NodeEvent::Flushed(number) => self.on_disk_flushed(id, number),
            NodeEvent::Message(on, tp, body) => {
                if self.arrives(id, on, tp, &body) {
                    self.on_message(id, on, tp, body);
                }
            }
            NodeEvent::Connected(on) => self.on_connected(id, on),
            NodeEvent::Disconnected(on) => self.on_disconnected(id, on),
            NodeEvent::Refused(by) => self.on_refused(id, by),
            NodeEvent::Call(from, call) => self.on_call(id, from, call),
            NodeEvent::Request(requester, tp, request) => self.on_request(id, requester, tp, request),
            NodeEvent::Image(term, image) => self.on_image(id, term, image),
            NodeEvent::Results(number, results, offset, term) => {
                self.node_mut(id).early.push((number, results, offset, term));
                self.take_results(id);
            }
            NodeEvent::RegisterAgain(epoch) => {
                let node = self.node_mut(id);
                if node.broker_epoch == Some(epoch) {
                    node.broker_epoch = None;
                }
            }
        }
    }

    fn tick(&mut self, id: NodeId) {
        let process = self.process(id);
        self.schedule.at(self.now + TICK_US, Event::Node(process, NodeEvent::Tick));
        self.keep_session(id);
        self.report_absent(id);
        let now = self.now;
        let pending = &mut self.node_mut(id).pending;
        let late: Vec<u64> =
            pending.iter().filter(|(_, (_, at))| at + SUBMIT_US < now).map(|(number, _)| *number).collect();
        let late: Vec<QuorumRequest> =
            late.iter().filter_map(|number| pending.remove(number)).map(|(a, _)| a).collect();
        for pending in late {
            // A retried request adds to the delay.
            self.node_mut(id).disturbed_us = now;
            self.proposal_failed(id, pending, ProposalFailure::Unknown);
        }
        for tp in self.partitions() {
            self.tick_partition(id, tp);
            if self.is_compacted(tp) {
                self.compact(id, tp);
            }
        }
        self.tick_groups(id);
        self.tick_ids(id);
        self.tick_verifications(id);
        if now >= self.node(id).flushed_us + 300_000 {
            self.node_mut(id).wants_flush = true;
        }
        self.begin_flush(id);
    }

    /// Occasionally compacts a log.
    fn compact(&mut self, id: NodeId, tp: Tp) {
        let (now, mutant, key_map) = (self.now, self.mutant, self.plan.capacities.key_map);
        let node = self.node_mut(id);
        if !node.rng.chance(250) {
            return;
        }
        let committed = node.high_watermark(tp);
        let copied_from = match node.roles.get_mut(&tp) {
            Some(ReplicaRole::Leader(leading)) if mutant != Some(Mutant::ForgetCopies) => {
                leading.machine.copied_from(now / 1000)
            }
            Some(_) => i64::MAX,
            None => return,
        };
        if let Some(log) = node.logs.get_mut(&tp) {
            log.compact(committed, copied_from, key_map, now, mutant == Some(Mutant::MarkerCompacted));
        }
    }

    /// Keeps the metadata from relying on replicas whose log directory is offline or lost.
    fn report_absent(&mut self, id: NodeId) {
        for (tp, fault) in self.node(id).absent.clone() {
            let node = self.node(id);
            let is_relied_on =
                node.partition(tp).is_some_and(|state| state.leader != -1 && state.isr.contains(&id));
            let is_pending = node
                .pending
                .values()
                .any(|(pending, _)| matches!(pending, QuorumRequest::Absent(of, _) if *of == tp));
            if !is_pending && (is_relied_on || fault == ReplicaFault::Lost) {
                self.yield_partitions(id, QuorumRequest::Absent(tp, fault), fault, &[tp]);
            }
        }
    }

    fn keep_session(&mut self, id: NodeId) {
        let process = self.process(id);
        let node = self.node_mut(id);
        if let Some(epoch) = node.broker_epoch {
            if self.now >= self.node(id).heartbeat_us + 200_000 {
                self.node_mut(id).heartbeat_us = self.now;
                let offset = self.node(id).image.offset();
                self.heartbeat(process, BrokerHeartbeat { node: id, epoch, offset, ready: true });
            }
        } else if !node.pending.values().any(|(pending, _)| matches!(pending, QuorumRequest::Register)) {
            let mut incarnation = [id as u8; 16];
            incarnation[8..].copy_from_slice(&node.boot.to_be_bytes());
            let mut directory = [id as u8; 16];
            directory[12..].copy_from_slice(&node.disk.to_be_bytes());
            let command = Command::RegisterBroker {
                id,
                rack: None,
                endpoints: chronik_meta::feature_endpoints().take(1).collect(),
                incarnation: Uuid(incarnation),
                directory: Uuid(directory),
            };
            self.request_from_quorum(id, QuorumRequest::Register, vec![command]);
        }
    }

    /// Submits commands to the quorum.
    pub(crate) fn request_from_quorum(&mut self, id: NodeId, what: QuorumRequest, commands: Vec<Command>) {
        let process = self.process(id);
        let now = self.now;
        let node = self.node_mut(id);
        node.numbers += 1;
        let number = node.numbers;
        node.pending.insert(number, (what, now));
        self.submit(Origin::Node(process, number), commands);
    }

    fn on_image(&mut self, id: NodeId, term: u64, image: Arc<Image>) {
        let node = self.node_mut(id);
        let newer = term > node.term && image.offset() != node.image.offset()
            || term >= node.term && image.offset() > node.image.offset();
        if !newer {
            node.term = node.term.max(term);
            return self.take_results(id);
        }
        let offset = image.offset();
        node.term = term;
        node.image = image;
        self.trace.line(self.now, || format!("n{id} has metadata {offset}"));
        for tp in self.partitions() {
            self.follow_metadata(id, tp);
        }
        self.take_results(id);
    }

    /// Applies the quorum's results once this node's image includes them.
    fn take_results(&mut self, id: NodeId) {
        let node = self.node_mut(id);
        let (offset, term) = (node.image.offset(), node.term);
        let (ready, early) =
            std::mem::take(&mut node.early).into_iter().partition(|r| r.2 <= offset || r.3 < term);
        node.early = early;
        let ready: Vec<(u64, Results, u64, u64)> = ready;
        for (number, results, ..) in ready {
            let Some((pending, _)) = self.node_mut(id).pending.remove(&number) else { continue };
            match (pending, results.first()) {
                (QuorumRequest::Register, Some(Ok(MetaReply::Registered { epoch }))) => {
                    self.node_mut(id).broker_epoch = Some(*epoch);
                    for tp in self.partitions() {
                        self.follow_metadata(id, tp);
                    }
                }
                (QuorumRequest::ProducerId, Some(Ok(MetaReply::ProducerIds { first, .. }))) => {
                    self.on_new_producer_id(id, Ok(*first));
                }
                (QuorumRequest::Absent(tp, ReplicaFault::Lost), Some(Ok(_))) => {
                    self.node_mut(id).absent.remove(&tp);
                    self.follow_metadata(id, tp);
                }
                (QuorumRequest::Isr { .. }, Some(Err(_))) => {
                    self.proposal_failed(id, pending, ProposalFailure::Refused);
                }
                _ => {}
            }
        }
    }

    fn proposal_failed(&mut self, id: NodeId, pending: QuorumRequest, how: ProposalFailure) {
        if matches!(pending, QuorumRequest::ProducerId) {
            return self.on_new_producer_id(id, Err(ErrorCode::CoordinatorLoadInProgress));
        }
        let QuorumRequest::Isr { tp, epoch, partition_epoch } = pending else { return };
        let now_ms = self.now / 1000;
        if let Some(ReplicaRole::Leader(leading)) = self.node_mut(id).roles.get_mut(&tp)
            && leading.epoch == epoch
        {
            leading.machine.on_proposal_failed(partition_epoch, how, now_ms);
        }
    }

    /// Returns the leader epoch that a node sees under the active mutant.
    pub(crate) fn seen_epoch(&self, epoch: i32) -> i32 {
        if self.mutant == Some(Mutant::ReuseEpoch) { epoch / 2 } else { epoch }
    }
}
