//! `chronik topic reassign`: reassigns a topic's replicas.

mod file;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use chronik_base::{NodeId, topic_name};
use chronik_client::Client;
use chronik_placement::{ClusterLayout, Move, listed, ongoing};
use clap::Args;

use crate::connect::ConnectArgs;
use crate::reassignment::{self, MoveArgs};
use crate::{arg_parsers, names, output};
use file::TargetAssignment;

/// Arguments of `chronik topic reassign`.
#[derive(Args)]
pub struct ReassignArgs {
    /// The topic; without one, --watch and --cancel apply to every topic
    #[arg(required_unless_present_any = ["watch", "cancel", "plan"], value_parser = topic_name)]
    topic: Option<String>,
    /// The target replicas, preferred leader first: PARTITION=NODE,NODE,...
    #[arg(long, value_name = "P=N,N,...", num_args = 1.., value_parser = parse_replicas, requires = "topic")]
    replicas: Vec<(i32, Vec<NodeId>)>,
    /// A JSON plan for any topics, in the format of kafka-reassign-partitions; - is standard input
    #[arg(long, value_name = "FILE", visible_alias = "reassignment-json-file", conflicts_with_all = ["topic", "replicas", "to_nodes"])]
    plan: Option<PathBuf>,
    /// Place all replicas on these nodes, with as few moves as possible
    #[arg(
        long,
        value_name = "N,N,...",
        value_delimiter = ',',
        value_parser = arg_parsers::node,
        conflicts_with = "replicas",
        requires = "topic"
    )]
    to_nodes: Vec<NodeId>,
    /// Change the replication factor of every partition
    #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<u16>, requires = "to_nodes")]
    #[arg(conflicts_with_all = ["replicas", "plan", "cancel"])]
    replication_factor: Option<u16>,
    /// Cancel reassignments in progress; partitions keep their original replicas
    #[arg(long, conflicts_with_all = ["replicas", "to_nodes", "plan"])]
    cancel: bool,
    /// Wait for completion and show the progress
    #[arg(long)]
    watch: bool,
    /// Only show the planned reassignments
    #[arg(long, conflicts_with_all = ["cancel", "watch"])]
    dry_run: bool,
}

/// Parses `0=1,2,3`.
fn parse_replicas(text: &str) -> Result<(i32, Vec<NodeId>), String> {
    let wrong = || format!("{text:?} is not PARTITION=NODE,NODE,..., for example 0=1,2,3");
    let (partition, nodes) = text.split_once('=').ok_or_else(wrong)?;
    let partition = partition.parse().ok().filter(|partition| *partition >= 0).ok_or_else(wrong)?;
    let nodes: Vec<NodeId> =
        nodes.split(',').map(|id| id.trim().parse()).collect::<Result<_, _>>().map_err(|_| wrong())?;
    if !file::are_replicas(&nodes) {
        return Err(format!("{text:?} contains a duplicate or negative node id"));
    }
    Ok((partition, nodes))
}

/// Starts, cancels or watches reassignments.
pub async fn run(connect: &ConnectArgs, client: &Client, args: &ReassignArgs) -> anyhow::Result<ExitCode> {
    if args.cancel {
        return cancel(connect, client, args).await;
    }
    if args.replicas.is_empty() && args.to_nodes.is_empty() && args.plan.is_none() {
        anyhow::ensure!(
            args.watch,
            "nothing to do: specify --replicas, --to-nodes, --plan, --cancel or --watch"
        );
        return reassignment::watch(connect, client, of_topic(client, args.topic.as_deref()).await?).await;
    }
    let moves = match &args.plan {
        Some(path) => {
            let wanted = file::read(path)?;
            chosen(&wanted, &reassignment::read(client, None).await?)?
        }
        None => planned(args, reassignment::read(client, args.topic.as_deref()).await?)?,
    };
    let how = MoveArgs { dry_run: args.dry_run, no_wait: !args.watch };
    reassignment::execute_plan(connect, client, &moves, &how).await
}

fn planned(args: &ReassignArgs, mut cluster: ClusterLayout) -> anyhow::Result<Vec<Move>> {
    if !args.to_nodes.is_empty() {
        check_nodes(&args.to_nodes, &cluster)?;
        return Ok(cluster.onto(&args.to_nodes, args.replication_factor.map(usize::from))?);
    }
    let topic = args.topic.clone().unwrap_or_default();
    let target = |(partition, replicas): &(i32, Vec<NodeId>)| TargetAssignment {
        topic: topic.clone(),
        partition: *partition,
        replicas: replicas.clone(),
    };
    chosen(&args.replicas.iter().map(target).collect::<Vec<_>>(), &cluster)
}

