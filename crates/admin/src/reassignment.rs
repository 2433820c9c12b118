//! Partition reassignment: submits the moves to the cluster and watches them until they complete.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_client::{Client, ClientError};
use chronik_placement::{ClusterLayout, Move, Ongoing, listed, ongoing, summary};
use chronik_status::{FollowerLag, LagReport, PartitionLag, count};
use clap::Args;
use serde::Serialize;

use crate::connect::{ConnectArgs, RejectionCounter};
use crate::{cluster_view, names, output};

/// The polling interval for reassignments in progress.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Flags that control how a plan is executed.
#[derive(Args)]
pub struct MoveArgs {
    /// Only show the planned reassignments
    #[arg(long)]
    pub dry_run: bool,
    /// Do not wait for the reassignments to complete
    #[arg(long)]
    pub no_wait: bool,
}

/// Reads the nodes and the replica assignment of one topic, or of all topics.
///
/// # Errors
/// The metadata is unavailable. For a missing topic, the error suggests a similar name.
pub async fn read(client: &Client, topic: Option<&str>) -> Result<ClusterLayout, ClientError> {
    let found = ClusterLayout::read(client, topic).await;
    match topic {
        Some(name) => names::with_hint(client, name, found).await,
        None => found,
    }
}

#[derive(Serialize)]
struct PlannedMove<'a> {
    topic: &'a str,
    partition: i32,
    from: &'a [NodeId],
    to: &'a [NodeId],
}

/// Prints the moves, submits them and waits for completion, as far as the arguments request.
pub async fn execute_plan(
    connect: &ConnectArgs,
    client: &Client,
    moves: &[Move],
    args: &MoveArgs,
) -> anyhow::Result<ExitCode> {
    if connect.json {
        let shown = moves.iter().map(|one| PlannedMove {
            topic: &one.topic,
            partition: one.partition,
            from: &one.from,
            to: &one.to,
        });
        output::json(&shown.collect::<Vec<_>>());
    } else if moves.is_empty() {
        output::line("nothing to move");
    } else {
        output::line(&summary(moves));
    }
    if moves.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    if args.dry_run {
        if !connect.json {
            let rows = moves
                .iter()
                .map(|one| [format!("{}-{}", one.topic, one.partition), listed(&one.from), listed(&one.to)]);
            output::table(["PARTITION", "FROM", "TO"], rows);
        }
        return Ok(ExitCode::SUCCESS);
    }
    let targets = moves.iter().map(|one| (one.topic.as_str(), one.partition, Some(&one.to[..])));
    let rejections = alter(client, targets).await?;
    if rejections.exit_code() != ExitCode::SUCCESS {
        return Ok(rejections.exit_code());
    }
    if args.no_wait {
        if !connect.json {
            output::line("reassignment started; `chronik topic reassign --watch` shows its progress");
        }
        return Ok(ExitCode::SUCCESS);
    }
    let moving = moves.iter().map(|one| (one.topic.clone(), one.partition)).collect();
    watch(connect, client, Some(moving)).await
}

/// Sets the target replicas of partitions; `None` cancels a reassignment. Prints any errors.
pub async fn alter<'a>(
    client: &Client,
    targets: impl Iterator<Item = (&'a str, i32, Option<&'a [NodeId]>)>,
) -> anyhow::Result<RejectionCounter> {
    let mut rejections = RejectionCounter::default();
    for refusal in chronik_placement::alter(client, targets).await? {
        rejections.note(&refusal);
    }
    Ok(rejections)
}

/// The progress of a set of reassignments.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct ReassignmentProgress {
    /// Completed partitions.
    pub done: usize,
    /// Total partitions.
    pub of: usize,
    /// Bytes that remain to be copied, if the nodes report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_left: Option<u64>,
}

impl ReassignmentProgress {
    /// Formats the progress for display.
    pub fn text(&self) -> String {
        let left = self.bytes_left.filter(|bytes| *bytes > 0);
        let left =
            left.map(|bytes| format!(", {} to copy", chronik_status::bytes(bytes))).unwrap_or_default();
        format!("{} of {} moved{left}", self.done, count(self.of as u64, "partition", "partitions"))
    }
}

/// Waits until these reassignments (or all current ones) complete, and prints the progress.
pub async fn watch(
    connect: &ConnectArgs,
    client: &Client,
    partitions: Option<BTreeSet<(String, i32)>>,
) -> anyhow::Result<ExitCode> {
    let partitions = match partitions {
        Some(partitions) => partitions,
        None => ongoing(client, None).await?.into_keys().collect(),
    };
    if partitions.is_empty() {
        if !connect.json {
            output::line("no reassignments in progress");
        }
        return Ok(ExitCode::SUCCESS);
    }
    let mut shown = None;
    loop {
        let left = ongoing(client, Some(&partitions)).await?;
        let bytes_left = if left.is_empty() { None } else { lag_of_moves(connect, &left).await };
        let progress = ReassignmentProgress {
            done: partitions.len() - left.len().min(partitions.len()),
            of: partitions.len(),
            bytes_left,
        };
        if shown.as_ref() != Some(&progress) {
            if connect.json {
                output::line(&serde_json::to_string(&progress)?);
            } else {
                output::line(&progress.text());
            }
        }
        if left.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        shown = Some(progress);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the bytes that these reassignments still have to copy, or `None` if the nodes do not report it.
async fn lag_of_moves(connect: &ConnectArgs, ongoing: &Ongoing) -> Option<u64> {
    let servers = connect.servers().ok()?;
    let path = format!("/v1/cluster/lag?limit={}", ongoing.len().saturating_mul(2).max(1_000));
    let security = connect.security().ok()?;
    let responses =
        cluster_view::query_cluster::<LagReport>(&security, &servers, &path, connect.http_limit())
            .await
            .ok()?;
    let reports = responses.into_values().filter_map(|(_, response)| response.ok());
    Some(
        reports
            .flat_map(|report| report.partitions)
            .map(|partition| bytes_to_copy(&partition, ongoing))
            .sum(),
    )
}

fn bytes_to_copy(partition: &PartitionLag, ongoing: &Ongoing) -> u64 {
    let Some(moving) = ongoing.get(&(partition.topic.clone(), partition.partition)) else { return 0 };
    let is_new = |follower: &&FollowerLag| !follower.in_sync && moving.adding_replicas.contains(&follower.id);
    partition.followers.iter().filter(is_new).map(|follower| follower.lag_bytes).sum()
}
