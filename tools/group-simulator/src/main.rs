//! A deterministic simulation of one consumer, share or Streams group per seed.
//!
//! The group coordinator and the share-partitions run unchanged. Replication, which the cluster simulation covers, is
//! reduced to its outcomes: a write commits, fails, or times out and commits later, and a failover keeps any prefix of
//! the uncommitted writes. Replaced coordinators and partition leaders keep serving for a while.
//!
//! Times are in milliseconds.

mod checks;
mod classic;
mod coordinator;
mod distributions;
mod member;
mod metadata;
mod records;
mod shares;
mod world;

use std::process::ExitCode;

use chronik_simulation_host::runner::{SeedArguments, Simulator};
use clap::Parser;

use crate::world::GroupWorld;

/// Runs consumer, share and Streams groups in a deterministic simulation.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    seeds: SeedArguments,
}

fn main() -> ExitCode {
    let simulator = Simulator { required_marks: include_str!("../marks.txt"), ..Simulator::default() };
    simulator.run(&Arguments::parse().seeds, |seed| {
        let mut world = GroupWorld::new(seed);
        world.run();
        let GroupWorld { acknowledged, reads, failovers, .. } = world;
        format!("{acknowledged} acknowledgements, {reads} reads, {failovers} failovers")
    })
}
