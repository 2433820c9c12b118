//! The parts of Kafka's scripts that health checks and init containers use, with Kafka's flags and output.
//!
//! The binary acts as a script when it is started under that script's name, through the compatible image's links.

mod connection;
mod console;
mod probes;
mod topics;

use std::path::Path;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::connect;
use crate::output;
use connection::{ToolConnection, error_text};

#[derive(Parser)]
#[command(multicall = true, disable_help_subcommand = true)]
enum KafkaTool {
    /// Create, list, describe, alter and delete topics
    KafkaTopics(topics::KafkaTopicsArgs),
    /// Show each broker's API versions
    KafkaBrokerApiVersions(ToolConnection),
    /// Show the cluster id
    #[command(subcommand)]
    KafkaCluster(probes::KafkaClusterCommand),
    /// Show the metadata quorum
    KafkaMetadataQuorum(probes::MetadataQuorumArgs),
    /// Wait for brokers, like Confluent's utility
    #[command(subcommand)]
    Cub(probes::CubCommand),
    /// Send the lines of standard input to a topic
    KafkaConsoleProducer(console::ConsoleProducerArgs),
    /// Print the records of a topic
    KafkaConsoleConsumer(console::ConsoleConsumerArgs),
}

/// Runs the script that the program is named after, with or without `.sh`. Returns `None` for any other name.
pub fn run_by_program_name() -> Option<ExitCode> {
    let program = std::env::args_os().next()?;
    if !KafkaTool::has_subcommand(Path::new(&program).file_stem()?.to_str()?) {
        return None;
    }
    if std::env::args_os().any(|argument| argument == "--version") {
        // Kafka's output also starts with the number.
        output::line(concat!(env!("CARGO_PKG_VERSION"), " (Chronik)"));
        return Some(ExitCode::SUCCESS);
    }
    let tool = match KafkaTool::try_parse() {
        Ok(tool) => tool,
        Err(help) if !help.use_stderr() => help.exit(),
        Err(error) => {
            output::note(&format!(
                "{error}This is Chronik's subset of the script; see `chronik --help` for the full tools."
            ));
            // As in Kafka. Container engines reserve the exit code 2 of a health check.
            return Some(ExitCode::FAILURE);
        }
    };
    Some(connect::run(async {
        match &tool {
            KafkaTool::KafkaTopics(args) => topics::run(args).await,
            KafkaTool::KafkaBrokerApiVersions(connection) => probes::api_versions(connection).await,
            KafkaTool::KafkaCluster(command) => probes::cluster_id(command).await,
            KafkaTool::KafkaMetadataQuorum(args) => probes::quorum_status(args).await,
            KafkaTool::Cub(command) => probes::kafka_ready(command).await,
            KafkaTool::KafkaConsoleProducer(args) => console::produce(args).await,
            KafkaTool::KafkaConsoleConsumer(args) => console::consume(args).await,
        }
        .map_err(|error| anyhow::anyhow!(error_text(&error)))?;
        Ok(ExitCode::SUCCESS)
    }))
}
