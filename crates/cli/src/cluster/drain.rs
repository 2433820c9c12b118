//! `chronik cluster drain`: moves every replica off a node, so that it can be switched off.

use std::process::ExitCode;

use chronik_base::NodeId;
use chronik_client::{Client, ClientError, To};
use chronik_placement::listed;
use chronik_protocol::messages::unregister_broker::UnregisterBrokerRequest;
use clap::Args;

use crate::connect::ConnectArgs;
use crate::moving::{self, MoveArgs};
use crate::{output, typed};

/// Arguments of `chronik cluster drain`.
#[derive(Args)]
pub struct DrainArgs {
    /// The node
    #[arg(value_name = "NODE", value_parser = typed::node)]
    node: NodeId,
    /// Forget the node afterwards: for one that was stopped for good. It must have no vote any more
    /// (`remove-voter`)
    #[arg(long, conflicts_with = "no_wait")]
    unregister: bool,
    #[command(flatten)]
    moves: MoveArgs,
}

/// Moves everything off the node.
pub async fn run(connect: &ConnectArgs, args: &DrainArgs) -> anyhow::Result<ExitCode> {
    let client = connect.connect_to_change().await?;
    let mut cluster = moving::read(&client, None).await?;
    let node = args.node;
    anyhow::ensure!(
        cluster.knows(node),
        "there is no node {node}: the cluster has {}",
        listed(&cluster.ids())
    );
    let moves = cluster.drain(node)?;
    let code = moving::carry_out(connect, &client, &moves, &args.moves).await?;
    if args.unregister && !args.moves.dry_run && code == ExitCode::SUCCESS {
        let runs =
            moving::read(&client, None).await?.nodes.iter().any(|one| one.id == node && one.takes_replicas);
        unregister(&client, node).await?;
        if runs {
            output::warning(&format!(
                "node {node} runs, and registers again: stop it, then repeat this command"
            ));
        } else if !connect.json {
            output::line(&format!("node {node} is forgotten"));
        }
    }
    Ok(code)
}

async fn unregister(client: &Client, node: NodeId) -> anyhow::Result<()> {
    let answer = client.send(To::Controller, &UnregisterBrokerRequest { broker_id: node }).await?;
    Ok(ClientError::check(answer.error_code, answer.error_message.as_deref(), || format!("node {node}"))?)
}
