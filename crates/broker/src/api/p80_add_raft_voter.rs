//! AddRaftVoter (80), versions 0 to 1: adds a voter to the metadata quorum (KIP-853), and responds once the node is a
//! voter. Any node accepts it.
//!
//! - The voter's address is the only listener in the request or, of several, the one named `internal`.
//! - If the broker is registered, the directory id must match (`INVALID_VOTER_KEY`). Zero matches any.
//! - An existing voter gets `DUPLICATE_VOTER`.
//! - A single-voter cluster without Raft (`chronik standalone`) responds with `INVALID_REQUEST` and a remedy.
//!
//! Gap: `ack_when_committed=false` is treated as `true`.

use std::sync::Arc;
use std::time::Duration;

use chronik_access::Operation;
use chronik_base::ErrorCode;
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_context::{INTERNAL_LISTENER, Metadata};
use chronik_protocol::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse, Listener};
use chronik_security::audit::AuditEntry;

use super::recorded::AuditExtractor;
use super::voters;
use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(_request: &AddRaftVoterRequest, error: ErrorCode) -> AddRaftVoterResponse {
    AddRaftVoterResponse { error_code: error.code(), ..AddRaftVoterResponse::default() }
}

/// Returns the audit entries.
pub(crate) fn changes(request: &AddRaftVoterRequest) -> Option<AuditExtractor<AddRaftVoterResponse>> {
    let what = format!("voter {}", request.voter_id);
    Some(Box::new(|response| vec![AuditEntry::of_cluster(Operation::Alter, response.error_code, what)]))
}

pub(crate) fn handle(call: &Call<'_>, request: AddRaftVoterRequest, metadata: &Arc<Metadata>) -> Outcome {
    let metadata = metadata.clone();
    call.spawn(async move {
        let (error_code, error_message) = outcome_of(&add(&metadata, &request).await);
        AddRaftVoterResponse { error_code, error_message, ..AddRaftVoterResponse::default() }
    })
}

async fn add(metadata: &Metadata, request: &AddRaftVoterRequest) -> Result<(), RequestError> {
    let id = request.voter_id;
    voters::check_cluster(metadata, request.cluster_id.as_deref())?;
    if id < 0 {
        let message = format!("invalid node id {id}: it must be 0 or greater");
        return Err(RequestError::new(ErrorCode::InvalidRequest, message));
    }
    if voters::all(metadata).iter().any(|voter| voter.node == id) {
        let message = format!("node {id} is already a voter");
        return Err(RequestError::new(ErrorCode::DuplicateVoter, message));
    }
    voters::check_directory(metadata, id, request.voter_directory_id)?;
    let address = address(&request.listeners)?;
    let change = metadata.quorum().add_voter(id, address);
    let limit = match u64::try_from(request.timeout_ms) {
        Ok(ms @ 1..) => Duration::from_millis(ms),
        _ => Duration::MAX,
    };
    match tokio::time::timeout(limit, change).await {
        Ok(done) => done.map_err(|problem| voters::refusal(metadata, problem)),
        Err(_) => {
            let message = format!(
                "node {id} is not a voter after {} ms; the change may still complete",
                request.timeout_ms
            );
            Err(RequestError::new(ErrorCode::RequestTimedOut, message))
        }
    }
}

fn address(listeners: &[Listener]) -> Result<String, RequestError> {
    let listener = match listeners {
        [one] => Some(one),
        several => several.iter().find(|listener| *listener.name == *INTERNAL_LISTENER),
    };
    match listener {
        Some(Listener { host, port, .. }) if !host.is_empty() && *port > 0 => {
            let host = if host.contains(':') { format!("[{host}]") } else { host.to_string() };
            Ok(format!("{host}:{port}"))
        }
        _ => {
            let message = "specify the host and port of the node's listener: either a single listener, or one \
                 named \"INTERNAL\"";
            Err(RequestError::new(ErrorCode::InvalidRequest, message))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_protocol::Str;

    #[test]
    fn one_listener_is_the_nodes() {
        let listener =
            |name, host, port| Listener { name: Str::from_static(name), host: Str::from_static(host), port };
        assert_eq!(address(&[listener("x", "a.example", 9092)]).unwrap(), "a.example:9092");
        assert_eq!(address(&[listener("INTERNAL", "::1", 9)]).unwrap(), "[::1]:9");
        let two = [listener("kafka", "a", 1), listener("INTERNAL", "b", 2)];
        assert_eq!(address(&two).unwrap(), "b:2");
        for bad in [&[][..], &[listener("INTERNAL", "", 1)], &[listener("INTERNAL", "a", 0)]] {
            assert_eq!(address(bad).unwrap_err().code, ErrorCode::InvalidRequest);
        }
    }
}
