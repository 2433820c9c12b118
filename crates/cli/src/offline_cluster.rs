//! `chronik cluster recover`, `new-id` and `forget-dir`: modify the data directory of a stopped node.

use std::path::Path;
use std::process::ExitCode;

use chronik_admin::{ForgetDirArgs, NewIdArgs, OfflineCommands, RecoverArgs, output};
use chronik_base::NodeId;
use chronik_log::ForgottenDir;
use chronik_log::PartitionKey;
use chronik_log::offline::OfflineLogs;
use chronik_meta::{IdentityRole, Image};
use chronik_node::StoppedNode;
use chronik_placement::listed;
use chronik_status::count;
use serde::Serialize;

/// The commands of this module, for `chronik cluster`.
pub const COMMANDS: OfflineCommands = OfflineCommands { recover, new_id, forget_dir };

/// Maximum number of partitions in one list of the text output. `--json` lists all.
const NAMED: usize = 20;

/// Gives up a log directory, or `journal.dir`.
fn forget_dir(args: &ForgetDirArgs, json: bool) -> anyhow::Result<ExitCode> {
    let lost = args.lost.to_string_lossy();
    let (fields, text) = match StoppedNode::open(args.data_dir())?.forget_dir(&args.lost)? {
        ForgottenDir::Logs(replicas) => (
            serde_json::json!({ "log_dir": lost, "lost_replicas": replicas }),
            format!(
                "Forgot {lost} with {}. Mount an empty disk there or remove the directory from log.dirs, then start the node.",
                chronik_status::count(replicas as u64, "replica", "replicas")
            ),
        ),
        ForgottenDir::Journal { was_needed } => (
            serde_json::json!({ "journal_dir": lost, "may_have_lost_records": was_needed }),
            format!(
                "Forgot {lost}. {} Mount an empty volume there or remove journal.dir from the settings, then start the node.",
                if was_needed {
                    "The node copies its latest records from other replicas, and `chronik cluster status` fails if there are none."
                } else {
                    "It had no records."
                }
            ),
        ),
    };
    if json {
        output::json(&fields);
    } else {
        output::line(&text);
    }
    Ok(ExitCode::SUCCESS)
}

#[derive(Serialize)]
struct AtRisk {
    topic: String,
    partition: i32,
    replicas: Vec<NodeId>,
    isr: Vec<NodeId>,
}

#[derive(Serialize)]
struct QuorumRecoveryReport {
    done: bool,
    node_id: NodeId,
    cluster_id: String,
    metadata_offset: u64,
    committed_offset: u64,
    former_voters: Vec<NodeId>,
    partitions: usize,
    not_in_sync: Vec<AtRisk>,
    without_replica: Vec<AtRisk>,
    damaged: Vec<AtRisk>,
}

/// Returns the logs that would be taken offline at startup.
fn damaged_logs(directory: &Path) -> anyhow::Result<Vec<PartitionKey>> {
    let (logs, _) = OfflineLogs::open(directory)?;
    let mut keys = logs.partitions();
    keys.retain(|key| logs.log(key).is_ok_and(|log| log.offline().is_some()));
    keys.extend(&logs.absent);
    keys.sort();
    Ok(keys)
}

/// Returns the partitions whose replica on `node` is out of sync, those with no replica there, and those whose replica
/// is in `damaged`, which must be sorted.
fn at_risk(image: &Image, node: NodeId, damaged: &[PartitionKey]) -> [Vec<AtRisk>; 3] {
    let (mut behind, mut elsewhere, mut offline) = (Vec::new(), Vec::new(), Vec::new());
    for topic in image.topics() {
        for (partition, state) in topic.partitions.iter() {
            let list = if !state.replicas.contains(&node) {
                &mut elsewhere
            } else if damaged.binary_search(&PartitionKey { topic_id: topic.id, partition }).is_ok() {
                &mut offline
            } else if !state.isr.contains(&node) && !state.eligible_leaders.contains(&node) {
                &mut behind
            } else {
                continue;
            };
            let (replicas, isr) = (state.replicas.to_vec(), state.isr.to_vec());
            list.push(AtRisk { topic: topic.name.to_string(), partition, replicas, isr });
        }
    }
    [behind, elsewhere, offline]
}

