//! Manual leader changes, without any failure.

use super::cluster::Cluster;
use super::faults::WHOLE_WITHIN;
use anyhow::{Context, Result};
use serde_json::Value;
use std::time::{Duration, Instant};

const ELIGIBLE_WITHIN: Duration = Duration::from_secs(15);

/// The topics whose partition leaders are the group and transaction coordinators.
const COORDINATED_BY: [&str; 2] = ["__consumer_offsets", "__transaction_state"];

/// Makes a node the preferred leader of `partitions` partitions and triggers an election.
pub fn prefer(cluster: &mut Cluster, topic: &str, partitions: usize, leader: usize) -> Result<()> {
    let order = replicas(cluster.nodes.len(), leader);
    reassign(cluster, topic, (0..partitions).map(|partition| (partition, order.clone())))?;
    cluster.wait_in_sync(WHOLE_WITHIN)?;
    elect(cluster, &[topic])
}

/// Elects the preferred leaders of these topics, or of all. A node that is in sync may still be ineligible for a moment
/// after a fault, so only a lasting rejection is an error.
pub fn elect(cluster: &Cluster, topics: &[&str]) -> Result<()> {
    let (words, started) = ([&["topic", "elect"], topics].concat(), Instant::now());
    loop {
        match cluster.command(&words) {
            Err(_) if started.elapsed() < ELIGIBLE_WITHIN => std::thread::sleep(Duration::from_millis(500)),
            result => return result.map(drop),
        }
    }
}

/// Moves all coordinators to one node, or rebalances them.
pub fn coordinate(cluster: &Cluster, only: Option<usize>) -> Result<()> {
    let topics: Value =
        serde_json::from_str(&cluster.command(&["topic", "list", "--internal", "--json"])?)?;
    let mut outcome = Ok(());
    for topic in topics.as_array().context("no list of topics")? {
        let name = topic.get("name").and_then(Value::as_str).unwrap_or_default();
        if COORDINATED_BY.contains(&name) {
            let partitions = topic.get("partitions").and_then(Value::as_u64).unwrap_or_default() as usize;
            let nodes = cluster.nodes.len();
            let first = |partition| only.unwrap_or(partition % nodes + 1);
            let targets = (0..partitions).map(|partition| (partition, replicas(nodes, first(partition))));
            // If a node is down, its partitions stay elsewhere. The other topic is still processed.
            let moved = reassign(cluster, name, targets).and_then(|()| elect(cluster, &[name]));
            outcome = outcome.and(moved);
        }
    }
    outcome
}

/// Returns up to three nodes, starting with `first`.
fn replicas(nodes: usize, first: usize) -> String {
    let replicas = (0..nodes.min(3)).map(|step| ((first - 1 + step) % nodes + 1).to_string());
    replicas.collect::<Vec<_>>().join(",")
}

fn reassign(cluster: &Cluster, topic: &str, to: impl Iterator<Item = (usize, String)>) -> Result<()> {
    let targets: Vec<String> = to.map(|(partition, replicas)| format!("{partition}={replicas}")).collect();
    let mut words = vec!["topic", "reassign", topic, "--timeout", "20", "--replicas"];
    words.extend(targets.iter().map(String::as_str));
    cluster.command(&words).map(drop)
}
