//! `chronik cluster add-voter` and `remove-voter`: change the voter set of the metadata quorum.

use chronik_base::{NodeId, Uuid};
use chronik_client::{Client, ClientError, To};
use chronik_config::Peer;
use chronik_placement::listed;
use chronik_protocol::Str;
use chronik_protocol::messages::add_raft_voter::{AddRaftVoterRequest, Listener};
use chronik_protocol::messages::describe_cluster::DescribeClusterRequest;
use chronik_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, PartitionData, PartitionDataResponse, ReplicaState, TopicData,
};
use chronik_protocol::messages::remove_raft_voter::RemoveRaftVoterRequest;
use serde::Serialize;

use crate::connect::ConnectArgs;
use crate::output;

/// The metadata topic's name in DescribeQuorum.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The name of the inter-broker listener.
const INTERNAL_LISTENER: &str = "INTERNAL";

/// The remedy for a lost node that the cluster depends on.
pub const REPLACE: &str =
    "start a replacement with the same settings and an empty data directory (docs/guides/replace-a-node.md)";

#[derive(Serialize)]
struct VoterChangeOutput {
    node: NodeId,
    done: &'static str,
    voters: Vec<NodeId>,
}

/// Adds a voter.
pub async fn add(connect: &ConnectArgs, voter: &Peer) -> anyhow::Result<()> {
    let client = connect.connect_to_change().await?;
    let before = quorum(&client).await?;
    let has_vote = ids(&before.current_voters).contains(&voter.id);
    anyhow::ensure!(
        !has_vote,
        "node {} is already a voter; voters are {}",
        voter.id,
        listed(&ids(&before.current_voters))
    );
    let listener = Listener {
        name: Str::from(INTERNAL_LISTENER),
        host: Str::from(&voter.address.host),
        port: voter.address.port,
    };
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: connect.timeout_ms(),
        voter_id: voter.id,
        voter_directory_id: directory(&before.observers, voter.id),
        listeners: vec![listener],
        ack_when_committed: true,
    };
    let response = client.send(To::Controller, &request).await?;
    ClientError::check(response.error_code, response.error_message.as_deref(), || format!("voter {voter}"))?;
    report(connect, &client, voter.id, "votes").await
}

/// Removes a voter.
pub async fn remove(connect: &ConnectArgs, id: NodeId, force: bool) -> anyhow::Result<()> {
    let client = connect.connect_to_change().await?;
    let before = quorum(&client).await?;
    let voters = ids(&before.current_voters);
    anyhow::ensure!(voters.contains(&id), "node {id} is not a voter; voters are {}", listed(&voters));
    anyhow::ensure!(
        voters.len() > 1,
        "node {id} is the only voter: add another voter first (`chronik cluster add-voter ID@HOST:PORT`)"
    );
    let down = down_nodes(&client).await?;
    let (left_down, left_up): (Vec<NodeId>, Vec<NodeId>) =
        voters.iter().filter(|voter| **voter != id).partition(|voter| down.contains(voter));
    anyhow::ensure!(
        left_up.len() > left_down.len(),
        "without node {id} the quorum would have no live majority: first start or replace the voters that are down ({})",
        listed(&left_down)
    );
    anyhow::ensure!(
        force || voters.len() != 3 || !down.contains(&id),
        "removing node {id} would leave two voters, which cannot tolerate a failure: {REPLACE}, or add \
         another voter first (`chronik cluster add-voter ID@HOST:PORT`). --force removes it anyway"
    );
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: id,
        voter_directory_id: directory(&before.current_voters, id),
    };
    let response = client.send(To::Controller, &request).await?;
    ClientError::check(response.error_code, response.error_message.as_deref(), || format!("voter {id}"))?;
    report(connect, &client, id, "is no longer a voter").await
}

/// Returns the voter ids.
pub async fn current(client: &Client) -> anyhow::Result<Vec<NodeId>> {
    Ok(ids(&quorum(client).await?.current_voters))
}

/// Returns the fenced brokers.
pub async fn down_nodes(client: &Client) -> anyhow::Result<Vec<NodeId>> {
    let request =
        DescribeClusterRequest { include_fenced_brokers: true, ..DescribeClusterRequest::default() };
    let response = client.send(To::Controller, &request).await?;
    ClientError::check(response.error_code, response.error_message.as_deref(), || "the cluster".to_owned())?;
    Ok(response.brokers.iter().filter(|broker| broker.is_fenced).map(|broker| broker.broker_id).collect())
}

fn ids(replicas: &[ReplicaState]) -> Vec<NodeId> {
    let mut ids: Vec<NodeId> = replicas.iter().map(|replica| replica.replica_id).collect();
    ids.sort();
    ids
}

/// Returns the node's directory id, if known. Zero matches any directory.
fn directory(replicas: &[ReplicaState], id: NodeId) -> Uuid {
    replicas
        .iter()
        .find(|replica| replica.replica_id == id)
        .map_or(Uuid::ZERO, |replica| replica.replica_directory_id)
}

/// Describes the current quorum.
pub async fn quorum(client: &Client) -> anyhow::Result<PartitionDataResponse> {
    let topic = TopicData {
        topic_name: Str::from_static(METADATA_TOPIC),
        partitions: vec![PartitionData { partition_index: 0 }],
    };
    let response = client.send(To::Controller, &DescribeQuorumRequest { topics: vec![topic] }).await?;
    ClientError::check(response.error_code, response.error_message.as_deref(), || {
        "the metadata quorum".to_owned()
    })?;
    let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let Some(partition) = partition else {
        anyhow::bail!("the response contains no quorum for {METADATA_TOPIC}")
    };
    ClientError::check(partition.error_code, partition.error_message.as_deref(), || {
        "the metadata quorum".to_owned()
    })?;
    Ok(partition)
}

async fn report(
    connect: &ConnectArgs,
    client: &Client,
    node: NodeId,
    done: &'static str,
) -> anyhow::Result<()> {
    let voters = current(client).await?;
    if connect.json {
        output::json(&VoterChangeOutput { node, done, voters });
        return Ok(());
    }
    output::line(&format!("node {node} {done}; voters are {}", listed(&voters)));
    if voters.len().is_multiple_of(2) {
        output::line(&format!(
            "{} voters tolerate the loss of {}, the same as {} would: prefer an odd number of voters",
            voters.len(),
            (voters.len() - 1) / 2,
            voters.len() - 1
        ));
    }
    Ok(())
}
