//! UnregisterBroker (64), version 0: removes the registration of a permanently stopped broker. Any node accepts it.
//!
//! - An unknown broker gets `BROKER_ID_NOT_REGISTERED`.
//! - Unlike in Kafka, a broker that still has replicas gets `INVALID_REQUEST`. Reassign them first
//!   (AlterPartitionReassignments).
//! - A running broker registers again.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::ErrorCode;
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_meta::{Command, MetaError};
use chronik_protocol::messages::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use chronik_security::audit::AuditEntry;

use super::recorded::AuditExtractor;
use crate::administration::{Administration, NO_TIMEOUT};
use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(_request: &UnregisterBrokerRequest, error: ErrorCode) -> UnregisterBrokerResponse {
    UnregisterBrokerResponse { error_code: error.code(), ..UnregisterBrokerResponse::default() }
}

/// Returns the audit entries.
pub(crate) fn changes(request: &UnregisterBrokerRequest) -> Option<AuditExtractor<UnregisterBrokerResponse>> {
    let what = format!("broker {}", request.broker_id);
    Some(Box::new(|response| vec![AuditEntry::of_cluster(Operation::Alter, response.error_code, what)]))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: UnregisterBrokerRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    let id = request.broker_id;
    let administration = administration.clone();
    call.spawn(async move {
        let done =
            administration.commit_within(vec![Command::UnregisterBroker { id }], NO_TIMEOUT).await.pop();
        let outcome = done.unwrap_or(Err(MetaError::Closed)).map_err(refusal);
        let (error_code, error_message) = outcome_of(&outcome);
        UnregisterBrokerResponse { error_code, error_message, ..UnregisterBrokerResponse::default() }
    })
}

fn refusal(error: MetaError) -> RequestError {
    match error {
        MetaError::UnknownBroker(id) => RequestError::new(
            ErrorCode::BrokerIdNotRegistered,
            format!("Broker ID {id} is not currently registered."),
        ),
        error => error.into(),
    }
}
