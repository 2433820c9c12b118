//! ShareFetch (78), versions 1 and 2: acknowledges records and acquires further ones for a member of a share group
//! (KIP-932).
//!
//! - Waits up to `max_wait_ms` for any record, and responds once the acknowledgements and the acquisition are durable
//!   at the group coordinator.
//! - The last batch is acquired whole, even beyond `max_records`, unless version 2 requests the strict mode (KIP-1206).
//!   The response always has whole batches, and `acquired_records` says which records the member holds.
//! - From version 2, a request can renew locks instead of fetching (KIP-1222).
//! - A redelivery's response has at most half as many records as the one before, and a last delivery is alone.
//! - A fetch whose connection has closed gets no records, and counts no delivery.
//! - Transaction markers are never returned. With `share.isolation.level=read_committed`, neither are aborted records.
//! - With `min_bytes` 0 there is no wait. Its other values are alike, and `batch_size` has no effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ErrorCode;
use chronik_coordination::shares::{
    FINAL_EPOCH, INITIAL_EPOCH, ShareFetch, ShareFetchLimits, ShareGroups, ShareSession,
};
use chronik_coordinator::GroupError;
use chronik_log::PartitionKey;
use chronik_protocol::Str;
use chronik_protocol::messages::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchRequest, ShareFetchResponse,
    ShareFetchableTopicResponse,
};
use chronik_security::quotas::QuotaManager;

use super::modern_groups::wire_error;
use super::share_requests::{
    acknowledge, by_topic, confirm, current_leaders, identify, invalid, is_sessionless, lock_duration_ms,
    may_read,
};
use crate::call::Call;
use crate::cluster::{Address, Cluster};
use crate::connection::KafkaConnection;
use crate::outcome::Outcome;

/// The `share_acquire_mode` in which `max_records` is a strict limit.
const RECORD_LIMIT: i8 = 1;
/// The maximum record bytes in a response, apart from its first batch: 4 MiB. They are read into memory.
const RESPONSE_BYTES_MAX: i32 = 4 << 20;

