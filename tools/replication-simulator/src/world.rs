//! The state of one history, and its event loop.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{NodeId, TopicId, Uuid};
use chronik_meta::{Command, Partition};

use crate::checker::{Checker, Violation};
use crate::client::Client;
use crate::event::{Event, NodeEvent, Origin, Process, Schedule, Tp};
use crate::mutant::Mutant;
use crate::net::Net;
use crate::node::Node;
use crate::plan::Plan;
use crate::quorum::Quorum;
use crate::rng::Rng;
use crate::trace::Trace;
use crate::transactions::MarkerKey;

/// The topics, with the coordinators' topics last. Not every history has the transaction topic.
pub(crate) const TOPICS: [&str; 4] = ["orders", "events", "__consumer_offsets", "__transaction_state"];
/// The number of the group coordinator's topic.
pub(crate) const OFFSETS: u8 = 2;
/// The number of the topic of transactional ids.
pub(crate) const TRANSACTIONS: u8 = 3;
/// `replica.lag.time.max.ms` of every broker.
pub(crate) const LAG_MS: u64 = 2_000;
/// The maximum time that a history runs after its faults end, in microseconds.
const CALM_US: u64 = 40_000_000;
/// The interval of the convergence check, in microseconds.
const LOOK_US: u64 = 500_000;

/// One history.
pub(crate) struct World {
    pub(crate) now: u64,
    pub(crate) plan: Plan,
    pub(crate) mutant: Option<Mutant>,
    pub(crate) schedule: Schedule,
    pub(crate) net: Net,
    pub(crate) quorum: Quorum,
    pub(crate) nodes: Vec<Node>,
    pub(crate) clients: Vec<Client>,
    pub(crate) checker: Checker,
    pub(crate) trace: Trace,
    pub(crate) rng: Rng,
    pub(crate) healed: bool,
    /// The number of batches created so far. Each gets a unique number.
    pub(crate) batch_ids: u64,
    /// The markers that their coordinators know to be written.
    pub(crate) marked: BTreeSet<MarkerKey>,
    /// The partitions as they were last seen at the quorum.
    seen: BTreeMap<Tp, Partition>,
}

/// Returns a topic's id.
pub(crate) fn topic_id(topic: u8) -> TopicId {
    Uuid([topic + 1; 16])
}

impl World {
    pub(crate) fn new(seed: u64, plan: Plan, mutant: Option<Mutant>, trace: bool) -> Self {
        let nodes = (1..=plan.nodes).map(|id| Node::new(id, seed)).collect();
        let mut world = Self {
            now: 0,
            mutant,
            schedule: Schedule::default(),
            net: Net::new(seed),
            quorum: Quorum::new(seed),
            nodes,
            clients: Client::all(&plan, seed),
            checker: Checker::new(&plan),
            trace: Trace::new(trace),
            rng: Rng::new(seed, 4),
            healed: false,
            batch_ids: 0,
            marked: BTreeSet::new(),
            seen: BTreeMap::new(),
            plan,
        };
        for (at, fault) in world.plan.faults.clone() {
            world.schedule.at(at, Event::Fault(fault));
        }
        for (node, at) in (1..).zip(world.plan.starts_us.clone()) {
            world.schedule.at(at, Event::Start(node));
        }
        world.schedule.at(world.plan.heal_us, Event::Heal);
        world.schedule.at(100_000, Event::QuorumTick(1));
        world.start_clients();
        world
    }

    /// Creates the topics, once their brokers have registered.
    pub(crate) fn create_topics(&mut self) {
        let mut commands = Vec::new();
        for (topic, (name, assignments)) in (0u8..).zip(TOPICS.iter().zip(&self.plan.topics)) {
            let unclean = self.plan.unclean || self.mutant == Some(Mutant::ElectOutsideIsr);
            let min = self.plan.min_insync.get(usize::from(topic)).copied().unwrap_or(1);
            let configs = [
                ("min.insync.replicas".to_owned(), min.to_string()),
                ("unclean.leader.election.enable".to_owned(), unclean.to_string()),
            ];
            commands.push(Command::CreateTopic {
                name: (*name).to_owned(),
                id: topic_id(topic),
                created: 0,
                assignments: assignments.clone(),
                configs: configs.into(),
            });
        }
        self.submit(Origin::Detached, commands);
    }

    /// Runs events until the history ends. Returns the violation, if any.
    pub(crate) fn run(&mut self) -> Result<(), Violation> {
        let outcome = self.run_to_rest();
        if let Err(violation) = &outcome {
            self.trace.line(self.now, || format!("VIOLATION {violation}"));
        }
        outcome
    }

