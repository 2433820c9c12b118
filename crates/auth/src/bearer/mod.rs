//! Validates bearer tokens (JWT) from an identity provider, as Kafka does (KIP-768).

mod claims;
mod id_token;
mod identity;
mod jws;
mod keys;
mod problem;
mod rules;

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_base::Timestamp;
use chronik_base::sync::Mutex;

pub use claims::{Bearer, Claims};
pub use identity::SSO_PREFIX;
pub use keys::KeysProblem;
pub use problem::BearerProblem;
pub use rules::BearerRules;

use crate::sanitize::shown;
use jws::Token;
use keys::KeySet;

/// Validates tokens against an identity provider's keys. The owner is responsible for fetching the keys.
#[derive(Debug)]
pub struct Bearers {
    rules: BearerRules,
    state: Mutex<KeyRefreshState>,
    sso: Option<Arc<Bearers>>,
}

#[derive(Debug, Default)]
struct KeyRefreshState {
    keys: Arc<KeySet>,
    /// When the keys were last fetched.
    fetched_ms: Option<Timestamp>,
    /// When a fetch was last requested.
    requested_ms: Option<Timestamp>,
    /// A token was signed with an unknown key, so the provider may have rotated its keys.
    unknown_key: bool,
    /// The number of fetches that have begun, and the number of the last one that succeeded.
    begun: u64,
    loaded: u64,
}

/// A token that waits for the key that signed it.
pub struct AwaitedKey<'a> {
    bearers: &'a Bearers,
    token: Token<'a>,
    /// A fetch up to this one may be older than the key.
    begun: u64,
}

impl AwaitedKey<'_> {
    /// Returns whether the key has arrived, or a later fetch has shown that the provider does not have it.
    pub fn is_settled(&self) -> bool {
        let state = self.bearers.state.lock();
        state.loaded > self.begun || state.keys.candidates(&self.token).next().is_some()
    }
}

impl Bearers {
    /// Creates a validator, which rejects all tokens until it has keys.
    pub fn new(rules: BearerRules) -> Self {
        Self { rules, state: Mutex::default(), sso: None }
    }

    /// Leaves the tokens of single sign-on to their own validator, and reserves the names of their users.
    #[must_use]
    pub fn with_sso(self, sso: Option<Arc<Bearers>>) -> Self {
        Self { sso, ..self }
    }

    /// Returns true when the keys should be fetched and passed to [`Bearers::set_keys`]: they are missing or stale, or
    /// a token used an unknown key. Any client can send such a token, so fetches are at least two seconds apart, and ten
    /// after a failure.
    pub fn keys_due(&self, now_ms: Timestamp) -> bool {
        let passed = |since: Option<Timestamp>, ms: i64| {
            since.is_none_or(|since| !(since..since.saturating_add(ms)).contains(&now_ms))
        };
        let mut state = self.state.lock();
        let requested = state.unknown_key || passed(state.fetched_ms, self.rules.keys_max_age_ms);
        let interval_ms = if state.loaded == state.begun { 2_000 } else { 10_000 };
        let due = requested && passed(state.requested_ms, interval_ms);
        if due {
            state.requested_ms = Some(now_ms);
            state.unknown_key = false;
            state.begun += 1;
        }
        due
    }

    /// Requests a fetch if a token is signed with an unknown key. The caller should wait for it before
    /// [`Bearers::check`], within a bound.
    pub fn request_key<'a>(&'a self, token: &'a str) -> Option<AwaitedKey<'a>> {
        let bearers = self.sso_for(token).unwrap_or(self);
        let token = Token::parse(token).ok()?;
        let mut state = bearers.state.lock();
        if state.keys.candidates(&token).next().is_some() {
            return None;
        }
        state.unknown_key = true;
        Some(AwaitedKey { bearers, token, begun: state.begun })
    }

    /// Returns the validator of single sign-on, if the token claims to be for it.
    fn sso_for(&self, token: &str) -> Option<&Bearers> {
        let sso = self.sso.as_deref()?;
        claims::are_for(&unverified_claims(token)?, &sso.rules).then_some(sso)
    }

    /// Loads the content of a JWKS file or URL. If it is invalid, the old keys are kept.
    pub fn set_keys(&self, jwks: &str, now_ms: Timestamp) -> Result<(), KeysProblem> {
        let keys = Arc::new(KeySet::parse(jwks)?);
        let mut state = self.state.lock();
        state.keys = keys;
        (state.fetched_ms, state.requested_ms) = (Some(now_ms), Some(now_ms));
        state.loaded = state.begun;
        Ok(())
    }

    /// Validates a token and returns its principal and expiry.
    pub fn check(&self, token: &str, now_ms: Timestamp) -> Result<Bearer, BearerProblem> {
        if let Some(sso) = self.sso_for(token) {
            return sso.verify(token, now_ms);
        }
        let bearer = self.verify(token, now_ms)?;
        if self.sso.is_some() && bearer.principal.name().starts_with(SSO_PREFIX) {
            return Err(BearerProblem::new(format!(
                "the token's subject starts with {SSO_PREFIX}, which is reserved for single sign-on"
            )));
        }
        Ok(bearer)
    }

    fn verify(&self, token: &str, now_ms: Timestamp) -> Result<Bearer, BearerProblem> {
        let token = Token::parse(token)?;
        let keys = self.state.lock().keys.clone();
        if keys.candidates(&token).next().is_none() {
            self.state.lock().unknown_key = true;
            let id = token.key_id.as_deref().unwrap_or_default();
            return Err(BearerProblem::new(match keys.problem_of(id) {
                Some(problem) => format!("the token is signed with an unusable key: {problem}"),
                None => format!(
                    "the token is signed with an unknown key (kid {}, {})",
                    shown(id),
                    token.algorithm_name
                ),
            }));
        }
        let claims = token.verify(keys.candidates(&token))?;
        let bearer = claims::check(&claims, &self.rules, now_ms)?;
        if self.rules.is_sso {
            id_token::check(token.media_type.as_deref(), &claims, &self.rules)?;
        }
        Ok(bearer)
    }
}

/// Returns what a JWT claims, without checking its signature.
pub fn unverified_claims(token: &str) -> Option<Claims> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()
}
