//! A seeded simulation of three nodes' table services, with their real Iceberg and Parquet files, against models of
//! the bucket, the metadata quorum, the log and an external catalog. `cargo xtask simulate --tables` runs it.

#![allow(clippy::unwrap_used, reason = "a failed assumption fails the seed")]

mod backup;
mod bucket;
mod catalog;
mod check;
mod history;
mod log;
mod node;
mod world;

use std::process::ExitCode;

use chronik_simulation_host::executor::run_tasks;
use chronik_simulation_host::runner::{SeedArguments, Simulator};
use clap::Parser;

/// Runs the committers of a table in a deterministic simulation.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    seeds: SeedArguments,
}

fn main() -> ExitCode {
    let simulator = Simulator {
        required_marks: include_str!("../marks.txt"),
        runs_in_any_build: true,
        ..Simulator::default()
    };
    simulator.run(&Arguments::parse().seeds, |seed| run_tasks(seed, history::simulate(seed)))
}
