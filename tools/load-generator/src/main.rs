//! `chronik-bench`: a load generator for any Kafka-compatible broker.
//!
//! It drives the broker through librdkafka, the client that most languages use, and does not link the broker.
//! Any client can therefore achieve the measured results. `replay` is the exception: it measures the broker alone.

// `println!` panics on a closed pipe, as in `… | head`. Use `print::line` and `print::note`.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod args;
mod compare;
mod compare_runs;
mod connect;
mod consume;
mod fill;
mod first_write;
mod groups;
mod histogram;
mod hlog;
mod interrupt;
mod ledger;
mod machine;
mod maker;
mod message;
mod metrics;
mod print;
mod procfs;
mod produce;
mod producers;
mod progress;
mod quota;
mod random;
mod readers;
mod replay;
mod report_page;
mod report_page_charts;
mod report_page_data;
mod report_page_text;
mod result;
mod saturate;
mod scenario;
mod security;
mod server;
mod session;
mod suite;
mod suite_plan;
mod tally;
mod together;
mod topic;
mod transactions;
mod units;
mod verdict;
mod verify;
mod window;

use args::{Cli, Command};
use clap::Parser;
use std::process::ExitCode;

fn main() -> ExitCode {
    let cli = Cli::parse();
    let outcome = match &cli.command {
        Command::Produce(args) => produce::run(args),
        Command::Consume(args) => consume::run(args),
        Command::E2e(args) => together::e2e(args),
        Command::Mixed(args) => together::mixed(args),
        Command::Saturate(args) => saturate::run(args),
        Command::Replay(args) => replay::run(args),
        Command::DiskRate { directory } => replay::print_disk_rate(directory),
        Command::Connect(args) => connect::run(args),
        Command::Groups(args) => groups::run(args),
        Command::Quota(args) => quota::run(args),
        Command::Fill(args) => fill::run(args),
        Command::Suite(args) => suite::run(args),
        Command::Compare(args) => compare::run(args),
        Command::Report(args) => report_page::run(args),
        Command::FirstWrite(args) => first_write::run(args),
    };
    match outcome {
        Ok(clean) if clean => ExitCode::SUCCESS,
        Ok(_) => ExitCode::from(1),
        Err(error) => {
            print::note(format_args!("chronik-bench: {error:#}"));
            if format!("{error:#}").contains("Too many open files") {
                print::note(format_args!("chronik-bench: raise `ulimit -n`, or use fewer connections"));
            }
            ExitCode::from(2)
        }
    }
}
