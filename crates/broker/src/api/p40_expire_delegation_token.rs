//! ExpireDelegationToken (40), versions 0 to 2: expires a token immediately or after a period. The owner and the
//! renewers may do so. Connections that authenticated with the token stay open until their session expires.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::{ErrorCode, Timestamp};
use chronik_protocol::messages::expire_delegation_token::{
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
};
use chronik_security::audit::AuditEntry;
use chronik_security::tokens::Tokens;

use super::recorded::AuditExtractor;
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entry. It omits the token, which the request identifies by its secret.
pub(crate) fn changes(
    _request: &ExpireDelegationTokenRequest,
) -> Option<AuditExtractor<ExpireDelegationTokenResponse>> {
    Some(Box::new(|response| {
        let what = format!("delegation token expires at {} ms since 1970", response.expiry_timestamp_ms);
        vec![AuditEntry::of_cluster(Operation::Alter, response.error_code, what)]
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: ExpireDelegationTokenRequest,
    tokens: &Arc<Tokens>,
) -> Outcome {
    if !call.requester.may_use_tokens() {
        return call.ready(&build_response(Err(ErrorCode::DelegationTokenRequestNotAllowed)));
    }
    let (tokens, principal) = (tokens.clone(), call.requester.connection().principal());
    call.spawn(async move {
        build_response(tokens.expire(&principal, &request.hmac, request.expiry_time_period_ms).await)
    })
}

fn build_response(ended: Result<Timestamp, ErrorCode>) -> ExpireDelegationTokenResponse {
    ExpireDelegationTokenResponse {
        error_code: ended.err().unwrap_or(ErrorCode::None).code(),
        expiry_timestamp_ms: ended.unwrap_or(-1),
        ..ExpireDelegationTokenResponse::default()
    }
}
