//! A node's process: what the crates `node` and `broker` do around a [`Quorum`], and a client that uses it.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::{NodeId, Uuid};
use chronik_identity::{AddressBook, AddressConfig, AdmissionControl};
use chronik_meta::{Command, Endpoint, Image, feature_endpoints};
use chronik_quorum::{Quorum, QuorumDataDir, QuorumMode, QuorumOptions, RegistrationOptions, Restart};
use chronik_simulated_disk::Crash;
use chronik_simulation_host::reach::reach;
use chronik_simulation_host::trace::fail;
use tokio::task::JoinSet;

use crate::network::Socket;
use crate::world::{Machine, MachineId, Peers, Role, World, sleep_ms};

/// As in the `peer` crate: an incumbent counts as alive if it sends data this long after a newcomer has arrived.
const CONFIRM_MS: u64 = 1500;

pub struct Process {
    pub identity: chronik_identity::Process,
    /// `None` during startup.
    pub quorum: Option<Quorum>,
    pub image: Arc<Image>,
    pub admission: AdmissionControl,
    pub book: AddressBook,
    /// The addresses that it was started with.
    pub known: Peers,
    /// The incarnations that its image has replaced by later registrations.
    pub replaced: BTreeSet<Uuid>,
    /// Whether it has begun a controlled shutdown.
    pub is_stopping: bool,
    is_restarting: bool,
    tasks: JoinSet<()>,
}

/// Returns the startup mode, as `node/src/membership.rs` chooses it, and the known addresses.
fn mode_of(machine: &Machine) -> (QuorumMode, Peers) {
    let saved = machine.volume.saved_peers.clone();
    match machine.volume.role {
        Role::Observer => {
            let sources = saved.iter().map(|(id, _)| *id).filter(|id| *id != machine.node).collect();
            (QuorumMode::Observer { sources }, saved)
        }
        _ if !machine.peers.is_empty() => {
            (QuorumMode::Raft { voters: machine.peers.clone() }, machine.peers.clone())
        }
        Role::Voter => (QuorumMode::Raft { voters: saved.clone() }, saved),
        Role::Standalone => (QuorumMode::Single, Vec::new()),
    }
}

fn registrations(image: &Image) -> Vec<chronik_identity::NodeRegistration> {
    let registration = |broker: &Arc<chronik_meta::Broker>| chronik_identity::NodeRegistration {
        node_id: broker.id,
        incarnation: broker.incarnation,
        directory: broker.directory,
        epoch: broker.epoch,
        address: broker.endpoint("INTERNAL").map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port)),
    };
    image.brokers().map(registration).collect()
}

impl Machine {
    /// Updates the address book from the image and the connections.
    pub fn update_addresses(&mut self) {
        let Some(process) = &mut self.process else { return };
        if let Some(record) =
            process.book.update(&registrations(&process.image), &process.admission.connected_as_registered())
        {
            self.volume.addresses = record.clone();
        }
    }
}

