//! Delegation tokens in the metadata (KIP-48).

use std::sync::Arc;

use chronik_access::Principal;
use chronik_base::{Timestamp, Uuid};

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};
use crate::error::MetaError;
use crate::image::Image;

/// A delegation token, without what it takes to sign in with it: that follows from its identifier and a key,
/// which is not in the metadata. Who gets hold of these can't use any token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationToken {
    /// Its identifier: random, never used before.
    pub id: Uuid,
    /// For whom it stands.
    pub owner: Principal,
    /// Who asked for it.
    pub requester: Principal,
    /// Who may renew it and let it expire, beside the owner.
    pub renewers: Vec<Principal>,
    /// When it was made; milliseconds since 1970, like the others.
    pub issued_ms: Timestamp,
    /// When it ends, if nobody renews it.
    pub expires_ms: Timestamp,
    /// When it ends in any case.
    pub max_ms: Timestamp,
}

impl Image {
    /// The delegation token with that identifier, which may have expired.
    pub fn token(&self, id: &Uuid) -> Option<&Arc<DelegationToken>> {
        self.tokens.get(id)
    }

    /// Every delegation token, also those that have expired and are not removed yet.
    pub fn tokens(&self) -> impl Iterator<Item = &Arc<DelegationToken>> {
        self.tokens.iter().map(|(_, token)| token)
    }

    pub(crate) fn check_token(&self, id: &Uuid) -> Result<(), MetaError> {
        if self.tokens.contains_key(id) { Ok(()) } else { Err(MetaError::NoToken(*id)) }
    }

    pub(crate) fn renew_token(&mut self, id: &Uuid, expires_ms: Timestamp) {
        if let Some(token) = self.tokens.get(id) {
            let token = DelegationToken { expires_ms, ..DelegationToken::clone(token) };
            self.tokens.insert(*id, Arc::new(token));
        }
    }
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

fn get_principal(input: &mut MetaDecoder<'_>) -> Result<Principal, CodecError> {
    input.text("a principal")?.parse().map_err(|_| CodecError::Malformed("a principal"))
}
