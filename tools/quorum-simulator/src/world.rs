//! The state of a run: machines with their volumes and processes, the network, and the checker.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{Clock, NodeId, Random, Timestamp, Uuid};
use chronik_identity::AddressRecord;
use chronik_quorum::{Host, Quorum, QuorumDataDir};
use chronik_simulated_disk::{Crash, SimulatedDisk};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};

use crate::checker::Checker;
use crate::network::Network;
use crate::process::Process;

pub async fn sleep_ms(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

/// An index into [`State::machines`].
pub type MachineId = usize;

/// Nodes with their addresses.
pub type Peers = Vec<(NodeId, String)>;

/// The role in `node.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Standalone,
    Voter,
    Observer,
}

/// A data directory. The fields other than the disk model the files of the `node` crate.
#[derive(Clone)]
pub struct Volume {
    pub disk: SimulatedDisk,
    pub directory: Uuid,
    pub cluster_id: Option<Uuid>,
    pub role: Role,
    pub saved_peers: Peers,
    pub addresses: AddressRecord,
}

impl Volume {
    /// Returns a snapshot, equivalent to the disk after a power loss.
    pub fn snapshot(&self) -> Self {
        Self { disk: self.disk.copy(Crash::PowerLoss), ..self.clone() }
    }
}

pub struct Machine {
    pub node: NodeId,
    pub address: String,
    /// The setting `peers`.
    pub peers: Peers,
    pub volume: Volume,
    pub process: Option<Process>,
    /// Without power its address doesn't even refuse connections.
    pub has_power: bool,
    /// Whether it belongs to a restore rehearsal, or runs a second process with a node's id.
    pub is_copy: bool,
    /// The maximum disk latency.
    pub disk_delay_ms: u64,
}

pub struct State {
    pub machines: Vec<Machine>,
    pub network: Network,
    pub checker: Checker,
}

impl State {
    /// Returns the running process with this incarnation. A process exits when its disk stops.
    pub fn process(&mut self, incarnation: Uuid) -> Option<(MachineId, &mut Process)> {
        let alive =
            self.machines.iter_mut().enumerate().filter(|(_, machine)| !machine.volume.disk.is_stopped());
        alive
            .filter_map(|(id, machine)| Some((id, machine.process.as_mut()?)))
            .find(|(_, process)| process.identity.incarnation == incarnation)
    }

    pub fn quorum(&self, machine: MachineId) -> Option<Quorum> {
        self.machines[machine].process.as_ref()?.quorum.clone()
    }
}

/// A simulation run. Code that holds the state lock never calls a [`Quorum`] in a way that can call back.
#[derive(Clone)]
pub struct World {
    state: Arc<Mutex<State>>,
    random: Arc<Mutex<Random>>,
    start: Instant,
}

impl Clock for World {
    fn wall_ms(&self) -> Timestamp {
        1_800_000_000_000 + self.now().cast_signed()
    }

    fn monotonic_ms(&self) -> u64 {
        self.now()
    }
}

impl World {
    pub fn new(seed: u64) -> Self {
        let state = State { machines: Vec::new(), network: Network::default(), checker: Checker::default() };
        Self {
            state: Arc::new(Mutex::new(state)),
            random: Arc::new(Mutex::new(Random::new(seed))),
            start: Instant::now(),
        }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub fn log(&self, event: std::fmt::Arguments<'_>) {
        chronik_simulation_host::trace::note(event);
    }

    fn next(&self) -> u64 {
        self.random.lock().u64()
    }

    pub fn within(&self, range: Range<u64>) -> u64 {
        self.random.lock().within(range)
    }

    pub fn chance(&self, percent: u64) -> bool {
        self.within(0..100) < percent
    }

    /// Returns one of `items`, which must not be empty.
    pub fn pick<T: Clone>(&self, items: &[T]) -> T {
        items[self.within(0..items.len() as u64) as usize].clone()
    }

    pub fn shuffled<T>(&self, items: Vec<T>) -> Vec<T> {
        items.into_iter().map(|item| (self.next(), item)).collect::<BTreeMap<_, _>>().into_values().collect()
    }

    pub fn uuid(&self) -> Uuid {
        Uuid((u128::from(self.next()) << 64 | u128::from(self.next())).to_le_bytes())
    }

    pub fn new_address(&self) -> String {
        format!("host-{:x}:9092", self.next() >> 32)
    }

    pub fn empty_volume(&self, role: Role) -> Volume {
        let (disk, directory) = (SimulatedDisk::new(self.next() | 1), self.uuid());
        disk.journal();
        Volume {
            disk,
            directory,
            cluster_id: None,
            role,
            saved_peers: Vec::new(),
            addresses: AddressRecord::default(),
        }
    }

    pub fn add_machine(&self, node: NodeId, volume: Volume, is_copy: bool) -> MachineId {
        let (address, mut state) = (self.new_address(), self.state());
        state.machines.push(Machine {
            node,
            address,
            peers: Vec::new(),
            volume,
            process: None,
            has_power: true,
            is_copy,
            disk_delay_ms: 2,
        });
        state.machines.len() - 1
    }

    pub fn with<T>(&self, machine: MachineId, change: impl FnOnce(&mut Machine) -> T) -> T {
        change(&mut self.state().machines[machine])
    }

    /// Returns the nodes on these machines, with their addresses.
    pub fn peers_of(&self, machines: &[MachineId]) -> Peers {
        machines
            .iter()
            .map(|machine| self.with(*machine, |machine| (machine.node, machine.address.clone())))
            .collect()
    }

    /// Returns a machine's data directory. Its disk operations take a random time.
    pub fn data_dir(&self, machine: MachineId) -> QuorumDataDir {
        let (world, disk) = (self.clone(), self.with(machine, |machine| machine.volume.disk.clone()));
        let scheduler = move |job: Box<dyn FnOnce() + Send>| {
            let world = world.clone();
            // When the runtime shuts down, dropped tasks may still queue work.
            if let Ok(runtime) = tokio::runtime::Handle::try_current() {
                runtime.spawn(async move {
                    let most = world.state().machines.get(machine).map_or(0, |machine| machine.disk_delay_ms);
                    sleep_ms(world.within(0..most + 1)).await;
                    job();
                });
            }
        };
        QuorumDataDir {
            host: Host::simulated(Arc::new(disk), Arc::new(scheduler)),
            path: PathBuf::from("/data"),
            durable: true,
        }
    }
}
