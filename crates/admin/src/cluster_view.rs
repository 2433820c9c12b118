//! The merged view of the cluster: queries every node and combines the responses.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_client::{HttpError, Security, get_json};
use chronik_placement::listed;
use chronik_status::{Advice, ClusterStatus, MetadataRole, Problem, ProblemKind, Severity, count};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

const STATUS_PATH: &str = "/v1/cluster/status";

/// The merged status of all nodes.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ClusterView {
    /// The status of the most up-to-date node (the metadata leader, otherwise the node with the newest metadata). It
    /// includes the peers and followers of all nodes, and the problems that any of them reports.
    #[serde(flatten)]
    pub status: ClusterStatus,
    /// Every node, whether or not it responded.
    pub nodes: Vec<NodeView>,
}

impl ClusterView {
    /// Lowers the problems of differing security settings to notices.
    pub fn allow_different_settings(&mut self) {
        let problems = &mut self.status.problems;
        for problem in problems.iter_mut().filter(|problem| problem.advice == Advice::AlignSettings) {
            problem.severity = Severity::Notice;
        }
        problems.sort_by_key(|problem| problem.severity);
    }

    /// True if nothing is failing or at risk, and every broker responds and is not stopping.
    pub fn is_healthy(&self) -> bool {
        let responds = |id: NodeId| self.nodes.iter().any(|node| node.id == id && node.silent.is_none());
        self.status.problems.iter().all(|problem| problem.severity == Severity::Notice)
            && self.status.brokers.iter().all(|broker| responds(broker.id) && !broker.shutting_down)
    }
}

/// A node and a summary of its response.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct NodeView {
    /// The node id.
    pub id: NodeId,
    /// The address that was queried.
    pub address: String,
    /// Why the node did not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent: Option<String>,
    /// The node's software version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The node's uptime.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uptime_ms: Option<u64>,
    /// The node's role in the metadata quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<MetadataRole>,
}

/// A node's response, or the reason why there is none.
pub type NodeResult<T> = Result<T, String>;

/// Queries one of `servers`, then every node that it reports.
///
/// # Errors
/// None of `servers` responds.
pub async fn gather(security: &Security, servers: &[String], limit: Duration) -> anyhow::Result<ClusterView> {
    let (first, others) = first_status(security, servers, limit).await?;
    let mut responses = query_nodes(security, &others, STATUS_PATH, limit).await;
    let bootstrap_cluster = first.cluster_id.clone();
    responses.insert(first.node_id, (own_address(&first, servers), Ok(first)));
    let split = keep_one_cluster(bootstrap_cluster, &mut responses);
    let mut view = merge(responses);
    view.status.problems.splice(..0, split);
    view.status.problems.sort_by_key(|problem| problem.severity);
    Ok(view)
}

/// Drops the responses of nodes outside the bootstrap node's cluster, whose metadata cannot be merged with its own. If
/// there are any, returns a problem that describes each cluster.
fn keep_one_cluster(
    bootstrap_cluster: Option<String>,
    responses: &mut BTreeMap<NodeId, (String, NodeResult<ClusterStatus>)>,
) -> Option<Problem> {
    let mut clusters: BTreeMap<String, (Vec<NodeId>, u64)> = BTreeMap::new();
    let mut kept = bootstrap_cluster;
    for (node, (_, response)) in responses {
        let Ok(ClusterStatus { cluster_id: Some(cluster), totals, .. }) = response else { continue };
        let (nodes, topics) = clusters.entry(cluster.clone()).or_default();
        nodes.push(*node);
        *topics = totals.topics.max(*topics);
        if kept.get_or_insert_with(|| cluster.clone()) != cluster {
            *response = Err(format!("belongs to cluster {cluster}"));
        }
    }
    let described = clusters.iter().map(|(cluster, (nodes, topics))| {
        let noun = if nodes.len() == 1 { "node" } else { "nodes" };
        format!("cluster {cluster} has {} on {noun} {}", count(*topics, "topic", "topics"), listed(nodes))
    });
    (clusters.len() > 1).then(|| Problem {
        severity: Severity::AtRisk,
        // A new kind would make the status unreadable for earlier versions of the CLI.
        kind: ProblemKind::UnreachablePeer,
        what: format!("the nodes belong to different clusters: {}", described.collect::<Vec<_>>().join("; ")),
        action: "do not delete any data yet, because clients may have written to each cluster: follow \
             docs/guides/scaling.md#two-clusters. If the nodes are one restored copy, stop them and \
             give all the same id with `chronik cluster new-id --cluster-id`"
            .to_owned(),
        advice: Advice::CompareClusters,
    })
}

