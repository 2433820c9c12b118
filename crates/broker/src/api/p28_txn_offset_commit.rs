//! TxnOffsetCommit (28), versions 0 to 6: commits a group's offsets as part of a transaction.
//!
//! - Responds once the offsets are durable in the offsets topic. They take effect when the transaction commits.
//! - From version 3, the member and generation are validated (KIP-447).
//! - Up to version 4, the offsets partition must already be in the transaction (AddOffsetsToTxn). From version 5, this
//!   request adds it (KIP-890).
//! - From version 6, topics are identified by id, and a member of an unknown group gets `GROUP_ID_NOT_FOUND` (KIP-1319)
//!   instead of `ILLEGAL_GENERATION`.

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::{ErrorCode, TopicPartition};
use chronik_context::text::arc;
use chronik_context::topic_names::OFFSETS_TOPIC;
use chronik_coordination::groups::Groups;
use chronik_coordination::transactions::Transactions;
use chronik_coordinator as coordinator;
use chronik_coordinator::transactions::AddPartitionsRequest;
use chronik_partitions::Replicas;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

use super::commits::{self, PendingTopicResult, RequestedTopic};
use super::transaction_requests::{may_write, producer};
use crate::call::Call;
use crate::old_errors::code_in;
use crate::outcome::Outcome;

const BY_ID_FROM: i16 = 6;
/// The first version in which the commit adds the offsets partition to the transaction.
const JOINS_FROM: i16 = 5;

pub(crate) fn handle(
    call: &Call<'_>,
    request: TxnOffsetCommitRequest,
    replicas: &Arc<Replicas>,
    groups: &Arc<Groups>,
    transactions: &Arc<Transactions>,
) -> Outcome {
    let version = call.version;
    let refused = match may_write(call.requester, &request.transactional_id) {
        Err(error) => Some(error),
        Ok(()) if !call.requester.may(Operation::Read, ResourceKind::Group, &request.group_id) => {
            Some(ErrorCode::GroupAuthorizationFailed)
        }
        Ok(()) => None,
    };
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut result = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let by_id = version >= BY_ID_FROM;
        let (for_coordinator, for_client) =
            commits::sort(call.requester, replicas, requested_topic(topic), by_id, refused);
        topics.extend(for_coordinator);
        result.push(for_client);
    }
    if topics.is_empty() {
        return call.ready(&build_response(result, Ok(Vec::new()), version));
    }
    let commit = coordinator::OffsetCommitRequest {
        api_version: 0,
        group_id: arc(&request.group_id),
        generation: request.generation_id_or_member_epoch,
        member_id: arc(&request.member_id),
        group_instance_id: request.group_instance_id.as_deref().map(arc),
        retention_time_ms: -1,
        topics,
    };
    let join = AddPartitionsRequest {
        transactional_id: arc(&request.transactional_id),
        producer: producer(request.producer_id, request.producer_epoch),
        partitions: Vec::new(),
    };
    let (groups, transactions, source) = (groups.clone(), transactions.clone(), call.source());
    call.spawn(async move {
        let committed =
            commit_offsets(&groups, &transactions, source, commit, join, version >= JOINS_FROM).await;
        build_response(result, committed, version)
    })
}

/// Adds the offsets partition to the transaction, then has the group coordinator write the offsets.
async fn commit_offsets(
    groups: &Arc<Groups>,
    transactions: &Arc<Transactions>,
    source: coordinator::RequestSource,
    commit: coordinator::OffsetCommitRequest,
    mut join: AddPartitionsRequest,
    joins: bool,
) -> Result<Vec<coordinator::TopicErrors>, ErrorCode> {
    let group = commit.group_id.clone();
    let partition = groups.partition_of(&group).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let shard = groups.shard_at(partition).ok_or(ErrorCode::NotCoordinator)?;
    let producer = join.producer;
    // Offset records have no sequence number.
    let version = if joins { 2 } else { 0 };
    let guard = shard.partition.begin_verification(producer.id, producer.epoch, -1, version);
    if let Some(guard) = guard {
        join.partitions = vec![TopicPartition::new(OFFSETS_TOPIC, partition)];
        let joined = transactions.join(join, joins).await;
        if joined.is_err() {
            shard.partition.cancel_verification(producer.id, producer.epoch, guard);
        }
        joined.map_err(|error| match error {
            // Translate the codes that are specific to Produce.
            ErrorCode::NotEnoughReplicas => ErrorCode::CoordinatorLoadInProgress,
            error => error,
        })?;
    }
    let transaction = coordinator::TransactionalWrite {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        guard: guard.map(|guard| guard.number()),
    };
    let request = coordinator::GroupRequest::TxnOffsetCommit(coordinator::TxnOffsetCommitRequest {
        commit,
        transaction,
    });
    match groups.submit_one(source, group, request).await {
        Some(coordinator::GroupResponse::OffsetCommit(response)) => Ok(response.topics),
        _ => Err(ErrorCode::CoordinatorNotAvailable),
    }
}

fn requested_topic(topic: TxnOffsetCommitRequestTopic) -> RequestedTopic {
    let partitions = topic.partitions.into_iter().map(|partition| coordinator::OffsetCommitPartition {
        partition: partition.partition_index,
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.as_deref().map(arc),
    });
    RequestedTopic { partitions: partitions.collect(), name: topic.name, topic_id: topic.topic_id }
}

fn build_response(
    result: Vec<PendingTopicResult>,
    committed: Result<Vec<coordinator::TopicErrors>, ErrorCode>,
    version: i16,
) -> TxnOffsetCommitResponse {
    let (coordinators, failed) = match committed {
        Ok(coordinators) => (coordinators, ErrorCode::UnknownServerError),
        Err(error) => (Vec::new(), error),
    };
    let topics = commits::merge_results(result, coordinators, failed).map(|topic| {
        let partitions = topic.partitions.into_iter().map(|(partition_index, error)| {
            let error_code = code_in(ApiKey::TxnOffsetCommit, version, error.code());
            TxnOffsetCommitResponsePartition { partition_index, error_code }
        });
        let partitions = partitions.collect();
        TxnOffsetCommitResponseTopic { name: topic.name, topic_id: topic.topic_id, partitions }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..TxnOffsetCommitResponse::default() }
}
