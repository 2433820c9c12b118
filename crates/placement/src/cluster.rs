//! Reads a cluster's replica placement and ongoing reassignments, and submits new ones.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{ErrorCode, NodeId};
use chronik_client::{Client, ClientError, ConfigOwner, To};
use chronik_protocol::Str;
use chronik_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignableTopic,
};
use chronik_protocol::messages::describe_cluster::DescribeClusterRequest;
use chronik_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use chronik_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics, OngoingPartitionReassignment,
};

use crate::{Move, Placement, PlacementNode, PlanError, evacuate, rebalance};

/// The input of a plan.
#[derive(Clone, Debug, Default)]
pub struct ClusterLayout {
    /// All nodes, including those that are down.
    pub nodes: Vec<PlacementNode>,
    /// The current replicas, or the target replicas during a reassignment.
    pub placements: Vec<Placement>,
    /// The nodes that are fenced.
    pub down: Vec<NodeId>,
    /// The partitions without a leader.
    pub offline: BTreeSet<(String, i32)>,
}

/// Ongoing reassignments, by topic and partition index.
pub type Ongoing = BTreeMap<(String, i32), OngoingPartitionReassignment>;

impl ClusterLayout {
    /// Reads the nodes, and the replicas of one topic or of all topics.
    ///
    /// # Errors
    /// Fails if a request fails or is rejected.
    pub async fn read(client: &Client, topic: Option<&str>) -> Result<Self, ClientError> {
        let request =
            DescribeClusterRequest { include_fenced_brokers: true, ..DescribeClusterRequest::default() };
        let response = client.send(To::Any, &request).await?;
        ClientError::check(response.error_code, response.error_message.as_deref(), || {
            "cannot describe the cluster".to_owned()
        })?;
        let mut nodes: Vec<PlacementNode> = response
            .brokers
            .iter()
            .map(|broker| PlacementNode {
                id: broker.broker_id,
                rack: broker.rack.as_ref().map(ToString::to_string).filter(|rack| !rack.is_empty()),
                takes_replicas: !broker.is_fenced,
            })
            .collect();
        nodes.sort_by_key(|node| node.id);
        let down = nodes.iter().filter(|node| !node.takes_replicas).map(|node| node.id).collect();
        for node in nodes.iter_mut().filter(|node| node.takes_replicas) {
            node.takes_replicas = !is_cordoned(client, node.id).await;
        }
        let wanted: Option<Vec<&str>> = topic.map(|name| vec![name]);
        let response = client.metadata(wanted.as_deref(), false).await?;
        let moving = ongoing(client, None).await?;
        let (mut placements, mut offline) = (Vec::new(), BTreeSet::new());
        for topic in &response.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            ClientError::check(topic.error_code, None, || format!("topic {name}"))?;
            for partition in &topic.partitions {
                if partition.leader_id < 0 {
                    offline.insert((name.to_owned(), partition.partition_index));
                }
                let leaving = moving.get(&(name.to_owned(), partition.partition_index));
                let leaving = leaving.map_or(&[][..], |ongoing| &ongoing.removing_replicas);
                let stays = |id: &&NodeId| !leaving.contains(id);
                placements.push(Placement {
                    topic: name.to_owned(),
                    partition: partition.partition_index,
                    replicas: partition.replica_nodes.iter().filter(stays).copied().collect(),
                });
            }
        }
        placements.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(Self { nodes, placements, down, offline })
    }

    /// Returns the node ids.
    pub fn ids(&self) -> Vec<NodeId> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// Returns whether the node is registered or has replicas assigned.
    pub fn knows(&self, node: NodeId) -> bool {
        self.ids().contains(&node)
            || self.placements.iter().any(|placement| placement.replicas.contains(&node))
    }

    /// Plans to move all replicas off a node. Replicas on other nodes that are down stay, as those nodes may come back.
    ///
    /// # Errors
    /// [`PlanError::TooFewNodes`], or [`PlanError::NoLeader`] if there is nothing to copy from.
    pub fn drain(&mut self, node: NodeId) -> Result<Vec<Move>, PlanError> {
        for leaving in self.nodes.iter_mut().filter(|other| other.id == node) {
            leaving.takes_replicas = false;
        }
        let moves = evacuate(&self.placements, &self.nodes, |id| id == node, None)?;
        for one in moves.iter().filter(|one| self.offline.contains(&(one.topic.clone(), one.partition))) {
            if let Some(&node) = one.from.iter().find(|id| self.down.contains(id)) {
                return Err(PlanError::NoLeader { topic: one.topic.clone(), partition: one.partition, node });
            }
        }
        Ok(moves)
    }

    /// Spreads replicas and leaders evenly. Partitions with a replica on a node that is down stay as they are: a
    /// reassignment completes only when all its replicas are in sync.
    pub fn rebalance(&self) -> Vec<Move> {
        let mut moves = rebalance(&self.placements, &self.nodes);
        moves.retain(|one| !one.to.iter().any(|id| self.down.contains(id)));
        moves
    }

    /// Moves all replicas onto these nodes.
    ///
    /// # Errors
    /// [`PlanError::TooFewNodes`].
    pub fn onto(
        &mut self,
        nodes: &[NodeId],
        replication_factor: Option<usize>,
    ) -> Result<Vec<Move>, PlanError> {
        for node in &mut self.nodes {
            node.takes_replicas = nodes.contains(&node.id);
        }
        evacuate(&self.placements, &self.nodes, |id| !nodes.contains(&id), replication_factor)
    }
}

