//! `chronik cluster configs` and `alter`: the configs of running brokers (KIP-226).

use std::collections::BTreeMap;
use std::process::ExitCode;

use chronik_base::NodeId;
use chronik_client::ConfigOwner;
use chronik_placement::listed;
use clap::Args;
use serde::Serialize;
use serde_json::json;

use super::brokers::{ensure_none_omitted, one_or_all};
use crate::config_changes::{self, ConfigAssignment};
use crate::config_effects::AcceptedChange;
use crate::config_listing::{ConfigFilterArgs, EffectiveConfig};
use crate::connect::{ConnectArgs, RejectionCounter};
use crate::{arg_parsers, output};

/// Arguments of `chronik cluster configs`.
#[derive(Args)]
pub struct BrokerConfigsArgs {
    #[command(flatten)]
    filter: ConfigFilterArgs,
    /// Only this node [default: all live nodes]
    #[arg(long, value_name = "ID", value_parser = arg_parsers::node)]
    node: Option<NodeId>,
}

/// Arguments of `chronik cluster alter`.
#[derive(Args)]
pub struct AlterBrokersArgs {
    /// Set a config; sizes and durations may have a unit (log.retention.ms=30d)
    #[arg(long, value_name = "NAME=VALUE", value_parser = config_changes::assignment)]
    #[arg(required_unless_present = "unset")]
    set: Vec<ConfigAssignment>,
    /// Remove a value that was set with this command
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    /// Change this node's own value, which overrides the cluster's [default: the cluster's value]
    #[arg(long, value_name = "ID", value_parser = arg_parsers::node)]
    node: Option<NodeId>,
    /// Only validate the change
    #[arg(long)]
    validate_only: bool,
}

#[derive(Serialize)]
struct BrokerConfigRow {
    #[serde(flatten)]
    config: EffectiveConfig,
    /// The nodes that have this value from this source.
    nodes: Vec<NodeId>,
}

/// Prints the effective configs. Nodes that agree on a config share its row.
pub async fn list(connect: &ConnectArgs, args: &BrokerConfigsArgs) -> anyhow::Result<ExitCode> {
    let client = connect.connect().await?;
    let mut rejections = RejectionCounter::default();
    let mut merged: BTreeMap<EffectiveConfig, Vec<NodeId>> = BTreeMap::new();
    for node in one_or_all(&client, args.node).await? {
        match client.configs(ConfigOwner::Broker(node), None).await {
            Ok(all) => {
                for config in args.filter.select(&all)? {
                    merged.entry(config).or_default().push(node);
                }
            }
            Err(error) => rejections.note(&error),
        }
    }
    let rows = merged.into_iter().map(|(config, nodes)| BrokerConfigRow { config, nodes });
    if connect.json {
        output::json(&rows.collect::<Vec<_>>());
    } else {
        let rows = rows.map(|row| {
            let [name, source, value] = row.config.cells();
            [name, listed(&row.nodes), source, value]
        });
        output::table(["CONFIG", "NODES", "SOURCE", "VALUE"], rows);
    }
    if args.node.is_none() {
        ensure_none_omitted(&client).await?;
    }
    Ok(rejections.exit_code())
}

/// Sets and removes dynamic configs.
pub async fn alter(connect: &ConnectArgs, args: &AlterBrokersArgs) -> anyhow::Result<ExitCode> {
    let client = connect.connect_to_change().await?;
    let set = config_changes::review(&args.set, &args.unset);
    let owner = args.node.map_or(ConfigOwner::AllBrokers, ConfigOwner::Broker);
    client.alter_configs(owner, &set, &args.unset, args.validate_only).await?;
    let done = if args.validate_only { "could alter" } else { "altered" };
    if connect.json {
        let set: BTreeMap<_, _> =
            set.iter().map(|(name, value)| (name, config_changes::redacted(name, value))).collect();
        output::json(&json!({ "node": args.node, "done": done, "set": set, "unset": args.unset }));
    } else {
        let target = args.node.map_or_else(|| "all nodes".to_owned(), |node| format!("node {node}"));
        output::line(&format!("{done} {target}"));
    }
    config_changes::print(&set, connect.json);
    let nodes = one_or_all(&client, args.node).await.unwrap_or_default();
    let change = AcceptedChange { owner, set: &set, unset: &args.unset, is_json: connect.json };
    change.report_for_nodes(&client, &nodes, args.validate_only).await;
    Ok(ExitCode::SUCCESS)
}
