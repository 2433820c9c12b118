//! The parts of Kafka's scripts that health checks and init containers use, with Kafka's flags and output.
//!
//! The binary acts as a script when it is started under that script's name, through the compatible image's links.

mod console;
mod probes;
mod topics;

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use chronik_client::{Client, ClientError};
use clap::{Args, Parser, Subcommand};

use crate::connect::{self, ConnectArgs};
use crate::output;

/// The pause between attempts to reach a cluster that may be starting.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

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

/// Kafka's connection flags. Their names differ between scripts and versions.
#[derive(Args)]
struct ToolConnection {
    /// Bootstrap servers
    #[arg(long, short, value_name = "HOST:PORT[,...]", aliases = ["broker-list", "bootstrap-controller"])]
    bootstrap_server: String,
    /// Client properties file
    #[arg(long, short, value_name = "FILE", aliases = ["producer.config", "consumer.config"])]
    command_config: Option<String>,
}

#[derive(Parser)]
struct TranslatedConnection {
    #[command(flatten)]
    cluster: ConnectArgs,
}

impl ToolConnection {
    /// Returns the equivalent flags of `chronik`.
    fn flags(&self) -> Vec<String> {
        let mut flags = vec![format!("--bootstrap-server={}", self.bootstrap_server)];
        flags.extend(self.command_config.iter().map(|path| format!("--command-config={path}")));
        flags
    }

    fn cluster(&self) -> anyhow::Result<ConnectArgs> {
        let arguments = std::iter::once("chronik".to_owned()).chain(self.flags());
        Ok(TranslatedConnection::try_parse_from(arguments)?.cluster)
    }

    /// Retries until the timeout, like Kafka's admin client. Init containers rely on that to wait for the broker.
    async fn connect(&self) -> anyhow::Result<Client> {
        let cluster = self.cluster()?;
        wait_for_brokers(&cluster, 1, cluster.timeout()).await
    }
}

/// Connects as soon as the cluster has `count` brokers.
async fn wait_for_brokers(cluster: &ConnectArgs, count: usize, timeout: Duration) -> anyhow::Result<Client> {
    // Invalid settings are not retried.
    cluster.security()?;
    let attempt = async || -> anyhow::Result<Client> {
        let client = cluster.connect().await?;
        let found = client.metadata(Some(&[]), false).await?.brokers.len();
        anyhow::ensure!(found >= count, "{found} of {count} brokers are running");
        Ok(client)
    };
    let is_rejected =
        |error: &anyhow::Error| matches!(error.downcast_ref(), Some(ClientError::Authentication { .. }));
    let (started, mut is_first) = (Instant::now(), true);
    loop {
        match attempt().await {
            Err(error) if !is_rejected(&error) && started.elapsed() < timeout => {
                if std::mem::take(&mut is_first) {
                    output::warning(&format!("retrying for {timeout:?}: {error:#}"));
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            outcome => return outcome,
        }
    }
}

/// Runs the script that the program is named after, with or without `.sh`. Returns `None` for any other name.
pub fn run_by_program_name() -> Option<ExitCode> {
    let program = std::env::args_os().next()?;
    if !KafkaTool::has_subcommand(Path::new(&program).file_stem()?.to_str()?) {
        return None;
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
            KafkaTool::KafkaConsoleProducer(args) => console::produce(args),
            KafkaTool::KafkaConsoleConsumer(args) => console::consume(args),
        }?;
        Ok(ExitCode::SUCCESS)
    }))
}
