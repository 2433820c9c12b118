//! UnregisterController (94), version 0: removes the registration of a permanently stopped dedicated controller
//! (`controller.only`). Any node accepts it.
//!
//! - A voter gets `INVALID_REQUEST`: remove it from the quorum first (RemoveRaftVoter). Kafka rejects only the active
//!   controller.
//! - Any other node that is not a dedicated controller gets `CONTROLLER_ID_NOT_REGISTERED`. A node has only one
//!   registration, and UnregisterBroker removes that of a broker.
//! - A running controller registers again.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::{ErrorCode, NodeId};
use chronik_context::Metadata;
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_meta::{Command, MetaError};
use chronik_protocol::messages::unregister_controller::{
    UnregisterControllerRequest, UnregisterControllerResponse,
};
use chronik_security::audit::AuditEntry;

use super::recorded::AuditExtractor;
use super::voters;
use crate::administration::{Administration, NO_TIMEOUT};
use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(
    _request: &UnregisterControllerRequest,
    error: ErrorCode,
) -> UnregisterControllerResponse {
    UnregisterControllerResponse { error_code: error.code(), ..UnregisterControllerResponse::default() }
}

/// Returns the audit entries.
pub(crate) fn changes(
    request: &UnregisterControllerRequest,
) -> Option<AuditExtractor<UnregisterControllerResponse>> {
    let what = format!("controller {}", request.controller_id);
    Some(Box::new(|response| vec![AuditEntry::of_cluster(Operation::Alter, response.error_code, what)]))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: UnregisterControllerRequest,
    metadata: &Arc<Metadata>,
    administration: &Arc<Administration>,
) -> Outcome {
    let (metadata, administration) = (metadata.clone(), administration.clone());
    call.spawn(async move {
        let outcome = unregister(&metadata, &administration, request.controller_id).await;
        let (error_code, error_message) = outcome_of(&outcome);
        UnregisterControllerResponse { error_code, error_message, ..UnregisterControllerResponse::default() }
    })
}

async fn unregister(
    metadata: &Metadata,
    administration: &Administration,
    id: NodeId,
) -> Result<(), RequestError> {
    administration.catch_up().await;
    if voters::all(metadata).iter().any(|voter| voter.node == id) {
        let message = format!("Controller {id} is a voter: run `chronik cluster remove-voter {id}` first.");
        return Err(RequestError::new(ErrorCode::InvalidRequest, message));
    }
    let not_registered = |remedy: &str| {
        let message = format!("Controller ID {id} is not currently registered.{remedy}");
        RequestError::new(ErrorCode::ControllerIdNotRegistered, message)
    };
    match metadata.image().broker(id) {
        None => return Err(not_registered("")),
        Some(node) if !node.is_controller_only() => {
            return Err(not_registered(" The node is a broker: use UnregisterBroker."));
        }
        Some(_) => {}
    }
    let done = administration.commit_within(vec![Command::UnregisterBroker { id }], NO_TIMEOUT).await.pop();
    match done.unwrap_or(Err(MetaError::Closed)) {
        Ok(_) => Ok(()),
        Err(MetaError::UnknownBroker(_)) => Err(not_registered("")),
        Err(error) => Err(error.into()),
    }
}
