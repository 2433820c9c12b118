//! DeleteAcls (31), versions 1 to 3: deletes and lists the ACLs that match the filters (KIP-140, KIP-290).
//!
//! - An ACL is listed for every filter that matches it.
//! - Without an authorizer (`authorizer.class.name`), each filter gets `SECURITY_DISABLED`, as in Kafka.
//! - A request whose filters would take too many comparisons, or match the same ACLs too often, gets `INVALID_REQUEST`
//!   and deletes nothing.

use std::collections::HashSet;
use std::sync::Arc;

use chronik_access::{Acl, AclFilter, Acls, Operation};
use chronik_base::ErrorCode;
use chronik_context::refusal::RequestError;
use chronik_meta::Command;
use chronik_protocol::Str;
use chronik_protocol::messages::delete_acls::{
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest, DeleteAclsResponse,
};
use chronik_security::audit::AuditEntry;

use super::acls::{NO_AUTHORIZER, WireAcl, WireFilter};
use super::recorded::AuditExtractor;
use crate::administration::{Administration, NO_TIMEOUT};
use crate::call::Call;
use crate::outcome::Outcome;

/// The most comparisons of a filter with an ACL in one request. A filter with an exact name is compared only
/// with the ACLs of that name.
const COMPARISONS_MAX: usize = 20_000_000;
/// The most bytes of ACLs that a response lists again because several filters match them.
const REPEATED_BYTES_MAX: usize = 4 << 20;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(request: &DeleteAclsRequest, error: ErrorCode) -> DeleteAclsResponse {
    build_response(vec![Err(RequestError::new(error, error.name())); request.filters.len()])
}

/// Returns the audit entries: one per deleted ACL, and one per rejected filter.
pub(crate) fn changes(request: &DeleteAclsRequest) -> Option<AuditExtractor<DeleteAclsResponse>> {
    let filters = request.filters.clone();
    Some(Box::new(move |response| {
        let change = |error_code, acl: WireAcl<'_>| {
            AuditEntry::of_cluster(Operation::Alter, error_code, acl.describe_for_audit())
        };
        let changes = filters.iter().zip(&response.filter_results).flat_map(|(filter, result)| {
            let refused = (result.error_code != 0).then(|| change(result.error_code, wire_of_filter(filter)));
            let gone = result.matching_acls.iter().map(|acl| change(acl.error_code, wire(acl)));
            refused.into_iter().chain(gone)
        });
        changes.collect()
    }))
}

fn wire(acl: &DeleteAclsMatchingAcl) -> WireAcl<'_> {
    WireAcl {
        kind: acl.resource_type,
        name: &acl.resource_name,
        pattern: acl.pattern_type,
        principal: &acl.principal,
        host: &acl.host,
        operation: acl.operation,
        permission: acl.permission_type,
    }
}

/// Represents a filter as an ACL, with a placeholder for wildcard fields.
fn wire_of_filter(filter: &DeleteAclsFilter) -> WireAcl<'_> {
    const ANY: &str = "(any)";
    WireAcl {
        kind: filter.resource_type_filter,
        name: filter.resource_name_filter.as_deref().unwrap_or(ANY),
        pattern: filter.pattern_type_filter,
        principal: filter.principal_filter.as_deref().unwrap_or(ANY),
        host: filter.host_filter.as_deref().unwrap_or(ANY),
        operation: filter.operation,
        permission: filter.permission_type,
    }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: DeleteAclsRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    if !call.requester.has_acls() {
        let refusal = RequestError::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
        return call.ready(&build_response(vec![Err(refusal); request.filters.len()]));
    }
    let administration = administration.clone();
    call.spawn(async move {
        // A matching ACL may have just been created through another node.
        administration.catch_up().await;
        let image = administration.image();
        let found = match find_all(image.security().acls(), &request.filters) {
            Ok(found) => found,
            Err(refusal) => return build_response(vec![Err(refusal); request.filters.len()]),
        };
        if found.iter().flatten().all(Vec::is_empty) {
            return build_response(found);
        }
        let plan =
            |found: &Result<Vec<Acl>, RequestError>| found.clone().map(|acls| Command::DeleteAcls { acls });
        let outcomes = administration.commit_planned(found.iter().map(plan).collect(), NO_TIMEOUT).await;
        let settled = found.into_iter().zip(outcomes);
        build_response(settled.map(|(found, outcome)| outcome.and(found)).collect())
    })
}

/// Returns the ACLs of `all` that each filter matches, or the error that rejects the whole request.
fn find_all(
    all: &Acls,
    filters: &[DeleteAclsFilter],
) -> Result<Vec<Result<Vec<Acl>, RequestError>>, RequestError> {
    let filters: Vec<_> = filters.iter().map(read).collect();
    let comparisons = filters.iter().flatten().flatten().flat_map(|filter| all.candidates(filter));
    if comparisons.take(COMPARISONS_MAX + 1).count() > COMPARISONS_MAX {
        let message =
            format!("The filters require over {COMPARISONS_MAX} comparisons with ACLs: send fewer filters.");
        return Err(RequestError::new(ErrorCode::InvalidRequest, message));
    }
    let (mut found, mut matched, mut repeated_bytes) = (Vec::new(), HashSet::new(), 0);
    for filter in filters {
        let acls: Vec<&Acl> = filter.iter().flatten().flat_map(|filter| all.find(filter)).collect();
        for acl in acls.iter().filter(|acl| !matched.insert(std::ptr::from_ref::<Acl>(acl))) {
            let principal = acl.principal.kind().len() + acl.principal.name().len();
            repeated_bytes += size_of::<Acl>() + acl.pattern.name().len() + principal + acl.host.len();
        }
        if repeated_bytes > REPEATED_BYTES_MAX {
            let message =
                "The filters match over 4 MiB of ACLs more than once: send filters that overlap less.";
            return Err(RequestError::new(ErrorCode::InvalidRequest, message));
        }
        let acls: Vec<Acl> = acls.into_iter().cloned().collect();
        found.push(filter.map(|_| acls));
    }
    Ok(found)
}

/// Parses a filter. Returns `None` if it cannot match anything.
fn read(filter: &DeleteAclsFilter) -> Result<Option<AclFilter>, RequestError> {
    let filter = WireFilter {
        kind: filter.resource_type_filter,
        name: filter.resource_name_filter.as_ref(),
        pattern: filter.pattern_type_filter,
        principal: filter.principal_filter.as_ref(),
        host: filter.host_filter.as_ref(),
        operation: filter.operation,
        permission: filter.permission_type,
    };
    filter.read()
}

fn build_response(found: Vec<Result<Vec<Acl>, RequestError>>) -> DeleteAclsResponse {
    let filter_results = found.into_iter().map(|found| match found {
        Ok(acls) => DeleteAclsFilterResult {
            matching_acls: acls.iter().map(matching).collect(),
            ..DeleteAclsFilterResult::default()
        },
        Err(refusal) => DeleteAclsFilterResult {
            error_code: refusal.code.code(),
            error_message: refusal.text(),
            ..DeleteAclsFilterResult::default()
        },
    });
    DeleteAclsResponse { filter_results: filter_results.collect(), ..DeleteAclsResponse::default() }
}

fn matching(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_code: ErrorCode::None.code(),
        error_message: None,
        resource_type: acl.kind.code(),
        resource_name: Str::from(acl.pattern.name()),
        pattern_type: acl.pattern.code(),
        principal: Str::from(acl.principal.to_string()),
        host: Str::from(acl.host.as_str()),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}