/// Discovers the nodes through one of `servers`, then requests `path` from every node.
///
/// # Errors
/// None of `servers` responds.
pub async fn query_cluster<T: DeserializeOwned + Send + 'static>(
    security: &Security,
    servers: &[String],
    path: &str,
    limit: Duration,
) -> anyhow::Result<BTreeMap<NodeId, (String, NodeResult<T>)>> {
    let (first, mut nodes) = first_status(security, servers, limit).await?;
    nodes.insert(first.node_id, own_address(&first, servers));
    Ok(query_nodes(security, &nodes, path, limit).await)
}

/// Returns the status of the first server that responds, and the other nodes that it knows.
async fn first_status(
    security: &Security,
    servers: &[String],
    limit: Duration,
) -> anyhow::Result<(ClusterStatus, BTreeMap<NodeId, String>)> {
    let mut failed: Vec<HttpError> = Vec::new();
    for server in servers {
        match get_json::<ClusterStatus>(security, server, STATUS_PATH, limit).await {
            Ok(status) => {
                let others = addresses(&status, servers);
                return Ok((status, others));
            }
            Err(error) => failed.push(error),
        }
    }
    // A node that rejects the request is reachable, so report its error.
    let is_rejection =
        |error: &HttpError| matches!(error, HttpError::Authentication { .. } | HttpError::Refused { .. });
    if let Some(rejection) = failed.iter().position(is_rejection) {
        return Err(failed.swap_remove(rejection).into());
    }
    anyhow::bail!(
        "no node responded: {}",
        failed.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
    )
}

/// Returns the address for further requests to the responding node: its registered address, otherwise the address that
/// it responded on.
fn own_address(status: &ClusterStatus, servers: &[String]) -> String {
    let registered = status.broker(status.node_id).map(|broker| match uses_peer_listener(status, servers) {
        true => broker.internal_address.clone(),
        false => broker.address.clone(),
    });
    registered.filter(|address| !address.is_empty()).or_else(|| servers.first().cloned()).unwrap_or_default()
}

/// Returns true if `servers` name a separate inter-broker listener. The client's security settings then fit that
/// listener, and not necessarily the main one.
fn uses_peer_listener(status: &ClusterStatus, servers: &[String]) -> bool {
    let is_used = |address: &str| {
        let port = address.rsplit(':').next();
        servers.iter().any(|server| server.rsplit(':').next() == port)
    };
    status.broker(status.node_id).is_some_and(|own| is_used(&own.internal_address) && !is_used(&own.address))
}

/// Returns the addresses of the other nodes known to this node. Client addresses are preferred to inter-broker
/// addresses, unless `servers` name those.
fn addresses(status: &ClusterStatus, servers: &[String]) -> BTreeMap<NodeId, String> {
    let is_for_clients = !uses_peer_listener(status, servers);
    let brokers = status.brokers.iter().filter(|_| is_for_clients).map(|broker| (broker.id, &broker.address));
    let internal = status.brokers.iter().map(|broker| (broker.id, &broker.internal_address));
    let voters = status.metadata.voters.iter().map(|voter| (voter.id, &voter.address));
    let peers = status.peers.iter().filter_map(|peer| Some((peer.id?, &peer.address)));
    let mut addresses = BTreeMap::new();
    for (id, address) in brokers.chain(internal).chain(voters).chain(peers) {
        if id != status.node_id && !address.is_empty() {
            addresses.entry(id).or_insert_with(|| address.clone());
        }
    }
    addresses
}

