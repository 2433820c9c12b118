//! `chronik cluster rebalance`: spreads replicas and leaders evenly.

use std::process::ExitCode;

use chronik_client::Client;
use chronik_status::count;
use clap::Args;
use serde_json::json;

use crate::connect::{ConnectArgs, RejectionCounter};
use crate::output;
use crate::reassignment::{self, MoveArgs};

/// Arguments of `chronik cluster rebalance`.
#[derive(Args)]
pub struct RebalanceArgs {
    /// Only elect preferred leaders; do not move replicas
    #[arg(long, conflicts_with = "dry_run")]
    leaders_only: bool,
    #[command(flatten)]
    moves: MoveArgs,
}

/// Reassigns replicas until they are spread evenly, then elects the preferred leaders.
pub async fn run(connect: &ConnectArgs, args: &RebalanceArgs) -> anyhow::Result<ExitCode> {
    let client = connect.connect_to_change().await?;
    if !args.leaders_only {
        let moves = reassignment::read(&client, None).await?.rebalance();
        let code = reassignment::execute_plan(connect, &client, &moves, &args.moves).await?;
        if code != ExitCode::SUCCESS || args.moves.dry_run {
            return Ok(code);
        }
    }
    elect_preferred(connect, &client).await
}

/// Elects every preferred leader that is available.
pub async fn elect_preferred(connect: &ConnectArgs, client: &Client) -> anyhow::Result<ExitCode> {
    let done = chronik_placement::elect_preferred(client).await?;
    let mut rejections = RejectionCounter::default();
    done.rejections.iter().for_each(|refusal| rejections.note(refusal));
    if connect.json {
        output::json(
            &json!({ "elected": done.elected, "not_needed": done.not_needed, "unavailable": done.unavailable }),
        );
        return Ok(rejections.exit_code());
    }
    output::line(&format!("{} a new leader", count(done.elected, "partition has", "partitions have")));
    if done.unavailable > 0 {
        let skipped = count(done.unavailable, "partition", "partitions");
        output::line(&format!(
            "skipped {skipped} whose preferred leader is down, out of sync or in maintenance"
        ));
    }
    Ok(rejections.exit_code())
}
