//! `chronik cluster drain`: cordons a node and reassigns all its replicas, so that it can be decommissioned.

use std::process::ExitCode;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_client::{Client, ClientError, To};
use chronik_placement::{PlanError, listed, set_cordoned};
use chronik_protocol::messages::unregister_broker::UnregisterBrokerRequest;
use chronik_status::Advice;
use clap::Args;

use super::status::poll;
use super::voters::{self, REPLACE};
use crate::connect::ConnectArgs;
use crate::reassignment::{self, MoveArgs};
use crate::{arg_parsers, cluster_view, output};

/// How long a node that was just stopped may take to be fenced.
const FENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments of `chronik cluster drain`.
#[derive(Args)]
pub struct DrainArgs {
    /// The node id
    #[arg(value_name = "NODE", value_parser = arg_parsers::node)]
    node: NodeId,
    /// Unregister the node afterwards, if it is permanently stopped. It must no longer be a voter (`remove-voter`)
    #[arg(long, conflicts_with = "no_wait")]
    unregister: bool,
    #[command(flatten)]
    moves: MoveArgs,
}

/// Reassigns all replicas of the node.
pub async fn run(connect: &ConnectArgs, args: &DrainArgs) -> anyhow::Result<ExitCode> {
    let client = connect.connect_to_change().await?;
    let mut cluster = reassignment::read(&client, None).await?;
    let node = args.node;
    anyhow::ensure!(
        cluster.knows(node),
        "node {node} does not exist; the cluster's nodes are {}",
        listed(&cluster.ids())
    );
    if args.unregister {
        check_unregister(connect, &client, node).await?;
        cluster = reassignment::read(&client, None).await?;
    }
    let mut moves = match cluster.drain(node) {
        Err(error @ PlanError::TooFewNodes { .. }) if cluster.down.contains(&node) => {
            anyhow::bail!("{error}. If node {node} is permanently lost, you can instead {REPLACE}")
        }
        moves => moves?,
    };
    // Cordon only after planning, so that a rejected drain changes nothing.
    if !args.moves.dry_run && cluster.ids().contains(&node) {
        set_cordoned(&client, node, true).await?;
        output::note(&format!("node {node} is cordoned; `chronik cluster uncordon {node}` reverts that"));
        // Partitions may have been created in the meantime.
        moves = reassignment::read(&client, None).await?.drain(node)?;
    }
    let code = reassignment::execute_plan(connect, &client, &moves, &args.moves).await?;
    if !cluster.down.contains(&node) {
        warn_of_quarantine(connect, node).await?;
    }
    if args.unregister && !args.moves.dry_run && code == ExitCode::SUCCESS {
        unregister(&client, node).await?;
        if !connect.json {
            output::line(&format!("node {node} is unregistered"));
        }
    }
    Ok(code)
}

/// Warns of records that no reassignment moves, before the node's disk is given up.
async fn warn_of_quarantine(connect: &ConnectArgs, node: NodeId) -> anyhow::Result<()> {
    // A cluster may not serve its status, or not to this principal.
    let view = cluster_view::gather(&connect.security()?, &connect.servers()?, connect.http_limit()).await;
    for problem in view.iter().flat_map(|view| &view.status.problems) {
        if problem.advice == Advice::RecoverOrDiscard && problem.what.starts_with(&format!("node {node} ")) {
            output::warning(&format!("{}, which a drain does not move: {}", problem.what, problem.action));
        }
    }
    Ok(())
}

/// Rejects `--unregister` for a voter or a running node, before anything is moved.
async fn check_unregister(connect: &ConnectArgs, client: &Client, node: NodeId) -> anyhow::Result<()> {
    let voters = voters::current(client).await?;
    let is_voter = voters.contains(&node);
    let wait = (!is_voter).then(|| FENCE_TIMEOUT.min(connect.timeout()));
    let is_down = async || anyhow::Ok(voters::down_nodes(client).await?.contains(&node));
    let is_down = poll(wait, is_down, |is_down| !matches!(is_down, Ok(false))).await?;
    let stop = format!("run `chronik cluster drain {node}`, stop the node, and repeat this command");
    let remove = format!("run `chronik cluster remove-voter {node}`");
    match (is_voter, is_down) {
        (false, true) => Ok(()),
        (false, false) => anyhow::bail!("node {node} is running and would register again: {stop}"),
        (true, true) if voters.len() <= 3 => anyhow::bail!(
            "node {node} is one of only {} voters, so the cluster needs it: {REPLACE}",
            voters.len()
        ),
        (true, true) => anyhow::bail!("node {node} is a voter: {remove}, and repeat this command"),
        (true, false) => anyhow::bail!("node {node} is a running voter: {remove}, {stop}"),
    }
}

/// Unregisters a stopped node.
pub async fn unregister(client: &Client, node: NodeId) -> anyhow::Result<()> {
    let response = client.send(To::Controller, &UnregisterBrokerRequest { broker_id: node }).await?;
    Ok(ClientError::check(response.error_code, response.error_message.as_deref(), || format!("node {node}"))?)
}
