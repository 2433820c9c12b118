//! The scripts that health checks run to see whether a broker responds.

use std::time::Duration;

use anyhow::Context;
use chronik_config::HostPort;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::api_versions::ApiVersion;
use chronik_protocol::messages::describe_quorum::ReplicaState;
use clap::{Args, Subcommand};

use super::connection::{ToolConnection, wait_for_brokers};
use crate::output;

#[derive(Subcommand)]
pub(super) enum KafkaClusterCommand {
    /// Show the cluster id
    #[command(mut_arg("command_config", |arg| arg.alias("config")))]
    ClusterId {
        #[command(flatten)]
        connection: ToolConnection,
    },
}

#[derive(Args)]
pub(super) struct MetadataQuorumArgs {
    #[command(flatten)]
    connection: ToolConnection,
    /// The only action
    #[arg(value_parser = ["describe"])]
    action: String,
    /// Show a summary
    #[arg(long, required = true)]
    status: bool,
}

#[derive(Subcommand)]
pub(super) enum CubCommand {
    /// Wait until the cluster has enough brokers
    #[command(mut_arg("command_config", |arg| arg.alias("config")))]
    KafkaReady {
        #[command(flatten)]
        connection: ToolConnection,
        /// The number of brokers
        brokers: usize,
        /// How long to wait
        seconds: u64,
    },
}

/// `kafka-broker-api-versions`. Like Kafka's, it does not wait for a broker, and one broker's failure is only printed.
pub(super) async fn api_versions(connection: &ToolConnection) -> anyhow::Result<()> {
    let client = connection.cluster()?.connect().await?;
    for broker in client.metadata(Some(&[]), false).await?.brokers {
        let address = HostPort { host: broker.host.to_string(), port: broker.port.try_into()? }.to_string();
        let versions = match chronik_client::greet(&address, client.options()).await {
            Ok(response) => {
                format!("(\n{}\n)", response.api_keys.iter().map(api_line).collect::<Vec<_>>().join(",\n"))
            }
            Err(reason) => format!("ERROR: {reason}"),
        };
        let rack = broker.rack.as_deref().unwrap_or("null");
        output::line(&format!("{address} (id: {} rack: {rack}) -> {versions}", broker.node_id));
    }
    Ok(())
}

fn api_line(api: &ApiVersion) -> String {
    let name = ApiKey::from_code(api.api_key).map_or("UNKNOWN", ApiKey::name);
    let (min, max) = (api.min_version, api.max_version);
    let range = if min == max { max.to_string() } else { format!("{min} to {max}") };
    format!("\t{name}({}): {range} [usable: {max}]", api.api_key)
}

/// `kafka-cluster cluster-id`.
pub(super) async fn cluster_id(command: &KafkaClusterCommand) -> anyhow::Result<()> {
    let KafkaClusterCommand::ClusterId { connection } = command;
    let metadata = connection.connect().await?.metadata(Some(&[]), false).await?;
    let id = metadata.cluster_id.as_deref().context("the cluster has not formed yet")?;
    output::line(&format!("Cluster ID: {id}"));
    Ok(())
}

/// `kafka-metadata-quorum describe --status`.
pub(super) async fn quorum_status(args: &MetadataQuorumArgs) -> anyhow::Result<()> {
    let client = args.connection.connect().await?;
    let id = client.metadata(Some(&[]), false).await?.cluster_id;
    let quorum = crate::cluster::describe_quorum(&client).await?;
    let ids = |nodes: &[ReplicaState]| {
        let ids: Vec<_> = nodes.iter().map(|node| node.replica_id).collect();
        format!("[{}]", chronik_placement::listed(&ids))
    };
    for (name, value) in [
        ("ClusterId:", id.as_deref().unwrap_or_default().to_owned()),
        ("LeaderId:", quorum.leader_id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("CurrentVoters:", ids(&quorum.current_voters)),
        ("CurrentObservers:", ids(&quorum.observers)),
    ] {
        output::line(&format!("{name:<24}{value}"));
    }
    Ok(())
}

/// `cub kafka-ready`.
pub(super) async fn kafka_ready(command: &CubCommand) -> anyhow::Result<()> {
    let CubCommand::KafkaReady { connection, brokers, seconds } = command;
    wait_for_brokers(&connection.cluster()?, *brokers, Duration::from_secs(*seconds)).await.map(drop)
}
