//! Simulates the connections of the `peer` crate on a network with delays, loss and partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, CallError, NodeId, Transport, Uuid};
use chronik_identity::{AdmissionControl, AdmissionDecision, Conflict, PeerConnectionId};
use chronik_quorum::ConnectionEvent;
use chronik_simulated_disk::Crash;
use chronik_simulation_host::trace::fail;

use crate::world::{MachineId, Role, State, World, sleep_ms};

/// How often connections are dialled and checked.
const TICK_MS: u64 = 50;

/// A connection that is silent for this long is closed.
const SILENCE_MS: u64 = 1500;

#[derive(Clone, Copy)]
struct Link {
    id: PeerConnectionId,
    dialler: NodeId,
    acceptor: Uuid,
    /// The machine of the acceptor.
    machine: MachineId,
    heard_ms: u64,
    is_evicted: bool,
}

#[derive(Default)]
pub struct Network {
    /// By the dialler's incarnation and the dialled node.
    links: BTreeMap<(Uuid, NodeId), Link>,
    /// When a connection that is waiting for admission first arrived, by the two incarnations.
    waiting: BTreeMap<(Uuid, Uuid), u64>,
    /// The last event delivered to each dialler.
    last_events: BTreeMap<(Uuid, NodeId), ConnectionEvent>,
    connections: PeerConnectionId,
    /// Packets from the first machine to the second are dropped.
    pub cuts: BTreeSet<(MachineId, MachineId)>,
    /// A firewall rejects packets at a partition, so that a live node looks dead.
    pub rejects: bool,
    /// A partition drops only responses, and the connection stays up.
    pub is_deaf: bool,
    pub loss_percent: u64,
    pub delay_ms: u64,
}

impl Network {
    pub fn evict(&mut self, connections: &[PeerConnectionId]) {
        self.links.values_mut().for_each(|link| link.is_evicted |= connections.contains(&link.id));
    }

    pub fn heal(&mut self) {
        (self.cuts, self.rejects, self.is_deaf, self.loss_percent, self.delay_ms) = Default::default();
    }

    fn is_cut(&self, a: MachineId, b: MachineId) -> bool {
        !self.is_deaf && (self.cuts.contains(&(a, b)) || self.cuts.contains(&(b, a)))
    }
}

/// The work that a tick does after releasing the state lock.
#[derive(Default)]
struct Effects {
    events: Vec<(MachineId, NodeId, ConnectionEvent)>,
    exits: Vec<MachineId>,
}

impl State {
    fn tick(&mut self, now: u64) -> Effects {
        let mut effects = Effects::default();
        for (key, link) in self.network.links.clone() {
            self.check_link(now, key, link, &mut effects);
        }
        for id in 0..self.machines.len() {
            let machine = &self.machines[id];
            let Some(process) = machine.process.as_ref().filter(|process| process.quorum.is_some()) else {
                continue;
            };
            let (dialler, peers) = (process.identity.incarnation, machine.peers.clone());
            let former = process.quorum.iter().flat_map(|quorum| quorum.former_addresses());
            let known: Vec<_> = process.known.iter().chain(former).cloned().collect();
            for (node, address) in process.book.routes(&known) {
                let second = peers.iter().find(|(id, _)| *id == node).map(|(_, address)| address.clone());
                for address in address.into_iter().chain(second) {
                    if !self.network.links.contains_key(&(dialler, node)) {
                        self.dial(now, (id, dialler), node, &address, &mut effects);
                    }
                }
            }
        }
        effects
    }

