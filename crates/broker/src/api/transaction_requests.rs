//! Forwards requests from handlers to transaction coordinators, and builds the responses.

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::arc;
use chronik_coordination::transactions::Transactions;
use chronik_coordinator::transactions::{ProducerIdAndEpoch, TransactionRequest, TransactionResponse};
use chronik_protocol::Encode;
use chronik_security::access::RequestContext;

use super::group_requests::respond;
use crate::call::Call;
use crate::outcome::Outcome;

/// Sends a request to the coordinator of a transactional id, which must be on this node.
pub(super) fn forward<B: Encode + Send + 'static>(
    call: &Call<'_>,
    transactions: &Arc<Transactions>,
    transactional_id: &str,
    request: TransactionRequest,
    into: impl FnOnce(TransactionResponse) -> B + Send + 'static,
) -> Outcome {
    let failed = TransactionResponse::refusal(&request, ErrorCode::UnknownServerError);
    respond(call, transactions.submit(call.source(), vec![(arc(transactional_id), request)]), |responses| {
        into(responses.into_iter().next().unwrap_or(failed))
    })
}

/// Authorizes the use of a transactional id.
pub(super) fn may_write(requester: RequestContext<'_>, transactional_id: &str) -> Result<(), ErrorCode> {
    match requester.may(Operation::Write, ResourceKind::TransactionalId, transactional_id) {
        true => Ok(()),
        false => Err(ErrorCode::TransactionalIdAuthorizationFailed),
    }
}

/// Returns the producer id and epoch of a request.
pub(super) fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id, epoch }
}
