//! `chronik cluster move-replicas`: moves replicas between the log directories of one broker.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use chronik_base::{NodeId, topic_name};
use chronik_client::{Client, LogDirDescription, TopicPartition};
use chronik_status::{bytes, count};
use clap::Args;
use serde::Serialize;

use crate::connect::ConnectArgs;
use crate::{arg_parsers, names, output};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Arguments of `chronik cluster move-replicas`.
#[derive(Args)]
pub struct MoveReplicasArgs {
    /// The node that has the replicas
    #[arg(long, value_name = "ID", value_parser = arg_parsers::node)]
    node: NodeId,
    /// Move the replicas of this topic
    #[arg(long, value_parser = topic_name, required_unless_present = "from")]
    topic: Option<String>,
    /// Only these partitions of the topic
    #[arg(long, short, value_name = "N,...", value_delimiter = ',', requires = "topic")]
    #[arg(value_parser = arg_parsers::number::<i32>)]
    partition: Vec<i32>,
    /// Move the replicas in this log directory
    #[arg(long, value_name = "DIR")]
    from: Option<String>,
    /// The target log directory. Naming a replica's current directory cancels its move
    #[arg(long, value_name = "DIR")]
    to: String,
    /// Only show which replicas would move
    #[arg(long)]
    dry_run: bool,
    /// Return once the moves have started
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(into = "&str")]
enum DirMoveState {
    Planned,
    Moving,
    Done,
    Failed,
}

impl From<DirMoveState> for &str {
    fn from(state: DirMoveState) -> Self {
        match state {
            DirMoveState::Planned => "planned",
            DirMoveState::Moving => "moving",
            DirMoveState::Done => "done",
            DirMoveState::Failed => "failed",
        }
    }
}

#[derive(Serialize)]
struct DirMoveRow {
    topic: String,
    partition: i32,
    from: String,
    to: String,
    size_bytes: u64,
    state: DirMoveState,
}

impl DirMoveRow {
    fn key(&self) -> TopicPartition {
        (self.topic.clone(), self.partition)
    }
}

/// Runs the command.
pub async fn run(connect: &ConnectArgs, args: &MoveReplicasArgs) -> anyhow::Result<ExitCode> {
    let client = connect.connect_to_change().await?;
    if let Some(topic) = &args.topic {
        names::topic(&client, topic, false).await?;
    }
    let dirs = client.log_dirs(args.node).await?;
    let target = &online_dir(&dirs, &args.to)?.path;
    let mut moves = plan(args, &dirs, target)?;
    if !args.dry_run {
        start(&client, args.node, target, &mut moves).await?;
        if !args.no_wait {
            let waited = wait(&client, args.node, target, &mut moves).await;
            waited.context("stopped waiting; `chronik cluster log-dirs --replicas` shows the moves")?;
        }
    }
    let has_failed = moves.iter().any(|one| one.state == DirMoveState::Failed);
    if connect.json {
        output::json(&moves);
    } else {
        let rows = moves.into_iter().map(|one| {
            let state: &str = one.state.into();
            [one.topic, one.partition.to_string(), one.from, one.to, state.to_owned(), bytes(one.size_bytes)]
        });
        output::table(["TOPIC", "PARTITION", "FROM", "TO", "STATE", "SIZE"], rows);
    }
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn online_dir<'a>(dirs: &'a [LogDirDescription], path: &str) -> anyhow::Result<&'a LogDirDescription> {
    let dir = dirs.iter().find(|dir| Path::new(&dir.path) == Path::new(path)).with_context(|| {
        let paths: Vec<&str> = dirs.iter().map(|dir| dir.path.as_str()).collect();
        format!("the node has no log directory {path}: it has {}", paths.join(", "))
    })?;
    ensure!(!dir.offline, "the log directory {path} is offline; `chronik cluster status` shows the cause");
    Ok(dir)
}

/// Selects among the replicas that the node has. A broker would remember the target for any other.
fn plan(
    args: &MoveReplicasArgs,
    dirs: &[LogDirDescription],
    target: &str,
) -> anyhow::Result<Vec<DirMoveRow>> {
    let sources = match &args.from {
        Some(path) => std::slice::from_ref(online_dir(dirs, path)?),
        None => dirs,
    };
    let mut moves = Vec::new();
    for dir in sources {
        moves.extend(dir.replicas.iter().filter(|replica| !replica.future).map(|replica| DirMoveRow {
            topic: replica.topic.clone(),
            partition: replica.partition,
            from: dir.path.clone(),
            to: target.to_owned(),
            size_bytes: replica.size_bytes,
            state: DirMoveState::Planned,
        }));
    }
    if let Some(topic) = &args.topic {
        let wanted: BTreeSet<i32> = args.partition.iter().copied().collect();
        moves.retain(|one| one.topic == *topic && (wanted.is_empty() || wanted.contains(&one.partition)));
        let found: BTreeSet<i32> = moves.iter().map(|one| one.partition).collect();
        let missing = wanted.difference(&found).next().map(|partition| format!("{topic}-{partition}"));
        ensure!(
            missing.is_none() && !found.is_empty(),
            "node {} has no replica of {} to move; `chronik cluster log-dirs --topic {topic}` lists the replicas",
            args.node,
            missing.as_ref().unwrap_or(topic)
        );
    }
    moves.sort_by_cached_key(DirMoveRow::key);
    Ok(moves)
}

async fn start(client: &Client, node: NodeId, target: &str, moves: &mut [DirMoveRow]) -> anyhow::Result<()> {
    let replicas: Vec<TopicPartition> = moves.iter().map(DirMoveRow::key).collect();
    let rejected = client.move_to_log_dir(node, &replicas, target).await?;
    rejected.values().for_each(|error| output::error(&error.to_string()));
    for one in moves {
        one.state = match rejected.get(&one.key()) {
            Some(_) => DirMoveState::Failed,
            None if one.from == one.to => DirMoveState::Done,
            None => DirMoveState::Moving,
        };
    }
    Ok(())
}

async fn wait(client: &Client, node: NodeId, target: &str, moves: &mut [DirMoveRow]) -> anyhow::Result<()> {
    // A listing is not atomic, so it may miss a replica at the moment of its switch.
    let mut missed_once = BTreeSet::new();
    loop {
        let dirs = client.log_dirs(node).await?;
        let replicas = online_dir(&dirs, target)?.replicas.iter();
        let is_future: BTreeMap<(&str, i32), bool> =
            replicas.map(|replica| ((replica.topic.as_str(), replica.partition), replica.future)).collect();
        output::progress("");
        let mut remaining = 0;
        for one in moves.iter_mut().filter(|one| one.state == DirMoveState::Moving) {
            match is_future.get(&(one.topic.as_str(), one.partition)).copied() {
                Some(false) => one.state = DirMoveState::Done,
                None if !missed_once.insert(one.key()) => {
                    one.state = DirMoveState::Failed;
                    output::error(&format!(
                        "the move of {}-{} failed or was cancelled; see the log of node {node}",
                        one.topic, one.partition
                    ));
                }
                _ => remaining += 1,
            }
        }
        if remaining == 0 {
            return Ok(());
        }
        output::progress(&format!(
            "moving {}; Ctrl-C only stops waiting",
            count(remaining, "replica", "replicas")
        ));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