    fn check_link(
        &mut self,
        now: u64,
        (dialler, node): (Uuid, NodeId),
        mut link: Link,
        effects: &mut Effects,
    ) {
        let from = self.process(dialler).map(|(machine, _)| machine);
        let to = self.process(link.acceptor).is_some();
        let is_cut = from.is_some_and(|from| self.network.is_cut(from, link.machine));
        if from.is_some() && to && !is_cut && !link.is_evicted {
            link.heard_ms = now;
            self.network.links.insert((dialler, node), link);
            for (side, other) in [(dialler, node), (link.acceptor, link.dialler)] {
                self.process(side)
                    .into_iter()
                    .for_each(|(_, process)| process.admission.on_data_received(other, link.id, now));
            }
            return;
        }
        let is_silent = (is_cut && !self.network.rejects) || (!to && !self.machines[link.machine].has_power);
        if is_silent && !link.is_evicted && now < link.heard_ms + SILENCE_MS {
            return;
        }
        self.network.links.remove(&(dialler, node));
        for (side, other) in [(dialler, node), (link.acceptor, link.dialler)] {
            self.process(side)
                .into_iter()
                .for_each(|(_, process)| process.admission.on_closed(other, link.id));
        }
        if let Some(machine) = from {
            self.notify(machine, (dialler, node), ConnectionEvent::Disconnected, effects);
        }
    }

    fn notify(
        &mut self,
        machine: MachineId,
        key: (Uuid, NodeId),
        event: ConnectionEvent,
        effects: &mut Effects,
    ) {
        if self.network.last_events.insert(key, event) != Some(event) {
            effects.events.push((machine, key.1, event));
        }
    }

    fn dial(
        &mut self,
        now: u64,
        (from, dialler): (MachineId, Uuid),
        node: NodeId,
        address: &str,
        effects: &mut Effects,
    ) {
        let Some(to) =
            self.machines.iter().position(|machine| machine.address == address && machine.has_power)
        else {
            return;
        };
        if self.checker.is_rehearsal && self.machines[from].is_copy != self.machines[to].is_copy {
            fail(format_args!(
                "a rehearsal and its original are connected: machine {from} dials machine {to}"
            ));
        }
        let identity = |machine: MachineId| {
            self.machines[machine]
                .process
                .as_ref()
                .map(|process| (process.identity, process.quorum.is_some()))
        };
        let is_cut = self.network.is_cut(from, to);
        let (ours, theirs) = match (identity(from), identity(to)) {
            _ if is_cut && !self.network.rejects => return,
            (Some((ours, _)), Some((theirs, true))) if !is_cut => (ours, theirs),
            (_, Some((_, false))) => return,
            _ => return self.notify(from, (dialler, node), ConnectionEvent::Refused, effects),
        };
        if AdmissionControl::check(&ours, &theirs, Some(node)).is_err() {
            return;
        }
        self.network.connections += 1;
        let (id, arrived) = (
            self.network.connections,
            *self.network.waiting.entry((dialler, theirs.incarnation)).or_insert(now),
        );
        for (side, other, peer) in [(to, from, ours), (from, to, theirs)] {
            let Some(process) = &mut self.machines[side].process else { return };
            match process.admission.admit(id, &peer, arrived) {
                AdmissionDecision::Admit { evict } => {
                    self.network.evict(&evict);
                    continue;
                }
                AdmissionDecision::Wait => {}
                AdmissionDecision::Reject { conflict, .. } => {
                    self.network.waiting.remove(&(dialler, theirs.incarnation));
                    effects.exits.extend(self.is_fatal(other, conflict).then_some(other));
                }
            }
            return self.machines[to]
                .process
                .iter_mut()
                .for_each(|process| process.admission.on_closed(ours.node_id, id));
        }
        self.network.waiting.remove(&(dialler, theirs.incarnation));
        self.network.links.insert(
            (dialler, node),
            Link {
                id,
                dialler: ours.node_id,
                acceptor: theirs.incarnation,
                machine: to,
                heard_ms: now,
                is_evicted: false,
            },
        );
        for machine in [from, to] {
            self.machines[machine].update_addresses();
        }
        self.notify(from, (dialler, node), ConnectionEvent::Connected, effects);
    }

    fn is_fatal(&self, machine: MachineId, conflict: Conflict) -> bool {
        let machine = &self.machines[machine];
        let epoch = machine.process.as_ref().and_then(|process| process.quorum.as_ref()?.broker_epoch());
        conflict.is_fatal(epoch, machine.volume.role == Role::Standalone)
    }
}

