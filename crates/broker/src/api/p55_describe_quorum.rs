//! DescribeQuorum (55), versions 0 to 2: describes the metadata quorum and each member's progress (KIP-595, KIP-836,
//! KIP-853).
//!
//! - The only partition is `__cluster_metadata-0`. Others get `UNKNOWN_TOPIC_OR_PARTITION`.
//! - Any node accepts the request and forwards it to the metadata leader, which alone knows the others' progress.
//!   Without a leader, the node responds from its own state, with -1 for the others' offsets and times.
//! - Offsets count entries of the quorum's log or, with one voter, commands. Observers fetch commands, so their end
//!   offset is the leader's minus their lag.
//! - Directory ids are those that the brokers registered.
//! - The inter-broker listener is named `INTERNAL`, because Kafka's admin client accepts only uppercase names.
//! - A request that names far more partitions than exist gets `INVALID_REQUEST`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{ErrorCode, NodeId, Uuid};
use chronik_context::assignment::check_named;
use chronik_context::node_calls::KafkaCall;
use chronik_context::refusal::RequestError;
use chronik_context::{INTERNAL_LISTENER, Metadata, Node};
use chronik_meta::{Endpoint, Image};
use chronik_peer::Peers;
use chronik_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node as VoterNode, PartitionDataResponse,
    ReplicaState, TopicDataResponse,
};
use chronik_protocol::{Str, encode_payload};
use chronik_quorum::QuorumStatus;

use crate::call::Call;
use crate::outcome::Outcome;

/// The name of Kafka's metadata topic.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The timeout for the call to the metadata leader.
const LEADER_WAIT: Duration = Duration::from_secs(2);

/// Builds the response for an unauthorized client.
pub(crate) fn refused(_request: &DescribeQuorumRequest, error: ErrorCode) -> DescribeQuorumResponse {
    DescribeQuorumResponse { error_code: error.code(), ..DescribeQuorumResponse::default() }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeQuorumRequest,
    node: &Arc<Node>,
    metadata: &Arc<Metadata>,
    peers: &Peers,
) -> Outcome {
    let count: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    if let Err(refusal) = check_named(&metadata.image(), count) {
        return call.ready(&DescribeQuorumResponse {
            error_code: refusal.code.code(),
            error_message: refusal.text(),
            ..DescribeQuorumResponse::default()
        });
    }
    let leader = metadata.quorum().leader().filter(|leader| *leader != node.id);
    let Some(leader) = leader else {
        return call.ready(&without_former(build_response(node, metadata, &request), peers));
    };
    let (node, metadata, peers, version) = (node.clone(), metadata.clone(), peers.clone(), call.version);
    call.spawn(async move {
        let response = request.send(version, &peers, leader, LEADER_WAIT).await.unwrap_or_else(|error| {
            tracing::debug!(leader, %error, "failed to forward DescribeQuorum to the metadata leader");
            build_response(&node, &metadata, &request)
        });
        without_former(response, &peers)
    })
}

/// Omits the voters whose address is from before the cluster was copied or moved.
fn without_former(mut response: DescribeQuorumResponse, peers: &Peers) -> DescribeQuorumResponse {
    response.nodes.retain(|voter| {
        let is_former = |Listener { host, port, .. }: &Listener| {
            let host: &str = host;
            let address =
                if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
            peers.is_former_address(voter.node_id, &address)
        };
        !voter.listeners.iter().any(is_former)
    });
    response
}

/// Handles another node's `DESCRIBE_QUORUM` call.
///
/// # Errors
/// The payload is malformed.
pub(crate) fn handle_peer_call(node: &Node, metadata: &Metadata, payload: Bytes) -> Result<Bytes, String> {
    let (version, request) = DescribeQuorumRequest::receive(payload)?;
    Ok(encode_payload(&build_response(node, metadata, &request), version))
}

fn build_response(
    node: &Node,
    metadata: &Metadata,
    request: &DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    let image = metadata.image();
    let status = metadata.quorum().status();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let index = partition.partition_index;
            if *topic.topic_name == *METADATA_TOPIC && index == 0 {
                return describe(&status, &image, node.wall_ms());
            }
            let refusal = RequestError::unknown_topic();
            PartitionDataResponse {
                partition_index: index,
                error_code: refusal.code.code(),
                error_message: refusal.text(),
                leader_id: -1,
                leader_epoch: -1,
                high_watermark: -1,
                current_voters: Vec::new(),
                observers: Vec::new(),
            }
        });
        TopicDataResponse { topic_name: topic.topic_name.clone(), partitions: partitions.collect() }
    });
    DescribeQuorumResponse {
        error_code: ErrorCode::None.code(),
        error_message: None,
        topics: topics.collect(),
        nodes: status.voters.iter().map(|voter| voter_node(voter.node, &voter.address, &image)).collect(),
    }
}

