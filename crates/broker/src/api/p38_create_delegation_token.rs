//! CreateDelegationToken (38), versions 0 to 3: creates a token with which many processes can act as one user (KIP-48).
//!
//! - The client must have authenticated, and not with a token.
//! - From version 3, the token can have another owner, which requires `CreateTokens` on that user (KIP-373).
//! - Unlike in Kafka, the number of tokens per requester is limited, and no other principal can create a token for the
//!   administrator of `admin.password.file`.

use std::sync::Arc;

use chronik_access::{Operation, Principal, ResourceKind};
use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use chronik_security::audit::AuditEntry;
use chronik_security::tokens::{TokenRequest, Tokens};

use super::recorded::AuditExtractor;
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entry: the token's owner and id.
pub(crate) fn changes(
    _request: &CreateDelegationTokenRequest,
) -> Option<AuditExtractor<CreateDelegationTokenResponse>> {
    Some(Box::new(|response| {
        let owner = format!("{}:{}", response.principal_type, response.principal_name);
        let what = format!("delegation token {}", response.token_id);
        vec![AuditEntry::new(Operation::CreateTokens, ResourceKind::User, &owner, response.error_code, what)]
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: CreateDelegationTokenRequest,
    tokens: &Arc<Tokens>,
) -> Outcome {
    let requester = Principal::clone(&call.requester.connection().principal());
    let owner = match &request.owner_principal_name {
        Some(name) if !name.is_empty() => {
            principal(request.owner_principal_type.as_ref().unwrap_or(&Str::EMPTY), name)
        }
        _ => Ok(requester.clone()),
    };
    let renewers =
        request.renewers.iter().map(|one| user(&one.principal_type, &one.principal_name)).collect();
    let shown = owner.clone().unwrap_or_else(|_| requester.clone());
    let refused = |error: ErrorCode| call.ready(&build_response(&shown, &requester, error));
    // A delegation token has only its owner's local groups, so it would escape the denials for the others.
    if !call.requester.may_use_tokens() || !call.requester.connection().claimed_groups().is_empty() {
        return refused(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let owner = match owner {
        Ok(owner) => owner,
        Err(error) => return refused(error),
    };
    let is_own = owner == requester;
    if !is_own && !call.requester.may(Operation::CreateTokens, ResourceKind::User, &owner.to_string()) {
        return refused(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    if !is_own && call.requester.is_reserved(&owner) {
        return refused(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    let renewers = match renewers {
        Ok(renewers) => renewers,
        Err(error) => return refused(error),
    };
    let (tokens, max_lifetime_ms) = (tokens.clone(), request.max_lifetime_ms);
    call.spawn(async move {
        let requested =
            TokenRequest { owner: owner.clone(), requester: requester.clone(), renewers, max_lifetime_ms };
        match tokens.create(requested).await {
            Ok((token, hmac)) => CreateDelegationTokenResponse {
                issue_timestamp_ms: token.issued_ms,
                expiry_timestamp_ms: token.expires_ms,
                max_timestamp_ms: token.max_ms,
                token_id: Str::from(token.id.to_string().as_str()),
                hmac: hmac.into(),
                ..build_response(&owner, &requester, ErrorCode::None)
            },
            Err(error) => build_response(&owner, &requester, error),
        }
    })
}

/// Only users can renew tokens.
fn user(kind: &str, name: &str) -> Result<Principal, ErrorCode> {
    if kind == "User" { principal(kind, name) } else { Err(ErrorCode::InvalidPrincipalType) }
}

fn principal(kind: &str, name: &str) -> Result<Principal, ErrorCode> {
    format!("{kind}:{name}").parse().map_err(|_| ErrorCode::InvalidPrincipalType)
}

fn build_response(
    owner: &Principal,
    requester: &Principal,
    error: ErrorCode,
) -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse {
        error_code: error.code(),
        principal_type: Str::from(owner.kind()),
        principal_name: Str::from(owner.name()),
        token_requester_principal_type: Str::from(requester.kind()),
        token_requester_principal_name: Str::from(requester.name()),
        issue_timestamp_ms: -1,
        expiry_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..CreateDelegationTokenResponse::default()
    }
}
