//! `chronik cluster lag`: shows replication lag.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use chronik_base::{NodeId, topic_name};
use chronik_status::{LagReport, PartitionLag};
use clap::Args;
use serde::Serialize;
use tokio::time::Instant;

use super::render::{self, Speeds};
use crate::cluster_view::{self, NodeResult, NodeView};
use crate::connect::ConnectArgs;
use crate::{arg_parsers, names, output};

/// Arguments of `chronik cluster lag`.
#[derive(Args)]
pub struct LagArgs {
    /// Only this topic
    #[arg(long, value_name = "TOPIC", value_parser = topic_name)]
    topic: Option<String>,
    /// Include partitions without lag
    #[arg(long)]
    all: bool,
    /// Maximum number of partitions to show
    #[arg(long, value_name = "N", default_value = "20", value_parser = arg_parsers::number::<usize>)]
    limit: usize,
    /// Refresh continuously, and show how fast followers catch up
    #[arg(long)]
    watch: bool,
    /// Refresh interval: seconds, or a duration such as 500ms
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = arg_parsers::wait, requires = "watch")]
    interval: Duration,
}

#[derive(Serialize)]
struct LagOutput<'a> {
    #[serde(flatten)]
    report: &'a LagReport,
    /// Nodes that did not respond. The partitions that they lead are missing from the report.
    silent: &'a [NodeView],
}

/// Queries every node and prints the lag. With `--watch`, repeats until interrupted.
pub async fn run(connect: &ConnectArgs, args: &LagArgs) -> anyhow::Result<ExitCode> {
    const CLEAR: &str = "\x1b[2J\x1b[H";
    let servers = connect.servers()?;
    let path = path(args);
    if let Some(topic) = &args.topic {
        names::topic(&connect.connect().await?, topic, false).await?;
    }
    let mut before: Option<(LagReport, Instant)> = None;
    loop {
        let responses = cluster_view::query_cluster::<LagReport>(
            &connect.security()?,
            &servers,
            &path,
            connect.http_limit(),
        )
        .await?;
        let sampled_at = Instant::now();
        let (report, silent) = merge(responses, args.limit);
        match (connect.json, args.watch) {
            (true, false) => output::json(&LagOutput { report: &report, silent: &silent }),
            // One JSON document per line.
            (true, true) => {
                output::line(&serde_json::to_string(&LagOutput { report: &report, silent: &silent })?)
            }
            (false, _) => {
                let speeds = before.as_ref().map_or_else(Speeds::new, |(was, at)| {
                    let elapsed = u64::try_from((sampled_at - *at).as_millis()).unwrap_or(u64::MAX);
                    render::speeds(was, &report, elapsed)
                });
                let clear = if args.watch && std::io::stdout().is_terminal() { CLEAR } else { "" };
                output::print(&format!("{clear}{}", render::lag(&report, &silent, &speeds)));
            }
        }
        if !args.watch {
            return Ok(ExitCode::SUCCESS);
        }
        before = Some((report, sampled_at));
        tokio::time::sleep(args.interval).await;
    }
}

fn path(args: &LagArgs) -> String {
    let mut path = format!("/v1/cluster/lag?limit={}", args.limit);
    if args.all {
        path.push_str("&all=true");
    }
    // A topic name needs no escaping: it contains only letters, digits, dots, dashes and underscores.
    if let Some(topic) = &args.topic {
        path.push_str(&format!("&topic={topic}"));
    }
    path
}

/// Merges the leaders' reports into at most `limit` partitions, largest lag first.
pub fn merge(
    responses: BTreeMap<NodeId, (String, NodeResult<LagReport>)>,
    limit: usize,
) -> (LagReport, Vec<NodeView>) {
    let mut whole = LagReport::default();
    let mut silent = Vec::new();
    for (id, (address, response)) in responses {
        match response {
            Ok(report) => {
                whole.leads += report.leads;
                whole.followers.extend(report.followers);
                whole.partitions.extend(report.partitions);
                whole.partitions_left_out += report.partitions_left_out;
            }
            Err(reason) => silent.push(NodeView { id, address, silent: Some(reason), ..NodeView::default() }),
        }
    }
    whole.followers.sort_by_key(|follower| (follower.id, follower.leader));
    let furthest = |partition: &PartitionLag| {
        partition.followers.iter().map(|follower| follower.lag_ms).max().unwrap_or(0)
    };
    whole.partitions.sort_by(|a, b| {
        furthest(b).cmp(&furthest(a)).then_with(|| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)))
    });
    whole.partitions_left_out += whole.partitions.len().saturating_sub(limit) as u64;
    whole.partitions.truncate(limit);
    (whole, silent)
}
