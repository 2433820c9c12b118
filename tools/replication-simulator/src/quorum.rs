//! Models the metadata quorum as a linearizable register. It applies commands one by one, with latency, and makes them
//! durable before it responds. It can fail, and its leader can change at any moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::NodeId;
use chronik_meta::{BrokerHeartbeat, BrokerSessions, Command, Image, MetaError, Reply as MetaReply, Results};

use crate::event::{ClientAttempt, Event, NodeEvent, Origin, Process, Reply};
use crate::mutant::Mutant;
use crate::rng::Rng;
use crate::world::World;

/// The broker session timeout, in milliseconds.
const SESSION_MS: u64 = 1_500;

/// The register.
#[derive(Debug)]
pub(crate) struct Quorum {
    pub(crate) rng: Rng,
    pub(crate) image: Arc<Image>,
    /// The durable image. Equals `image` unless a mutant responds too early.
    durable: Arc<Image>,
    pub(crate) term: u64,
    pub(crate) up: bool,
    sessions: BrokerSessions,
    pending: Vec<(Origin, Vec<Command>)>,
    committing: bool,
    /// The nodes that can't exchange messages with the quorum.
    pub(crate) unheard: BTreeSet<NodeId>,
    pub(crate) deaf: BTreeSet<NodeId>,
    pub(crate) slow: BTreeSet<NodeId>,
    /// The metadata delay of some brokers, in microseconds.
    pub(crate) late: BTreeMap<NodeId, u64>,
    /// The last image that each broker has reported.
    has: BTreeMap<NodeId, u64>,
    /// The last time that a fault affected the quorum.
    pub(crate) disturbed_us: u64,
}

impl Quorum {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            rng: Rng::new(seed, 3),
            image: Arc::default(),
            durable: Arc::default(),
            term: 1,
            up: true,
            sessions: BrokerSessions::new(SESSION_MS, 0),
            pending: Vec::new(),
            committing: false,
            unheard: BTreeSet::new(),
            deaf: BTreeSet::new(),
            slow: BTreeSet::new(),
            late: BTreeMap::new(),
            has: BTreeMap::new(),
            disturbed_us: 0,
        }
    }

    fn delay_to(&mut self, node: NodeId) -> u64 {
        let typical = if self.slow.contains(&node) { 700_000 } else { 3_000 };
        let delay = self.rng.about(typical);
        self.late.get(&node).copied().unwrap_or(delay)
    }
}

impl World {
    /// Sends commands to the quorum. They are occasionally lost or duplicated.
    pub(crate) fn submit(&mut self, origin: Origin, commands: Vec<Command>) {
        if let Origin::Node(process, _) = origin
            && self.quorum.unheard.contains(&process.node)
        {
            return;
        }
        let copies = match self.quorum.rng.below(100) {
            0..3 => 0,
            3..7 => 2,
            _ => 1,
        };
        for _ in 0..copies {
            let at = self.now + self.quorum.rng.about(3_000);
            self.schedule.at(at, Event::Submit(origin, commands.clone()));
        }
    }

    pub(crate) fn on_submit(&mut self, origin: Origin, commands: Vec<Command>) {
        if !self.quorum.up {
            return;
        }
        self.quorum.pending.push((origin, commands));
        if self.mutant == Some(Mutant::RespondBeforeDurable) {
            self.decide();
        }
        self.begin_commit();
    }

    fn begin_commit(&mut self) {
        if !self.quorum.committing && self.quorum.up {
            self.quorum.committing = true;
            let at = self.now + self.quorum.rng.about(4_000);
            self.schedule.at(at, Event::Committed(self.quorum.term));
        }
    }

    pub(crate) fn on_committed(&mut self, term: u64) {
        if term != self.quorum.term || !self.quorum.up {
            return;
        }
        self.quorum.committing = false;
        self.decide();
        self.quorum.durable = self.quorum.image.clone();
    }

    /// Applies the pending commands, responds to their senders, and publishes the image to the brokers.
    fn decide(&mut self) {
        let before = self.quorum.image.clone();
        for (origin, commands) in std::mem::take(&mut self.quorum.pending) {
            let results = self.apply(&commands);
            self.respond_to_origin(origin, results);
        }
        if before.offset() != self.quorum.image.offset() {
            self.publish();
        }
    }

    fn apply(&mut self, commands: &[Command]) -> Results {
        let mut results = Vec::new();
        for command in commands {
            let result = self.quorum.image.check(command);
            let result = result.map(|()| {
                let mut next = (*self.quorum.image).clone();
                let reply = next.apply(command);
                self.quorum.image = Arc::new(next);
                reply
            });
            let image = &self.quorum.image;
            self.trace.line(self.now, || match &result {
                Ok(_) => format!("quorum {} {command:?}", image.offset()),
                Err(error) => format!("quorum rejects {command:?}: {error}"),
            });
            results.push(result);
        }
        self.trace_partitions();
        results
    }

