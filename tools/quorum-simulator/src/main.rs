//! The real metadata quorum (openraft, `raft`, `quorum`, `meta`, `identity`) in a deterministic simulation.
//!
//! A seed runs on one thread with a paused clock. Only the sockets, the disks and a node's `node.toml` are simulated.
//! `cargo xtask simulate --quorum` builds this with `--cfg simulation --cfg tokio_unstable`, which seeds the
//! libraries.

mod actions;
mod checker;
mod network;
mod process;
mod scenario;
mod world;

use std::process::ExitCode;

use chronik_simulation_host::executor::run_tasks;
use chronik_simulation_host::runner::{SeedArguments, Simulator};
use clap::Parser;

/// Runs the metadata quorum in a deterministic simulation.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    seeds: SeedArguments,
}

fn main() -> ExitCode {
    Simulator { required_marks: include_str!("../marks.txt"), ..Simulator::default() }
        .run(&Arguments::parse().seeds, |seed| run_tasks(seed, scenario::run(seed)))
}