pub(crate) fn handle(
    call: &Call<'_>,
    request: ShareFetchRequest,
    shares: &Arc<ShareGroups>,
    cluster: &Arc<Cluster>,
    quotas: &Arc<QuotaManager>,
    connection: &KafkaConnection,
) -> Outcome {
    let traffic = connection.traffic(call.client_id.as_ref()).clone();
    let named = request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|one| (PartitionKey { topic_id: topic.topic_id, partition: one.partition_index }, one))
    });
    let keys: Vec<PartitionKey> = named.clone().map(|(key, _)| key).collect();
    let (session, mut partitions) = match open(call, shares, &request, &keys) {
        Ok(opened) => opened,
        Err(error) => {
            let (error_code, error_message) = wire_error(error);
            return call.ready(&ShareFetchResponse {
                error_code,
                error_message,
                ..ShareFetchResponse::default()
            });
        }
    };
    let batches = named.flat_map(|(key, one)| {
        one.acknowledgement_batches
            .iter()
            .map(move |batch| (key, (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..])))
    });
    let acknowledged = acknowledge(call, shares, &session, batches, (request.is_renew_ack, 0));
    if request.share_session_epoch == FINAL_EPOCH && !is_sessionless(call) {
        shares.close_session(&session);
    }

    let mut results: BTreeMap<PartitionKey, PartitionData> =
        keys.into_iter().map(|key| (key, blank(key))).collect();
    partitions.retain(|(key, _)| match may_read(call, shares, key.topic_id) {
        Ok(()) => request.max_records > 0 && request.max_bytes > 0,
        Err(error) => {
            results.entry(*key).or_insert_with(|| blank(*key)).error_code = error.code();
            false
        }
    });
    // Partitions take turns, because the first ones may use up the limits.
    let turn = if is_sessionless(call) {
        chronik_base::random::u64()
    } else {
        request.share_session_epoch.unsigned_abs().into()
    };
    let first = turn.checked_rem(partitions.len() as u64).unwrap_or(0);
    partitions.rotate_left(first as usize);
    let has_errors = results.values().any(|result| result.error_code != 0);
    let max_bytes =
        request.max_bytes.min(shares.groups.settings.fixed.fetch_max_bytes).min(RESPONSE_BYTES_MAX);
    let limits = ShareFetchLimits {
        max_wait: Duration::from_millis(
            u64::try_from(request.max_wait_ms)
                .ok()
                .filter(|_| request.min_bytes > 0 && !has_errors && !partitions.is_empty())
                .unwrap_or(0),
        ),
        max_bytes: usize::try_from(max_bytes).unwrap_or(0).min(call.fetch_bytes_max(quotas)),
        max_records: request.max_records.into(),
        records_before: request.records_before.max(0).into(),
        is_strict: request.share_acquire_mode == RECORD_LIMIT,
    };
    let acquisition_lock_timeout_ms = lock_duration_ms(shares, &session);
    let fetch = ShareFetch::new(
        shares,
        (session, call.requester.connection().clone()),
        partitions.into_iter(),
        limits,
    );
    let (responder, cluster, connection) =
        (call.responder, cluster.clone(), call.requester.connection().clone());
    let replicas = shares.groups.replicas.clone();
    Outcome::Pending(Box::pin(async move {
        for (key, outcome) in fetch.run().await {
            let result = results.entry(key).or_insert_with(|| blank(key));
            match outcome {
                Err(error) => (result.error_code, result.error_message) = wire_error(error.into()),
                Ok(delivery) => {
                    let (bytes, records) = delivery.size();
                    traffic.counters.add_out(bytes, records);
                    result.records = Some(delivery.records);
                    result.acquired_records = (delivery.acquired.iter())
                        .map(|range| AcquiredRecords {
                            first_offset: range.first,
                            last_offset: range.last,
                            delivery_count: range.deliveries,
                        })
                        .collect();
                }
            }
        }
        for (key, outcome) in confirm(acknowledged).await {
            if let (Some(result), Err(error)) = (results.get_mut(&key), outcome) {
                (result.acknowledge_error_code, result.acknowledge_error_message) = wire_error(error);
            }
        }
        for (key, _) in results.iter().filter(|(_, result)| result.error_code != 0) {
            traffic.counters.add_fetch_error();
            if let Some(topic) = replicas.topics().by_id(key.topic_id) {
                topic.traffic.of(key.partition).add_fetch_error();
            }
        }
        let moved = results.iter().filter(|(_, one)| {
            [one.error_code, one.acknowledge_error_code].contains(&ErrorCode::NotLeaderOrFollower.code())
        });
        let (leaders, addresses) =
            current_leaders(&cluster, &connection, &moved.map(|(key, _)| *key).collect::<Vec<_>>());
        let partitions = results.into_iter().map(|(key, result)| {
            let (leader_id, leader_epoch) = leaders.get(&key).copied().unwrap_or_default();
            (key, PartitionData { current_leader: LeaderIdAndEpoch { leader_id, leader_epoch }, ..result })
        });
        let topics = by_topic(partitions).into_iter();
        let endpoint = |Address { id, host, port, rack, .. }| NodeEndpoint {
            node_id: id,
            host: Str::from(host),
            port,
            rack: rack.map(Str::from),
        };
        responder.frame(&ShareFetchResponse {
            acquisition_lock_timeout_ms,
            responses: topics
                .map(|(topic_id, partitions)| ShareFetchableTopicResponse { topic_id, partitions })
                .collect(),
            node_endpoints: addresses.into_iter().map(endpoint).collect(),
            ..ShareFetchResponse::default()
        })
    }))
}

fn blank(key: PartitionKey) -> PartitionData {
    PartitionData { partition_index: key.partition, records: Some(Vec::new()), ..PartitionData::default() }
}

/// Validates the request and applies it to its session. Returns the partitions to fetch, each with whether it is new.
fn open(
    call: &Call<'_>,
    shares: &Arc<ShareGroups>,
    request: &ShareFetchRequest,
    named: &[PartitionKey],
) -> Result<(ShareSession, Vec<(PartitionKey, bool)>), GroupError> {
    let mut session = identify(call, shares, request.group_id.as_ref(), request.member_id.as_ref())?;
    if request.is_renew_ack
        && [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms] != [0; 4]
    {
        return Err(invalid(
            "MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0 when IsRenewAck is true.",
        ));
    }
    if !(0..=RECORD_LIMIT).contains(&request.share_acquire_mode) {
        return Err(invalid(format!("ShareAcquireMode {} is neither 0 nor 1.", request.share_acquire_mode)));
    }
    if is_sessionless(call) {
        let partitions: BTreeMap<PartitionKey, bool> = named.iter().map(|key| (*key, true)).collect();
        return Ok((session, partitions.into_iter().collect()));
    }
    if request.share_session_epoch == INITIAL_EPOCH {
        if request
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .any(|one| !one.acknowledgement_batches.is_empty())
        {
            return Err(invalid("The request that opens a share session cannot acknowledge records."));
        }
        shares.open_session(&session, call.requester.connection())?;
    }
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| PartitionKey { topic_id: topic.topic_id, partition: *partition })
    });
    let partitions = shares.resume_session(
        &mut session,
        request.share_session_epoch,
        named,
        &forgotten.collect::<Vec<_>>(),
    )?;
    Ok((session, partitions))
}
