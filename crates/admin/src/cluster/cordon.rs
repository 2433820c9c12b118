//! `chronik cluster cordon`, `uncordon` and `maintenance`: each sets one dynamic setting of a broker.

use std::process::ExitCode;

use chronik_base::NodeId;
use chronik_client::{Client, ClientError, ConfigOwner};
use chronik_status::count;
use clap::{Args, ValueEnum};
use serde_json::json;

use super::rebalance::elect_preferred;
use super::status::poll;
use crate::connect::ConnectArgs;
use crate::{arg_parsers, output};

const MAINTENANCE_MODE: &str = "maintenance.mode";

/// Arguments of `chronik cluster maintenance`.
#[derive(Args)]
pub struct MaintenanceArgs {
    action: MaintenanceAction,
    /// The node id
    #[arg(value_name = "NODE", value_parser = arg_parsers::node)]
    node: NodeId,
}

#[derive(Clone, Copy, ValueEnum)]
enum MaintenanceAction {
    /// Move partition leadership off the node, and keep it away
    Enable,
    /// Restore the node's partition leadership
    Disable,
}

/// Cordons or uncordons a node.
pub async fn run(connect: &ConnectArgs, node: NodeId, is_cordoned: bool) -> anyhow::Result<ExitCode> {
    chronik_placement::set_cordoned(&connect.connect_to_change().await?, node, is_cordoned).await?;
    if connect.json {
        output::json(&json!({ "node": node, "cordoned": is_cordoned }));
    } else if is_cordoned {
        output::line(&format!("node {node} is cordoned: no new replicas are placed on it"));
    } else {
        output::line(&format!("node {node} is uncordoned"));
    }
    Ok(ExitCode::SUCCESS)
}

/// Enables or disables maintenance mode.
pub async fn maintenance(connect: &ConnectArgs, args: &MaintenanceArgs) -> anyhow::Result<ExitCode> {
    let (client, node) = (connect.connect_to_change().await?, args.node);
    let (owner, name) = (ConfigOwner::Broker(node), MAINTENANCE_MODE.to_owned());
    if let MaintenanceAction::Disable = args.action {
        client.alter_configs(owner, &[], &[name], false).await?;
        if !connect.json {
            output::line(&format!("node {node} is out of maintenance"));
        }
        return elect_preferred(connect, &client).await;
    }
    client.alter_configs(owner, &[(name, "true".to_owned())], &[], false).await?;
    let is_done =
        |led: &Result<LeadershipCounts, ClientError>| led.as_ref().is_ok_and(|led| led.movable == 0);
    let led = poll(Some(connect.timeout()), async || led_by(&client, node).await, is_done).await?;
    anyhow::ensure!(
        led.movable == 0,
        "node {node} is in maintenance, but still leads {} that another replica could lead: check its log, and that \
         it runs a version with maintenance mode",
        count(led.movable, "partition", "partitions")
    );
    if connect.json {
        output::json(&json!({ "node": node, "maintenance": true, "leads": led.sole }));
    } else if led.sole == 0 {
        output::line(&format!("node {node} is in maintenance, and leads no partition"));
    } else {
        let led = count(led.sole, "partition", "partitions");
        output::line(&format!(
            "node {node} is in maintenance, and still leads {led} without another in-sync replica"
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// Counts of the partitions that a node leads.
#[derive(Default)]
struct LeadershipCounts {
    /// Partitions with another in-sync replica.
    movable: u64,
    /// Partitions whose only in-sync replica is the leader.
    sole: u64,
}

async fn led_by(client: &Client, node: NodeId) -> Result<LeadershipCounts, ClientError> {
    let metadata = client.metadata(None, false).await?;
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let mut led = LeadershipCounts::default();
    for partition in partitions.filter(|partition| partition.leader_id == node) {
        if partition.isr_nodes.len() > 1 {
            led.movable += 1;
        } else {
            led.sole += 1;
        }
    }
    Ok(led)
}