    fn respond_to_origin(&mut self, origin: Origin, results: Results) {
        match origin {
            Origin::Node(process, number) => {
                if !self.quorum.deaf.contains(&process.node) && !self.quorum.rng.chance(15) {
                    let at = self.now + self.quorum.delay_to(process.node);
                    let (offset, term) = (self.quorum.image.offset(), self.quorum.term);
                    let event = NodeEvent::Results(number, results, offset, term);
                    self.schedule.at(at, Event::Node(process, event));
                }
            }
            Origin::Client(requester) => {
                let first = match results.first() {
                    Some(Ok(MetaReply::ProducerIds { first, .. })) => Some(*first),
                    _ => None,
                };
                self.respond_to_client(requester, Reply::ProducerId(first));
            }
            Origin::Detached => {}
        }
    }

    fn respond_to_client(&mut self, requester: ClientAttempt, reply: Reply) {
        let at = self.now + self.quorum.rng.about(2_000);
        self.schedule.at(at, Event::Response(requester, reply));
    }

    fn publish(&mut self) {
        for node in 1..=self.plan.nodes {
            self.publish_to(node);
        }
    }

    fn publish_to(&mut self, node: NodeId) {
        if self.is_on(node) && !self.quorum.deaf.contains(&node) {
            let at = self.now + self.quorum.delay_to(node);
            let event = NodeEvent::Image(self.quorum.term, self.quorum.image.clone());
            let process = self.process(node);
            self.schedule.at(at, Event::Node(process, event));
        }
    }

    pub(crate) fn heartbeat(&mut self, process: Process, beat: BrokerHeartbeat) {
        if !self.quorum.unheard.contains(&process.node) && !self.quorum.rng.chance(10) {
            let at = self.now + self.quorum.rng.about(2_000);
            self.schedule.at(at, Event::Heartbeat(process, beat));
        }
    }

    pub(crate) fn on_heartbeat(&mut self, process: Process, beat: BrokerHeartbeat) {
        if !self.quorum.up {
            return;
        }
        self.quorum.has.insert(beat.node, beat.offset);
        let image = self.quorum.image.clone();
        match self.quorum.sessions.on_heartbeat(&image, &beat, self.now / 1000) {
            Ok(Some(command)) => self.on_submit(Origin::Detached, vec![command]),
            Ok(None) => {}
            Err(MetaError::StaleBrokerEpoch { .. }) => {
                let at = self.now + self.quorum.delay_to(process.node);
                self.schedule.at(at, Event::Node(process, NodeEvent::RegisterAgain(beat.epoch)));
            }
            Err(_) => {}
        }
        if beat.offset < image.offset() {
            self.publish_to(beat.node);
        }
    }

    pub(crate) fn quorum_tick(&mut self, term: u64) {
        if term != self.quorum.term {
            return;
        }
        self.schedule.at(self.now + 100_000, Event::QuorumTick(term));
        if self.quorum.up {
            let image = self.quorum.image.clone();
            let here = |node: &NodeId| image.broker(*node).is_some_and(|broker| broker.may_lead());
            if image.topic_count() < self.plan.topics.len()
                && self.plan.topics.iter().flatten().flatten().all(here)
            {
                self.create_topics();
            }
            let commands = self.quorum.sessions.tick(&image, self.now / 1000);
            if !commands.is_empty() {
                self.on_submit(Origin::Detached, commands);
            }
        }
    }

    /// A broker's process ended. The quorum's connection to it breaks. New connections are refused if the
    /// machine is still on.
    pub(crate) fn broker_gone(&mut self, node: NodeId, machine_on: bool) {
        let at = self.now + self.quorum.rng.about(10_000);
        self.schedule.at(at, Event::BrokerGone(node, false));
        if machine_on && self.quorum.rng.chance(700) {
            self.schedule.at(at + 40_000, Event::BrokerGone(node, true));
        }
    }

    pub(crate) fn on_broker_gone(&mut self, node: NodeId, refused: bool) {
        if refused && !self.is_on(node) {
            self.quorum.sessions.on_refused(node);
        } else if !refused {
            self.quorum.sessions.on_disconnected(node, self.now / 1000);
        }
    }

    /// Changes the quorum's leader. In-flight commands are applied without a response, or lost.
    pub(crate) fn quorum_failover(&mut self) {
        self.quorum.term += 1;
        self.quorum.committing = false;
        self.quorum.disturbed_us = self.now;
        self.quorum.sessions = BrokerSessions::new(SESSION_MS, self.now / 1000);
        if self.mutant == Some(Mutant::RespondBeforeDurable) {
            self.quorum.image = self.quorum.durable.clone();
        }
        for (_, commands) in std::mem::take(&mut self.quorum.pending) {
            if self.quorum.rng.chance(500) {
                self.apply(&commands);
            }
        }
        self.quorum.durable = self.quorum.image.clone();
        self.publish();
        self.schedule.at(self.now + 100_000, Event::QuorumTick(self.quorum.term));
    }

    pub(crate) fn quorum_up(&mut self, up: bool) {
        self.quorum.disturbed_us = self.now;
        if !up && self.quorum.up {
            self.quorum.up = false;
            self.quorum_failover();
        } else if up && !self.quorum.up {
            self.quorum.up = true;
            self.quorum.sessions = BrokerSessions::new(SESSION_MS, self.now / 1000);
        }
    }
}
