//! DescribeAcls (29), versions 1 to 3: returns the ACLs that match a filter (KIP-140, KIP-290).
//!
//! Without an authorizer (`authorizer.class.name`), the error is `SECURITY_DISABLED`, as in Kafka.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_context::refusal::RequestError;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};

use super::acls::WireFilter;
use crate::administration::Administration;
use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(_request: &DescribeAclsRequest, error: ErrorCode) -> DescribeAclsResponse {
    DescribeAclsResponse { error_code: error.code(), ..DescribeAclsResponse::default() }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeAclsRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    let found = match call.requester.has_acls() {
        true => find(administration, &request),
        false => {
            Err(RequestError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured on the broker"))
        }
    };
    call.ready(&match found {
        Ok(resources) => DescribeAclsResponse { resources, ..DescribeAclsResponse::default() },
        Err(refusal) => DescribeAclsResponse {
            error_code: refusal.code.code(),
            error_message: refusal.text(),
            ..DescribeAclsResponse::default()
        },
    })
}

fn find(
    administration: &Administration,
    request: &DescribeAclsRequest,
) -> Result<Vec<DescribeAclsResource>, RequestError> {
    let filter = WireFilter {
        kind: request.resource_type_filter,
        name: request.resource_name_filter.as_ref(),
        pattern: request.pattern_type_filter,
        principal: request.principal_filter.as_ref(),
        host: request.host_filter.as_ref(),
        operation: request.operation,
        permission: request.permission_type,
    };
    let Some(filter) = filter.read()? else { return Ok(Vec::new()) };
    let image = administration.image();
    let mut resources: BTreeMap<_, Vec<AclDescription>> = BTreeMap::new();
    for acl in image.security().acls().find(&filter) {
        resources.entry((acl.kind, &acl.pattern)).or_default().push(AclDescription {
            principal: Str::from(acl.principal.to_string()),
            host: Str::from(acl.host.as_str()),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        });
    }
    let resources = resources.into_iter().map(|((kind, pattern), acls)| DescribeAclsResource {
        resource_type: kind.code(),
        resource_name: Str::from(pattern.name()),
        pattern_type: pattern.code(),
        acls,
    });
    Ok(resources.collect())
}
