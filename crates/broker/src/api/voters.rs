//! Logic shared by the Raft voter APIs.

use chronik_base::{ErrorCode, NodeId, Uuid};
use chronik_context::Metadata;
use chronik_context::refusal::RequestError;
use chronik_quorum::VoterReplicationStatus;

/// Returns the voters known to this node.
pub(crate) fn all(metadata: &Metadata) -> Vec<VoterReplicationStatus> {
    metadata.quorum().status().voters
}

/// Checks that the request's cluster id, if any, is this cluster's.
pub(crate) fn check_cluster(metadata: &Metadata, named: Option<&str>) -> Result<(), RequestError> {
    let own = metadata.image().cluster_id().to_string();
    match named {
        Some(named) if named != own => {
            let message = format!("this is cluster {own}, but the request is for cluster {named}");
            Err(RequestError::new(ErrorCode::InconsistentClusterId, message))
        }
        _ => Ok(()),
    }
}

/// Checks that a non-zero directory id matches the broker's registration.
pub(crate) fn check_directory(metadata: &Metadata, id: NodeId, directory: Uuid) -> Result<(), RequestError> {
    let image = metadata.image();
    match image.broker(id) {
        Some(other) if !directory.is_zero() && other.directory != directory => {
            let registered = other.directory;
            let message = format!("node {id} has directory id {registered}, not {directory}");
            Err(RequestError::new(ErrorCode::InvalidVoterKey, message))
        }
        _ => Ok(()),
    }
}

/// Wraps the quorum's error message. The error is retriable if there is no leader.
pub(crate) fn refusal(metadata: &Metadata, problem: String) -> RequestError {
    let code = match metadata.quorum().leader() {
        Some(_) => ErrorCode::InvalidRequest,
        None => ErrorCode::RequestTimedOut,
    };
    RequestError::new(code, problem)
}
