//! Derives audit entries from the responses of mutating requests.
//!
//! An API whose table row says `recorded` has a function `changes`, which captures what it needs from the request and
//! reads the rest from the response. Every rejection is therefore audited too.

use std::sync::Arc;

use bytes::BytesMut;
use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_base::{Chunk, ErrorCode};
use chronik_protocol::{ApiKey, Decode, Reader, ResponseHeader};
use chronik_security::audit::{Audit, AuditEntry};

use crate::call::Call;
use crate::outcome::{Outcome, Response};

/// Derives the applied and rejected changes from the response.
pub(super) type AuditExtractor<A> = Box<dyn FnOnce(&A) -> Vec<AuditEntry> + Send>;

/// Audits a request's changes once its response is ready, even if the client has disconnected.
pub(super) fn record<A: Decode + 'static>(
    audit: &Arc<Audit>,
    call: &Call<'_>,
    changes: Option<AuditExtractor<A>>,
    outcome: Outcome,
) -> Outcome {
    let Some(changes) = changes else { return outcome };
    let (by, key, version) = (call.requester.by(), call.responder.key, call.version);
    match outcome {
        Outcome::Ready(response) => {
            audit.record(&by, read(&response, key, version, changes));
            Outcome::Ready(response)
        }
        Outcome::Pending(work) => {
            let audit = audit.clone();
            call.spawn_response(async move {
                let response = work.await;
                audit.record(&by, read(&response, key, version, changes));
                response
            })
        }
        // Only Produce and SaslAuthenticate block later requests, and they are not audited.
        Outcome::NoResponse | Outcome::Deferred(_) | Outcome::Close(_) => outcome,
    }
}

fn read<A: Decode>(
    response: &Response,
    key: ApiKey,
    version: i16,
    changes: AuditExtractor<A>,
) -> Vec<AuditEntry> {
    match decode_response(response, key, version) {
        Some(body) => changes(&body),
        None => {
            let (error, what) = (ErrorCode::UnknownServerError, "outcome unknown: see the log");
            vec![AuditEntry::of_cluster(Operation::Alter, error.code(), what)]
        }
    }
}

/// Decodes a response.
pub(super) fn decode_response<A: Decode>(response: &Response, key: ApiKey, version: i16) -> Option<A> {
    let mut bytes = BytesMut::with_capacity(response.len());
    for chunk in &response.chunks {
        let Chunk::Bytes(piece) = chunk else { return None };
        bytes.extend_from_slice(piece);
    }
    let length = size_of::<i32>().min(bytes.len());
    let mut reader = Reader::new(bytes.split_off(length).freeze());
    ResponseHeader::decode(&mut reader, ResponseHeader::version(key, version)).ok()?;
    A::decode(&mut reader, version).ok()
}

/// Keeps only the denials if the request is validate-only.
pub(super) fn unless_checked_only(is_checked_only: bool, mut changes: Vec<AuditEntry>) -> Vec<AuditEntry> {
    changes.retain(|change| !is_checked_only || change.is_denied());
    changes
}

/// Groups the parts of a resource by error code, and returns one change per group.
pub(super) fn by_error(
    (operation, kind, name): (Operation, ResourceKind, &str),
    parts: impl Iterator<Item = (i16, String)>,
) -> Vec<AuditEntry> {
    let mut groups: Vec<(i16, String)> = Vec::new();
    for (error, part) in parts {
        match groups.iter_mut().find(|(other, _)| *other == error) {
            // Longer text would be truncated anyway.
            Some((_, parts)) if parts.len() < AuditEntry::TEXT_MAX => {
                parts.push_str(", ");
                parts.push_str(&part);
            }
            Some(_) => {}
            None => groups.push((error, part)),
        }
    }
    groups.into_iter().map(|(error, parts)| AuditEntry::new(operation, kind, name, error, parts)).collect()
}

/// The operation and resource of changes to the cluster itself.
pub(super) const CLUSTER: (Operation, ResourceKind, &str) =
    (Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME);
