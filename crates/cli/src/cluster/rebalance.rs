//! `chronik cluster rebalance`: replicas and leaders spread evenly.

use std::process::ExitCode;

use clap::Args;

use crate::connect::ConnectArgs;
use crate::elect;
use crate::moving::{self, MoveArgs};

/// Arguments of `chronik cluster rebalance`.
#[derive(Args)]
pub struct RebalanceArgs {
    /// Move no replica, only give partitions back to their preferred leaders
    #[arg(long, conflicts_with = "dry_run")]
    leaders_only: bool,
    #[command(flatten)]
    moves: MoveArgs,
}

/// Moves replicas until they are spread evenly, then lets preferred leaders lead.
pub async fn run(connect: &ConnectArgs, args: &RebalanceArgs) -> anyhow::Result<ExitCode> {
    let client = connect.connect_to_change().await?;
    if !args.leaders_only {
        let cluster = moving::read(&client, None).await?;
        let moves = chronik_placement::rebalance(&cluster.placements, &cluster.nodes);
        let code = moving::carry_out(connect, &client, &moves, &args.moves).await?;
        if code != ExitCode::SUCCESS || args.moves.dry_run {
            return Ok(code);
        }
    }
    elect::preferred(connect, &client, None).await
}