fn describe(status: &QuorumStatus, image: &Image, wall_ms: i64) -> PartitionDataResponse {
    let own = status.raft.map_or(status.offset, |raft| raft.last_log);
    let committed = status.raft.map_or(status.offset, |raft| raft.committed);
    let state = |node: NodeId, lag: Option<u64>, contact_age_ms: Option<u64>| {
        let contact_age_ms = if node == status.node { Some(0) } else { contact_age_ms };
        let lag = if node == status.node { Some(0) } else { lag };
        let last_contact = contact_age_ms.map_or(-1, |ago| wall_ms.saturating_sub(number(ago)));
        ReplicaState {
            replica_id: node,
            replica_directory_id: image.broker(node).map_or(Uuid::ZERO, |broker| broker.directory),
            log_end_offset: lag.map_or(-1, |lag| number(own.saturating_sub(lag))),
            last_fetch_timestamp: last_contact,
            last_caught_up_timestamp: if lag == Some(0) { last_contact } else { -1 },
        }
    };
    PartitionDataResponse {
        partition_index: 0,
        error_code: ErrorCode::None.code(),
        error_message: None,
        leader_id: status.leader.unwrap_or(-1),
        leader_epoch: i32::try_from(status.term).unwrap_or(i32::MAX),
        high_watermark: number(committed),
        current_voters: status
            .voters
            .iter()
            .map(|voter| state(voter.node, voter.lag, voter.acknowledged_ms))
            .collect(),
        observers: status
            .observers
            .iter()
            .map(|observer| state(observer.node, Some(observer.lag), Some(observer.fetched_ms)))
            .collect(),
    }
}

fn number(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Returns a voter's endpoint: the registered one, else the one known to the quorum.
fn voter_node(id: NodeId, address: &str, image: &Image) -> VoterNode {
    let registered = image.broker(id).and_then(|broker| broker.endpoint(INTERNAL_LISTENER));
    let (host, port) = match registered {
        Some(Endpoint { host, port, .. }) => (host.as_str(), *port),
        None => match address.rsplit_once(':') {
            Some((host, port)) => {
                (host.trim_start_matches('[').trim_end_matches(']'), port.parse().unwrap_or(0))
            }
            None => (address, 0),
        },
    };
    let name = Str::from_static(INTERNAL_LISTENER);
    VoterNode { node_id: id, listeners: vec![Listener { name, host: Str::from(host), port }] }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_context::testing::image;
    use chronik_quorum::{ObserverFetchStatus, QuorumRole, RaftNumbers, VoterReplicationStatus};

    fn voter(node: NodeId, lag: Option<u64>) -> VoterReplicationStatus {
        VoterReplicationStatus {
            node,
            address: format!("[::{node}]:9092"),
            lag,
            acknowledged_ms: lag.map(|_| 100),
        }
    }

    fn status() -> QuorumStatus {
        QuorumStatus {
            node: 1,
            role: QuorumRole::Raft,
            cluster_id: Uuid([7; 16]),
            leader: Some(1),
            term: 5,
            generation: 0,
            leaderless_ms: None,
            voters: vec![voter(1, None), voter(2, Some(0)), voter(3, Some(4))],
            observers: vec![ObserverFetchStatus { node: 4, offset: 7, lag: 2, fetched_ms: 300 }],
            offset: 9,
            sessions: Vec::new(),
            raft: Some(RaftNumbers {
                last_log: 20,
                committed: 19,
                applied: 19,
                snapshot: 0,
                log_bytes: 0,
                elected: 1,
                is_changing: false,
            }),
            broker_epoch: Some(1),
            problems: Vec::new(),
        }
    }

    #[test]
    fn the_leader_knows_how_far_everyone_is() {
        let described = describe(&status(), &image(3, &[]), 10_000);
        assert_eq!((described.leader_id, described.leader_epoch, described.high_watermark), (1, 5, 19));
        let ends = |states: &[ReplicaState]| -> Vec<_> {
            let of = |state: &ReplicaState| {
                (
                    state.replica_id,
                    state.log_end_offset,
                    state.last_fetch_timestamp,
                    state.last_caught_up_timestamp,
                )
            };
            states.iter().map(of).collect()
        };
        assert_eq!(
            ends(&described.current_voters),
            [(1, 20, 10_000, 10_000), (2, 20, 9_900, 9_900), (3, 16, 9_900, -1)]
        );
        assert_eq!(ends(&described.observers), [(4, 18, 9_700, -1)]);
        assert_eq!(described.current_voters[1].replica_directory_id, Uuid([0x42; 16]));
    }

    #[test]
    fn a_node_that_does_not_lead_knows_itself() {
        let mut status = status();
        status.leader = None;
        status.voters[2].lag = None;
        status.voters[2].acknowledged_ms = None;
        let described = describe(&status, &image(3, &[]), 10_000);
        let third = &described.current_voters[2];
        assert_eq!((described.leader_id, third.log_end_offset, third.last_fetch_timestamp), (-1, -1, -1));
    }

    #[test]
    fn voters_are_where_they_registered_or_were_listed() {
        let listed = voter_node(3, "[::3]:9092", &image(3, &[]));
        assert_eq!((&*listed.listeners[0].host, listed.listeners[0].port), ("::3", 9092));
    }
}