    fn run_to_rest(&mut self) -> Result<(), Violation> {
        let mut look = self.plan.heal_us + 3_000_000;
        let end = self.plan.heal_us + CALM_US;
        while let Some((at, event)) = self.schedule.pop() {
            if at >= look {
                look += LOOK_US;
                if self.healed {
                    self.check_hanging()?;
                    match self.check_rest() {
                        Ok(()) => return self.check_end(),
                        Err(restless) if at >= end => return Err(restless),
                        Err(_) => {}
                    }
                }
            }
            self.now = at;
            self.checker.now_us = at;
            self.step(event);
            if let Some(violation) = self.checker.take() {
                return Err(violation);
            }
        }
        Err(Violation::at(None, "the simulation ran out of events".to_owned()))
    }

    fn step(&mut self, event: Event) {
        match event {
            Event::Node(process, event) => self.node_event(process, event),
            Event::Dial(process, to) => self.dial(process, to),
            Event::Silent(connection) => self.silent(connection),
            Event::Submit(origin, commands) => self.on_submit(origin, commands),
            Event::Heartbeat(process, beat) => self.on_heartbeat(process, beat),
            Event::Committed(term) => self.on_committed(term),
            Event::QuorumTick(term) => self.quorum_tick(term),
            Event::BrokerGone(node, refused) => self.on_broker_gone(node, refused),
            Event::Client(client) => self.client_next(client),
            Event::ClientTimeout(requester) => self.client_timeout(requester),
            Event::Response(requester, reply) => self.on_client_response(requester, reply),
            Event::Fault(fault) => self.begin_fault(fault),
            Event::End(fault) => self.end_fault(&fault),
            Event::Start(node) => self.start(node),
            Event::Stop(process) => self.stop_in_order(process),
            Event::Heal => self.heal(),
        }
    }

    /// Delivers an event to a process. It is dropped if the process has exited, and queued if it is paused.
    fn node_event(&mut self, process: Process, event: NodeEvent) {
        if !self.is_running(process) {
            return;
        }
        if self.node(process.node).paused {
            self.node_mut(process.node).inbox.push(event);
        } else {
            self.handle(process.node, event);
        }
    }

    pub(crate) fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id as usize - 1]
    }

    pub(crate) fn node_mut(&mut self, id: NodeId) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }

    /// Returns a node's current or last process.
    pub(crate) fn process(&self, id: NodeId) -> Process {
        Process { node: id, boot: self.node(id).boot }
    }

    pub(crate) fn is_on(&self, id: NodeId) -> bool {
        self.node(id).on
    }

    pub(crate) fn is_running(&self, process: Process) -> bool {
        let node = self.node(process.node);
        node.on && node.boot == process.boot
    }

    /// Returns every partition of the plan.
    pub(crate) fn partitions(&self) -> Vec<Tp> {
        let topics = (0u8..).zip(&self.plan.topics);
        topics.flat_map(|(topic, of)| (0..of.len() as i32).map(move |index| Tp { topic, index })).collect()
    }

    pub(crate) fn is_compacted(&self, tp: Tp) -> bool {
        self.plan.compacted && tp.topic == 1
    }

    /// Returns a partition from the quorum's image.
    pub(crate) fn decided(&self, tp: Tp) -> Option<&Partition> {
        self.quorum.image.topic_by_id(&topic_id(tp.topic))?.partitions.get(tp.index)
    }

    /// Reports the quorum's changes to the checker and the trace.
    pub(crate) fn trace_partitions(&mut self) {
        for tp in self.partitions() {
            let Some(now) = self.decided(tp).cloned() else { continue };
            let before = self.seen.get(&tp);
            if before == Some(&now) {
                continue;
            }
            if self.plan.unclean {
                let of = |p: &Partition, id| p.isr.contains(&id) || p.eligible_leaders.contains(&id);
                let unclean = now.leader != -1 && before.is_some_and(|before| !of(before, now.leader));
                if unclean {
                    self.checker.allow_loss(tp);
                }
            }
            self.trace.line(self.now, || {
                format!(
                    "{tp} leader {} epoch {} partition epoch {} replicas {:?} isr {:?} eligible {:?}",
                    now.leader,
                    now.leader_epoch,
                    now.partition_epoch,
                    now.replicas,
                    now.isr,
                    now.eligible_leaders
                )
            });
            self.seen.insert(tp, now);
        }
    }
}
