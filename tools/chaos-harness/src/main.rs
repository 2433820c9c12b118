//! `chronik-chaos-harness`: starts the broker binary, drives it with librdkafka, kills it with `kill -9`, and
//! checks that everything it acknowledged is still there.

mod admin;
mod chaos;
mod crash;
mod demo;
mod index;
mod keyed;
mod progress;
mod search;

use clap::{Parser, Subcommand};
use std::process::ExitCode;

#[derive(Parser)]
#[command(
    name = "chronik-chaos-harness",
    version,
    about = "Drives and kills a broker, and verifies its data"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Streams real data sets through the broker, kills it in mid-stream, and checks every record.
    Demo(demo::Args),
    /// Kills the broker at random moments under load, round after round.
    Crash(crash::Args),
    /// Injects faults into a cluster under load, and verifies its data.
    Chaos(chaos::Args),
    /// Kills the broker while it indexes a topic, and compares the index with the log, round after round.
    Index(crash::Args),
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Demo(args) => demo::run(&args),
        Command::Crash(args) => crash::run(&args),
        Command::Chaos(args) => chaos::run(&args),
        Command::Index(args) => index::run(&args),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(error) => {
            eprintln!("chronik-chaos-harness: {error:#}");
            ExitCode::from(2)
        }
    }
}