impl World {
    /// Maintains the connections, and kills the processes whose disk has stopped.
    pub async fn run_network(self) {
        loop {
            sleep_ms(TICK_MS).await;
            let stopped: Vec<_> = self
                .state()
                .machines
                .iter()
                .enumerate()
                .filter(|(_, machine)| machine.volume.disk.is_stopped())
                .map(|(id, _)| id)
                .collect();
            for machine in stopped {
                self.kill(machine, self.pick(&[Crash::PowerLoss, Crash::KillUnflushed]));
            }
            let effects = self.state().tick(self.now());
            for (machine, node, event) in effects.events {
                let quorum = self.state().quorum(machine);
                quorum.inspect(|quorum| quorum.on_peer(node, event));
            }
            for machine in effects.exits {
                self.log(format_args!("the process on machine {machine} is rejected as a duplicate"));
                self.kill(machine, Crash::Kill);
            }
        }
    }

    /// Delivers a frame over the connection `id` of `key`. Never completes if the frame is lost.
    async fn carry(
        &self,
        key: (Uuid, NodeId),
        id: PeerConnectionId,
        is_response: bool,
    ) -> Result<(), CallError> {
        let (delay_ms, loss_percent) = {
            let network = &self.state().network;
            (network.delay_ms, network.loss_percent)
        };
        sleep_ms(self.within(0..delay_ms + 2)).await;
        let is_lost = self.chance(loss_percent);
        loop {
            let arrives = {
                let mut state = self.state();
                let link =
                    state.network.links.get(&key).filter(|link| link.id == id && !link.is_evicted).copied();
                let (Some(link), Some((from, _))) = (link, state.process(key.0)) else {
                    return Err(CallError::Disconnected {
                        node: key.1,
                        problem: "the connection broke".to_owned(),
                    });
                };
                let is_dropped = is_response && state.network.cuts.contains(&(link.machine, from));
                !is_lost
                    && !is_dropped
                    && !state.network.is_cut(from, link.machine)
                    && state.process(link.acceptor).is_some()
            };
            if arrives {
                return Ok(());
            }
            // As with TCP, the frame arrives late if the partition heals in time.
            sleep_ms(4 * TICK_MS).await;
        }
    }

    async fn exchange(self, key: (Uuid, NodeId), kind: u8, payload: Bytes) -> Result<Bytes, CallError> {
        let disconnected =
            || CallError::Disconnected { node: key.1, problem: "there is no connection".to_owned() };
        let link = self.state().network.links.get(&key).copied().ok_or_else(disconnected)?;
        self.carry(key, link.id, false).await?;
        let (quorum, sender) = {
            let mut state = self.state();
            let sender = state.process(key.0).ok_or_else(disconnected)?.1.identity;
            let (_, receiver) = state.process(link.acceptor).ok_or_else(disconnected)?;
            let (quorum, cluster, is_stale) = (
                receiver.quorum.clone(),
                receiver.identity.cluster_id,
                receiver.replaced.contains(&sender.incarnation),
            );
            state.checker.on_frame(&sender, (key.1, cluster), is_stale, kind, &payload);
            (quorum.ok_or_else(disconnected)?, sender)
        };
        // The receiver continues if the caller gives up.
        let response = tokio::spawn(quorum.handle(sender.node_id, kind, payload));
        let broken = async {
            while self.state().network.links.get(&key).is_some_and(|now| now.id == link.id) {
                sleep_ms(4 * TICK_MS).await;
            }
        };
        let response = tokio::select! {
            response = response => response.map_err(|_| disconnected())?,
            () = broken => return Err(disconnected()),
        };
        self.carry(key, link.id, true).await?;
        response.map_err(|problem| CallError::Refused { node: key.1, problem })
    }
}

/// The network, as one process sees it.
pub struct Socket {
    pub world: World,
    pub incarnation: Uuid,
}

impl Transport for Socket {
    fn call(
        &self,
        to: NodeId,
        kind: u8,
        payload: Bytes,
        timeout: Duration,
    ) -> BoxFuture<Result<Bytes, CallError>> {
        let exchange = self.world.clone().exchange((self.incarnation, to), kind, payload);
        let waited_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        Box::pin(async move {
            tokio::time::timeout(timeout, exchange)
                .await
                .unwrap_or(Err(CallError::TimedOut { node: to, waited_ms }))
        })
    }
}
