//! Delegation token secrets (KIP-48). The HMAC is derived from the token id and a key, so it need not be stored.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use chronik_access::{ScramCredential, ScramMechanism};
use ring::hmac;

use crate::password::{DEFAULT_ITERATIONS, PasswordProblem, credential_of};

/// The key that the nodes of a cluster share for their delegation tokens.
#[derive(Clone)]
pub struct TokenKey(hmac::Key);

impl TokenKey {
    /// Derives the key from a secret. Given the same secret, Apache Kafka computes the same HMAC for a token.
    pub fn new(secret: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, secret))
    }

    /// Returns the HMAC of a token id. Its Base64 encoding is the token's password.
    pub fn hmac(&self, id: &str) -> Vec<u8> {
        hmac::sign(&self.0, id.as_bytes()).as_ref().to_vec()
    }

    /// Verifies the HMAC of a token in constant time.
    pub fn is_hmac_of(&self, hmac: &[u8], id: &str) -> bool {
        hmac::verify(&self.0, id.as_bytes(), hmac).is_ok()
    }
}

/// Derives the SCRAM credential of a token from its HMAC. Takes milliseconds.
///
/// # Errors
/// Fails if the salt is empty.
pub fn credential_of_token(
    hmac: &[u8],
    mechanism: ScramMechanism,
    salt: &[u8],
) -> Result<ScramCredential, PasswordProblem> {
    credential_of(&BASE64_STANDARD.encode(hmac), mechanism, DEFAULT_ITERATIONS, salt)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::is_password_of;

    const EXPECTED: &str =
        "Kqsj84D2HvmnERp8qX9vArB3GxbAuhDMEIr1tUmF+G2LDc2MvQOsR0wzsnmFNi7dP/oFGK58nkU+HO7dU1F2tQ==";

    #[test]
    fn a_delegation_token_authenticates_with_its_hmac() {
        let key = TokenKey::new(b"secret");
        // The output of `openssl dgst -sha512 -hmac secret` for `id`.
        let hmac = key.hmac("id");
        assert_eq!(BASE64_STANDARD.encode(&hmac), EXPECTED);
        assert!(key.is_hmac_of(&hmac, "id") && !key.is_hmac_of(&hmac, "other"));
        assert!(!TokenKey::new(b"another").is_hmac_of(&hmac, "id"));
        let credential = credential_of_token(&hmac, ScramMechanism::Sha256, b"salt").unwrap();
        assert!(is_password_of(EXPECTED, &credential, ScramMechanism::Sha256));
    }
}
