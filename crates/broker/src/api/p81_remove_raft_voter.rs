//! RemoveRaftVoter (81), version 0: removes a voter from the metadata quorum, making it an observer (KIP-853). Any node
//! accepts it.
//!
//! A node that is not a voter, or whose directory id differs (zero matches any), gets `VOTER_NOT_FOUND`. Removing the
//! last voter gets `INVALID_REQUEST`.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::ErrorCode;
use chronik_context::Metadata;
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_protocol::messages::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use chronik_security::audit::AuditEntry;

use super::recorded::AuditExtractor;
use super::voters;
use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(_request: &RemoveRaftVoterRequest, error: ErrorCode) -> RemoveRaftVoterResponse {
    RemoveRaftVoterResponse { error_code: error.code(), ..RemoveRaftVoterResponse::default() }
}

/// Returns the audit entries.
pub(crate) fn changes(request: &RemoveRaftVoterRequest) -> Option<AuditExtractor<RemoveRaftVoterResponse>> {
    let what = format!("voter {}", request.voter_id);
    Some(Box::new(|response| vec![AuditEntry::of_cluster(Operation::Alter, response.error_code, what)]))
}

pub(crate) fn handle(call: &Call<'_>, request: RemoveRaftVoterRequest, metadata: &Arc<Metadata>) -> Outcome {
    let metadata = metadata.clone();
    call.spawn(async move {
        let (error_code, error_message) = outcome_of(&remove(&metadata, &request).await);
        RemoveRaftVoterResponse { error_code, error_message, ..RemoveRaftVoterResponse::default() }
    })
}

async fn remove(metadata: &Metadata, request: &RemoveRaftVoterRequest) -> Result<(), RequestError> {
    let id = request.voter_id;
    voters::check_cluster(metadata, request.cluster_id.as_deref())?;
    let voters = voters::all(metadata);
    let is_voter = voters.iter().any(|voter| voter.node == id);
    if !is_voter || voters::check_directory(metadata, id, request.voter_directory_id).is_err() {
        let known: Vec<_> = voters.iter().map(|voter| voter.node).collect();
        let message = format!("node {id} is not a voter with that directory id: the voters are {known:?}");
        return Err(RequestError::new(ErrorCode::VoterNotFound, message));
    }
    if voters.len() == 1 {
        let message = format!("node {id} is the only voter: add another voter first");
        return Err(RequestError::new(ErrorCode::InvalidRequest, message));
    }
    let removed = metadata.quorum().remove_voter(id).await;
    removed.map_err(|problem| voters::refusal(metadata, problem))
}