/// A broker that does not respond counts as uncordoned. If it is cordoned, the cluster rejects the reassignment.
async fn is_cordoned(client: &Client, node: NodeId) -> bool {
    let response = client.send(To::Broker(node), &DescribeLogDirsRequest { topics: Some(Vec::new()) }).await;
    response.is_ok_and(|response| {
        !response.results.is_empty() && response.results.iter().all(|dir| dir.is_cordoned)
    })
}

/// Cordons or uncordons a node (KIP-1066).
///
/// # Errors
/// The cluster rejected the change.
pub async fn set_cordoned(client: &Client, node: NodeId, is_cordoned: bool) -> Result<(), ClientError> {
    let (owner, name) = (ConfigOwner::Broker(node), "cordoned.log.dirs".to_owned());
    if is_cordoned {
        client.alter_configs(owner, &[(name, "*".to_owned())], &[], false).await
    } else {
        client.alter_configs(owner, &[], &[name], false).await
    }
}

/// Lists the ongoing reassignments of these partitions, or of all.
///
/// # Errors
/// Fails if the request fails or is rejected.
pub async fn ongoing(client: &Client, of: Option<&BTreeSet<(String, i32)>>) -> Result<Ongoing, ClientError> {
    let topics = of.map(|partitions| {
        let mut topics: Vec<ListPartitionReassignmentsTopics> = Vec::new();
        for (name, partition) in partitions {
            match topics.last_mut().filter(|topic| *topic.name == **name) {
                Some(topic) => topic.partition_indexes.push(*partition),
                None => topics.push(ListPartitionReassignmentsTopics {
                    name: Str::from(name),
                    partition_indexes: vec![*partition],
                }),
            }
        }
        topics
    });
    let request = ListPartitionReassignmentsRequest { timeout_ms: 30_000, topics };
    let response = client.send(To::Controller, &request).await?;
    ClientError::check(response.error_code, response.error_message.as_deref(), || {
        "cannot list reassignments".to_owned()
    })?;
    let mut ongoing = Ongoing::new();
    for topic in response.topics {
        for partition in topic.partitions {
            ongoing.insert((topic.name.to_string(), partition.partition_index), partition);
        }
    }
    Ok(ongoing)
}

/// Sets the target replicas of partitions; `None` cancels a reassignment. Returns the errors of rejected partitions.
///
/// # Errors
/// Fails if a request fails. Each request has up to 10,000 partitions, and earlier requests remain applied.
pub async fn alter<'a>(
    client: &Client,
    targets: impl Iterator<Item = (&'a str, i32, Option<&'a [NodeId]>)>,
) -> Result<Vec<ClientError>, ClientError> {
    /// With their replicas, this many partitions stay well within the node's `request.max.elements`.
    const PARTITIONS_PER_REQUEST: usize = 10_000;
    let targets: Vec<_> = targets.collect();
    let mut rejections = Vec::new();
    for targets in targets.chunks(PARTITIONS_PER_REQUEST) {
        rejections.extend(alter_in_one_request(client, targets).await?);
    }
    Ok(rejections)
}

async fn alter_in_one_request(
    client: &Client,
    targets: &[(&str, i32, Option<&[NodeId]>)],
) -> Result<Vec<ClientError>, ClientError> {
    let mut topics: Vec<ReassignableTopic> = Vec::new();
    for &(name, partition, replicas) in targets {
        let partition =
            ReassignablePartition { partition_index: partition, replicas: replicas.map(<[_]>::to_vec) };
        match topics.last_mut().filter(|topic| *topic.name == *name) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(ReassignableTopic { name: Str::from(name), partitions: vec![partition] }),
        }
    }
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: i32::try_from(client.options().request_timeout.as_millis()).unwrap_or(i32::MAX),
        allow_replication_factor_change: true,
        topics,
    };
    let codes = |response: &AlterPartitionReassignmentsResponse| {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code).collect()
    };
    let response = client.send_until_decided(&request, codes).await?;
    ClientError::check(response.error_code, response.error_message.as_deref(), || "reassignment".to_owned())?;
    let mut rejections = Vec::new();
    for topic in &response.responses {
        for partition in &topic.partitions {
            // A reassignment that has completed in the meantime need not be cancelled.
            if partition.error_code != ErrorCode::NoReassignmentInProgress.code() {
                let what = || format!("{}-{}", topic.name, partition.partition_index);
                let message = partition.error_message.as_deref();
                rejections.extend(ClientError::check(partition.error_code, message, what).err());
            }
        }
    }
    Ok(rejections)
}
