//! The cluster recovers from faults, isolates a single one, and reports it.

use chronik_base::NodeId;
use chronik_broker::Broker;
use chronik_records::BatchOptions;
use chronik_simulated_disk::Crash;
use chronik_status::Severity;

use crate::checks::quarantine::discard_strays;
use crate::clients::connection::{Destination, SimulatedClient};
use crate::clients::producer::PendingBatch;
use crate::host::disk::Volume;
use crate::host::time::{after_ms, now_us, sleep_ms};
use crate::host::trace::{ensure, note};
use crate::plan::{IO_TIMEOUT_MS, Topic};
use crate::world::{World, eventually};

/// The time for noticing a fault, an election of the metadata leader, and one of the partitions' leaders.
const FAILOVER_MS: u64 = IO_TIMEOUT_MS + 3_000;
/// How long a fault must last for [`check_isolation`].
pub const ISOLATION_MS: u64 = FAILOVER_MS + 4_000;

fn problems(broker: &Broker) -> Vec<String> {
    let problems = broker.cluster_status().find_problems().into_iter();
    problems.filter(|problem| problem.severity != Severity::Notice).map(|problem| problem.what).collect()
}

/// Starts all nodes, and waits until none reports a problem and all replicas are in sync.
pub async fn wait_until_healthy(world: &'static World) {
    eventually(90_000, async || {
        for machine in &world.machines {
            // A disk that hangs at the end of a move leaves it unknown where the replica is.
            let is_undecided = |problem: &String| problem.contains("log-dirs.txt: timed out");
            if machine.inspect(problems).is_some_and(|problems| problems.iter().any(is_undecided)) {
                machine.kill(Crash::Kill);
            }
            machine.start().await;
            discard_strays(world, machine);
        }
        let image = world.image();
        for machine in &world.machines {
            let found = machine.inspect(|broker| (problems(broker), broker.quorum().image().offset()));
            let (problems, offset) = found.ok_or(format!("node {} is not serving", machine.id))?;
            if !problems.is_empty() || offset < image.offset() {
                return Err(format!("node {} is unhealthy or behind: {problems:?}", machine.id));
            }
            machine.cluster_id.set(Some(image.cluster_id()));
        }
        let mut states =
            image.topics().flat_map(|topic| topic.partitions.iter().map(move |state| (&topic.name, state)));
        let unsettled =
            states.find(|(_, (_, state))| state.is_reassigned() || state.isr.len() < state.replicas.len());
        unsettled.map_or(Ok(()), |state| Err(format!("the status is healthy, but not {state:?}")))
    })
    .await;
    note("the cluster is healthy");
}

/// With one faulty node or disk, no other node is fenced, and writes succeed after a bound.
pub async fn check_isolation(world: &'static World, faulty: NodeId) {
    let end_us = after_ms(ISOLATION_MS);
    let fencing = async {
        while now_us() < end_us {
            let fenced = world
                .image()
                .brokers()
                .find(|broker| broker.fenced && broker.id != faulty)
                .map(|broker| broker.id);
            ensure!(fenced.is_none(), "a fault of node {faulty} gets node {fenced:?} fenced");
            sleep_ms(20).await;
        }
    };
    let writes = async {
        sleep_ms(FAILOVER_MS).await;
        let mut client = SimulatedClient::new(world);
        for partition in Topic::Events.partitions() {
            // The write may meet a preferred leader election.
            eventually(1_500, async || {
                let (batch, state) = (
                    PendingBatch::new(world, partition, BatchOptions::default(), None),
                    world.state_of(partition),
                );
                let sent = batch.send_once(&mut client, Destination::Node(state.leader.max(1))).await;
                sent.map_err(|error| {
                    format!(
                        "a fault of node {faulty} still fails writes to {partition}: {error:?}, {state:?}"
                    )
                })
            })
            .await;
        }
    };
    tokio::join!(fencing, writes);
}

/// Within a bound after a disk fails an operation, the node's status names its storage as faulty.
pub async fn check_reporting(world: &'static World, node: NodeId, volume: &Volume) {
    const BOUND_MS: u64 = IO_TIMEOUT_MS + 1_000;
    let last_us = after_ms(ISOLATION_MS - BOUND_MS - 500);
    volume.state.lock().first_failure_us = None;
    while volume.state.lock().first_failure_us.is_none() {
        if now_us() > last_us {
            return;
        }
        sleep_ms(100).await;
    }
    let is_named = |broker: &Broker| {
        let storage = broker.cluster_status().storage;
        let is_listed =
            storage.directories.iter().any(|dir| volume.root == dir.path && dir.problem.is_some());
        (is_listed || storage.remedy.is_some() || !storage.damaged.is_empty()) && !problems(broker).is_empty()
    };
    eventually(BOUND_MS, async || match world.machine(node).inspect(is_named) {
        Some(true) => Ok(()),
        _ => Err(format!("the status of node {node} does not name the failing {}", volume.root.display())),
    })
    .await;
}
