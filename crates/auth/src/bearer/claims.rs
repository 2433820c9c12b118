//! Validates the claims of a token whose signature is already verified.

use chronik_access::{GroupNames, Principal};
use chronik_base::Timestamp;
use serde_json::{Map, Value};

use super::problem::BearerProblem;
use super::rules::BearerRules;

/// The claims of a token, by name.
pub type Claims = Map<String, Value>;

/// The principal and expiry of a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// The authenticated principal.
    pub principal: Principal,
    /// The groups in the token.
    pub groups: GroupNames,
    /// The expiry, in milliseconds since the Unix epoch.
    pub expires_ms: Timestamp,
}

pub(super) fn check(
    claims: &Claims,
    rules: &BearerRules,
    now_ms: Timestamp,
) -> Result<Bearer, BearerProblem> {
    let BearerRules { issuer, audiences, scopes, clock_skew_ms, scope_claim, .. } = rules;
    let problem = |text: String| Err(BearerProblem::new(text));

    let expires_ms =
        time(claims, "exp")?.ok_or_else(|| BearerProblem::new("the token has no expiration time (exp)"))?;
    if now_ms.saturating_sub(*clock_skew_ms) >= expires_ms {
        let seconds = now_ms.saturating_sub(expires_ms) / 1000;
        return problem(format!("the token expired {seconds} s ago"));
    }
    if time(claims, "iat")?.is_none() {
        return problem("the token has no issue time (iat)".to_owned());
    }
    if time(claims, "nbf")?.is_some_and(|begins| now_ms.saturating_add(*clock_skew_ms) < begins) {
        return problem("the token is not valid yet (nbf)".to_owned());
    }

    let found = claims.get("iss").and_then(Value::as_str);
    if let Some(issuer) = issuer.as_deref().filter(|issuer| found != Some(*issuer)) {
        let found = found.unwrap_or("missing").escape_debug();
        return problem(format!("the token's issuer is {found}, expected {issuer}"));
    }
    let found = texts(claims.get("aud"), "aud")?;
    let is_for_us = match audiences.is_empty() {
        true => found.is_empty() || rules.any_audience,
        false => found.iter().any(|one| audiences.contains(one)),
    };
    if !is_for_us {
        return problem(format!("the token's audience is {found:?}, expected {audiences:?}"));
    }
    let found = texts(claims.get(scope_claim), scope_claim)?;
    let found: Vec<&str> = found.iter().flat_map(|scopes| scopes.split_whitespace()).collect();
    let missing: Vec<&str> =
        scopes.iter().map(String::as_str).filter(|scope| !found.contains(scope)).collect();
    if !missing.is_empty() {
        let missing = missing.join(" ");
        let reason = format!("the token's scope is {found:?}, but {missing} is required");
        return Err(BearerProblem { missing_scope: Some(missing), reason });
    }

    let (principal, groups) = rules.identify(claims)?;
    Ok(Bearer { principal, groups, expires_ms })
}

/// Returns whether the claims name the issuer and one of the audiences of `rules`.
pub(super) fn are_for(claims: &Claims, rules: &BearerRules) -> bool {
    let audiences = texts(claims.get("aud"), "aud").unwrap_or_default();
    claims.get("iss").and_then(Value::as_str) == rules.issuer.as_deref()
        && audiences.iter().any(|audience| rules.audiences.contains(audience))
}

/// Reads a claim in seconds and returns milliseconds. A malformed value is an error, never treated as absent.
fn time(claims: &Claims, name: &str) -> Result<Option<Timestamp>, BearerProblem> {
    let Some(value) = claims.get(name) else { return Ok(None) };
    let seconds = value.as_f64().filter(|seconds| (0.0..1e12).contains(seconds));
    match seconds {
        Some(seconds) => Ok(Some((seconds * 1000.0) as i64)),
        None => Err(BearerProblem::new(format!("the token's {name} is not a valid timestamp"))),
    }
}

/// Reads a claim that is a string or an array of strings.
pub(super) fn texts(claim: Option<&Value>, name: &str) -> Result<Vec<String>, BearerProblem> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let texts = match claim {
        None => Some(Vec::new()),
        Some(Value::Array(values)) => values.iter().map(text).collect(),
        Some(value) => text(value).map(|one| vec![one]),
    };
    texts.ok_or_else(|| {
        BearerProblem::new(format!("the token's {name} is not a string or an array of strings"))
    })
}
