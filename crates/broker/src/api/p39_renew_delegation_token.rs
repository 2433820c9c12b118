//! RenewDelegationToken (39), versions 0 to 2: extends a token's expiry, up to its maximum lifetime. The owner and the
//! renewers may do so.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::{ErrorCode, Timestamp};
use chronik_protocol::messages::renew_delegation_token::{
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use chronik_security::audit::AuditEntry;
use chronik_security::tokens::Tokens;

use super::recorded::AuditExtractor;
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entry. It omits the token, which the request identifies by its secret.
pub(crate) fn changes(
    _request: &RenewDelegationTokenRequest,
) -> Option<AuditExtractor<RenewDelegationTokenResponse>> {
    Some(Box::new(|response| {
        let what = format!("delegation token renewed until {} ms since 1970", response.expiry_timestamp_ms);
        vec![AuditEntry::of_cluster(Operation::Alter, response.error_code, what)]
    }))
}

pub(crate) fn handle(call: &Call<'_>, request: RenewDelegationTokenRequest, tokens: &Arc<Tokens>) -> Outcome {
    if !call.requester.may_use_tokens() {
        return call.ready(&build_response(Err(ErrorCode::DelegationTokenRequestNotAllowed)));
    }
    let (tokens, principal) = (tokens.clone(), call.requester.connection().principal());
    call.spawn(async move {
        build_response(tokens.renew(&principal, &request.hmac, request.renew_period_ms).await)
    })
}

fn build_response(renewed: Result<Timestamp, ErrorCode>) -> RenewDelegationTokenResponse {
    RenewDelegationTokenResponse {
        error_code: renewed.err().unwrap_or(ErrorCode::None).code(),
        expiry_timestamp_ms: renewed.unwrap_or(-1),
        ..RenewDelegationTokenResponse::default()
    }
}
