//! The scenario of a seed. A cluster starts and goes through episodes, each with faults and one operator action. Then
//! the faults end, and the cluster must converge.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::NodeId;
use chronik_meta::Image;
use chronik_quorum::Quorum;
use chronik_simulated_disk::Crash;
use chronik_simulation_host::trace::fail;

use crate::world::{MachineId, Role, World, sleep_ms};

const EPISODES: usize = 2;

/// The time that a cluster without faults has to converge.
const CONVERGE_MS: u64 = 40_000;

/// The cluster, as its operator knows it.
pub struct Cluster {
    pub world: World,
    pub voters: Vec<MachineId>,
    pub observers: Vec<MachineId>,
    /// The only voter is standalone.
    pub is_standalone: bool,
}

/// Runs a seed, and returns its summary.
pub async fn run(seed: u64) -> String {
    let world = World::new(seed);
    tokio::spawn(world.clone().run_network());
    let mut cluster = Cluster::start(&world).await;
    for _ in 0..EPISODES {
        cluster.act().await;
        cluster.converge().await;
    }
    format!("{} acknowledgements", world.state().checker.acknowledged)
}

impl Cluster {
    async fn start(world: &World) -> Self {
        let (voters, observers) =
            world.pick(&[(3, 0), (3, 0), (3, 1), (3, 1), (5, 0), (2, 1), (1, 2), (1, 2), (1, 0)]);
        let role = if voters == 1 { Role::Standalone } else { Role::Voter };
        let voters: Vec<_> =
            (1..=voters).map(|node| world.add_machine(node, world.empty_volume(role), false)).collect();
        let mut cluster =
            Self { world: world.clone(), is_standalone: voters.len() == 1, voters, observers: Vec::new() };
        cluster.set_peers(&cluster.voters);
        for machine in world.shuffled(cluster.voters.clone()) {
            world.start(machine);
            sleep_ms(world.within(0..300)).await;
        }
        if world.chance(30) {
            cluster.faults(2).await;
        }
        cluster.converge().await;
        for _ in 0..observers {
            let machine = cluster.new_machine(Role::Observer);
            cluster.observers.push(machine);
        }
        cluster.converge().await;
        cluster
    }

    pub fn members(&self) -> Vec<MachineId> {
        [&self.voters[..], &self.observers].concat()
    }

    pub fn node(&self, machine: MachineId) -> NodeId {
        self.world.with(machine, |machine| machine.node)
    }

    pub fn quorum(&self, machine: MachineId) -> Option<Quorum> {
        self.world.state().quorum(machine)
    }

    /// Sets `peers` on these machines to the voters.
    pub fn set_peers(&self, machines: &[MachineId]) {
        let peers = if self.is_standalone { Vec::new() } else { self.world.peers_of(&self.voters) };
        machines
            .iter()
            .for_each(|machine| self.world.with(*machine, |machine| machine.peers.clone_from(&peers)));
    }

    /// Adds a machine with the next node id.
    pub fn new_machine(&self, role: Role) -> MachineId {
        let node = self.members().into_iter().map(|machine| self.node(machine)).max().unwrap_or(0) + 1;
        let machine = self.world.add_machine(node, self.world.empty_volume(role), false);
        self.wipe(machine, role);
        machine
    }

    /// Gives a stopped machine an empty disk. An observer then counts as newly joined.
    pub fn wipe(&self, machine: MachineId, role: Role) {
        let mut volume = self.world.empty_volume(role);
        if role == Role::Observer {
            (volume.cluster_id, volume.saved_peers) = (self.world.state().checker.cluster_id, Vec::new());
            volume.saved_peers = self.world.peers_of(&self.voters);
        }
        self.world.with(machine, |machine| machine.volume = volume);
    }

    /// Injects up to `most` random faults and repairs, with pauses. None of them may lose data.
    pub async fn faults(&self, most: u64) {
        let world = &self.world;
        for _ in 0..world.within(1..most + 1) {
            let members = self.members();
            let leader = members
                .iter()
                .copied()
                .find(|machine| self.quorum(*machine).is_some_and(|quorum| quorum.is_leader()));
            let victim = leader.filter(|_| world.chance(40)).unwrap_or_else(|| world.pick(&members));
            self.fault(victim, &members);
            sleep_ms(if world.chance(30) { world.within(0..60) } else { world.within(0..2500) }).await;
        }
    }

