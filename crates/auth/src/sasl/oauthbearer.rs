//! OAUTHBEARER (RFC 7628): the client presents a token from its identity provider.

use std::collections::BTreeMap;

use chronik_base::Timestamp;

use super::Credentials;
use super::error::{SaslClientError, SaslRejection};
use super::identity::VerifiedIdentity;
use super::scram::name_of;
use crate::Secret;
use crate::sanitize::shown;

/// The client's acknowledgement of an error, which ends the exchange.
pub(super) const END: &str = "\u{1}";

/// Builds the client's only message.
pub(super) fn message(
    token: &Secret,
    extensions: &BTreeMap<String, String>,
) -> Result<Vec<u8>, SaslClientError> {
    if !is_token(token.expose()) {
        return Err(SaslClientError::Unsendable("the token is empty or contains invalid characters"));
    }
    let mut message = format!("n,,\u{1}auth=Bearer {}\u{1}", token.expose());
    for (name, value) in extensions {
        if !is_extension(name, value) {
            return Err(SaslClientError::Unsendable("a SASL extension has an invalid name or value"));
        }
        message.extend([name.as_str(), "=", value.as_str(), "\u{1}"]);
    }
    message.push('\u{1}');
    Ok(message.into_bytes())
}

pub(super) fn is_extension(name: &str, value: &str) -> bool {
    let is_name = !matches!(name, "" | "auth") && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    is_name
        && !value.is_empty()
        && value.bytes().all(|byte| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte))
}

/// Returns the authorization id and the token in a client's message.
fn parse(message: &str) -> Option<(&str, &str)> {
    let (header, pairs) = message.split_once('\u{1}')?;
    let authorization = header.strip_prefix("n,")?.strip_suffix(',')?;
    // Other pairs are extensions, which are ignored.
    let auth =
        pairs.strip_suffix("\u{1}\u{1}")?.split('\u{1}').find_map(|pair| pair.strip_prefix("auth="))?;
    let (scheme, token) = auth.split_once(' ')?;
    let token = token.trim_start_matches(' ');
    (scheme.eq_ignore_ascii_case("bearer") && is_token(token)).then_some((authorization, token))
}

/// Returns the unverified token in a client's OAUTHBEARER message.
pub fn bearer_token_in(message: &[u8]) -> Option<&str> {
    let text = str::from_utf8(message).ok().filter(|text| text.len() <= super::MAX_MESSAGE_BYTES)?;
    Some(parse(text)?.1)
}

/// Authenticates the client's token. The inner error must be sent to the client before the exchange fails.
pub(super) fn check(
    message: &str,
    credentials: &impl Credentials,
    now_ms: Timestamp,
) -> Result<Result<VerifiedIdentity, PendingRejection>, SaslRejection> {
    let malformed = || SaslRejection::silent("the client's OAUTHBEARER message is malformed");
    let (authorization, token) = parse(message).ok_or_else(malformed)?;
    let bearers = credentials
        .bearers()
        .ok_or_else(|| SaslRejection::silent("no keys are configured to verify OAUTHBEARER tokens"))?;
    let bearer = match bearers.check(token, now_ms) {
        Ok(bearer) => bearer,
        Err(problem) => {
            let to_client = match &problem.missing_scope {
                Some(scope) => {
                    format!(
                        "{{\"status\":\"insufficient_scope\", \"scope\":{}}}",
                        serde_json::Value::from(&**scope)
                    )
                }
                None => "{\"status\":\"invalid_token\"}".to_owned(),
            };
            return Ok(Err(PendingRejection { to_client, reason: problem.to_string() }));
        }
    };
    if let Some(authorization) = authorization.strip_prefix("a=") {
        let (requested, name) = (name_of(authorization).map_err(|_| malformed())?, bearer.principal.name());
        if requested != name {
            let text = |requested: &str, name: &str| {
                format!(
                    "Authentication failed: Client requested an authorization id ({requested}) that is different from the token's principal name ({name})"
                )
            };
            return Err(SaslRejection::with_message(
                text(&requested, name),
                text(&shown(&requested), &shown(name)),
            ));
        }
    } else if !authorization.is_empty() {
        return Err(malformed());
    }
    let expires_ms = Some(bearer.expires_ms);
    Ok(Ok(VerifiedIdentity {
        reply: Vec::new(),
        principal: bearer.principal,
        groups: bearer.groups,
        expires_ms,
        by_token: false,
    }))
}

/// A rejection that the client has not acknowledged yet.
#[derive(Debug)]
pub(super) struct PendingRejection {
    pub(super) to_client: String,
    pub(super) reason: String,
}

fn is_token(text: &str) -> bool {
    let text = text.trim_end_matches('=');
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_~+/.".contains(&byte))
}
