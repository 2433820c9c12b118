//! Delegation tokens in the metadata (KIP-48).

use std::sync::Arc;

use chronik_base::{Timestamp, Uuid};

use crate::delegation_token::DelegationToken;
use crate::error::MetaError;
use crate::image::Image;

impl Image {
    /// The delegation token with that identifier, which may have expired.
    pub fn token(&self, id: &Uuid) -> Option<&Arc<DelegationToken>> {
        self.tokens.get(id)
    }

    /// Iterates over all delegation tokens, including expired ones that are not removed yet.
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
