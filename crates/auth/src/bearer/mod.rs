//! Bearer tokens (JWT) of an identity provider, checked as Kafka does (KIP-768).

mod claims;
mod jws;
mod keys;

use std::sync::{Arc, Mutex, PoisonError};

use chronik_access::Principal;
use chronik_base::Timestamp;

pub use keys::KeysProblem;

use crate::shown::shown;
use jws::Token;
use keys::Keys;

/// What a token must say. The names of Kafka's settings begin with `sasl.oauthbearer.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BearerRules {
    /// Who must have made it (`expected.issuer`).
    pub issuer: Option<String>,
    /// For whom it must be: one of these (`expected.audience`). Without any, only tokens for nobody in
    /// particular are taken.
    pub audiences: Vec<String>,
    /// Without any, tokens for whomever are taken (`allow.unverified.audience`).
    pub any_audience: bool,
    /// What it must allow: all of these.
    pub scopes: Vec<String>,
    /// How far clocks may differ (`clock.skew.seconds`).
    pub clock_skew_ms: i64,
    /// The claim that names the user (`sub.claim.name`).
    pub principal_claim: String,
    /// The claim that names the scopes (`scope.claim.name`).
    pub scope_claim: String,
    /// How old the keys may become (`jwks.endpoint.refresh.ms`).
    pub keys_max_age_ms: i64,
}

impl Default for BearerRules {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            issuer: None,
            audiences: Vec::new(),
            any_audience: false,
            scopes: Vec::new(),
            clock_skew_ms: 30_000,
            principal_claim: "sub".to_owned(),
            scope_claim: "scope".to_owned(),
            keys_max_age_ms: 3_600_000,
        }
    }
}

/// Who has a token, and until when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// The user that it names.
    pub principal: Principal,
    /// When it ends, in milliseconds since 1970.
    pub expires_ms: Timestamp,
}

/// Why a token is not taken. For the node's log: it may quote claims, never the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct BearerProblem {
    /// Scopes that are missing.
    pub(crate) missing_scope: Option<String>,
    reason: String,
}

impl BearerProblem {
    fn new(reason: impl Into<String>) -> Self {
        Self { missing_scope: None, reason: reason.into() }
    }
}

/// Checks tokens with the keys of an identity provider. Whoever has it also fetches the keys.
#[derive(Debug)]
pub struct Bearers {
    rules: BearerRules,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    keys: Arc<Keys>,
    /// When the keys came.
    fetched_ms: Option<Timestamp>,
    /// When they were last asked for.
    asked_ms: Option<Timestamp>,
    /// A token was signed with a key that is not known: there may be new ones.
    unknown_key: bool,
}

impl Bearers {
    /// Takes no token before it has keys.
    pub fn new(rules: BearerRules) -> Self {
        Self { rules, state: Mutex::default() }
    }

    /// True when it is time to fetch the keys and give them to [`Bearers::set_keys`]: when there are none,
    /// when they are old, and when somebody used one that is not known. True at most every ten seconds.
    pub fn keys_due(&self, now_ms: Timestamp) -> bool {
        const DISTANCE_MS: i64 = 10_000;
        let passed = |since: Option<Timestamp>, ms: i64| {
            since.is_none_or(|since| !(since..since.saturating_add(ms)).contains(&now_ms))
        };
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let wanted = state.unknown_key || passed(state.fetched_ms, self.rules.keys_max_age_ms);
        let due = wanted && passed(state.asked_ms, DISTANCE_MS);
        if due {
            state.asked_ms = Some(now_ms);
        }
        due
    }

    /// Whether there are keys yet. Without them, nobody can tell whether a token is good.
    pub fn has_keys(&self) -> bool {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).fetched_ms.is_some()
    }

    /// Takes the content of a JWKS file or URL. If it is not good, the old keys stay.
    pub fn set_keys(&self, jwks: &str, now_ms: Timestamp) -> Result<(), KeysProblem> {
        let keys = Arc::new(Keys::parse(jwks)?);
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        *state = State { keys, fetched_ms: Some(now_ms), asked_ms: Some(now_ms), unknown_key: false };
        Ok(())
    }

    /// Whose token this is.
    pub fn check(&self, token: &str, now_ms: Timestamp) -> Result<Bearer, BearerProblem> {
        let token = Token::parse(token)?;
        let keys = self.state.lock().unwrap_or_else(PoisonError::into_inner).keys.clone();
        if keys.candidates(&token).next().is_none() {
            self.state.lock().unwrap_or_else(PoisonError::into_inner).unknown_key = true;
            let id = token.key_id.as_deref().unwrap_or_default();
            return Err(BearerProblem::new(match keys.problem_of(id) {
                Some(problem) => format!("the token is signed with a key that can't be used: {problem}"),
                None => format!(
                    "the token is signed with a key that is not known (kid {}, {})",
                    shown(id),
                    token.algorithm_name
                ),
            }));
        }
        let claims = token.verify(keys.candidates(&token))?;
        claims::check(&claims, &self.rules, now_ms)
    }
}