fn check_nodes(nodes: &[NodeId], cluster: &ClusterLayout) -> anyhow::Result<()> {
    let known = cluster.ids();
    for id in nodes {
        anyhow::ensure!(
            known.contains(id),
            "node {id} does not exist; the cluster's nodes are {}",
            listed(&known)
        );
    }
    Ok(())
}

/// Returns the moves that bring partitions to their target replicas.
fn chosen(targets: &[TargetAssignment], cluster: &ClusterLayout) -> anyhow::Result<Vec<Move>> {
    let mut moves = Vec::new();
    for TargetAssignment { topic, partition, replicas } in targets {
        check_nodes(replicas, cluster)?;
        let mut of_topic = cluster.placements.iter().filter(|placement| placement.topic == *topic);
        let Some(found) = of_topic.clone().find(|placement| placement.partition == *partition) else {
            match of_topic.by_ref().count() {
                0 => anyhow::bail!("topic {topic} does not exist; `chronik topic list` shows all topics"),
                count => anyhow::bail!(
                    "partition {partition} of topic {topic} does not exist: its partitions are 0 to {}",
                    count - 1
                ),
            }
        };
        if found.replicas != *replicas {
            moves.push(Move {
                topic: topic.clone(),
                partition: *partition,
                from: found.replicas.clone(),
                to: replicas.clone(),
            });
        }
    }
    Ok(moves)
}

/// Returns a topic's partitions that are being reassigned, or `None` (all topics) if no topic is given.
async fn of_topic(client: &Client, topic: Option<&str>) -> anyhow::Result<Option<BTreeSet<(String, i32)>>> {
    let Some(topic) = topic else { return Ok(None) };
    let moving = ongoing(client, None).await?;
    let found: BTreeSet<_> = moving.into_keys().filter(|(name, _)| name == topic).collect();
    if found.is_empty() {
        // A missing topic has no reassignments either, but its name is probably a typo.
        names::topic(client, topic, false).await?;
    }
    Ok(Some(found))
}

async fn cancel(connect: &ConnectArgs, client: &Client, args: &ReassignArgs) -> anyhow::Result<ExitCode> {
    let targets = match of_topic(client, args.topic.as_deref()).await? {
        Some(targets) => targets,
        None => ongoing(client, None).await?.into_keys().collect(),
    };
    if !targets.is_empty() {
        let stop = targets.iter().map(|(name, partition)| (name.as_str(), *partition, None));
        let rejections = reassignment::alter(client, stop).await?;
        if rejections.exit_code() != ExitCode::SUCCESS {
            return Ok(rejections.exit_code());
        }
    }
    if connect.json {
        output::json(&serde_json::json!({ "stopped": targets.len() }));
    } else {
        output::line(&format!("{} cancelled", chronik_status::count(targets.len() as u64, "move", "moves")));
    }
    if args.watch {
        return reassignment::watch(connect, client, Some(targets)).await;
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_read() {
        assert_eq!(parse_replicas("0=1,2,3"), Ok((0, vec![1, 2, 3])));
        for bad in ["0", "=1", "x=1", "0=", "0=1,,2", "-1=1", "0=1,1", "0=-1"] {
            assert!(parse_replicas(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_plan_by_hand_is_checked_against_the_cluster() {
        let cluster = || ClusterLayout {
            nodes: [1, 2, 3]
                .map(|id| chronik_placement::PlacementNode { id, rack: None, takes_replicas: true })
                .to_vec(),
            placements: vec![chronik_placement::Placement {
                topic: "t".to_owned(),
                partition: 0,
                replicas: vec![1, 2],
            }],
            ..ClusterLayout::default()
        };
        let args = |replicas: Vec<(i32, Vec<NodeId>)>, to_nodes: Vec<NodeId>| ReassignArgs {
            topic: Some("t".to_owned()),
            replicas,
            plan: None,
            to_nodes,
            replication_factor: None,
            cancel: false,
            watch: false,
            dry_run: false,
        };
        let plan = |replicas, to_nodes| planned(&args(replicas, to_nodes), cluster());
        assert_eq!(plan(vec![(0, vec![3, 1])], vec![]).unwrap()[0].to, [3, 1]);
        assert_eq!(plan(vec![(0, vec![1, 2])], vec![]).unwrap(), []);
        assert_eq!(plan(vec![], vec![2, 3]).unwrap()[0].to, [2, 3]);
        assert_eq!(
            plan(vec![(0, vec![4])], vec![]).unwrap_err().to_string(),
            "node 4 does not exist; the cluster's nodes are 1,2,3"
        );
        assert_eq!(
            plan(vec![(9, vec![1])], vec![]).unwrap_err().to_string(),
            "partition 9 of topic t does not exist: its partitions are 0 to 0"
        );
        assert!(plan(vec![], vec![3]).unwrap_err().to_string().contains("add a node"));
    }
}
