//! InitProducerId (22), versions 0 to 5: allocates an id for an idempotent producer (KIP-98), or bumps the epoch of a
//! transactional id, which fences its previous producer.
//!
//! - Without a transactional id, the result is always a new id with epoch 0, even if the producer names its current one
//!   (KIP-360). As in Kafka, only transactional ids keep theirs.
//! - Ids are allocated from the metadata in blocks. While no block is available, the error is
//!   `COORDINATOR_LOAD_IN_PROGRESS`, as in Kafka, and clients retry.
//! - The logic for transactional ids is in `chronik_coordinator::transactions`.
//!
//! Version 6 (two-phase commit, KIP-939) is not supported. It is not stable in Kafka 4.4 either.

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::arc;
use chronik_coordination::producers::ProducerIdAllocator;
use chronik_coordination::transactions::{Transactions, for_clients};
use chronik_coordinator::transactions::{InitRequest, TransactionRequest, TransactionResponse};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use super::transaction_requests::{forward, may_write, producer};
use crate::call::Call;
use crate::old_errors::code_in;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: InitProducerIdRequest,
    producers: &Arc<ProducerIdAllocator>,
    transactions: &Arc<Transactions>,
) -> Outcome {
    let version = call.version;
    if let Some(id) = &request.transactional_id {
        if let Err(error) = may_write(call.requester, id) {
            return call.ready(&refused(error, version));
        }
        // The id and the epoch must both be set, or neither.
        if (request.producer_id < 0) != (request.producer_epoch < 0) || id.is_empty() {
            return call.ready(&refused(ErrorCode::InvalidRequest, version));
        }
        let current =
            (request.producer_id >= 0).then(|| producer(request.producer_id, request.producer_epoch));
        let init =
            InitRequest { transactional_id: arc(id), timeout_ms: request.transaction_timeout_ms, current };
        return forward(
            call,
            transactions,
            id,
            TransactionRequest::Init(init),
            move |response| match response {
                TransactionResponse::Init(Ok(producer)) => InitProducerIdResponse {
                    producer_id: producer.id,
                    producer_epoch: producer.epoch,
                    ..InitProducerIdResponse::default()
                },
                response => refused(response.error().unwrap_or(ErrorCode::UnknownServerError), version),
            },
        );
    }
    // The order matters: only the second check audits a denial.
    if !call.requester.may_with_any(Operation::Write, ResourceKind::Topic)
        && !call.requester.may_with_cluster(Operation::IdempotentWrite)
    {
        return call.ready(&refused(ErrorCode::ClusterAuthorizationFailed, version));
    }
    let producers = producers.clone();
    call.spawn(async move {
        match producers.next_id().await {
            Ok(producer_id) => {
                InitProducerIdResponse { producer_id, producer_epoch: 0, ..InitProducerIdResponse::default() }
            }
            Err(error) => refused(for_clients(error), version),
        }
    })
}

fn refused(error: ErrorCode, version: i16) -> InitProducerIdResponse {
    InitProducerIdResponse {
        error_code: code_in(ApiKey::InitProducerId, version, error.code()),
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdResponse::default()
    }
}
