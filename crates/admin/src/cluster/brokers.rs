//! `chronik cluster brokers`: the live brokers of any Kafka cluster, as its clients see them.

use std::process::ExitCode;

use chronik_base::NodeId;
use chronik_client::{Client, ClientError, To};
use chronik_placement::listed;
use chronik_protocol::messages::describe_cluster::DescribeClusterRequest;
use serde_json::{Value, json};

use crate::connect::ConnectArgs;
use crate::output;

/// Returns `node`, or else all live brokers in ascending order.
pub async fn one_or_all(client: &Client, node: Option<NodeId>) -> Result<Vec<NodeId>, ClientError> {
    if let Some(node) = node {
        return Ok(vec![node]);
    }
    let brokers = client.metadata(Some(&[]), false).await?.brokers;
    let mut nodes: Vec<NodeId> = brokers.iter().map(|broker| broker.node_id).collect();
    nodes.sort_unstable();
    Ok(nodes)
}

/// Fails, and names them, if registered brokers are missing from the live ones. Kafka reports them from 4.0 (KIP-1073).
pub async fn ensure_none_omitted(client: &Client) -> anyhow::Result<()> {
    let request = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
    let brokers = match client.send(To::Any, &request).await {
        Err(ClientError::Unsupported { .. }) => return Ok(()),
        response => response?.brokers,
    };
    let fenced: Vec<NodeId> = brokers.iter().filter(|one| one.is_fenced).map(|one| one.broker_id).collect();
    let (noun, verb) = if fenced.len() == 1 { ("node", "is") } else { ("nodes", "are") };
    anyhow::ensure!(
        fenced.is_empty(),
        "the result omits {noun} {}, which {verb} down or still starting; see `chronik cluster status`",
        listed(&fenced)
    );
    Ok(())
}

/// Prints the cluster id and the brokers' advertised addresses.
pub async fn run(connect: &ConnectArgs) -> anyhow::Result<ExitCode> {
    let client = connect.connect().await?;
    let mut metadata = client.metadata(Some(&[]), false).await?;
    metadata.brokers.sort_by_key(|broker| broker.node_id);
    let (id, brokers) = (metadata.cluster_id.as_deref(), metadata.brokers.iter());
    if connect.json {
        let brokers = brokers.map(|one| {
            json!({ "node": one.node_id, "host": &*one.host, "port": one.port, "rack": one.rack.as_deref() })
        });
        output::json(&json!({ "cluster_id": id, "brokers": brokers.collect::<Value>() }));
    } else {
        output::line(&format!("cluster {}", output::or_dash(id)));
        let rows = brokers.map(|one| {
            [
                one.node_id.to_string(),
                one.host.to_string(),
                one.port.to_string(),
                output::or_dash(one.rack.as_deref()),
            ]
        });
        output::table(["NODE", "HOST", "PORT", "RACK"], rows);
    }
    // The list of live brokers is complete without them.
    if let Err(omission) = ensure_none_omitted(&client).await {
        output::warning(&omission.to_string());
    }
    Ok(ExitCode::SUCCESS)
}
