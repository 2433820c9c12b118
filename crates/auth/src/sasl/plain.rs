//! PLAIN (RFC 4616): the client sends its password, which is verified against the user's SCRAM credentials.

use chronik_access::{Principal, ScramMechanism};

use super::error::SaslRejection;
use super::{AuthError, Credentials, Mechanism, scram};
use crate::Secret;
use crate::credential_cache::CREDENTIAL_CACHE;
use crate::password::is_password_of;

/// `[authorization] NUL user NUL password`
pub(super) fn message(user: &str, password: &Secret) -> Vec<u8> {
    format!("\0{user}\0{}", password.expose()).into_bytes()
}

/// Authenticates a PLAIN message. Takes as long for an unknown user as for a wrong password.
pub(super) fn check(message: &str, credentials: &impl Credentials) -> Result<Principal, SaslRejection> {
    let parts: Vec<&str> = message.splitn(4, '\0').collect();
    let &[authorization, user, password] = parts.as_slice() else {
        let found = parts.len();
        return Err(SaslRejection::open(format!(
            "Invalid SASL/PLAIN response: expected 3 tokens, got {found}"
        )));
    };
    if user.is_empty() {
        return Err(SaslRejection::open("Authentication failed: username not specified"));
    }
    if password.is_empty() {
        return Err(SaslRejection::open("Authentication failed: password not specified"));
    }
    check_user(user, password, credentials)?;
    if !authorization.is_empty() && authorization != user {
        return Err(scram::authorization_id_mismatch());
    }
    Ok(Principal::user(user))
}

/// Verifies a password that was sent without SASL, as in HTTP Basic authentication. Takes milliseconds of CPU time on
/// first use and for a wrong password.
pub fn check_password(
    user: &str,
    password: &str,
    credentials: &impl Credentials,
) -> Result<Principal, AuthError> {
    check_user(user, password, credentials)
        .map(|()| Principal::user(user))
        .map_err(|refusal| refusal.into_error(Mechanism::Plain, false))
}

fn check_user(user: &str, password: &str, credentials: &impl Credentials) -> Result<(), SaslRejection> {
    let found = ScramMechanism::ALL.map(|mechanism| credentials.credential(user, mechanism));
    if found.iter().flatten().any(|credential| CREDENTIAL_CACHE.knows(password, credential)) {
        return Ok(());
    }
    // Every rejection hashes for both mechanisms, so timing reveals neither whether the user exists nor which
    // credentials the user has.
    for (mechanism, found) in ScramMechanism::ALL.into_iter().zip(&found) {
        let mock = credentials.mock_credentials().credential(user, mechanism);
        let fits = is_password_of(password, found.as_ref().unwrap_or(&mock), mechanism);
        if let Some(credential) = found.as_ref().filter(|_| fits) {
            CREDENTIAL_CACHE.remember(password, credential);
            return Ok(());
        }
    }
    let exists = found.iter().any(Option::is_some);
    let reason = if exists { scram::wrong_password(user) } else { scram::no_such_user(user) };
    Err(SaslRejection::with_message("Authentication failed: Invalid username or password", reason))
}
