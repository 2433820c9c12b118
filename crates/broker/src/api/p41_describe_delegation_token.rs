//! DescribeDelegationToken (41), versions 0 to 3: lists tokens, each with the HMAC that authenticates it.
//!
//! - The client must have authenticated, and not with a token. It sees the tokens that it owns, requested or may renew.
//! - Other tokens require `Describe` on the token, or `DescribeTokens` on its owner (KIP-373).
//! - An owner in the request selects all tokens that this principal owns, requested or may renew.
//! - Unlike in Kafka, expired tokens are omitted immediately.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_meta::DelegationToken;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_delegation_token::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, DescribedDelegationToken,
    DescribedRenewer,
};
use chronik_security::tokens::Tokens;

use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeDelegationTokenRequest,
    tokens: &Arc<Tokens>,
) -> Outcome {
    let requester = call.requester;
    if !requester.may_use_tokens() {
        return call.ready(&refused(ErrorCode::DelegationTokenRequestNotAllowed));
    }
    let caller = requester.connection().principal();
    let owners = request.owners.as_ref().map(|owners| {
        let names = owners.iter().map(|one| (&*one.principal_type, &*one.principal_name));
        names.collect::<BTreeSet<(&str, &str)>>()
    });
    let is_wanted = |token: &DelegationToken| {
        owners.as_ref().is_none_or(|owners| principals(token).any(|one| owners.contains(&one)))
    };
    let is_seen = |token: &DelegationToken| {
        principals(token).any(|one| one == (caller.kind(), caller.name()))
            || requester.sees(Operation::Describe, ResourceKind::DelegationToken, &token.id.to_string())
            || requester.sees(Operation::DescribeTokens, ResourceKind::User, &token.owner.to_string())
    };
    match tokens.list(|token| is_wanted(token) && is_seen(token)) {
        Ok(listed) => call.ready(&DescribeDelegationTokenResponse {
            tokens: listed.into_iter().map(|(token, hmac)| described(&token, hmac)).collect(),
            ..DescribeDelegationTokenResponse::default()
        }),
        Err(error) => call.ready(&refused(error)),
    }
}

/// Returns the type and name of a token's owner, requester and renewers.
fn principals(token: &DelegationToken) -> impl Iterator<Item = (&str, &str)> {
    let all = [&token.owner, &token.requester].into_iter().chain(&token.renewers);
    all.map(|one| (one.kind(), one.name()))
}

fn refused(error: ErrorCode) -> DescribeDelegationTokenResponse {
    DescribeDelegationTokenResponse { error_code: error.code(), ..DescribeDelegationTokenResponse::default() }
}

fn described(token: &DelegationToken, hmac: Vec<u8>) -> DescribedDelegationToken {
    let renewers = token.renewers.iter().map(|renewer| DescribedRenewer {
        principal_type: Str::from(renewer.kind()),
        principal_name: Str::from(renewer.name()),
    });
    DescribedDelegationToken {
        principal_type: Str::from(token.owner.kind()),
        principal_name: Str::from(token.owner.name()),
        token_requester_principal_type: Str::from(token.requester.kind()),
        token_requester_principal_name: Str::from(token.requester.name()),
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expires_ms,
        max_timestamp: token.max_ms,
        token_id: Str::from(token.id.to_string().as_str()),
        hmac: hmac.into(),
        renewers: renewers.collect(),
    }
}
