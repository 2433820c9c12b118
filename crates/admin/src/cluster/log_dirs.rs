//! `chronik cluster log-dirs`: the log directories of the brokers, and the replicas in them.

use std::process::ExitCode;

use chronik_base::{NodeId, topic_name};
use chronik_client::{Client, ClientError, LogDirDescription};
use chronik_status::bytes;
use clap::Args;

use super::brokers::{ensure_none_omitted, one_or_all};
use crate::connect::{ConnectArgs, RejectionCounter};
use crate::{arg_parsers, names, output};

/// Arguments of `chronik cluster log-dirs`.
#[derive(Args)]
pub struct LogDirsArgs {
    /// Only this node [default: all live nodes]
    #[arg(long, value_name = "ID", value_parser = arg_parsers::node)]
    node: Option<NodeId>,
    /// List the replicas instead of the directories
    #[arg(long)]
    replicas: bool,
    /// List the replicas of this topic only
    #[arg(long, value_parser = topic_name)]
    topic: Option<String>,
}

/// Describes the log directories of `node`, or of all live brokers. Reports each broker that fails.
pub async fn describe(
    client: &Client,
    node: Option<NodeId>,
    rejections: &mut RejectionCounter,
) -> Result<Vec<LogDirDescription>, ClientError> {
    let mut all = Vec::new();
    for node in one_or_all(client, node).await? {
        match client.log_dirs(node).await {
            Ok(dirs) => all.extend(dirs),
            Err(error) => rejections.note(&error),
        }
    }
    Ok(all)
}

/// Runs the command.
pub async fn run(connect: &ConnectArgs, args: &LogDirsArgs) -> anyhow::Result<ExitCode> {
    let client = connect.connect().await?;
    let mut rejections = RejectionCounter::default();
    let mut dirs = describe(&client, args.node, &mut rejections).await?;
    if let Some(topic) = &args.topic {
        names::topic(&client, topic, false).await?;
        dirs.iter_mut().for_each(|dir| dir.replicas.retain(|replica| replica.topic == *topic));
    }
    if connect.json {
        output::json(&dirs);
    } else if args.replicas || args.topic.is_some() {
        print_replicas(&dirs);
    } else {
        output::table(
            ["NODE", "DIRECTORY", "STATE", "REPLICAS", "SIZE", "FREE", "CAPACITY"],
            dirs.iter().map(summary),
        );
    }
    if args.node.is_none() {
        ensure_none_omitted(&client).await?;
    }
    Ok(rejections.exit_code())
}

fn summary(dir: &LogDirDescription) -> [String; 7] {
    let state = match (dir.offline, dir.cordoned) {
        (true, _) => "offline",
        (false, true) => "cordoned",
        (false, false) => "online",
    };
    let size = dir.replicas.iter().map(|replica| replica.size_bytes).fold(0, u64::saturating_add);
    [
        dir.node.to_string(),
        dir.path.clone(),
        state.to_owned(),
        output::or_dash((!dir.offline).then_some(dir.replicas.len())),
        output::or_dash((!dir.offline).then(|| bytes(size))),
        output::or_dash(dir.usable_bytes.map(bytes)),
        output::or_dash(dir.total_bytes.map(bytes)),
    ]
}

fn print_replicas(dirs: &[LogDirDescription]) {
    let mut rows = Vec::new();
    for dir in dirs {
        if dir.offline {
            output::warning(&format!(
                "{} of node {} is offline: its replicas are omitted",
                dir.path, dir.node
            ));
        }
        rows.extend(dir.replicas.iter().map(|replica| {
            [
                dir.node.to_string(),
                dir.path.clone(),
                replica.topic.clone(),
                replica.partition.to_string(),
                if replica.future { "future" } else { "current" }.to_owned(),
                replica.lag.to_string(),
                bytes(replica.size_bytes),
            ]
        }));
    }
    output::table(["NODE", "DIRECTORY", "TOPIC", "PARTITION", "REPLICA", "LAG", "SIZE"], rows);
}
