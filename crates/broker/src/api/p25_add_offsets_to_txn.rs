//! AddOffsetsToTxn (25), versions 0 to 4: adds a group's offsets partition to a transaction, before offsets are
//! committed in it. Producers on version 2 of the transaction protocol skip this request.

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::{ErrorCode, TopicPartition};
use chronik_context::text::arc;
use chronik_context::topic_names::OFFSETS_TOPIC;
use chronik_coordination::groups::Groups;
use chronik_coordination::transactions::Transactions;
use chronik_coordinator::RequestSource;
use chronik_coordinator::transactions::{AddPartitionsRequest, TransactionRequest};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::transaction_requests::{may_write, producer};
use crate::call::Call;
use crate::old_errors::code_in;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: AddOffsetsToTxnRequest,
    groups: &Arc<Groups>,
    transactions: &Arc<Transactions>,
) -> Outcome {
    let version = call.version;
    let build_response = move |error: ErrorCode| AddOffsetsToTxnResponse {
        error_code: code_in(ApiKey::AddOffsetsToTxn, version, error.code()),
        ..AddOffsetsToTxnResponse::default()
    };
    if let Err(error) = may_write(call.requester, &request.transactional_id) {
        return call.ready(&build_response(error));
    }
    if !call.requester.may(Operation::Read, ResourceKind::Group, &request.group_id) {
        return call.ready(&build_response(ErrorCode::GroupAuthorizationFailed));
    }
    let join = AddPartitionsRequest {
        transactional_id: arc(&request.transactional_id),
        producer: producer(request.producer_id, request.producer_epoch),
        partitions: Vec::new(),
    };
    let (groups, transactions, source) = (groups.clone(), transactions.clone(), call.source());
    call.spawn(async move {
        build_response(join_offsets(&groups, &transactions, source, &request.group_id, join).await)
    })
}

/// Adds the offsets partition. The topic may not exist yet, because not every client looks up the group coordinator
/// first.
async fn join_offsets(
    groups: &Groups,
    transactions: &Arc<Transactions>,
    source: RequestSource,
    group: &str,
    mut join: AddPartitionsRequest,
) -> ErrorCode {
    let partition = match groups.create_topic().await {
        Ok(()) => groups.partition_of(group),
        Err(error) => return error,
    };
    let Some(partition) = partition else { return ErrorCode::CoordinatorNotAvailable };
    join.partitions = vec![TopicPartition::new(OFFSETS_TOPIC, partition)];
    let id = join.transactional_id.clone();
    match transactions.submit_one(source, id, TransactionRequest::AddPartitions(join)).await {
        Some(response) => response.error().unwrap_or(ErrorCode::None),
        None => ErrorCode::CoordinatorNotAvailable,
    }
}