    fn fault(&self, victim: MachineId, members: &[MachineId]) {
        let world = &self.world;
        let others = || members.iter().copied().filter(move |other| *other != victim);
        let what = world.within(0..13);
        world.log(format_args!("fault {what} on node {}", self.node(victim)));
        match what {
            0 => world.kill(victim, Crash::KillUnflushed),
            1 => world.kill(victim, Crash::PowerLoss),
            // The run ends in the middle of a write.
            2 => world.with(victim, |machine| machine.volume.disk.stop_after(world.within(0..12))),
            3 => {
                let mut state = world.state();
                state.network.cuts.extend(others().flat_map(|other| [(victim, other), (other, victim)]));
                state.network.rejects = world.chance(40);
            }
            4 => world
                .state()
                .network
                .cuts
                .extend(others().filter(|_| world.chance(50)).map(|other| (victim, other))),
            5 => {
                let mut state = world.state();
                state.network.cuts.extend(others().map(|other| (other, victim)));
                state.network.is_deaf = true;
            }
            6 => world.state().network.loss_percent = world.within(1..25),
            7 => world.state().network.delay_ms = world.within(5..200),
            8 => world.with(victim, |machine| machine.disk_delay_ms = world.within(10..250)),
            9 => {
                let (world, incarnation) = (
                    world.clone(),
                    world.with(victim, |machine| Some(machine.process.as_ref()?.identity.incarnation)),
                );
                tokio::spawn(async move { world.shut_down(incarnation?).await.then_some(()) });
            }
            10 => {
                members.iter().for_each(|machine| world.kill(*machine, Crash::PowerLoss));
                members.iter().filter(|_| world.chance(70)).for_each(|machine| world.start(*machine));
            }
            11 => members.iter().for_each(|machine| world.start(*machine)),
            _ => world.state().network.heal(),
        }
    }

    /// Ends all faults.
    pub fn heal(&self) {
        self.world.state().network.heal();
        for machine in self.members() {
            self.world.with(machine, |machine| {
                machine.disk_delay_ms = 2;
                if !machine.volume.disk.is_stopped() {
                    machine.volume.disk.stop_after(u64::from(u32::MAX));
                }
            });
            self.world.start(machine);
        }
    }

    /// Ends all faults, and waits until all nodes serve and agree on the voters and the image.
    pub async fn converge(&self) {
        let (world, deadline) = (&self.world, self.world.now() + CONVERGE_MS);
        world.log(format_args!("the faults end"));
        world.state().checker.is_quiet = true;
        let (image, required) = loop {
            self.heal();
            sleep_ms(200).await;
            let required = world.state().checker.required();
            match self.agreement(&self.members(), &self.voters).await {
                Ok(image) => break (image, required),
                Err(why) if world.now() >= deadline => {
                    for quorum in self.members().into_iter().filter_map(|machine| self.quorum(machine)) {
                        world.log(format_args!("{:?}", quorum.status()));
                    }
                    fail(format_args!("the cluster does not converge: {why}"));
                }
                Err(_) => {}
            }
        };
        let mut state = world.state();
        state.checker.on_converged(&image, &required);
        state.checker.is_quiet = false;
    }

    /// Returns the current image if these machines form one healthy cluster with these voters, or else the reason.
    pub async fn agreement(&self, members: &[MachineId], voters: &[MachineId]) -> Result<Arc<Image>, String> {
        let voters: BTreeSet<NodeId> = voters.iter().map(|machine| self.node(*machine)).collect();
        let (mut first, mut leader) = (None, None);
        for machine in members {
            let node = self.node(*machine);
            let Some(quorum) = self.quorum(*machine) else {
                return Err(format!("node {node} is not running"));
            };
            if self
                .world
                .with(*machine, |machine| machine.process.as_ref().is_some_and(|one| one.is_stopping))
            {
                return Err(format!("node {node} is shutting down"));
            }
            let (status, image) = (quorum.status(), quorum.image());
            let is_changing = status.raft.is_some_and(|raft| raft.is_changing);
            let is_observer = status.role == chronik_quorum::QuorumRole::Observer;
            let why = match quorum.not_ready() {
                Some(why) => why,
                None if is_changing
                    || status.voters.iter().map(|voter| voter.node).collect::<BTreeSet<_>>() != voters =>
                {
                    format!("its voters are {:?}", status.voters)
                }
                None if is_observer == voters.contains(&node) => format!("its role is {:?}", status.role),
                None if status.leader.is_none() || *leader.get_or_insert(status.leader) != status.leader => {
                    format!("its leader is {:?}", status.leader)
                }
                None if *first.get_or_insert_with(|| image.clone()) != image => {
                    "its image differs".to_owned()
                }
                None => continue,
            };
            return Err(format!("node {node}: {why}"));
        }
        let quorum = members.last().and_then(|machine| self.quorum(*machine)).ok_or("no node is running")?;
        quorum.catch_up().await.map(|()| quorum.image()).map_err(|error| error.to_string())
    }
}
