//! EndTxn (26), versions 0 to 5: commits or aborts a transaction. Responds once the decision is durable, and writes the
//! markers afterwards.
//!
//! From version 5, the producer gets a new epoch for its next transaction (KIP-890), which fences late writes of this
//! one. The coordinator logic is in `chronik_coordinator::transactions`.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_context::text::arc;
use chronik_coordination::transactions::Transactions;
use chronik_coordinator::transactions::{EndRequest, TransactionRequest, TransactionResponse};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};

use super::transaction_requests::{forward, may_write, producer};
use crate::call::Call;
use crate::old_errors::code_in;
use crate::outcome::Outcome;

/// The first version that bumps the producer epoch with each transaction.
const BUMPS_FROM: i16 = 5;

pub(crate) fn handle(call: &Call<'_>, request: EndTxnRequest, transactions: &Arc<Transactions>) -> Outcome {
    let version = call.version;
    let refused = move |error: ErrorCode| EndTxnResponse {
        error_code: code_in(ApiKey::EndTxn, version, error.code()),
        ..EndTxnResponse::default()
    };
    if let Err(error) = may_write(call.requester, &request.transactional_id) {
        return call.ready(&refused(error));
    }
    let end = TransactionRequest::End(EndRequest {
        transactional_id: arc(&request.transactional_id),
        producer: producer(request.producer_id, request.producer_epoch),
        commit: request.committed,
        bumps_epoch: version >= BUMPS_FROM,
    });
    forward(call, transactions, &request.transactional_id, end, move |response| match response {
        TransactionResponse::End(Ok(producer)) => EndTxnResponse {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..EndTxnResponse::default()
        },
        response => refused(response.error().unwrap_or(ErrorCode::UnknownServerError)),
    })
}