/// Queries all nodes concurrently.
async fn query_nodes<T: DeserializeOwned + Send + 'static>(
    security: &Security,
    nodes: &BTreeMap<NodeId, String>,
    path: &str,
    limit: Duration,
) -> BTreeMap<NodeId, (String, NodeResult<T>)> {
    let mut requests = JoinSet::new();
    for (id, address) in nodes {
        let (id, address, path, security) = (*id, address.clone(), path.to_owned(), security.clone());
        requests.spawn(async move {
            let response =
                get_json(&security, &address, &path, limit).await.map_err(|error: HttpError| match error {
                    HttpError::Unreachable { source, .. } => source.to_string(),
                    HttpError::NotFound { .. } if path != STATUS_PATH => {
                        "it runs an older release; finish the rolling upgrade".to_owned()
                    }
                    other => other.to_string(),
                });
            (id, (address, response))
        });
    }
    let mut responses = BTreeMap::new();
    while let Some(joined) = requests.join_next().await {
        if let Ok((id, response)) = joined {
            responses.insert(id, response);
        }
    }
    responses
}

/// Merges the nodes' responses.
pub fn merge(responses: BTreeMap<NodeId, (String, NodeResult<ClusterStatus>)>) -> ClusterView {
    let mut nodes = Vec::new();
    let mut statuses: Vec<ClusterStatus> = Vec::new();
    for (id, (address, response)) in responses {
        let mut node = NodeView { id, address, ..NodeView::default() };
        match response {
            Ok(status) if status.node_id != id => {
                node.silent = Some(format!("responded as node {}", status.node_id))
            }
            Ok(status) => {
                node.version = Some(status.version.clone());
                node.uptime_ms = Some(status.uptime_ms);
                node.role = Some(status.metadata.role);
                statuses.push(status);
            }
            Err(reason) => node.silent = Some(reason),
        }
        nodes.push(node);
    }
    let knows = |status: &ClusterStatus| {
        let leads =
            status.metadata.role == MetadataRole::Leader && status.metadata.leader == Some(status.node_id);
        (leads, status.metadata.term, status.metadata.applied_offset)
    };
    let mut best = statuses.iter().max_by_key(|status| knows(status)).cloned().unwrap_or_default();
    best.peers = statuses.iter().flat_map(|status| status.peers.clone()).collect();
    best.id_conflicts = statuses.iter().flat_map(|status| status.id_conflicts.clone()).collect();
    best.followers = statuses.iter().flat_map(|status| status.followers.clone()).collect();
    best.problems = best.find_problems();
    let others = statuses.iter().filter(|status| status.node_id != best.node_id);
    for problem in others.flat_map(of_the_node_alone) {
        // Every node reports the notices that concern the whole cluster.
        if !best.problems.contains(&problem) {
            best.problems.push(problem);
        }
    }
    let unreachable_member: Vec<Problem> =
        nodes.iter().filter_map(|node| unreachable_member(node, &best)).collect();
    best.problems.extend(unreachable_member);
    best.problems.sort_by_key(|problem| problem.severity);
    ClusterView { status: best, nodes }
}

/// Returns the problems that only the node itself can report.
fn of_the_node_alone(status: &ClusterStatus) -> Vec<Problem> {
    let mut problems = status.find_problems();
    problems.retain(|problem| problem.kind == ProblemKind::NotReady);
    problems
}

/// Returns a problem for an active cluster member that is unreachable from this client.
fn unreachable_member(node: &NodeView, status: &ClusterStatus) -> Option<Problem> {
    let reason = node.silent.as_ref()?;
    let is_already_reported = status.broker(node.id).is_none_or(|broker| broker.fenced)
        || status.peers.iter().any(|peer| peer.id == Some(node.id) && peer.problem.is_some());
    (!is_already_reported).then(|| Problem {
        severity: Severity::Notice,
        kind: ProblemKind::UnreachablePeer,
        what: format!(
            "node {} at {} is active in the cluster but unreachable from here: {reason}",
            node.id, node.address
        ),
        action: "if clients cannot reach it either, correct its `advertise` setting or open its port in the \
             firewall"
            .to_owned(),
        advice: Advice::CorrectAdvertise,
    })
}
