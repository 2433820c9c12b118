//! One delegation token, and its encoding.

use chronik_access::Principal;
use chronik_base::{Timestamp, Uuid};

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};

/// A delegation token without its HMAC, which is derived from the token id and a key that is not in the metadata.
/// Access to the metadata alone does not allow using a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationToken {
    /// The token id: random, never used before.
    pub id: Uuid,
    /// The principal that the token authenticates.
    pub owner: Principal,
    /// The principal that requested the token.
    pub requester: Principal,
    /// The principals that may renew or expire the token, besides the owner.
    pub renewers: Vec<Principal>,
    /// The issue time. All times are in milliseconds since the Unix epoch.
    pub issued_ms: Timestamp,
    /// The expiry time, unless the token is renewed.
    pub expires_ms: Timestamp,
    /// The end of its maximum lifetime.
    pub max_ms: Timestamp,
}

pub(crate) fn put_token(out: &mut MetaEncoder, token: &DelegationToken) {
    out.uuid(&token.id);
    out.text(&token.owner.to_string());
    out.text(&token.requester.to_string());
    out.list(token.renewers.iter(), |out, renewer| out.text(&renewer.to_string()));
    out.signed(token.issued_ms);
    out.signed(token.expires_ms);
    out.signed(token.max_ms);
}

pub(crate) fn get_token(input: &mut MetaDecoder<'_>) -> Result<DelegationToken, CodecError> {
    Ok(DelegationToken {
        id: input.uuid("a token's id")?,
        owner: get_principal(input)?,
        requester: get_principal(input)?,
        renewers: input.list("renewers", get_principal)?,
        issued_ms: input.signed("a time")?,
        expires_ms: input.signed("a time")?,
        max_ms: input.signed("a time")?,
    })
}

pub(crate) fn get_principal(input: &mut MetaDecoder<'_>) -> Result<Principal, CodecError> {
    input.text("a principal")?.parse().map_err(|_| CodecError::Malformed("a principal"))
}
