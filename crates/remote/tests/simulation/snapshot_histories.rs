//! Random histories of a compacted partition. Each committed snapshot must replay to the state of the full log.

use super::*;

const SEEDS: u64 = 16;
const EVENTS: usize = 150;

async fn simulate(seed: u64) {
    let simulation = Simulation::new(seed);
    simulation.model.lock().fault_percent = [0, 3, 10][seed as usize % 3];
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

#[test]
fn a_snapshot_replays_to_the_state_of_the_full_log() {
    seeds::check(SEEDS, simulate);
}

#[test]
fn the_default_seeds_catch_mutants_in_callers_and_in_the_crate() {
    seeds::check_mutants(&Mutant::OF_SNAPSHOTS, SEEDS, simulate);
}
