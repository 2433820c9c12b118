//! Development tasks: run `cargo xtask help`.

// `println!` and `eprintln!` panic on a closed pipe, as in `… | head`. Use `shell::line` and `shell::note`.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod acl_compare;
mod apache_kafka;
mod assignor_compare;
mod bench;
mod cargo_test;
mod chaos;
mod client_suites;
mod codegen;
mod commands;
mod compare;
mod coverage;
mod crate_graph;
mod demo;
mod dist;
mod fallbacks;
mod guard;
mod harness;
mod kafka_settings;
mod kerberos_compare;
mod link_benchmark;
mod link_test;
mod long_tests;
mod maven;
mod mutants;
mod outcome;
mod progress;
mod response_compare;
mod rust_tests;
mod shell;
mod simulate;
mod test_build;
mod test_run;
mod tidy;
mod toolchains;

use clap::{Parser, Subcommand};
use std::process::ExitCode;

#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", about = "Chronik's development tasks")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Generates the message structs of crates/protocol from its schema tables.
    Codegen {
        /// Writes nothing, and fails if a generated file is out of date.
        #[arg(long)]
        check: bool,
    },
    /// Checks dependency rules, banned crates and calls, file lengths, terminology and links.
    Tidy,
    /// Runs the unit, property and end-to-end tests and the client suites; with --long, the checks that CI skips.
    Test(test_run::Args),
    /// Builds the release artifacts: tarballs, packages, images, wheels, npm packages and the Helm chart.
    Dist(dist::Args),
    /// Builds the release binary and streams real data through it, with a kill -9 in mid-stream.
    Demo(demo::DemoArgs),
    /// Benchmarks Chronik beside Apache Kafka or another Chronik binary, and writes the report.
    Bench(bench::Args),
    /// Sends the same requests to Chronik and Apache Kafka under the same ACLs, and compares the responses.
    AclCompare(acl_compare::Args),
    /// Sends the same random requests to Chronik and Apache Kafka, and compares the responses.
    #[command(visible_alias = "answer-compare")]
    ResponseCompare(response_compare::Args),
    /// Follows the migration guide with Apache Kafka as the source, under load and with leaders killed on both sides.
    LinkTest(link_test::Args),
    /// Kills the broker at random times under load, and checks that no acknowledged record is lost.
    Crash(demo::CrashArgs),
    /// Runs clusters of real brokers in a seeded, deterministic simulation with fault injection.
    Simulate(simulate::Args),
    /// Injects random node, network and disk faults into a cluster under load, and checks that no acknowledged record
    /// is lost.
    Chaos(chaos::Args),
    /// Reports the line coverage of the unit, property and end-to-end tests, by crate.
    Coverage(coverage::Args),
    /// Checks the instructions (needs valgrind) or the system calls (needs strace) of the hot paths against the limits
    /// in tools/instruction-counts.
    Guard(guard::Args),
    /// Compares the topic and broker settings with those of Apache Kafka.
    KafkaSettings(kafka_settings::Args),
    /// Compare the consumer group assignors with Apache Kafka's on 1,000 seeded rebalances.
    AssignorCompare,
    /// Compare the Kerberos principal rules with Apache Kafka's on 20,000 seeded cases.
    KerberosCompare,
    /// Runs the fuzz targets of fuzz/ (needs a C++ compiler).
    Fuzz(commands::FuzzArgs),
    /// Builds the documentation of the broker's crates, with warnings as errors.
    Docs,
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Codegen { check } => codegen::run(check),
        Command::Tidy => tidy::run(),
        Command::Test(args) => test_run::run(&args),
        Command::Dist(args) => dist::run(&args),
        Command::Demo(args) => demo::demo(&args),
        Command::Bench(args) => bench::run(&args),
        Command::AclCompare(args) => acl_compare::run(&args),
        Command::ResponseCompare(args) => response_compare::run(&args),
        Command::LinkTest(args) => link_test::run(&args),
        Command::Crash(args) => demo::crash(&args),
        Command::Simulate(args) => simulate::run(&args),
        Command::Chaos(args) => chaos::run(&args),
        Command::Coverage(args) => coverage::run(&args),
        Command::Guard(args) => guard::run(&args),
        Command::AssignorCompare => assignor_compare::run(),
        Command::KerberosCompare => kerberos_compare::run(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_options_are_rejected_before_a_build() {
        let parses = |line: &&str| Cli::try_parse_from(["xtask"].into_iter().chain(line.split(' '))).is_ok();
        let wrong = [
            "chaos --faults kill,nope",
            "chaos --mode nope",
            "chaos --nodes 7",
            "chaos --minutes 0",
            "chaos --minutes inf",
            "crash --rounds 0",
            "test --fast --binary chronik",
            "test --only log --binary chronik",
            "test --clients --seed 1",
            "test --fast --release",
            "test --only=",
        ];
        assert_eq!(Vec::from_iter(wrong.into_iter().filter(parses)), [""; 0]);
        for line in [
            "chaos --faults kill,store-outage --mode followers --nodes 2 --minutes 0.5",
            "test --long faults --seed 1 --binary chronik",
        ] {
            assert!(parses(&line), "{line}");
        }
    }
}
