//! CreateAcls (30), versions 1 to 3: creates ACLs (KIP-140, KIP-290).
//!
//! - All ACLs of a request share one submission, and each has its own outcome.
//! - A new ACL beyond `max.acls`, or with too long a text, gets `POLICY_VIOLATION`.
//! - Without an authorizer (`authorizer.class.name`), each gets `SECURITY_DISABLED`, as in Kafka.
//! - While the cluster has a node of an earlier version, each gets `UNSUPPORTED_VERSION`.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::ErrorCode;
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_meta::Command;
use chronik_protocol::messages::create_acls::{
    AclCreation, AclCreationResult, CreateAclsRequest, CreateAclsResponse,
};
use chronik_security::audit::AuditEntry;

use super::acls::{NO_AUTHORIZER, WireAcl};
use super::recorded::AuditExtractor;
use crate::administration::Administration;
use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(request: &CreateAclsRequest, error: ErrorCode) -> CreateAclsResponse {
    build_response(vec![Err(RequestError::new(error, error.name())); request.creations.len()])
}

/// Returns the audit entries.
pub(crate) fn changes(request: &CreateAclsRequest) -> Option<AuditExtractor<CreateAclsResponse>> {
    let creations = request.creations.clone();
    Some(Box::new(move |response| {
        let pairs = creations.iter().zip(&response.results);
        let change = |(creation, result): (&AclCreation, &AclCreationResult)| {
            AuditEntry::of_cluster(Operation::Alter, result.error_code, wire(creation).describe_for_audit())
        };
        pairs.map(change).collect()
    }))
}

fn wire(creation: &AclCreation) -> WireAcl<'_> {
    WireAcl {
        kind: creation.resource_type,
        name: &creation.resource_name,
        pattern: creation.resource_pattern_type,
        principal: &creation.principal,
        host: &creation.host,
        operation: creation.operation,
        permission: creation.permission_type,
    }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: CreateAclsRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    let planned = request.creations.iter().map(|creation| {
        if !call.requester.has_acls() {
            return Err(RequestError::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER));
        }
        wire(creation).read().map(|acl| Command::CreateAcls { acls: vec![acl] })
    });
    let planned: Vec<_> = planned.collect();
    if planned.iter().all(Result::is_err) {
        return call.ready(&build_response(planned.into_iter().map(|plan| plan.map(|_| ())).collect()));
    }
    let administration = administration.clone();
    call.spawn(async move { build_response(administration.commit_security_changes(planned).await) })
}

fn build_response(outcomes: Vec<Result<(), RequestError>>) -> CreateAclsResponse {
    let results = outcomes.iter().map(|outcome| {
        let (error_code, error_message) = outcome_of(outcome);
        AclCreationResult { error_code, error_message }
    });
    CreateAclsResponse { results: results.collect(), ..CreateAclsResponse::default() }
}
