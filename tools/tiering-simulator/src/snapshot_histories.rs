//! Random histories of a compacted partition. Each committed snapshot must replay to the state of the full log.

use super::*;

const EVENTS: usize = 150;

pub async fn simulate(seed: u64) {
    let simulation = Simulation::new(seed);
    simulation.model.lock().fault_percent = fault_percent(seed, [0, 3, 10]);
    *simulation.policy.lock() = TieringPolicy { is_compacted: true, segment_bytes: 300, ..KEEP };
    let transactional_percent = [0, 25][seed as usize % 2];
    let state = ClusterState { transactional_percent, ..ClusterState::default() };
    let cluster = KeyedCluster::new(&simulation, CLUSTER, state);
    cluster.elect();
    for _ in 0..EVENTS {
        if simulation.below(100) < 3 {
            cluster.elect_uncleanly();
        }
        cluster.advance().await;
    }
    cluster.finish().await;
}
