//! Redirects a producer to the current leaders of the partitions that failed here.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_partitions::{Replicas, Topic};
use chronik_protocol::Str;
use chronik_protocol::messages::produce::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceResponse, TopicProduceResponse,
};
use chronik_security::access::ConnectionContext;

use super::results::rejected;
use crate::cluster::{Address, Cluster, LeaderHints};
use crate::connection::KafkaConnection;

/// The first version that identifies topics by id.
pub(super) const BY_ID_FROM: i16 = 13;
/// The first version whose response names the current leader.
const LEADERS_FROM: i16 = 10;

#[cold]
pub(super) fn redirect(connection: &KafkaConnection, response: &mut ProduceResponse, version: i16) {
    let parts = &connection.parts;
    disclaim_leadership(&parts.cluster, &parts.replicas, response, version);
    name_leaders(&parts.cluster, &connection.context, response, version);
}

/// Looks up the topic of a part of the response.
pub(super) fn topic_of(
    replicas: &Replicas,
    topic: &TopicProduceResponse,
    version: i16,
) -> Option<Arc<Topic>> {
    match version >= BY_ID_FROM {
        true => replicas.topics().by_id(topic.topic_id),
        false => replicas.topics().by_name(&topic.name),
    }
}

/// Clients do not refresh their metadata on `NOT_ENOUGH_REPLICAS`, so only a leader that is sure of its leadership may
/// respond with it. Followers become unreachable up to a session timeout before this node counts as isolated.
fn disclaim_leadership(cluster: &Cluster, replicas: &Replicas, response: &mut ProduceResponse, version: i16) {
    const SHORTAGES: [ErrorCode; 2] = [ErrorCode::NotEnoughReplicas, ErrorCode::NotEnoughReplicasAfterAppend];
    let is_shortage = |code: i16| SHORTAGES.iter().any(|shortage| shortage.code() == code);
    let mut all = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    if !all.any(|partition| is_shortage(partition.error_code)) || !cluster.can_be_outvoted() {
        return;
    }
    let (is_isolated, now_ms) = (cluster.is_isolated(), cluster.now_ms());
    for topic in &mut response.responses {
        let known = topic_of(replicas, topic, version);
        for failed in topic.partition_responses.iter_mut().filter(|one| is_shortage(one.error_code)) {
            let hosted = known.as_ref().and_then(|topic| topic.hosted(failed.index));
            if is_isolated || hosted.is_none_or(|partition| partition.may_be_deposed(now_ms)) {
                *failed = rejected(failed.index, ErrorCode::NotLeaderOrFollower, None);
            }
        }
    }
}

/// Adds the current leader, if known, for partitions that this node does not lead.
fn name_leaders(
    cluster: &Cluster,
    connection: &ConnectionContext,
    response: &mut ProduceResponse,
    version: i16,
) {
    let misled =
        |partition: &PartitionProduceResponse| partition.error_code == ErrorCode::NotLeaderOrFollower.code();
    let mut all = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    if !all.any(misled) {
        return;
    }
    if cluster.is_isolated() {
        connection.note_stale_leadership();
        return;
    }
    if version < LEADERS_FROM {
        return;
    }
    let image = cluster.image();
    let mut hints = LeaderHints::new(cluster.gone_nodes(&image));
    for topic in &mut response.responses {
        let known =
            if version >= BY_ID_FROM { image.topic_by_id(&topic.topic_id) } else { image.topic(&topic.name) };
        let known = known.map(|topic| &**topic);
        for partition in topic.partition_responses.iter_mut().filter(|partition| misled(partition)) {
            if let Some((leader_id, leader_epoch)) = hints.leader(&image, known, partition.index) {
                partition.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
            }
        }
    }
    let addresses = hints.addresses(cluster, &image, connection).into_iter();
    let endpoint = |Address { id, host, port, rack, .. }| NodeEndpoint {
        node_id: id,
        host: Str::from(host),
        port,
        rack: rack.map(Str::from),
    };
    response.node_endpoints = addresses.map(endpoint).collect();
}
