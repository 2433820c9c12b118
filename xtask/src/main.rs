//! Every habit of the project as a command: `cargo xtask help`.

// They panic where nobody reads on, as in `… | head`: shell::line and shell::note don't.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod acl_compare;
mod apache_kafka;
mod bench;
mod chaos;
mod client_suites;
mod codegen;
mod commands;
mod compare;
mod coverage;
mod crate_graph;
mod demo;
mod guard;
mod kafka_settings;
mod long_tests;
mod maven;
mod response_compare;
mod shell;
mod simulate;
mod test_run;
mod tidy;
mod toolchains;

use clap::{Parser, Subcommand};
use std::process::ExitCode;

#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", about = "The project's habits as commands")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Writes the message structs of crates/protocol from its schema tables.
    Codegen {
        /// Only compares; fails when a generated file differs from what would be written.
        #[arg(long)]
        check: bool,
    },
    /// Checks crate arrows, banned crates and calls, licences, file lengths.
    Tidy,
    /// Runs every test: unit, property, end to end, and the client suites.
    Test(test_run::Args),
    /// Builds the release binary and shows the main job on real data, with a kill -9 in mid-stream.
    Demo(demo::DemoArgs),
    /// Measures Chronik in every mode beside Apache Kafka and the floor, and writes the benchmark report.
    Bench(bench::Args),
    /// Asks Chronik and Apache Kafka the same under the same access control lists, and compares the answers.
    AclCompare(acl_compare::Args),
    /// Sends the same random requests to Chronik and Apache Kafka, and compares the answers.
    #[command(visible_alias = "answer-compare")]
    ResponseCompare(response_compare::Args),
    /// Kills the broker at random moments under load and checks that nothing acknowledged is lost.
    Crash(demo::CrashArgs),
    /// Runs the cluster's state machines in a deterministic simulation, with faults, by seed.
    Simulate(simulate::Args),
    /// Puts a cluster under load, breaks its nodes, links and disks at random, and checks that nothing
    /// acknowledged is lost.
    Chaos(chaos::Args),
    /// Shows by crate which lines the unit, property and end-to-end tests reach.
    Coverage(coverage::Args),
    /// Counts the instructions of the hot paths and holds them to tools/instruction-counts/limits.txt (needs valgrind).
    Guard(guard::Args),
    /// Compares the settings with those of an Apache Kafka.
    KafkaSettings(kafka_settings::Args),
    /// Runs the fuzz targets of fuzz/ (needs a C++ compiler).
    Fuzz(commands::FuzzArgs),
    /// Builds the documentation of the broker's crates; a warning is an error.
    Docs,
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Codegen { check } => codegen::run(check),
        Command::Tidy => tidy::run(),
        Command::Test(args) => test_run::run(&args),
        Command::Demo(args) => demo::demo(&args),
        Command::Bench(args) => bench::run(&args),
        Command::AclCompare(args) => acl_compare::run(&args),
        Command::ResponseCompare(args) => response_compare::run(&args),
        Command::Crash(args) => demo::crash(&args),
        Command::Simulate(args) => simulate::run(&args),
        Command::Chaos(args) => chaos::run(&args),
        Command::Coverage(args) => coverage::run(&args),
        Command::Guard(args) => guard::run(&args),
        Command::KafkaSettings(args) => kafka_settings::run(&args),
        Command::Fuzz(args) => commands::fuzz(&args),
        Command::Docs => commands::docs(),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            shell::note(format_args!("xtask: {error:#}"));
            ExitCode::FAILURE
        }
    }
}
