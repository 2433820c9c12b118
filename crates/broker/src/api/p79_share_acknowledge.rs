//! ShareAcknowledge (79), versions 1 and 2: accepts, releases or rejects records that a member of a share group holds
//! (KIP-932). Version 2 can renew their locks (KIP-1222).
//!
//! The acknowledgements of one partition take effect together or not at all. The response is sent once they are durable
//! at the group coordinator. Session epoch -1 then closes the session, which releases the member's other records.
//!
//! Requests on behalf of HTTP clients have two more types: 100 releases with a delay, and 101 without counting the delivery.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_coordination::shares::{FINAL_EPOCH, INITIAL_EPOCH, ShareGroups, ShareSession};
use chronik_coordinator::GroupError;
use chronik_log::PartitionKey;
use chronik_protocol::Str;
use chronik_protocol::messages::share_acknowledge::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
};

use super::modern_groups::wire_error;
use super::share_requests::{
    acknowledge, by_topic, confirm, current_leaders, identify, is_sessionless, lock_duration_ms,
};
use crate::call::Call;
use crate::cluster::{Address, Cluster};
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: ShareAcknowledgeRequest,
    shares: &Arc<ShareGroups>,
    cluster: &Arc<Cluster>,
) -> Outcome {
    let session = match resume(call, shares, &request) {
        Ok(session) => session,
        Err(error) => {
            let (error_code, error_message) = wire_error(error);
            return call.ready(&ShareAcknowledgeResponse { error_code, error_message, ..Default::default() });
        }
    };
    let named = request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|one| (PartitionKey { topic_id: topic.topic_id, partition: one.partition_index }, one))
    });
    let keys: Vec<PartitionKey> = named.clone().map(|(key, _)| key).collect();
    let batches = named.flat_map(|(key, one)| {
        one.acknowledgement_batches
            .iter()
            .map(move |batch| (key, (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..])))
    });
    let acknowledged =
        acknowledge(call, shares, &session, batches, (request.is_renew_ack, request.release_delay_ms));
    if request.share_session_epoch == FINAL_EPOCH && !is_sessionless(call) {
        shares.close_session(&session);
    }
    let acquisition_lock_timeout_ms = lock_duration_ms(shares, &session);
    let (responder, cluster, connection) =
        (call.responder, cluster.clone(), call.requester.connection().clone());
    Outcome::Pending(Box::pin(async move {
        let mut results = confirm(acknowledged).await;
        for key in keys {
            results.entry(key).or_insert(Ok(()));
        }
        let moved = results.iter().filter(|(_, result)| {
            result.as_ref().is_err_and(|error| error.code == ErrorCode::NotLeaderOrFollower)
        });
        let (leaders, addresses) =
            current_leaders(&cluster, &connection, &moved.map(|(key, _)| *key).collect::<Vec<_>>());
        let partitions = results.into_iter().map(|(key, result)| {
            let (error_code, error_message) = result.err().map(wire_error).unwrap_or_default();
            let (leader_id, leader_epoch) = leaders.get(&key).copied().unwrap_or_default();
            let current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
            (key, PartitionData { partition_index: key.partition, error_code, error_message, current_leader })
        });
        let topics = by_topic(partitions).into_iter();
        let endpoint = |Address { id, host, port, rack, .. }| NodeEndpoint {
            node_id: id,
            host: Str::from(host),
            port,
            rack: rack.map(Str::from),
        };
        responder.frame(&ShareAcknowledgeResponse {
            acquisition_lock_timeout_ms,
            responses: topics
                .map(|(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions })
                .collect(),
            node_endpoints: addresses.into_iter().map(endpoint).collect(),
            ..ShareAcknowledgeResponse::default()
        })
    }))
}

fn resume(
    call: &Call<'_>,
    shares: &ShareGroups,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareSession, GroupError> {
    let mut session = identify(call, shares, request.group_id.as_ref(), request.member_id.as_ref())?;
    if is_sessionless(call) {
        return Ok(session);
    }
    if request.share_session_epoch == INITIAL_EPOCH {
        return Err(GroupError::new(
            ErrorCode::InvalidShareSessionEpoch,
            "Only ShareFetch can open a share session.",
        ));
    }
    shares.resume_session(&mut session, request.share_session_epoch, &[], &[])?;
    Ok(session)
}