impl World {
    /// Starts the node of a machine, unless it is running.
    pub fn start(&self, id: MachineId) {
        if self.with(id, |machine| machine.process.is_some()) {
            return;
        }
        let (incarnation, QuorumDataDir { host, path, durable }) = (self.uuid(), self.data_dir(id));
        let mut state = self.state();
        let machine = &mut state.machines[id];
        let ((mode, known), node_id, directory) = (mode_of(machine), machine.node, machine.volume.directory);
        self.log(format_args!("node {node_id} starts on machine {id} as {mode:?}"));
        if matches!(mode, QuorumMode::Raft { .. }) && machine.volume.role != Role::Voter {
            machine.volume.role = Role::Voter;
        }
        let host_name = machine.address.trim_end_matches(":9092").to_owned();
        let internal = Endpoint { listener: "INTERNAL".to_owned(), host: host_name, port: 9092 };
        let endpoints = [internal].into_iter().chain(feature_endpoints()).collect();
        let configured = AddressConfig {
            node_id,
            incarnation,
            address: machine.address.clone(),
            peers: machine.peers.iter().cloned().collect(),
            seeds: Vec::new(),
            is_standalone: mode == QuorumMode::Single,
        };
        let (on_change, on_restart) = (self.clone(), self.clone());
        let options = QuorumOptions {
            data_dir: path,
            host,
            replicate_everything: mode == QuorumMode::Single,
            mode,
            registration: RegistrationOptions {
                node_id,
                keeps_id: true,
                rack: None,
                endpoints,
                incarnation,
                directory,
            },
            cluster_id: machine.volume.cluster_id,
            new_cluster_id: self.uuid(),
            transport: Some(Arc::new(Socket { world: self.clone(), incarnation })),
            clock: Arc::new(self.clone()),
            durable,
            timing: Default::default(),
            raft: Default::default(),
            ready: true,
            rebalance_leaders: true,
            manual_feature_upgrades: false,
            on_change: Box::new(move |change| on_change.on_image(incarnation, change.after)),
            on_restart: Box::new(move |how| on_restart.on_restart(incarnation, how)),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(self.clone().run(incarnation, options));
        let cluster_id = machine.volume.cluster_id.unwrap_or(Uuid::ZERO);
        machine.has_power = true;
        machine.process = Some(Process {
            identity: chronik_identity::Process { cluster_id, node_id, directory, incarnation },
            quorum: None,
            image: Arc::default(),
            admission: AdmissionControl::new(CONFIRM_MS),
            book: AddressBook::new(configured, machine.volume.addresses.clone()),
            known,
            replaced: BTreeSet::new(),
            is_stopping: false,
            is_restarting: false,
            tasks,
        });
    }

    async fn run(self, incarnation: Uuid, options: QuorumOptions) {
        let node = options.registration.node_id;
        let quorum = match Quorum::start(options).await {
            Ok(quorum) => quorum,
            Err(error) => {
                let mut state = self.state();
                if state.process(incarnation).is_some() {
                    fail(format_args!("node {node} failed to start: {error}"));
                }
                return;
            }
        };
        self.on_image(incarnation, &quorum.image());
        let is_alive = self
            .state()
            .process(incarnation)
            .map(|(_, process)| process.quorum = Some(quorum.clone()))
            .is_some();
        if !is_alive {
            return quorum.close().await;
        }
        let repair = async {
            quorum.must_distrust_replicas().await;
            reach("a node discards its metadata");
            quorum.replicas_distrusted();
        };
        tokio::join!(repair, self.use_quorum(incarnation, node, &quorum));
    }

    /// The client: creates topics, and checks that a read after a barrier sees those that were acknowledged.
    async fn use_quorum(&self, incarnation: Uuid, node: NodeId, quorum: &Quorum) {
        loop {
            sleep_ms(self.within(20..1500)).await;
            if self.state().checker.is_quiet {
                continue;
            }
            let id = self.uuid();
            let create = Command::CreateTopic {
                name: format!("t{id}").replace('_', "-"),
                id,
                created: 0,
                assignments: vec![vec![node]],
                configs: Default::default(),
            };
            let required = self.state().checker.required();
            let is_read = self.chance(40);
            let is_done = if is_read {
                quorum.catch_up().await.is_ok()
            } else {
                quorum.commit(vec![create]).await.iter().all(Result::is_ok)
            };
            let (image, mut state) = (quorum.image(), self.state());
            let Some((machine, _)) = state.process(incarnation).filter(|_| is_done) else { continue };
            match (state.machines[machine].is_copy, is_read) {
                (true, _) => drop(state.checker.of_copies.insert(id)),
                (false, true) => state.checker.on_read(node, &image, &required),
                (false, false) => state.checker.on_acknowledged(node, id, &image),
            }
        }
    }

    fn on_image(&self, incarnation: Uuid, image: &Arc<Image>) {
        let mut state = self.state();
        let Some((id, process)) = state.process(incarnation) else { return };
        for old in process.image.brokers() {
            match image.broker(old.id) {
                Some(new) if new.incarnation != old.incarnation && new.epoch > old.epoch => {
                    process.replaced.insert(old.incarnation)
                }
                _ => false,
            };
        }
        process.replaced.retain(|old| image.brokers().all(|broker| broker.incarnation != *old));
        process.image = Arc::clone(image);
        let evicted = process.admission.on_image(&registrations(image));
        let cluster_id = Some(image.cluster_id()).filter(|id| !id.is_zero());
        process.identity.cluster_id = cluster_id.unwrap_or(process.identity.cluster_id);
        state.network.evict(&evicted);
        let machine = &mut state.machines[id];
        machine.volume.cluster_id = cluster_id.or(machine.volume.cluster_id);
        machine.update_addresses();
        let (node, is_copy) = (machine.node, machine.is_copy);
        if !is_copy {
            state.checker.on_image(node, image);
        }
    }

    fn on_restart(&self, incarnation: Uuid, how: Restart) {
        let mut state = self.state();
        let Some((id, process)) = state.process(incarnation) else { return };
        if std::mem::replace(&mut process.is_restarting, true) {
            return;
        }
        let machine = &mut state.machines[id];
        self.log(format_args!("node {} restarts: {how:?}", machine.node));
        match how {
            Restart::Vote { voters } => {
                (machine.volume.role, machine.volume.saved_peers) = (Role::Voter, voters)
            }
            Restart::Observe { sources } => {
                (machine.volume.role, machine.volume.saved_peers) = (Role::Observer, sources)
            }
            Restart::Rejoin | Restart::Follow(_) => {}
        }
        let world = self.clone();
        tokio::spawn(async move {
            if world.shut_down(incarnation).await {
                world.start(id);
            }
        });
    }

    /// Shuts a process down cleanly. Returns false if it has already exited.
    pub async fn shut_down(&self, incarnation: Uuid) -> bool {
        let quorum = self.state().process(incarnation).and_then(|(_, process)| {
            process.is_stopping = true;
            process.quorum.clone()
        });
        if let Some(quorum) = quorum {
            quorum.begin_shutdown().await;
            quorum.close().await;
        }
        let machine = self.state().process(incarnation).map(|(machine, _)| machine);
        machine.inspect(|machine| self.kill(*machine, Crash::KillUnflushed)).is_some()
    }

    /// Kills the process of a machine, if there is one.
    pub fn kill(&self, id: MachineId, how: Crash) {
        let process = self.with(id, |machine| {
            machine.volume.disk = machine.volume.disk.crash(how);
            machine.has_power = how != Crash::PowerLoss;
            machine.process.take()
        });
        let Some(mut process) = process else { return };
        self.log(format_args!("node {} on machine {id} exits: {how:?}", process.identity.node_id));
        // A startup in progress closes its own quorum.
        let Some(quorum) = process.quorum.take() else { return process.tasks.detach_all() };
        tokio::spawn(async move { quorum.close().await });
    }
}