/// Shows what a recovery from this directory may lose, and performs it if confirmed.
fn recover(args: &RecoverArgs, json: bool) -> anyhow::Result<ExitCode> {
    let directory = args.data_dir();
    // Both lock the directory, and the node's errors are more informative.
    drop(StoppedNode::open(directory)?);
    let damaged = damaged_logs(directory)?;
    let node = StoppedNode::open(directory)?;
    let (node_id, metadata) = (node.identity.node_id, &node.metadata);
    let former_voters: Vec<NodeId> = metadata.voters.iter().copied().filter(|id| *id != node_id).collect();
    if node.identity.role == IdentityRole::Standalone && former_voters.is_empty() {
        anyhow::bail!("node {node_id} is a standalone node and has no quorum to recover: start it normally");
    }
    let [not_in_sync, without_replica, damaged] = at_risk(&metadata.image, node_id, &damaged);
    let recovery = QuorumRecoveryReport {
        done: args.voters_are_gone,
        node_id,
        cluster_id: metadata.image.cluster_id().to_string(),
        metadata_offset: metadata.image.offset(),
        committed_offset: metadata.committed,
        former_voters,
        partitions: metadata.image.partition_count(),
        not_in_sync,
        without_replica,
        damaged,
    };
    if recovery.done {
        node.recover()?;
    }
    if json {
        output::json(&recovery);
    } else {
        output::print(&recovery_text(&recovery));
    }
    Ok(ExitCode::SUCCESS)
}

fn recovery_text(recovery: &QuorumRecoveryReport) -> String {
    let QuorumRecoveryReport { node_id, cluster_id, metadata_offset, committed_offset, .. } = recovery;
    let is = if recovery.done { "is now" } else { "would become" };
    let mut lines = vec![
        format!("node {node_id} {is} the only voter of cluster {cluster_id}"),
        format!(
            "its metadata ends at offset {metadata_offset}; later changes that exist only on other \
             nodes are lost"
        ),
    ];
    if committed_offset < metadata_offset {
        lines.push(format!(
            "the changes after offset {committed_offset} are not known to be committed, but will take \
             effect"
        ));
    }
    let at_risk = recovery.not_in_sync.len() + recovery.without_replica.len() + recovery.damaged.len();
    lines.push(format!(
        "according to this metadata it is in sync for {} of {}",
        recovery.partitions.saturating_sub(at_risk),
        count(recovery.partitions as u64, "partition", "partitions")
    ));
    let lists = [
        (
            &recovery.not_in_sync,
            "out of sync on this node; the latest records are lost unless an in-sync replica survives",
        ),
        (
            &recovery.without_replica,
            "without a replica on this node; all records are lost unless another replica survives",
        ),
        (&recovery.damaged, "corrupt on this node, and offline until another replica is elected"),
    ];
    for (partitions, meaning) in lists.into_iter().filter(|(partitions, _)| !partitions.is_empty()) {
        lines
            .push(format!("{} {meaning}:", count(partitions.len() as u64, "partition is", "partitions are")));
        lines.extend(partitions.iter().take(NAMED).map(|AtRisk { topic, partition, replicas, isr }| {
            format!("  {topic}-{partition}: replicas {}, ISR {}", listed(replicas), listed(isr))
        }));
        if partitions.len() > NAMED {
            lines.push(format!("  and {} more; --json lists all", partitions.len() - NAMED));
        }
    }
    if !recovery.former_voters.is_empty() {
        lines.push(format!(
            "former voters ({}) must not run where they cannot reach node {node_id}: a majority of them \
             would form a second cluster",
            listed(&recovery.former_voters)
        ));
    }
    lines.push(if recovery.done {
        format!(
            "next steps (docs/guides/disaster-recovery.md):\n  1. start node {node_id} with `chronik \
             raft-cluster`, with --peers listing it and the future voters\n  2. for partitions that \
             stay offline, run `chronik topic elect TOPIC --unclean` before an empty node joins\n  3. \
             start the other voters with the same --peers"
        )
    } else {
        "nothing was changed. Choose the surviving node with the highest offset, make sure that the other voters are \
         stopped, then add --voters-are-gone"
            .to_owned()
    });
    lines.join("\n") + "\n"
}

#[derive(Serialize)]
struct NewId {
    node_id: NodeId,
    cluster_id: String,
    previous_cluster_id: String,
    other_nodes: Vec<NodeId>,
}

/// Assigns a new cluster id to the directory.
fn new_id(args: &NewIdArgs, json: bool) -> anyhow::Result<ExitCode> {
    let node = StoppedNode::open(args.data_dir())?;
    let (node_id, image) = (node.identity.node_id, &node.metadata.image);
    let previous = node.identity.cluster_id.unwrap_or(image.cluster_id());
    let other_nodes: Vec<NodeId> =
        image.brokers().map(|broker| broker.id).filter(|id| *id != node_id).collect();
    let id = node.set_cluster_id(args.cluster_id)?;
    if json {
        let (cluster_id, previous_cluster_id) = (id.to_string(), previous.to_string());
        output::json(&NewId { node_id, cluster_id, previous_cluster_id, other_nodes });
    } else if id == previous {
        output::line(&format!("node {node_id} already belongs to cluster {id}; nothing was changed"));
    } else {
        output::line(&format!("node {node_id} now belongs to cluster {id} instead of {previous}"));
        if !other_nodes.is_empty() {
            output::line(&format!(
                "before starting any node, run this for each other node ({}) that does not have the id \
                 yet:\n  chronik cluster new-id --data-dir DIR --cluster-id {id}",
                listed(&other_nodes)
            ));
        }
    }
    Ok(ExitCode::SUCCESS)
}
