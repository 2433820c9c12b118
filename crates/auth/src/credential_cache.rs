//! A cache of verified passwords. Verification deliberately takes milliseconds, which is too slow for clients that
//! reconnect often, and for HTTP, where every request carries the password.

use std::collections::HashSet;
use std::sync::LazyLock;

use chronik_access::ScramCredential;
use chronik_base::sync::Mutex;
use ring::hmac;

use crate::random::random_bytes;

/// The cache is cleared when it reaches this size.
const MAX_PASSWORDS: usize = 10_000;

/// Caches a password together with its credential, so a password change invalidates the entry. Entries reveal nothing
/// without a key that never leaves this process.
pub(crate) struct CredentialCache {
    key: hmac::Key,
    signatures: Mutex<HashSet<Vec<u8>>>,
}

/// The process-wide cache.
pub(crate) static CREDENTIAL_CACHE: LazyLock<CredentialCache> = LazyLock::new(|| CredentialCache {
    key: hmac::Key::new(hmac::HMAC_SHA256, &random_bytes()),
    signatures: Mutex::default(),
});

impl CredentialCache {
    pub(crate) fn knows(&self, password: &str, credential: &ScramCredential) -> bool {
        let signature = self.sign(password, credential);
        self.signatures.lock().contains(&signature)
    }

    pub(crate) fn remember(&self, password: &str, credential: &ScramCredential) {
        let signature = self.sign(password, credential);
        let mut signatures = self.signatures.lock();
        if signatures.len() >= MAX_PASSWORDS {
            signatures.clear();
        }
        signatures.insert(signature);
    }

    fn sign(&self, password: &str, credential: &ScramCredential) -> Vec<u8> {
        let mut context = hmac::Context::with_key(&self.key);
        // The stored key has a fixed length per mechanism, and differs for each salt.
        context.update(&credential.stored_key);
        context.update(&credential.stored_key.len().to_le_bytes());
        context.update(password.as_bytes());
        context.sign().as_ref().to_vec()
    }
}

#[cfg(test)]
mod tests {
    use chronik_access::ScramMechanism;

    use super::*;
    use crate::{credential_of, random_salt};

    #[test]
    fn a_password_is_cached_per_credential() {
        let credential = || credential_of("a", ScramMechanism::Sha256, 4096, &random_salt()).unwrap();
        let (one, other) = (credential(), credential());
        CREDENTIAL_CACHE.remember("a", &one);
        assert!(CREDENTIAL_CACHE.knows("a", &one));
        assert!(!CREDENTIAL_CACHE.knows("b", &one) && !CREDENTIAL_CACHE.knows("a", &other));
    }
}
